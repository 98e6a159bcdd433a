//! The bridge's identity at ZooKeeper, the ACLs of its znodes, and its paths.

use std::sync::Arc;
use std::time::Duration;

use zab::access::Rules;
use zab::access::secret::Secret;
use zab::config::Reattach;
use zk_client::{Options, Permit, Session};
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, ErrorCode};
use zk_wire::reply::Response;
use zk_wire::request::{PathRequest, Request};
use zoobridge::dev::local::RunningBridge;
use zoobridge_config::Config;
use zoobridge_io::kubernetes::lease::Leadership;
use zoobridge_io::zookeeper::{CredentialStore, Tree};
use zoobridge_model::ZnodePath;

use crate::authority::Authority;
use crate::operators::Files;
use crate::scrape::Scraper;
use crate::sides::Sides;
use crate::wire::Wire;
use crate::world::{DIRECTORY, eventually, leaves, service, session, slice, until, within};

/// A server that requires clients to prove their identity, and a cluster with one Service.
struct Place {
    sides: Sides,
}

impl Place {
    /// Starts the server. At first it trusts only this authority.
    async fn new(authority: &Authority, reattach: Reattach) -> Place {
        let dir = tempfile::tempdir().unwrap();
        let mut config = authority.server(dir.path());
        config.sessions.reattach = reattach;
        config.security.rules = Arc::new(Rules {
            x509: true,
            sasl: true,
            sasl_users: Some([("bridge".to_owned(), Secret::new("sasl-secret"))].into()),
            ..Rules::default()
        });
        let sides = Sides::with(config, dir).await;
        service(&sides.client, "orders", &[("curator", "")]).await;
        slice(&sides.client, "orders", &[1]).await;
        Place { sides }
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::write(self.sides.dir.path().join(name), text).unwrap();
    }

    /// A configuration with these further keys in its `zookeeper` section. `DIR` stands for this place's
    /// directory.
    fn config(&self, connect: &str, more: &str) -> Config {
        let more = more.replace("DIR", &self.sides.dir.path().display().to_string());
        Config::parse(&format!(
            "{{cluster: test, zookeeper: {{connect: {connect}, sessionTimeout: 30s{more}}}, \
             rules: [{{formats: [curator, dubbo3], names: ['*'], addresses: [pod, custom]}}]}}"
        ))
        .unwrap()
    }

    async fn bridge(&self, config: &Config) -> RunningBridge {
        within(RunningBridge::start(config, self.sides.client.clone(), CredentialStore::memory()))
            .await
            .unwrap()
    }
}

/// Reads the ACL of a znode, with each entry as `scheme:id`.
async fn acl(eye: &Session, path: &str) -> Vec<String> {
    match eye.request(Request::GetAcl(PathRequest { path: path.to_owned() })).await.unwrap() {
        Response::Acl(read) => {
            read.acl.into_iter().map(|Acl { id, .. }| format!("{}:{}", id.scheme, id.id)).collect()
        }
        other => panic!("{other:?}"),
    }
}

async fn resumes(scraper: &Scraper) -> f64 {
    scraper.scrape().await.value("zoobridge_session_resumes_total")
}

const ALL_FILES: &str = ", digestFile: DIR/digest, saslFile: DIR/sasl, tls: {caFile: DIR/ca.crt, \
                         certFile: DIR/tls.crt, keyFile: DIR/tls.key, serverName: zoo}, \
                         acls: {leaves: ['auth::cdrwa', 'world:anyone:r']}";

