//! The dashboard's answers as text.

use std::io;

use jiff::Timestamp;
use zoobridge_dashboard::view::{
    Answer, Consumer, Counts, Details, Kind, Location, Neighbour, Offered, Overview, Problem, Replacement,
    Status, Warning,
};
use zoobridge_model::format::printable;

use crate::output::count;
use crate::table::{lines, table};
use crate::terminal::{error_line, line};

const HISTORY_LINES: usize = 10;

pub(super) fn overview(overview: &Overview) -> io::Result<()> {
    problems(&overview.status, &overview.problems)?;
    let rows = overview.applications.iter().map(|application| {
        let Counts { outside, self_registered, published, unknown } = application.providers;
        [
            application.name.clone(),
            outside.to_string(),
            self_registered.to_string(),
            published.to_string(),
            unknown.to_string(),
            application.consumers.outside.to_string(),
        ]
    });
    let headings = ["APPLICATION", "OUTSIDE", "SELF-REGISTERED", "PUBLISHED", "UNKNOWN", "CONSUMERS-OUTSIDE"];
    table(headings, &Vec::from_iter(rows))?;
    let is_complete = overview.status.has_all_names
        && overview.problems.iter().all(|problem| problem.reason != "Unreadable");
    if overview.providers.total() == 0 || !overview.status.unread.is_empty() {
        error_line(&format!("note: {}", roots(&overview.status)))?;
    }
    if overview.consumers.outside > 0 {
        let consumers = count(overview.consumers.total(), "consumer", "consumers");
        line(&format!("{} of {consumers} outside the cluster", overview.consumers.outside))?;
    }
    line(&progress(overview.providers, is_complete))
}

/// Where the command has looked, and where it has not.
pub(super) fn roots(status: &Status) -> String {
    let mut unread = printable(&join(status.unread.iter()));
    if status.unread_count > status.unread.len() {
        unread += &format!(" and {} more", status.unread_count - status.unread.len());
    }
    let unread = if unread.is_empty() { unread } else { format!("; not read: {unread}") };
    format!("the roots are {}{unread}; add others with --root FORMAT=PATH", join(status.roots.iter()))
}

pub(crate) fn details(details: &Details) -> io::Result<()> {
    line(&format!("{}: {}", printable(&details.name), progress(details.counts, details.has_all_providers)))?;
    problems(&details.status, &details.problems)?;
    if !details.status.unread.is_empty() {
        error_line(&format!("note: {}", roots(&details.status)))?;
    }
    let rows = details.providers.iter().map(|provider| {
        [
            format!("  {}", provider.address),
            location(provider.location).to_owned(),
            provider.pod.clone().unwrap_or_else(|| "-".to_owned()),
            match provider.offered {
                Offered::No => "no",
                Offered::Unknown => "unknown",
                Offered::Limited | Offered::Yes => "yes",
            }
            .to_owned(),
            if provider.parameters.is_empty() {
                provider.reason.to_string()
            } else {
                format!("{} ({})", provider.reason, join(provider.parameters.iter()))
            },
        ]
    });
    table(["  ADDRESS", "LOCATION", "POD", "READY", "BECAUSE"], &Vec::from_iter(rows))?;
    let services = |imported: bool| {
        join(
            details
                .services
                .iter()
                .filter(|service| service.imported == imported)
                .map(|service| &service.name),
        )
    };
    let neighbours = |all: &[Neighbour]| join(all.iter().map(|neighbour| &neighbour.name));
    let mut facts = vec![
        ("application", join(details.applications.iter().filter(|_| details.kind != Kind::Application))),
        ("provides", join(details.names.iter().filter(|_| details.kind != Kind::Name).map(|row| &row.name))),
        ("imported as", services(true)),
        (
            "pods call",
            join(details.services.iter().flat_map(|service| &service.addresses).map(|port| &port.address)),
        ),
        ("published from", services(false)),
        ("called by", neighbours(&details.calls.callers)),
        ("calls", neighbours(&details.calls.callees)),
    ];
    for share in &details.shares {
        let service = share.service.as_ref().map(|service| format!("{service}: ")).unwrap_or_default();
        facts.push(("share", format!("{service}{} for {}", share.listed, join(share.names.iter()))));
    }
    facts.extend(details.can_stop.iter().flat_map(|replacement| can_stop(replacement, details)));
    facts.extend(details.calls.hosts.iter().map(|host| ("caller", consumer(host))));
    facts.extend(details.consumers.iter().map(|host| ("consumer", consumer(host))));
    for provider in &details.providers {
        facts.extend(
            provider.import_difference.iter().map(|note| ("note", format!("{}: {note}", provider.address))),
        );
    }
    for warning in details.warnings.iter().flatten() {
        let Warning { time, object, reason, message, .. } = warning;
        facts.push(("warning", format!("{time} {object} {reason}: {message}")));
    }
    if details.calls.hosts_outside > 0 {
        let hosts = count(details.calls.hosts_outside, "host", "hosts");
        facts.push(("note", format!("It is called from {hosts} outside the cluster.")));
    }
    facts.extend(details.calls.unknown.iter().map(|sentence| ("note", sentence.to_string())));
    facts.extend(details.history.iter().take(HISTORY_LINES).map(|change| {
        let time = Timestamp::from_second(change.time_ms / 1_000).unwrap_or_default();
        ("history", format!("{time} {} {}", change.address, change.what))
    }));
    facts.retain(|(_, value)| !value.is_empty());
    lines(&facts)
}

