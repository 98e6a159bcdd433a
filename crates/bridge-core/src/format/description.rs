//! The parts of a foreign registration that may be shown to people. A URL can contain a password or a token in its user
//! information or in any parameter, so only listed parameters leave this module.

use super::dubbo_url::{Url, decoded, is_ready};
use super::{Format, Overrides, Registered, registered, shortened};
use crate::model::Host;

/// The parameters that are shown, besides the application, the version and the group.
const ALLOWED: [&str; 6] = ["release", "weight", "dubbo.tag", "timeout", "serialization", "zone"];

/// The URL of a Dubbo provider or consumer. All texts are printable and short, and empty if the URL lacks them.
#[derive(Debug, Default)]
pub struct Description {
    /// Its host, if that is valid.
    pub host: Option<Host>,
    /// The application.
    pub application: String,
    /// The version of the interface.
    pub version: String,
    /// The group of the interface.
    pub group: String,
    /// The allowed parameters, as `name=value` with spaces between them.
    pub parameters: String,
    /// The process ID and Dubbo's release, which are equal in all URLs that one process registers.
    pub writer: String,
}

/// Describes the znode with this name; `None` if it is not a URL.
#[must_use]
pub fn describe_url(name: &str) -> Option<Description> {
    let url = decoded(name).ok()?;
    let url = Url::of(&url).ok()?;
    let value = |name: &str| url.parameter(name).map(shortened).unwrap_or_default();
    let allowed =
        ALLOWED.iter().filter_map(|name| Some(format!("{name}={}", shortened(url.parameter(name)?))));
    Some(Description {
        host: url
            .bare_ipv6()
            .map(|ip| Host::Ip(ip.into()))
            .or_else(|| registered::host(url.address().0).ok()),
        application: value("application"),
        version: value("version"),
        group: value("group"),
        parameters: Vec::from_iter(allowed).join(" "),
        writer: format!("{} {}", value("pid"), value("release")),
    })
}

/// Whether the Dubbo provider with this znode name is enabled, whatever its weight.
#[must_use]
pub fn is_enabled(overrides: &Overrides, provider: &Registered, name: &str) -> bool {
    let Ok(url) = decoded(name) else { return false };
    let Ok(url) = Url::of(&url) else { return false };
    let as_registered = is_ready(|key| url.parameter(key).filter(|_| key != "weight"));
    overrides.verdict(provider, name, Some("weight")).unwrap_or(as_registered)
}

/// The provider that a consumer finds in a znode. There is no error, since its text could quote a credential.
#[must_use]
pub fn read_provider(format: Format, service: &str, name: &str, data: &[u8]) -> Option<Registered> {
    format.instance(service, name, data).ok()
}
