//! Prints the settings that Apache ZooKeeper needs to take over a data directory.

use zab::storage::Moment;
use zab::tree::node::Owner;
use zab::tree::restore::Restoring;
use zk_wire::jute::{DEFAULT_MAX_BUFFER, extended_limit};
use zk_wire::snapshot::SnapshotItem;

use super::Dirs;
use super::line::{Line, Lines};

/// Prints each setting without which it would refuse the directory or delete data from it, and then a summary.
pub(super) fn run(dirs: &Dirs, lines: &mut Lines) -> anyhow::Result<()> {
    let archive = dirs.archive_to_inspect()?;
    let mut longest = 0;
    for file in archive.snapshots()? {
        archive.read_snapshot(&file.path, &mut |item| {
            if let SnapshotItem::Node { data: Some(data), .. } = item {
                longest = longest.max(data.len());
            }
        })?;
    }
    for file in archive.logs()? {
        archive.read_log(&file.path, &mut |record| longest = longest.max(record.length))?;
    }
    let mut restoring = Restoring::default();
    archive.restore(Moment::Now, &mut restoring)?;
    let tree = restoring.finish().0;
    let has_ttl = |owner| matches!(Owner::of(owner), Owner::Ttl(_));
    let with_ttl = tree.reapable(None).filter(|(_, node)| has_ttl(node.persisted().ephemeral_owner)).count();

    if longest > extended_limit(DEFAULT_MAX_BUFFER) {
        let flag = format!("-Djute.maxbuffer={}", longest.div_ceil(2));
        let why = format!("the longest entry has {longest} bytes, and without this it does not start");
        lines.print(&Line::of("needs").with("in", "SERVER_JVMFLAGS").with("set", flag).with("why", why))?;
    }
    if with_ttl > 0 {
        let why = format!("{with_ttl} znodes have a TTL, and without this it deletes them at startup");
        let set = "extendedTypesEnabled=true";
        lines.print(&Line::of("needs").with("in", "zoo.cfg").with("set", set).with("why", why))?;
    }
    if let Some(members) = archive.members()? {
        let set = format!("dynamicConfigFile={}", std::path::absolute(members)?.display());
        let why =
            "the membership has changed, and without this it uses the server.N lines; delete those lines";
        lines.print(&Line::of("needs").with("in", "zoo.cfg").with("set", set).with("why", why))?;
    }
    if dirs.dir.join("session.key").exists() {
        let why = "session.passwords=keyed is specific to zoobridge, so no client can resume its session";
        lines.print(&Line::of("ends").with("sessions", tree.sessions().len()).with("why", why))?;
    }
    lines.print(&Line::of("read").with("znodes", tree.len()).with("longest", longest))
}