/// While the bridge runs, its certificate is replaced with one of another authority, the server's trusted
/// authority changes too, and the bridge gets one more digest user. The server resumes a session only for a
/// client that proves all identities that the session had before.
///
/// Invariant (operations): Credential rotation ends no session, and an unusable file changes nothing.
#[tokio::test]
async fn rotated_credentials_apply_on_reconnect_and_no_session_is_lost() {
    let old = Authority::new("old");
    let place = Place::new(&old, Reattach::Identity).await;
    old.write_client(place.sides.dir.path(), "bridge");
    place.write("digest", "one:secret\n");
    place.write("sasl", "bridge:sasl-secret\n");
    let wire = Wire::to(place.sides.server.secure_client_address().unwrap()).await;
    let config = place.config(&wire.address.to_string(), ALL_FILES);
    let bridge = place.bridge(&config).await;
    let scraper = Scraper::new(bridge.monitored()).await;
    let eye = session(place.sides.zookeeper()).await;
    let first = format!("{DIRECTORY}/10.0.0.1:8080");
    let second = format!("{DIRECTORY}/10.0.0.2:8080");
    until(&eye, DIRECTORY, &["10.0.0.1:8080"]).await;
    let before = eye.exists(&first).await.unwrap().unwrap();
    let names = |acl: Vec<String>| -> Vec<String> {
        acl.iter()
            .map(|id| {
                id.rsplit_once(':').filter(|_| id.starts_with("digest:")).map_or(&**id, |(user, _)| user)
            })
            .map(str::to_owned)
            .collect()
    };
    assert_eq!(
        names(acl(&eye, &first).await),
        ["x509:CN=bridge", "sasl:bridge", "digest:one", "world:anyone"]
    );

    let new = Authority::new("new");
    new.write_client(place.sides.dir.path(), "bridge");
    place.write("trust.pem", &new.pem);
    place.write("digest", "one:secret\ntwo:secret\n");
    // The server reads its files every second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let resumed = resumes(&scraper).await;
    wire.cut().await;
    eventually(async || resumes(&scraper).await > resumed).await;
    slice(&place.sides.client, "orders", &[1, 2]).await;
    until(&eye, DIRECTORY, &["10.0.0.1:8080", "10.0.0.2:8080"]).await;
    assert_eq!(
        names(acl(&eye, &second).await),
        ["x509:CN=bridge", "sasl:bridge", "digest:one", "digest:two", "world:anyone"]
    );
    let after = eye.exists(&first).await.unwrap().unwrap();
    assert_eq!((after.czxid, after.ephemeral_owner), (before.czxid, before.ephemeral_owner));
    let scrape = scraper.scrape().await;
    assert_eq!(scrape.value("zoobridge_session_expiries_total"), 0.0);

    // If the new files cannot be used, the last usable identity stays.
    place.write("tls.key", "nonsense");
    place.write("sasl", "");
    let resumed = resumes(&scraper).await;
    wire.cut().await;
    eventually(async || resumes(&scraper).await > resumed).await;
    bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_refused_identity_is_retried_until_it_is_accepted() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    place.write("sasl", "bridge:wrong");
    let wire = Wire::to(place.sides.zookeeper()).await;
    let config = place.config(&wire.address.to_string(), ", saslFile: DIR/sasl");
    let bridge = tokio::spawn({
        let client = place.sides.client.clone();
        async move { RunningBridge::start(&config, client, CredentialStore::memory()).await }
    });
    wire.until_retried().await;
    assert!(!bridge.is_finished(), "it waits for the right password");
    let eye = session(place.sides.zookeeper()).await;
    assert!(leaves(&eye, DIRECTORY).await.is_empty());
    place.write("sasl", "bridge:sasl-secret");
    let bridge = within(bridge).await.unwrap().unwrap();
    until(&eye, DIRECTORY, &["10.0.0.1:8080"]).await;
    bridge.stop().await.unwrap();
}

