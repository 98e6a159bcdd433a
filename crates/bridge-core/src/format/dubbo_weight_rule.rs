//! The rule that makes Dubbo 3 follow weights: `<root>/<interface>/configurators/<encoded absent:// URL>`.
//!
//! A consumer by interface ignores all weights if its first provider has neither `weight` nor `timestamp`
//! (`RandomLoadBalance.needWeightLoadBalance`), and it removes `timestamp` from each URL. The rule adds one that is
//! too old to cause a warm-up.

use super::dubbo::{CONFIGURATORS, form_encode};
use super::dubbo_url::{Url, decoded};
use crate::model::ZnodePath;

/// The parameter that names the Service, so that each one has a znode of its own.
const OWNER: &str = "zoobridge.service";

/// Whether a znode of this name is such a rule, of any bridge. The name may be decoded.
pub fn is_rule(name: &str) -> bool {
    (name.starts_with("absent%3A") || name.starts_with("absent:")) && name.contains(OWNER)
}

/// Whether a znode of this name is a rule of this owner.
pub(crate) fn is_rule_of(name: &str, owner: &str) -> bool {
    is_rule(name) && name.ends_with(&form_encode(&format!("&{OWNER}={owner}")))
}

/// The directory of the rules for a directory of providers.
pub(crate) fn rule_directory(providers: &ZnodePath) -> Option<ZnodePath> {
    providers.parent()?.child(CONFIGURATORS).ok()
}

/// The rule for the version and group of this provider. With `*` for them, consumers would ignore it.
pub(crate) fn rule_for(provider: &ZnodePath, interface: &str, owner: &str) -> Option<ZnodePath> {
    let url = decoded(provider.name()).ok()?;
    let url = Url::of(&url).ok()?;
    let [version, group] = ["version", "group"]
        .map(|name| url.parameter(name).map(|value| format!("&{name}={value}")).unwrap_or_default());
    let rule = format!(
        "absent://0.0.0.0/{interface}?category={CONFIGURATORS}&dynamic=true&side=consumer&timestamp=1{version}{group}\
         &{OWNER}={owner}"
    );
    rule_directory(&provider.parent()?)?.child(&form_encode(&rule)).ok()
}

/// Whether a rule names a version or a group. Dubbo 3.2 compares those with a URL that has lost them, and skips the rule.
pub(crate) fn is_skipped_by_dubbo_3_2(name: &str) -> bool {
    name.contains("%26version%3D") || name.contains("%26group%3D")
}
