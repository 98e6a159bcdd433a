//! Names the servers on which the bridge uses one-time watches, and what that costs.

use zk_client::Support;

use super::super::facts::Server;
use super::Check;

pub(super) fn check(servers: &[Server]) -> Option<Check> {
    let named = servers.iter().filter_map(|Server { address, support, .. }| match (*support)? {
        Support::Complete => None,
        Support::NoPersistentWatches => Some(format!("{address} (its watchManagerName refuses addWatch)")),
        Support::Basic => Some(format!("{address} (older than 3.6)")),
    });
    let named: Vec<_> = named.collect();
    let found = format!(
        "one-time watches at {}. Each instance that is published or imported costs a watch, each change a list of its \
         directory, and each reconnect more reads of all instances",
        named.join(", ")
    );
    (!named.is_empty()).then(|| Check::ok("watches", found))
}
