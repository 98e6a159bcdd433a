//! The writes of a plan as ZooKeeper's operations.

use zk_wire::acl::Acl;
use zk_wire::multi::WriteOp;
use zk_wire::request::{DeleteRequest, SetDataRequest};

use super::plan::{Binding, ROOT, ZnodeWrite};
use crate::session::{create, only_the_bridge};

/// The ACL of a binding's new znodes. `shared` is that of the bridge's other directories.
pub(super) fn acl(binding: &Binding, shared: &[Acl]) -> Vec<Acl> {
    if binding.acl.is_none() && !binding.is_secret() {
        return shared.to_vec();
    }
    // The configuration's check has refused entries that cannot be read.
    let others = binding.acl.iter().flatten().filter_map(|entry| entry.parse().ok());
    only_the_bridge().into_iter().chain(others).collect()
}

/// The operations of one transaction.
pub(super) fn ops(binding: &Binding, writes: &[ZnodeWrite], acl: &[Acl]) -> Vec<WriteOp> {
    let op = |write: &ZnodeWrite| {
        let path = match write.path() {
            ROOT => binding.path.to_string(),
            below => format!("{}/{below}", binding.path),
        };
        match write.clone() {
            ZnodeWrite::Create { data, .. } => create(path, data, acl),
            ZnodeWrite::Set { data, version, .. } => {
                WriteOp::SetData(SetDataRequest { path, data: Some(data), version })
            }
            ZnodeWrite::Delete { version, .. } => WriteOp::Delete(DeleteRequest { path, version }),
        }
    };
    writes.iter().map(op).collect()
}
