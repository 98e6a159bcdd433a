//! Finds applications, names, Services and addresses by a part of their text.

use std::collections::{BTreeMap, HashSet};

use serde::Serialize;

use super::key::parse_key;
use super::{Kind, Status, View};

/// The limit for each [`Kind`].
const MAX_MATCHES: usize = 25;

/// The result of a search.
#[derive(Debug, Serialize)]
pub struct Matches {
    /// How far it can be trusted.
    pub status: Status,
    /// Exact matches first, then by kind and name.
    pub matches: Vec<Match>,
    /// Whether there are further matches.
    pub truncated: bool,
}

/// Something that has a page.
#[derive(Debug, Serialize)]
pub struct Match {
    /// What it is.
    pub kind: Kind,
    /// Its name or address.
    pub name: String,
    /// The application of an address or a name, or empty.
    pub application: String,
    /// The sought text, if it is this interface with a version or a group.
    pub key: Option<String>,
}

/// The best matches of each kind. The key says whether a match is inexact.
#[derive(Default)]
struct Best<'m> {
    by_kind: BTreeMap<Kind, BTreeMap<(bool, &'m str), &'m str>>,
    truncated: bool,
}

impl<'m> Best<'m> {
    fn consider(&mut self, sought: &str, kind: Kind, name: &'m str, application: &'m str) {
        let mut parts = name.as_bytes().windows(sought.len().max(1));
        if !parts.any(|part| part.eq_ignore_ascii_case(sought.as_bytes())) {
            return;
        }
        let has_only_a_port_more = name.strip_prefix(sought).is_some_and(|rest| rest.starts_with(':'));
        let best = self.by_kind.entry(kind).or_default();
        best.insert((name.len() != sought.len() && !has_only_a_port_more, name), application);
        if best.len() > MAX_MATCHES {
            best.pop_last();
            self.truncated = true;
        }
    }
}

impl View<'_> {
    /// Everything whose name contains this text, ignoring the case of ASCII letters.
    #[must_use]
    pub fn search(&self, sought: &str) -> Matches {
        let sought = sought.trim();
        let mut best = Best::default();
        let mut applications = HashSet::new();
        for process in &self.registry.processes {
            if applications.insert(process.application.as_str()) {
                best.consider(sought, Kind::Application, &process.application, "");
            }
            best.consider(sought, Kind::Address, &process.address, &process.application);
        }
        for application in self.requesting_pods().into_keys().filter(|name| applications.insert(*name)) {
            best.consider(sought, Kind::Application, application, "");
        }
        let interface = parse_key(sought).map(|(interface, _)| interface);
        for name in
            self.names().into_iter().filter(|name| !applications.contains(name) || Some(*name) == interface)
        {
            best.consider(interface.unwrap_or(sought), Kind::Name, name, "");
        }
        for key in self.cluster.services.all.keys() {
            best.consider(sought, Kind::Service, key, "");
        }
        let mut matches = Vec::new();
        for (kind, found) in best.by_kind {
            for ((is_inexact, name), application) in found {
                let provider = (kind == Kind::Name).then(|| self.providers(name).pop()).flatten();
                let application =
                    provider.map_or(application, |provider| provider.process.application.as_str());
                let key = (kind == Kind::Name && Some(name) == interface).then(|| sought.to_owned());
                matches.push((
                    is_inexact,
                    Match { kind, name: name.to_owned(), application: application.to_owned(), key },
                ));
            }
        }
        matches.sort_by_key(|(is_inexact, _)| *is_inexact);
        let matches = matches.into_iter().map(|(_, found)| found).collect();
        Matches { status: self.status(), matches, truncated: best.truncated }
    }
}
