//! The progress of all applications.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{Counts, Problem, Status, View};

/// The whole registry.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    /// How far it can be trusted.
    pub status: Status,
    /// The providers of all applications.
    pub providers: Counts,
    /// The number of names.
    pub names: usize,
    /// The number of providers' and consumers' znodes.
    pub registrations: usize,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// Those with problems first, then by name.
    pub applications: Vec<Application>,
}

/// One row of the overview.
#[derive(Debug, Default, Serialize)]
pub struct Application {
    /// Its name.
    pub name: String,
    /// Its providers.
    pub providers: Counts,
    /// The number of names that it provides.
    pub names: usize,
    /// The number of problems that affect it.
    pub problems: usize,
}

impl View<'_> {
    /// The progress of all applications.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let mut rows = BTreeMap::new();
        let mut total = Counts::default();
        for (name, processes) in self.applications() {
            let providers = self.count(processes);
            total.add(providers);
            rows.insert(name, Application { name: name.to_owned(), providers, ..Application::default() });
        }
        let names = self.names();
        let mut problems = Vec::new();
        for name in &names {
            let providers = self.providers(name);
            for application in
                BTreeSet::from_iter(providers.iter().map(|provider| provider.process.application.as_str()))
            {
                if let Some(row) = rows.get_mut(application) {
                    row.names += 1;
                }
            }
            problems.extend(self.problem(name, &providers));
        }
        problems.sort();
        for application in problems.iter().flat_map(|problem| &problem.applications) {
            if let Some(row) = rows.get_mut(application.as_str()) {
                row.problems += 1;
            }
        }
        let mut applications = Vec::from_iter(rows.into_values());
        applications.sort_by_key(|row| row.problems == 0);
        let directories = self.registry.names.values().flatten();
        let registrations =
            directories.map(|directory| directory.providers.len() + directory.consumers.len()).sum();
        Overview {
            status: self.status(),
            providers: total,
            names: names.len(),
            registrations,
            problems,
            applications,
        }
    }
}
