//! The key of a Dubbo service, as people paste it.

use zoobridge_core::format::Format;

use crate::registry::Offer;

/// Dubbo's version of a service without one.
const NO_VERSION: &str = "0.0.0";

/// The interface in a key, and what a consumer with that key asks for. `None` if the text is no more than a name.
///
/// Errors have `[group/]interface[:version]`, sometimes followed by a port or a protocol. Rules and annotations have
/// `interface:version:group`.
pub(super) fn parse_key(text: &str) -> Option<(&str, Offer)> {
    let (group, rest) = text.rsplit_once('/').unwrap_or(("", text));
    let [interface, version, last] = Format::Dubbo.identity(rest);
    let ends_with_group =
        group.is_empty() && last.parse::<u16>().is_err() && !matches!(last, "dubbo" | "tri");
    let wanted = Offer {
        version: if version == NO_VERSION { "" } else { version }.to_owned(),
        group: if ends_with_group { last } else { group }.to_owned(),
        ..Offer::new(Format::Dubbo)
    };
    (interface != text && interface.contains('.')).then_some((interface, wanted))
}