/// Invariant (formats): Other clients can register in the bridge's directories, unless `acls.parents` forbids it.
#[tokio::test]
async fn new_znodes_get_the_acl_templates_and_metrics_report_open_ones() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    place.write("sasl", "bridge:sasl-secret");
    let address = place.sides.zookeeper().to_string();
    let eye = session(place.sides.zookeeper()).await;
    let leaf = format!("{DIRECTORY}/10.0.0.1:8080");
    let fence = "/zoobridge/test/fence";
    for (more, of_leaf, of_parent, of_fence, directories, znodes) in [
        ("", &["world:anyone"][..], &["world:anyone"][..], &["world:anyone"][..], "anyone", "anyone"),
        // Existing znodes keep their ACL, except the bridge's own. New znodes get the configured one.
        (
            ", saslFile: DIR/sasl, acls: {leaves: ['auth::cdrwa', 'ip:10.0.0.0/8:w', 'world:anyone:r'], parents: \
             ['sasl:bridge:cdrwa', 'world:anyone:r']}",
            &["sasl:bridge", "ip:10.0.0.0/8", "world:anyone"],
            &["world:anyone"],
            &["sasl:bridge", "world:anyone"],
            "anyone",
            "others",
        ),
    ] {
        let config = place.config(&address, more);
        let bridge = place.bridge(&config).await;
        let scraper = Scraper::new(bridge.monitored()).await;
        until(&eye, DIRECTORY, &["10.0.0.1:8080"]).await;
        assert_eq!(acl(&eye, &leaf).await, of_leaf);
        assert_eq!(acl(&eye, DIRECTORY).await, of_parent);
        assert_eq!(acl(&eye, fence).await, of_fence);
        within(async {
            loop {
                let scrape = scraper.scrape().await;
                let count =
                    |family: &str, open_to: &str| scrape.value(&format!("{family}{{open_to=\"{open_to}\"}}"));
                if count("zoobridge_open_znodes", znodes) == 1.0 {
                    assert_eq!(count("zoobridge_open_directories", directories), 1.0);
                    return;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
        slice(&place.sides.client, "orders", &[]).await;
        until(&eye, DIRECTORY, &[]).await;
        bridge.stop().await.unwrap();
        slice(&place.sides.client, "orders", &[1]).await;
    }
}

#[tokio::test]
async fn a_leader_with_a_new_identity_protects_the_open_internal_znodes() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    place.write("sasl", "bridge:sasl-secret");
    let address = place.sides.zookeeper().to_string();
    let eye = session(place.sides.zookeeper()).await;
    let bridge = place.bridge(&place.config(&address, "")).await;
    until(&eye, DIRECTORY, &["10.0.0.1:8080"]).await;
    let root = "/zoobridge/test";
    let below = |name: &str| format!("{root}/{name}");
    eventually(async || eye.exists(&below("created")).await.unwrap().is_some()).await;
    bridge.stop().await.unwrap();
    let record = below("created/record");
    let read_only = below("created/read-only");
    let unknown = below("notes");
    for (path, acl) in
        [(&record, "world:anyone:cdrwa"), (&read_only, "world:anyone:r"), (&unknown, "world:anyone:cdrwa")]
    {
        eye.create(path, "", vec![acl.parse().unwrap()], CreateMode::Persistent).await.unwrap();
    }

    let bridge = place.bridge(&place.config(&address, ", saslFile: DIR/sasl")).await;
    eventually(async || acl(&eye, root).await == ["sasl:bridge", "world:anyone"]).await;
    for path in [root, &below("sessions"), &below("created"), &record] {
        let created = eye.create(&format!("{path}/new"), "", Acl::open(), CreateMode::Persistent).await;
        assert_eq!(created.unwrap_err().code(), Some(ErrorCode::NoAuth), "{path}");
        let is_record = path.starts_with(&below("created"));
        assert_eq!(eye.get(path).await.is_err(), is_record, "{path}");
    }
    for path in ["/zoobridge", DIRECTORY, &read_only, &unknown] {
        assert_eq!(acl(&eye, path).await, ["world:anyone"], "{path}");
    }
    slice(&place.sides.client, "orders", &[1, 2]).await;
    until(&eye, DIRECTORY, &["10.0.0.1:8080", "10.0.0.2:8080"]).await;
    bridge.stop().await.unwrap();
}

#[tokio::test]
async fn the_warning_about_open_znodes_does_not_quote_their_tokens() {
    let sides = Sides::new().await;
    service(&sides.client, "orders", &[("dubbo", "a.Orders"), ("dubbo-parameters", "token=SECRET")]).await;
    slice(&sides.client, "orders", &[1]).await;
    let rules = "rules: [{formats: [dubbo], names: ['*'], addresses: [pod, custom], parameters: [token]}]";
    let files = Files::with(&sides.kube, sides.zookeeper(), rules);
    let _bridge = files.bridge();
    eventually(async || files.log().contains("example=/dubbo/a.Orders/providers/dubbo")).await;
    assert!(!files.log().contains("SECRET"), "{}", files.log());
}

/// Invariant (operations): With an identity, the bridge's records are not world-readable.
#[tokio::test]
async fn records_of_a_restricted_registry_are_restricted() {
    let sides = Sides::new().await;
    let digest = sides.dir.path().join("digest");
    std::fs::write(&digest, "bridge:secret").unwrap();
    let annotations = [("dubbo", "a.Orders"), ("dubbo-parameters", "token=SECRET")];
    service(&sides.client, "orders", &annotations).await;
    slice(&sides.client, "orders", &[1]).await;
    let zookeeper = format!(
        "connect: '{}', digestFile: {}, acls: {{leaves: ['auth::cdrwa']}}",
        sides.zookeeper(),
        digest.display()
    );
    let rules = "rules: [{formats: [dubbo], names: ['*'], addresses: [pod, custom], parameters: [token], mode: static}]";
    let files = Files::of(&sides.kube, &zookeeper, rules);
    let _bridge = files.bridge();
    let roots = ["state", "history", "created"]
        .map(|name| ZnodePath::new(&format!("/zoobridge/test/{name}")).unwrap());
    let yaml = format!("{{cluster: test, zookeeper: {{{zookeeper}}}, rules: []}}");
    let ensemble = Config::parse(&yaml).unwrap().zookeeper.ensemble().unwrap();
    let permit = std::future::ready(Permit::grant());
    let mut connector = ensemble.connector(0);
    let attaching = ensemble.attach(&mut connector, permit, ensemble.new_session(), Options::default());
    let (owner, _events) = attaching.await.unwrap();
    let records = async || Tree::read(&owner, roots.clone()).await.unwrap().znodes;
    eventually(async || {
        let records = records().await;
        let in_data = records
            .values()
            .flat_map(|znode| &znode.data)
            .any(|data| data.windows(6).any(|part| part == b"SECRET"));
        in_data && records.keys().any(|path| path.as_str().contains("SECRET"))
    })
    .await;

    let eye = session(sides.zookeeper()).await;
    for path in records().await.keys() {
        assert_eq!(eye.get(path.as_str()).await.unwrap_err().code(), Some(ErrorCode::NoAuth), "{path}");
    }
    let (_, report) = files.run(&["doctor"]).await;
    assert!(report.contains("readable by digest:bridge"), "{report}");
    // A client without the identity still gets the status, and is told what it lacks.
    let anonymous = Files::with(&sides.kube, sides.zookeeper(), rules);
    let (code, status) = anonymous.run(&["status"]).await;
    assert!(code == 0 && status.contains("no permission to read the bridge's records"), "{status}");
    let own_acl = vec!["auth::cdrwa".parse().unwrap()];
    owner.create("/zoobridge/test/state/holds", "", own_acl, CreateMode::Persistent).await.unwrap();
    assert_eq!(files.run(&["confirm"]).await, (0, "no deletions are held\n".to_owned()));
    for (words, expected, part) in [
        (&["confirm"][..], 1, "the holds are unknown"),
        (&["confirm", "rules"], 1, "the holds are unknown"),
        (&["status"], 0, "unknown, because this identity may not read them"),
        (&["status", "--output", "json"], 0, "\"holds\": null"),
        (&["status", "--output", "json"], 0, "\"unknown\": [\n    \"holds\",\n    \"lastExpiry\""),
        (&["status"], 0, "may not read the history"),
    ] {
        let (code, text) = anonymous.run(words).await;
        assert!(code == expected && text.contains(part), "{words:?}: {code} {text}");
    }
    for (files, is_unknown) in [(&files, false), (&anonymous, true)] {
        let (_, text) = files.run(&["verify", "--within=0s"]).await;
        assert_eq!(text.contains("; holds are unknown"), is_unknown, "{text}");
    }
}

#[tokio::test]
async fn shared_znodes_of_dubbo_3_get_the_acl_of_directories() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    place.write("sasl", "bridge:sasl-secret");
    service(&place.sides.client, "prices", &[("dubbo3", "a.Prices")]).await;
    slice(&place.sides.client, "prices", &[1]).await;
    let eye = session(place.sides.zookeeper()).await;
    let templates = ", saslFile: DIR/sasl, acls: {parents: ['sasl:bridge:cdrwa', 'world:anyone:r']}";
    let config = place.config(&place.sides.zookeeper().to_string(), templates);
    let bridge = place.bridge(&config).await;
    until(&eye, "/services/prices", &["10.0.0.1:8080"]).await;
    let revision = leaves(&eye, "/dubbo/metadata/prices").await.remove(0);
    for path in ["/dubbo/mapping/a.Prices", &format!("/dubbo/metadata/prices/{revision}"), "/services/prices"]
    {
        assert_eq!(acl(&eye, path).await, ["sasl:bridge", "world:anyone"], "{path}");
    }
    bridge.stop().await.unwrap();
}

/// A member outside the quorum accepts connections and closes them.
#[tokio::test]
async fn directories_are_listed_while_the_first_server_serves_no_sessions() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    let eye = session(place.sides.zookeeper()).await;
    // The bridge lists a directory only if it has children.
    for path in ["/services", DIRECTORY, &format!("{DIRECTORY}/other")] {
        eye.create(path, "", Acl::open(), CreateMode::Persistent).await.unwrap();
    }
    let outside = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let connect = format!("'{},{}'", outside.local_addr().unwrap(), place.sides.zookeeper());
    tokio::spawn(async move { while outside.accept().await.is_ok() {} });
    let bridge = place.bridge(&place.config(&connect, "")).await;
    until(&eye, DIRECTORY, &["10.0.0.1:8080", "other"]).await;
    bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_missing_chroot_is_waited_for_and_never_created() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    let eye = session(place.sides.zookeeper()).await;
    let connect = format!("{}/typo", place.sides.zookeeper());
    let wire = Wire::that_can_lose_watches(place.sides.zookeeper()).await;
    let bridge = {
        let config = place.config(&format!("{}/typo", wire.address), "");
        let client = place.sides.client.clone();
        RunningBridge::stand_by(&config, client, CredentialStore::memory(), Leadership::sole()).unwrap()
    };
    let tools = Files::of(&place.sides.kube, &format!("connect: '{connect}'"), "rules: []");
    let (code, text) = tools.run(&["status"]).await;
    assert!(code == 1 && text.contains("the chroot /typo does not exist at 127.0.0.1:"), "{text}");
    // The bridge has looked for the chroot repeatedly.
    eventually(async || wire.no_node_responses() > 2).await;
    assert_eq!(leaves(&eye, "/").await, ["zookeeper"]);
    eye.create("/typo", "", Acl::open(), zk_wire::codes::CreateMode::Persistent).await.unwrap();
    until(&eye, &format!("/typo{DIRECTORY}"), &["10.0.0.1:8080"]).await;
    bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_chroot_holds_everything() {
    let place = Place::new(&Authority::new("authority"), Reattach::default()).await;
    let eye = session(place.sides.zookeeper()).await;
    let config = place.config(&format!("{}/a/b", place.sides.zookeeper()), "");
    for directory in ["/a", "/a/b"] {
        eye.create(directory, "", Acl::open(), zk_wire::codes::CreateMode::Persistent).await.unwrap();
    }
    let bridge = place.bridge(&config).await;
    until(&eye, &format!("/a/b{DIRECTORY}"), &["10.0.0.1:8080"]).await;
    assert_eq!(leaves(&eye, "/").await, ["a", "zookeeper"]);
    until(&eye, "/a/b", &["services", "staging", "zoobridge"]).await;
    // A watch reports the deletion by another client, and the bridge repairs it.
    eye.delete(&format!("/a/b{DIRECTORY}/10.0.0.1:8080"), -1).await.unwrap();
    until(&eye, &format!("/a/b{DIRECTORY}"), &["10.0.0.1:8080"]).await;
    bridge.stop().await.unwrap();
}

/// The operators' tools can do everything that the bridge can do, with each proof of identity alone and with
/// all together. Other clients may not even read below the chroot, and the server resumes a session only for
/// a client that proves all identities that the session had before.
///
/// Invariant (operations): The CLI tools can read what the bridge can read, with each kind of identity.
#[tokio::test]
async fn the_operators_tools_authenticate_as_the_bridge_does() {
    const TLS: &str =
        "tls: {caFile: DIR/ca.crt, certFile: DIR/tls.crt, keyFile: DIR/tls.key, serverName: zoo}";
    const ALL: &str = "digestFile: DIR/digest, saslFile: DIR/sasl, ";
    let authority = Authority::new("authority");
    let place = Place::new(&authority, Reattach::Identity).await;
    authority.write_client(place.sides.dir.path(), "bridge");
    place.write("digest", "one:secret\n");
    place.write("sasl", "bridge:sasl-secret\n");
    let eye = session(place.sides.zookeeper()).await;
    let plain = place.sides.zookeeper();
    let secure = place.sides.server.secure_client_address().unwrap();
    for (chroot, address, proofs, acl, reads_anonymously) in [
        ("/all", secure, format!("{ALL}{TLS}"), "sasl:bridge:cdrwa", false),
        ("/certificate", secure, TLS.to_owned(), "x509:CN=bridge:cdrwa", true),
        ("/sasl", plain, "saslFile: DIR/sasl".to_owned(), "sasl:bridge:cdrwa", false),
        ("/digest", plain, "digestFile: DIR/digest".to_owned(), "auth::cdrwa", false),
    ] {
        eye.create(chroot, "", Acl::open(), zk_wire::codes::CreateMode::Persistent).await.unwrap();
        let proofs = proofs.replace("DIR", &place.sides.dir.path().display().to_string());
        let zookeeper = format!(
            "connect: '{address}{chroot}', {proofs}, acls: {{leaves: ['{acl}'], parents: ['{acl}'], own: ['{acl}']}}"
        );
        let rules = "rules: [{formats: [curator], names: ['*'], addresses: [pod, custom]}]";
        let files = Files::of(&place.sides.kube, &zookeeper, rules).with_short_sessions();
        let run = async |args: &[&str]| {
            let (code, text) = files.run(args).await;
            assert_eq!(code, 0, "{chroot} {args:?}: {text}");
            text
        };
        let until_published = async || {
            run(&["verify", "--within", "2m"]).await;
            // That run may have read the bridge's sessions before the first existed, and taken the leaf for a foreign one.
            let (code, verified) = files.json(&["verify", "--within", "2m"]).await;
            assert_eq!((code, &verified[0]["seen"]), (0, &1.into()), "{chroot}: {verified}");
        };
        let bridge = files.bridge();
        until_published().await;
        let (code, text) = files.run(&["verify", "--anonymous", "--within", "0s"]).await;
        assert_eq!(code == 0, reads_anonymously, "{chroot}: {text}");
        assert!(run(&["history", "default/orders"]).await.contains("10.0.0.1:8080"), "{chroot}");
        assert!(run(&["status"]).await.contains("/zoobridge/test/fence/"), "{chroot}");
        assert_eq!(run(&["diff"]).await, "nothing to write\n", "{chroot}");
        assert!(run(&["explain", "default/orders"]).await.contains("zxid"), "{chroot}");
        // The bridge is killed, and its leaves disappear with its session.
        drop(bridge);
        within(async {
            while files.run(&["gc", "--owner", "test", "--yes"]).await.0 != 0 {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        })
        .await;
        assert_eq!(leaves(&eye, chroot).await, [""; 0], "{chroot}");
        let bridge = files.bridge();
        until_published().await;
        bridge.stop().await;
        assert!(run(&["uninstall", "--yes"]).await.contains("closed"), "{chroot}");
        assert_eq!(leaves(&eye, chroot).await, [""; 0], "{chroot}");
    }
}
