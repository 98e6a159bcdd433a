//! The fields of a provider's znode that decide how many calls it gets.

use serde_json::Value;

use super::dubbo_url::{Url, decoded};
use super::registered::json;
use super::{curator, dubbo3};

/// The parameter or metadata key with a znode's part of its Service's share, in millionths of all calls.
pub const MARK: &str = "zoobridge.traffic";
pub(crate) const WEIGHT: &str = "weight";
pub(crate) const TAG: &str = "dubbo.tag";
/// The weight that Dubbo uses for a provider that has none (`Constants.DEFAULT_WEIGHT`).
pub(crate) const DEFAULT_WEIGHT: u32 = 100;

/// How a provider takes part in load balancing. The default is an ordinary provider.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Weighting {
    /// Its `weight`, or else its `default.weight`.
    pub weight: Option<u32>,
    /// Its [`MARK`], if a bridge has derived its weight from a share.
    pub mark: Option<u32>,
    /// Whether consumers skip it, whatever its weight is.
    pub is_disabled: bool,
    /// Whether it gets only the calls that have its tag.
    pub is_tagged: bool,
}

impl Weighting {
    /// Reads a Dubbo URL in the name of a znode, or else an instance in its data. Any other znode has the default.
    pub fn read(name: &str, data: &[u8]) -> Weighting {
        match Url::of(&decoded(name).unwrap_or_default()) {
            Ok(url) => Weighting::from_parameters(|name| url.parameter(name)),
            Err(_) => Weighting::of_instance(data).unwrap_or_default(),
        }
    }

    /// Reads the parameters of a URL, or the metadata of an instance.
    pub fn from_parameters<'p>(parameter: impl Fn(&str) -> Option<&'p str>) -> Weighting {
        // Dubbo reads a Java `int`, and takes a negative weight as 0.
        let number = |name| Some(parameter(name)?.trim().parse::<i32>().ok()?.max(0).unsigned_abs());
        Weighting {
            weight: number(WEIGHT).or_else(|| number("default.weight")),
            mark: number(MARK),
            is_disabled: parameter("enabled") == Some("false") || parameter("disabled") == Some("true"),
            is_tagged: parameter(TAG).is_some_and(|tag| !tag.is_empty()),
        }
    }

    fn of_instance(data: &[u8]) -> Option<Weighting> {
        let (registered, _) = curator::registered_with_any_weight("", data).ok()?;
        let record = Value::Object(json(data).ok()?);
        let metadata = |name: &str| record["payload"]["metadata"][name].as_str();
        let mut weighting = Weighting::from_parameters(metadata);
        if record["payload"]["@class"] == dubbo3::CLASS {
            weighting.is_disabled |= matches!(metadata(dubbo3::REVISION), None | Some("" | "0"));
        } else {
            // Only Dubbo's consumers read the other keys.
            weighting = Weighting { mark: weighting.mark, ..Weighting::default() };
        }
        weighting.is_disabled |= !registered.ready;
        Some(weighting)
    }

    /// The weight that consumers use.
    pub fn effective_weight(self) -> u32 {
        self.weight.unwrap_or(DEFAULT_WEIGHT)
    }

    /// Whether consumers consider it for a call without a tag.
    pub fn is_callable(self) -> bool {
        !self.is_disabled && !self.is_tagged
    }

    /// Whether a share keeps calls from it on purpose.
    pub fn is_standby(self) -> bool {
        self.mark.is_some() && (self.is_disabled || self.weight == Some(0))
    }
}
