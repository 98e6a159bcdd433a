//! Runs `zoobridge zk` as people and programs do: the real program, against a server.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use serde_json::Value;
use tokio::sync::mpsc;
use zk_client::Session;
use zk_wire::acl::Acl;
use zk_wire::codes::CreateMode;

use crate::operators::Files;
use crate::sides::{Sides, server_at};
use crate::world::{TIMEOUT, eventually, service, session, slice, within};

const PROVIDER: &str = "dubbo%3A%2F%2F10.1.2.3%3A20880%2Fa.B%3Fapplication%3Dshop%26version%3D1.0";
const INSTANCE: &str = r#"{"name":"orders","id":"6ba7","address":"10.1.2.3","port":8080}"#;

/// Returns the exit code, stdout and stderr.
async fn zk(at: SocketAddr, args: &[&str]) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zoobridge"));
    command.arg("zk").args(args).args(["--server", &at.to_string()]);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

async fn create(eye: &Session, path: &str, data: &[u8]) {
    eye.create(path, data.to_vec(), Acl::open(), CreateMode::Persistent).await.unwrap();
}

#[tokio::test]
async fn zk_commands_show_znodes_as_text_raw_and_json() {
    let dir = tempfile::tempdir().unwrap();
    let at = test_ports::reserve();
    let server = server_at(at, dir.path()).await;
    let eye = session(at).await;
    for path in ["/dubbo", "/dubbo/a.B", "/dubbo/a.B/providers", "/services", "/services/orders"] {
        create(&eye, path, b"").await;
    }
    create(&eye, &format!("/dubbo/a.B/providers/{PROVIDER}"), b"10.1.2.3").await;
    create(&eye, "/services/orders/6ba7", INSTANCE.as_bytes()).await;
    create(&eye, "/services/orders/evil", "\u{1b}[2J\u{202e}".as_bytes()).await;
    let closed = vec!["digest:user:2Om+GBbT2q/tS6pdvACZbbm7/1A=:r".parse().unwrap()];
    eye.create("/services/secret", "s3cret", closed, CreateMode::Persistent).await.unwrap();

    let (code, out, _) = zk(at, &["ls", "/dubbo/a.B/providers/"]).await;
    assert!(
        code == 0 && out.contains("dubbo://10.1.2.3:20880/a.B?…") && out.contains("version=1.0"),
        "{out}"
    );
    let (code, out, _) = zk(at, &["tree", "/services"]).await;
    assert_eq!(code, 0);
    assert!(out.starts_with("/services\n  orders\n    6ba7  10.1.2.3:8080\n    evil  7 bytes\n"), "{out}");
    assert!(out.ends_with("\n  secret  no permission to read it\n"), "{out}");
    assert!(!out.contains(['\u{1b}', '\u{202e}']), "{out:?}");

    // A program gets back what was written.
    let path = format!("/dubbo/a.B/providers/{PROVIDER}");
    let (_, out, _) = zk(at, &["ls", "--raw", "/dubbo/a.B/providers"]).await;
    assert_eq!(out, format!("{path}\n"));
    assert_eq!(zk(at, &["get", "--raw", &path]).await.1, "10.1.2.3");
    let (_, out, _) = zk(at, &["get", "--output", "json", "/services/orders/evil"]).await;
    assert!(!out.contains(['\u{1b}', '\u{202e}']), "{out:?}");
    let found: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(found["dataHex"], "1b5b324ae280ae", "{found}");
    let (_, out, _) = zk(at, &["tree", "--output", "json", "--limit", "1", "/services"]).await;
    let found: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(
        (&found["znodes"][1]["path"], &found["leftOut"]["/services"]),
        (&"/services/orders".into(), &1.into())
    );

    // The password comes from a file, not from the command line.
    let (code, _, error) = zk(at, &["get", "/services/secret"]).await;
    assert!(code == 1 && error.contains("--digest-file"), "{error}");
    let file = dir.path().join("digest");
    std::fs::write(&file, "user:pw\n").unwrap();
    let (code, out, _) = zk(at, &["get", "/services/secret", "--digest-file", file.to_str().unwrap()]).await;
    assert_eq!((code, &*out), (0, "s3cret\n"));
    let (_, out, _) = zk(at, &["stat", "/services/orders"]).await;
    assert!(out.contains("world:anyone:cdrwa") && out.contains("until it is deleted"), "{out}");

    let (code, _, error) = zk(at, &["ls", "/nobody"]).await;
    assert_eq!((code, &*error), (1, "zoobridge: there is no znode /nobody\n"));
    assert_eq!(zk(at, &["ls", "nobody"]).await.0, 2);
    server.stop().await.unwrap();
    let (code, _, error) = zk(at, &["ls"]).await;
    assert!(code == 1 && error.contains(&format!("cannot reach ZooKeeper at {at}")), "{error}");
}

