//! Compares the trees of running servers.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use anyhow::Context;

use super::line::{Line, Lines};

/// A server that does not respond for this long is considered down.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Asks each server for its digests, and compares those of the last transaction that most of them have. Earlier ones
/// prove nothing: a member that was sent a snapshot may briefly have had different ones. Fails if any differ.
pub(super) fn run(servers: &[String], lines: &mut Lines) -> anyhow::Result<()> {
    let mut digests: BTreeMap<u64, Vec<(&str, String)>> = BTreeMap::new();
    for server in servers {
        let answer = query_server(server).with_context(|| format!("cannot ask {server} for its digests"))?;
        let found = parse(&answer).with_context(|| format!("{server} responded to `hash` with: {answer}"))?;
        for (zxid, digest) in found {
            digests.entry(zxid).or_default().push((server, digest));
        }
    }
    let last = digests.iter().max_by_key(|(zxid, found)| (found.len(), **zxid));
    let Some((zxid, found)) = last.filter(|(_, found)| found.len() > 1) else {
        anyhow::bail!(
            "the servers have no digest of the same transaction: each keeps one per 128 transactions since startup; \
             retry after some writes. Apache ZooKeeper before 3.6 keeps none, and cannot be compared"
        );
    };
    for (server, digest) in found {
        lines.print(&Line::of("member").with("server", *server).with("digest", &**digest))?;
    }
    for server in servers.iter().filter(|server| found.iter().all(|(compared, _)| compared != server)) {
        tracing::warn!(
            server,
            "this server has no digest of that transaction, and is not compared: retry after 128 writes"
        );
    }
    let is_good = found.iter().all(|(_, digest)| *digest == found[0].1);
    let verdict = Line::of(if is_good { "good" } else { "bad" });
    lines.print(&verdict.with("zxid", format!("{zxid:#x}")).with("members", found.len()))?;
    anyhow::ensure!(
        is_good,
        "the trees differ: {}; see docs/server/recovery.md#diverged-data",
        remedy(found, servers.len())
    );
    Ok(())
}

/// The whole minority is stopped first. Otherwise one of it may lead, and send its data to a member that was reset.
fn remedy(digests: &[(&str, String)], servers: usize) -> String {
    let is_of_majority =
        |digest: &String| 2 * digests.iter().filter(|(_, other)| other == digest).count() > servers;
    let minority: Vec<&str> =
        digests.iter().filter(|(_, digest)| !is_of_majority(digest)).map(|(server, _)| *server).collect();
    if minority.len() == digests.len() {
        return "no majority of these servers has the same digest, so you must choose the data to keep"
            .to_owned();
    }
    format!(
        "if these are all voters, stop the minority ({}), even if it includes the leader. A reset discards \
         what only they have, even acknowledged writes, and a member that has loaded another's snapshot agrees with it \
         even if it is wrong. So back up all members and list the differences first, with `zoobridge server tool \
         compare`. If the majority is right, run `zoobridge server tool reset` on each of the minority, and start them",
        minority.join(", ")
    )
}

fn query_server(server: &str) -> anyhow::Result<String> {
    let address = server.to_socket_addrs()?.next().context("the host name resolves to no address")?;
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(b"hash")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Each line is a zxid in hexadecimal and a digest.
fn parse(answer: &str) -> anyhow::Result<Vec<(u64, String)>> {
    let parts = answer.lines().map(|line| {
        let (zxid, digest) = line.split_once(": ")?;
        Some((u64::from_str_radix(zxid, 16).ok()?, digest.to_owned()))
    });
    parts
        .collect::<Option<_>>()
        .context("add hash to 4lw.commands.whitelist, and wait until the server serves clients")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_responses_are_not_parsed_as_digests() {
        assert_eq!(parse("80: 12\n100: 13\n").unwrap(), [(0x80, "12".to_owned()), (0x100, "13".to_owned())]);
        assert!(parse("hash is not executed because it is not in the whitelist.\n").is_err());
        assert!(parse("This ZooKeeper instance is not currently serving requests\n").is_err());
    }
}
