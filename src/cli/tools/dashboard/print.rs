//! The dashboard's answers as text.

use std::io;

use jiff::Timestamp;
use zoobridge_core::format::printable;
use zoobridge_dashboard::view::{Counts, Details, Kind, Location, Neighbour, Overview, Problem, Status};

use crate::cli::tools::output::count;
use crate::cli::tools::table::{lines, table};
use crate::cli::tools::terminal::{error_line, line};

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
        ]
    });
    table(["APPLICATION", "OUTSIDE", "SELF-REGISTERED", "PUBLISHED", "UNKNOWN"], &Vec::from_iter(rows))?;
    let is_complete = overview.status.has_all_names
        && overview.problems.iter().all(|problem| problem.reason != "Unreadable");
    if overview.providers.total() == 0 {
        error_line(&format!("note: {}", roots(&overview.status)))?;
    }
    line(&progress(overview.providers, is_complete))
}

/// Where the command has looked, for when it has found nothing.
pub(super) fn roots(status: &Status) -> String {
    format!("the roots are {}; add others with --root FORMAT=PATH", join(status.roots.iter()))
}

pub(in crate::cli::tools) fn details(details: &Details) -> io::Result<()> {
    line(&format!("{}: {}", printable(&details.name), progress(details.counts, details.has_all_providers)))?;
    problems(&details.status, &details.problems)?;
    let rows = details.providers.iter().map(|provider| {
        [
            format!("  {}", provider.address),
            location(provider.location).to_owned(),
            provider.pod.clone().unwrap_or_else(|| "-".to_owned()),
            if provider.ready { "yes" } else { "no" }.to_owned(),
            provider.reason.clone(),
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
        ("published from", services(false)),
        ("called by", neighbours(&details.calls.callers)),
        ("calls", neighbours(&details.calls.callees)),
    ];
    if details.calls.hosts_outside > 0 {
        let hosts = count(details.calls.hosts_outside, "host", "hosts");
        facts.push(("note", format!("It is called from {hosts} outside the cluster.")));
    }
    facts.extend(details.calls.unknown.iter().map(|sentence| ("note", sentence.clone())));
    facts.extend(details.history.iter().take(HISTORY_LINES).map(|change| {
        let time = Timestamp::from_second(change.time_ms / 1_000).unwrap_or_default();
        ("history", format!("{time} {} {}", change.address, change.what))
    }));
    facts.retain(|(_, value)| !value.is_empty());
    lines(&facts)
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
