//! Finds annotations in rules that are invalid for every Service.

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::format::BadValue;
use zoobridge_model::rules::{Rule, Rules};
use zoobridge_model::{Service, Texts, ViewName};

use super::publication::publications;
use crate::refusal::Refusal;

/// An annotation of a rule that is invalid for every Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidRuleAnnotation {
    /// The rule's index in the list.
    pub rule: usize,
    /// The annotation, without its prefix.
    pub annotation: String,
    /// What is wrong with it.
    pub reason: String,
}

/// All annotations that are invalid even for a Service with short names.
#[must_use]
pub fn invalid_annotations(rules: &Rules) -> Vec<InvalidRuleAnnotation> {
    let of_rule = |(rule, one): (usize, &Rule)| {
        let alone = Rules::from(vec![one.for_everybody()]).with_custom_formats(rules.custom_formats());
        let service = Service { annotations: requesting_annotations(one), ..one.sample() };
        let errors = validation_errors(one, publications(&service, &alone).refusals);
        errors.into_iter().map(move |(annotation, reason)| InvalidRuleAnnotation { rule, annotation, reason })
    };
    rules.list.iter().enumerate().flat_map(of_rule).collect()
}

/// The validation errors in a rule's own annotations, each with its reason.
fn validation_errors(rule: &Rule, refusals: Vec<Refusal>) -> BTreeMap<String, String> {
    let mut errors = BTreeMap::new();
    for refusal in refusals {
        let Some(annotation) = refusal.annotation().filter(|name| rule.annotations.contains_key(name)) else {
            continue;
        };
        let reason = match refusal {
            // The Service may have the format's annotation, or the label.
            Refusal::BadAnnotation {
                reason: BadValue::Alone(_) | BadValue::EmptyView(_) | BadValue::NoLabel(_),
                ..
            } => {
                continue;
            }
            Refusal::BadAnnotation { reason, .. } => reason.to_string(),
            Refusal::UnknownAnnotation { hint, .. } => format!("is not a known annotation; {hint}"),
            refusal @ Refusal::TooManyViews { .. } => refusal.to_string(),
            Refusal::NotGranted { viewed, .. } if !rule.formats.contains(&viewed.format) => {
                format!("is for {}, which is not in the rule's formats", viewed.format)
            }
            _ => continue,
        };
        errors.entry(annotation).or_insert(reason);
    }
    errors
}

/// Annotations with which a Service asks for every format of the rule. With them the options are checked too, even if
/// the rule adds no other annotation.
fn requesting_annotations(rule: &Rule) -> Texts {
    let views: BTreeSet<_> =
        rule.annotations.keys().filter_map(|name| ViewName::of(name)).map(|(view, _)| view).collect();
    let formats = rule.formats.iter().flat_map(|format| views.iter().map(move |view| (view, format)));
    let asks = formats.map(|(view, format)| {
        let name = if format.has_own_name() { "" } else { "a.B" };
        (view.annotation(format.name()), name.to_owned())
    });
    asks.filter(|(annotation, _)| !rule.annotations.contains_key(annotation)).collect()
}
