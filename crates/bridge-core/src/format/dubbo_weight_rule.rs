//! The rule that makes Dubbo 3 follow weights: `<root>/<interface>/configurators/<encoded absent:// URL>`.
//!
//! A consumer by interface ignores all weights if its first provider has neither `weight` nor `timestamp`
//! (`RandomLoadBalance.needWeightLoadBalance`), and it removes `timestamp` from each URL. The rule adds one that is
//! too old to cause a warm-up.

/// The parameter that names the Service, so that each one has a znode of its own.
const OWNER: &str = "zoobridge.service";

/// Whether a znode of this name is such a rule, of any bridge. The name may be decoded.
pub fn is_rule(name: &str) -> bool {
    (name.starts_with("absent%3A") || name.starts_with("absent:")) && name.contains(OWNER)
}
