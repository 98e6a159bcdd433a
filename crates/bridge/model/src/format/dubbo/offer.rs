//! What a Dubbo consumer selects providers by. All versions, groups and tags of an interface share one directory, so a
//! provider there need not be one that a consumer would call.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::url::{Url, decoded};
use crate::format::shortened;

/// The version, group and static tag that a provider offers, or that a consumer asks for. Each may be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct DubboOffer {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) version: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) group: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    tag: String,
}

const ANY: &str = "*";

impl DubboOffer {
    /// That of the provider or the consumer with this znode name. `None` for any other znode.
    pub fn of(name: &str) -> Option<DubboOffer> {
        let url = decoded(name).ok()?;
        let url = Url::of(&url).ok()?;
        let parameter = |name| url.parameter(name).unwrap_or_default().to_owned();
        matches!(url.parameter("category"), None | Some("providers" | "consumers")).then(|| DubboOffer {
            version: parameter("version"),
            group: parameter("group"),
            tag: parameter("dubbo.tag"),
        })
    }

    /// The parts of an encoded name that [`DubboOffer::of`] reads. Comparing them is much faster than decoding it.
    pub fn fingerprint(name: &str) -> Vec<&str> {
        let is_read = |pair: &&str| {
            let key = pair.split_once("%3D").map_or("", |(key, _)| key);
            ["version", "group", "dubbo.tag", "category"].iter().any(|read| key.ends_with(read))
        };
        let query = name.split_once("%3F").map_or("", |(_, query)| query);
        query.split("%26").filter(is_read).collect()
    }

    /// What a consumer without a tag asks for if any version and group will do.
    pub fn any() -> DubboOffer {
        DubboOffer { version: ANY.to_owned(), group: ANY.to_owned(), tag: String::new() }
    }

    /// Whether a consumer that asks for `wanted` calls this provider (`UrlUtils.isMatch`, `TagStateRouter`). One with a
    /// tag falls back to providers without any, but never the reverse.
    pub fn serves(&self, wanted: &DubboOffer) -> bool {
        let is_in_group =
            wanted.group == ANY || wanted.group.split(',').any(|group| group.trim() == self.group);
        (wanted.version == ANY || wanted.version == self.version)
            && (is_in_group || wanted.group == self.group)
            && (self.tag.is_empty() || self.tag == wanted.tag)
    }

    /// Whether it has a tag.
    pub fn has_tag(&self) -> bool {
        !self.tag.is_empty()
    }
}

impl fmt::Display for DubboOffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(name, value): (&str, &String)| match value.as_str() {
            "" => format!("no {name}"),
            value => format!("{name} {}", shortened(value)),
        };
        f.write_str(
            &[("version", &self.version), ("group", &self.group), ("tag", &self.tag)].map(part).join(", "),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(query: &str) -> String {
        format!("dubbo%3A%2F%2F10.0.0.1%3A1%2Fa.B%3F{}", query.replace('=', "%3D").replace('&', "%26"))
    }

    #[test]
    fn a_consumer_calls_its_version_and_group_and_no_other_tag() {
        for (provider, consumer, expected) in [
            ("", "category=consumers", true),
            ("version=2", "", false),
            ("default.version=2", "version=2", true),
            ("version=2", "version=*", true),
            ("group=eu", "", false),
            ("group=eu", "group=us,eu", true),
            ("", "group=*", true),
            ("dubbo.tag=gray", "", false),
            ("dubbo.tag=gray", "dubbo.tag=gray", true),
            ("", "dubbo.tag=gray", true),
        ] {
            let [offer, wanted] = [provider, consumer].map(|query| DubboOffer::of(&name(query)).unwrap());
            assert_eq!(offer.serves(&wanted), expected, "{provider} for {consumer}");
        }
        assert_eq!(DubboOffer::of(&name("category=configurators")), None);
    }

    #[test]
    fn a_fingerprint_has_only_what_decides_the_offer() {
        let name = name("group=eu&timestamp=1&default.version=2&weight=5&dubbo.tag=gray");
        assert_eq!(DubboOffer::fingerprint(&name), ["group%3Deu", "default.version%3D2", "dubbo.tag%3Dgray"]);
    }
}