/// The lines that say whether the providers that register themselves may stop.
fn can_stop(replacement: &Replacement, details: &Details) -> Vec<(&'static str, String)> {
    let answer = match replacement.answer {
        Answer::Yes => "Yes",
        Answer::No => "No",
        Answer::Unknown => "Unknown",
    };
    let mut facts = vec![("can stop VMs", format!("{answer}. {}", replacement.reason))];
    if replacement.answer == Answer::Yes
        && details.shares.iter().any(|share| share.listed.requested.round() < 100.0)
    {
        facts.push(("note", "Raise the share to 100% first, or the pods get all calls at once.".to_owned()));
    }
    // Before the first pod is published, this would repeat all names.
    let missing = replacement.missing.iter().filter(|_| details.counts.published > 0);
    facts.extend(missing.map(|offer| ("only on VMs", format!("{offer} in {}", offer.directory))));
    facts.extend(replacement.imports.iter().map(|import| ("refused by", format!("the import {import}"))));
    facts
}

fn problems(status: &Status, problems: &[Problem]) -> io::Result<()> {
    status.warnings.iter().try_for_each(|warning| error_line(&format!("warning: {warning}")))?;
    for Problem { reason, name, message, .. } in problems {
        line(&printable(&format!("problem ({reason}): {name}: {message}")))?;
    }
    Ok(())
}

fn progress(counts: Counts, is_complete: bool) -> String {
    let providers = count(counts.total(), "provider", "providers");
    let in_pods = counts.self_registered + counts.published;
    let known = match (counts.total(), counts.unknown) {
        (0, _) if is_complete => "no provider is registered".to_owned(),
        (0, _) => return "the providers are unknown".to_owned(),
        (total, 0) => format!("{in_pods} of {providers} in pods ({}%)", 100 * in_pods / total),
        (_, unknown) => format!("{providers}, {unknown} of unknown location"),
    };
    if is_complete { known } else { format!("{known}; others may be unreadable") }
}

fn consumer(host: &Consumer) -> String {
    let place = host.pod.as_deref().unwrap_or(location(Some(host.location)));
    format!("{} at {} ({place})", host.application, host.address)
}

fn location(location: Option<Location>) -> &'static str {
    match location {
        Some(Location::Outside) => "outside",
        Some(Location::SelfRegistered) => "self-registered",
        Some(Location::Published) => "published",
        Some(Location::Unknown) => "unknown",
        None => "not registered",
    }
}

fn join<'n>(names: impl Iterator<Item = &'n String>) -> String {
    Vec::from_iter(names.map(String::as_str)).join(", ")
}
