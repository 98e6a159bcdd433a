//! The share that a Service requests, and the one that applies after a mistake.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::{ANNOTATION, MARKS_PER_PERCENT};
use crate::format::{BadValue, Format, shortened};
use crate::model::{Service, ZnodePath, nearest, trimmed};
use crate::publish::LastGood;
use crate::rules::Rules;

/// A whole number from 0 to 100.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Percent(pub(super) u8);

/// The shares that apply to a Service. They are stored with its last known good request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct TrafficRecord {
    /// For `dubbo` and `dubbo3`.
    pub(crate) dubbo: Option<Percent>,
    /// It differs from `dubbo` while the annotation has 1 to 99 %.
    pub(crate) spring: Option<Percent>,
    /// The metadata keys that the bridge has added to Dubbo 3 instances which still exist.
    pub(crate) instance_keys: BTreeSet<String>,
}

/// What the publications of a Service say about its share.
#[derive(Debug, Default)]
pub(crate) struct TrafficRequest {
    pub(crate) record: TrafficRecord,
    /// The format of each requested directory. Empty without a share.
    pub(crate) formats: BTreeMap<ZnodePath, Format>,
    /// The pods whose staged registrations have a weight.
    pub(crate) weighted_pods: BTreeSet<IpAddr>,
    /// The metadata keys that `dubbo3-parameters` adds to copied instances.
    pub(crate) copied_keys: BTreeSet<String>,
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
        if rules.list.iter().any(|rule| rule.annotations.contains_key(ANNOTATION)) {
            return rules.complete(service).annotations.get(ANNOTATION).map(|value| Percent::parse(value));
        }
        service.annotations.get(ANNOTATION).map(|value| Percent::parse(value))
    }

    /// The same share, if `spring` can have it.
    pub(crate) fn for_spring(self) -> Result<Percent, BadValue> {
        if !self.is_partial() {
            return Ok(self);
        }
        Err(BadValue::Syntax {
            value: format!("{}%", self.0),
            expected: "0% or 100%, as spring needs, because Spring Cloud LoadBalancer ignores weights by default; the \
                       share of spring stays as it was, which is 0% for a new Service",
        })
    }

    /// Whether it is from 1 to 99 %.
    pub(crate) fn is_partial(self) -> bool {
        Percent::NONE < self && self < Percent::ALL
    }

    /// The sum of the marks that its znodes have under one name.
    pub(crate) fn marks(self) -> u32 {
        u32::from(self.0) * MARKS_PER_PERCENT
    }
}

impl TrafficRecord {
    /// The shares that apply now. A mistake never raises them.
    pub(crate) fn next(service: &Service, rules: &Rules, last_good: &LastGood) -> TrafficRecord {
        let before = last_good.traffic();
        let is_misspelled = || {
            service
                .annotations
                .keys()
                .any(|name| name.contains(ANNOTATION) || nearest(name, [ANNOTATION]).is_some())
        };
        let requested = match Percent::of(service, rules) {
            Some(requested) => requested,
            None if before.has_share() && is_misspelled() => return before,
            None => return TrafficRecord { dubbo: None, spring: None, ..before },
        };
        let unchanged = |recorded: Option<Percent>, formats: &[Format]| {
            let is_new = !formats.iter().any(|format| last_good.has_published(*format, rules));
            // An earlier value may have been meant only for another format.
            if is_new { Some(Percent::NONE) } else { recorded }
        };
        let dubbo = requested.ok();
        let spring = dubbo.and_then(|percent| percent.for_spring().ok());
        TrafficRecord {
            dubbo: dubbo.or_else(|| unchanged(before.dubbo, &[Format::Dubbo, Format::Dubbo3])),
            spring: spring.or_else(|| unchanged(before.spring, &[Format::Spring])),
            ..before
        }
    }

    pub(crate) fn has_share(&self) -> bool {
        self.dubbo.is_some() || self.spring.is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == TrafficRecord::default()
    }

    /// The share in this format, if it has one.
    pub(crate) fn percent(&self, format: Format) -> Option<Percent> {
        match format {
            Format::Dubbo | Format::Dubbo3 => self.dubbo,
            Format::Spring => self.spring,
            _ => None,
        }
    }
}

impl TrafficRequest {
    /// The share in a directory, if it has one.
    pub(crate) fn percent_in(&self, directory: &ZnodePath) -> Option<Percent> {
        self.record.percent(*self.formats.get(directory)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
