//! The share that a Service requests, and the one that applies after a mistake.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zoobridge_model::format::{BadValue, Format, shortened};
use zoobridge_model::rules::Rules;
use zoobridge_model::{Service, nearest, trimmed};

use super::last_good::LastGood;
use super::publication::is_known;
use super::split::SplitRecord;
use crate::split;

/// The annotation, without its prefix.
pub const ANNOTATION: &str = "traffic";

/// One percent in the unit of a leaf's mark.
pub(crate) const MARKS_PER_PERCENT: u32 = 10_000;

/// A whole number from 0 to 100.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Percent(pub(crate) u8);

/// The shares that apply to a Service. They are stored with its last known good request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct TrafficRecord {
    /// For `dubbo` and `dubbo3`.
    pub(crate) dubbo: Option<Percent>,
    /// 0 or 100 %. After a rollback, release 0.7 would list all pods for any other value.
    spring: Option<Percent>,
    /// A share from 1 to 99 % in place of `spring`, which is 0 % then.
    #[serde(skip_serializing_if = "Option::is_none")]
    spring_step: Option<Percent>,
    /// The metadata keys that the bridge has added to Dubbo 3 instances which still exist.
    pub(crate) instance_keys: BTreeSet<String>,
    /// The names that pods at 0 % may not take over yet, each as its format, name and tag.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) standby: BTreeMap<String, Standby>,
    /// How the pods divide the share, or the calls that they get without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) split: Option<SplitRecord>,
}

/// A name under which pods at 0 % may not take over yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Standby {
    /// When the wait ends, in milliseconds since 1970. `None` while there is a foreign provider.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) takeover_ms: Option<i64>,
    /// Whether other Services of the bridge take the calls during the wait.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_siblings: bool,
}

/// Whether a value of the annotation means 0 %.
pub fn is_zero(value: &str) -> bool {
    Percent::parse(value) == Ok(Percent::NONE)
}

/// Whether an annotation outside the bridge's prefix is meant as this one or as `split`, such as `zoobrige.io/traffic`. To
/// ignore it would give the pods a full share.
pub fn has_misspelled_prefix(name: &str) -> bool {
    name.split_once('/').is_some_and(|(prefix, name)| {
        [ANNOTATION, split::ANNOTATION].contains(&name)
            && prefix.split('.').any(|label| zoobridge_model::nearest(label, ["zoobridge"]).is_some())
    })
}

/// The value of an annotation of a Service, or else the default that a rule gives it.
pub(super) fn value_of<'s>(annotation: &str, service: &'s Service, rules: &Rules) -> Option<Cow<'s, str>> {
    if rules.list.iter().any(|rule| rule.annotations.contains_key(annotation)) {
        return rules.complete(service).annotations.get(annotation).cloned().map(Cow::Owned);
    }
    service.annotations.get(annotation).map(|value| Cow::Borrowed(value.as_str()))
}

/// Whether a Service has an unknown annotation with a name like this one.
pub(super) fn is_misspelled(annotation: &str, service: &Service, rules: &Rules) -> bool {
    service.annotations.keys().any(|name| {
        let mut words = name.split(['-', '.']).chain([&**name]);
        !is_known(name, rules)
            && (name.to_lowercase().contains(annotation)
                || words.any(|word| nearest(word, [annotation]).is_some()))
    })
}

impl Percent {
    pub(crate) const NONE: Percent = Percent(0);
    pub(crate) const ALL: Percent = Percent(100);

    /// Reads `5`, `5%` or ` 5 %`.
    pub(crate) fn parse(value: &str) -> Result<Percent, BadValue> {
        let text = trimmed(value);
        let digits = trimmed(text.strip_suffix(['%', '％']).unwrap_or(text));
        match digits.parse().map(Percent) {
            // `+5` may be meant as an increase.
            Ok(percent) if percent <= Percent::ALL && !digits.starts_with('+') => Ok(percent),
            _ => Err(BadValue::Syntax {
                value: shortened(value),
                expected: "a whole number from 0 to 100, like 5%; the share stays as it was, which is 0% for a new Service",
            }),
        }
    }

    /// The annotation of a Service, or else the default that a rule gives it.
    pub(crate) fn of(service: &Service, rules: &Rules) -> Option<Result<Percent, BadValue>> {
        value_of(ANNOTATION, service, rules).map(|value| Percent::parse(&value))
    }

    /// Whether it is from 1 to 99 %.
    fn is_partial(self) -> bool {
        Percent::NONE < self && self < Percent::ALL
    }

    /// The sum of the marks that its znodes have under one name.
    pub(crate) const fn marks(self) -> u32 {
        self.0 as u32 * MARKS_PER_PERCENT
    }
}