#[tokio::test]
async fn a_watch_reports_each_change_including_those_while_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let at = test_ports::reserve();
    let server = server_at(at, dir.path()).await;
    let eye = session(at).await;
    create(&eye, "/services", b"").await;

    let mut command = Command::new(env!("CARGO_BIN_EXE_zoobridge"));
    command.args(["zk", "watch", "/services", "--output", "json", "--server", &at.to_string()]);
    // One pipe keeps the order between the lines of stdout and stderr.
    let (reader, writer) = std::io::pipe().unwrap();
    let mut watching = command.stdout(writer.try_clone().unwrap()).stderr(writer).spawn().unwrap();
    let (sender, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        BufReader::new(reader).lines().try_for_each(|line| sender.send(line.unwrap()))
    });
    let mut next = async || {
        let line = within(lines.recv()).await.unwrap();
        match serde_json::from_str::<Value>(&line) {
            Ok(line) => format!("{} {}", line["change"].as_str().unwrap(), line["path"].as_str().unwrap()),
            Err(_) => line,
        }
    };
    assert_eq!(next().await, "watching /services: 1 znode");
    create(&eye, "/services/orders", b"").await;
    assert_eq!(next().await, "created /services/orders");
    create(&eye, "/services/orders/a", b"1").await;
    assert_eq!(next().await, "created /services/orders/a");
    eye.set("/services/orders/a", "2", -1).await.unwrap();
    assert_eq!(next().await, "changed /services/orders/a");

    server.stop().await.unwrap();
    assert!(next().await.starts_with("reconnecting: "));
    // The watching client cannot see these changes.
    let hidden = test_ports::reserve();
    let server = server_at(hidden, dir.path()).await;
    let eye = session(hidden).await;
    eye.delete("/services/orders/a", -1).await.unwrap();
    create(&eye, "/services/carts", b"").await;
    server.stop().await.unwrap();
    let server = server_at(at, dir.path()).await;
    let mut line = next().await;
    while line.starts_with("retrying") {
        line = next().await;
    }
    assert_eq!(line, "reconnected");
    assert_eq!(next().await, "deleted /services/orders/a");
    assert_eq!(next().await, "created /services/carts");

    Command::new("kill").args(["-INT", &watching.id().to_string()]).status().unwrap();
    let ended = tokio::task::spawn_blocking(move || watching.wait().unwrap());
    assert!(tokio::time::timeout(TIMEOUT, ended).await.unwrap().unwrap().success());
    server.stop().await.unwrap();
}

#[tokio::test]
async fn direction_marks_in_names_are_escaped_for_people() {
    const MARKS: [char; 2] = ['\u{202e}', '\u{2067}'];
    let sides = Sides::new().await;
    let at = sides.zookeeper();
    let eye = session(sides.zookeeper()).await;
    let files =
        Files::with(&sides.kube, at, "rules: [{formats: [spring], names: ['*'], addresses: [pod, custom]}]");
    let name = "a\u{202e}b\u{2067}c";
    let path = format!("/services/{name}");
    service(&sides.client, "orders", &[("spring", name)]).await;
    slice(&sides.client, "orders", &[1]).await;
    let bridge = files.start(&["run", "--log", "zoobridge=debug"]);
    eventually(async || eye.exists(&format!("{path}/10.0.0.1:8080")).await.unwrap().is_some()).await;
    eventually(async || files.log().contains("202e") || files.log().contains(MARKS)).await;
    bridge.stop().await;

    let mut outputs =
        vec![files.log(), files.run(&["explain", "default/orders"]).await.1, zk(at, &["get", &path]).await.2];
    for listing in ["ls", "tree"] {
        // `script` gives the program a terminal.
        let mut command = Command::new("script");
        let line =
            format!("'{}' zk {listing} /services --raw --server {at}", env!("CARGO_BIN_EXE_zoobridge"));
        command.args(["-qc", &line, "/dev/null"]).stdin(Stdio::null());
        match tokio::task::spawn_blocking(move || command.output()).await.unwrap() {
            Ok(output) if cfg!(target_os = "linux") => {
                outputs.push(String::from_utf8(output.stdout).unwrap())
            }
            _ => eprintln!(
                "`zk {listing} --raw` is not tested on a terminal: that needs `script` of util-linux"
            ),
        }
    }
    for output in outputs {
        assert!(output.contains("202e") && !output.contains(MARKS), "{output:?}");
    }
    assert_eq!(
        zk(at, &["ls", "--raw", "/services"]).await.1,
        format!("{path}\n"),
        "a program gets the name itself"
    );
    sides.stop().await;
}