impl TrafficRecord {
    /// The shares that apply now. A mistake never raises them.
    ///
    /// | the Service has | its shares | the accident that this prevents |
    /// |---|---|---|
    /// | a valid value, or a rule has one for it | are that value | |
    /// | an invalid value | are those of [`TrafficRecord::with`] | `0.05` gives the pods a full share. |
    /// | no value, and an unknown annotation of a similar name | are the same | `trafic: 0%` does so. |
    /// | neither | are none | |
    pub(crate) fn next(service: &Service, rules: &Rules, last_good: &LastGood) -> TrafficRecord {
        let split = SplitRecord::next(service, rules, last_good);
        let record = match Percent::of(service, rules) {
            Some(requested) => TrafficRecord::with(requested.ok(), rules, last_good),
            None if is_misspelled(ANNOTATION, service, rules) => TrafficRecord::with(None, rules, last_good),
            None => {
                let TrafficRecord { instance_keys, mut standby, .. } = last_good.traffic();
                standby.retain(|_, _| split.is_some());
                TrafficRecord { instance_keys, standby, ..TrafficRecord::default() }
            }
        };
        TrafficRecord { split, ..record }
    }

    /// The shares of a Service whose author has meant to set one. It is unknown which.
    pub(crate) fn after_mistake(rules: &Rules, last_good: &LastGood) -> TrafficRecord {
        TrafficRecord { split: None, ..TrafficRecord::with(None, rules, last_good) }
    }

    /// The share of each format.
    ///
    /// | there is | the format | gets | the accident that this prevents |
    /// |---|---|---|---|
    /// | a `valid` value | | that value | |
    /// | none | is published | what it has, which may be no share | A typo takes the calls from pods that serve. |
    /// | none | is new | 0 % | Untested pods get a full share, or the one that another format has reached. |
    fn with(valid: Option<Percent>, rules: &Rules, last_good: &LastGood) -> TrafficRecord {
        let before = last_good.traffic();
        let unchanged = |recorded: Option<Percent>, formats: &[Format]| {
            let is_new = !formats.iter().any(|format| last_good.has_published(*format, rules));
            // An earlier value may have been meant only for another format.
            if is_new { Some(Percent::NONE) } else { recorded }
        };
        let spring = valid.or_else(|| unchanged(before.stated(Format::Spring), &[Format::Spring]));
        let spring_step = spring.filter(|percent| percent.is_partial());
        TrafficRecord {
            dubbo: valid.or_else(|| unchanged(before.dubbo, &[Format::Dubbo, Format::Dubbo3])),
            spring: spring_step.and(Some(Percent::NONE)).or(spring),
            spring_step,
            ..before
        }
    }

    pub(crate) fn has_share(&self) -> bool {
        self.dubbo.is_some() || self.spring.is_some() || self.split.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == TrafficRecord::default()
    }

    /// The share in this format, if it has one. A split without a stated share divides all calls.
    pub(crate) fn percent(&self, format: Format) -> Option<Percent> {
        let is_split =
            self.split.is_some() && matches!(format, Format::Dubbo | Format::Dubbo3 | Format::Spring);
        self.stated(format).or(is_split.then_some(Percent::ALL))
    }

    /// Whether the formats of Dubbo have a share.
    pub(crate) fn is_of_dubbo(&self) -> bool {
        self.percent(Format::Dubbo).is_some()
    }

    /// The least that the pods may get in this format, since the groups with a weight may lack pods.
    pub(crate) fn lowest(&self, format: Format) -> Option<Percent> {
        self.percent(format).map(|percent| if self.split.is_some() { Percent::NONE } else { percent })
    }

    /// The share that `zoobridge.io/traffic` gives this format.
    pub(crate) fn stated(&self, format: Format) -> Option<Percent> {
        match format {
            Format::Dubbo | Format::Dubbo3 => self.dubbo,
            Format::Spring => self.spring_step.or(self.spring),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_previous_release_reads_a_step_of_spring_as_zero() {
        let record = TrafficRecord::with(Some(Percent(30)), &Rules::default(), &LastGood::default());
        assert_eq!(record.percent(Format::Spring), Some(Percent(30)));
        assert_eq!(serde_json::to_value(&record).unwrap()["spring"], 0);
    }

    #[test]
    fn a_share_is_a_whole_percentage() {
        for value in ["5", "5%", " 5 %", "05％\n"] {
            assert_eq!(Percent::parse(value), Ok(Percent(5)), "{value}");
        }
        for value in ["0.05", "5.0", "", "%", "5%%", "-5", "+5", "101", "356", "5 0", "five"] {
            assert!(Percent::parse(value).is_err(), "{value}");
        }
    }
}
