//! Lists the providers of the existing imported Services.

use std::collections::BTreeMap;

use futures::StreamExt;
use kube::Client;
use zoobridge_config::Config;
use zoobridge_controllers::evidence::providers_of_import;
use zoobridge_import::EmptyImport;
use zoobridge_model::ServiceKey;
use zoobridge_model::verdict::{Cause, Provider, Providers, Visibility};

use super::super::observed::{ObservedState, session};

/// The Services that are examined at the same time.
const CONCURRENCY: usize = 16;

pub(super) async fn providers(
    config: &Config,
    client: &Client,
    ObservedState { store, imports, .. }: &ObservedState,
    is_selected: &dyn Fn(&ServiceKey) -> bool,
) -> anyhow::Result<BTreeMap<ServiceKey, Providers>> {
    let mut all = BTreeMap::new();
    let mut empty = Vec::new();
    for (key, planned) in
        imports.iter().filter(|(key, planned)| is_selected(key) && !planned.ports.is_empty())
    {
        if store.service(key).is_none_or(|service| service.has_selector || service.is_external_name()) {
            continue;
        }
        // The store has the slices of all other writers.
        let others = store
            .slices_of(key)
            .flat_map(|(slice, _)| &slice.endpoints)
            .filter(|endpoint| endpoint.conditions.ready);
        let written =
            planned.there.iter().filter(|(_, is_ready)| **is_ready).map(|(address, _)| address.ip());
        let is_stale = planned.import.as_ref().is_some_and(|import| imports.rootless.contains(import));
        let visibility = if is_stale {
            Visibility::Unknown("may be gone, since the import's root cannot be read")
        } else {
            Visibility::Found
        };
        let ready = written.chain(others.map(|endpoint| endpoint.ip));
        let mut providers: Providers =
            ready.map(|ip| Provider::named(ip.to_string(), visibility.clone())).collect();
        let is_empty = providers.is_empty();
        empty.extend(
            imports.empty.get_key_value(key).filter(|(_, empty)| is_empty || empty.is_partly_served()),
        );
        if is_empty {
            let wanted = planned.wanted.iter().filter(|(_, is_ready)| **is_ready);
            providers.extend(wanted.map(|(address, _)| {
                Provider::named(address.to_string(), Visibility::Missing(Cause::NotWritten))
            }));
        }
        all.insert(key.clone(), providers);
    }
    // These Services were deleted, and their providers have returned.
    empty.extend(imports.empty.iter().filter(|(key, _)| is_selected(key) && store.service(key).is_none()));
    if !empty.is_empty() {
        let session = session(config).await?;
        let reads = empty.into_iter().map(async |(key, empty): (&ServiceKey, &EmptyImport)| {
            (key.clone(), providers_of_import(&session, client, key, empty.clone()).await)
        });
        for (key, read) in
            futures::stream::iter(reads).buffer_unordered(CONCURRENCY).collect::<Vec<_>>().await
        {
            // The read knows better why a provider is missing. The endpoints of the other ports stay.
            let providers = all.entry(key).or_default();
            providers.retain(|_, provider| provider.cause().is_none());
            providers.extend(read);
        }
        let _ = session.close().await;
    }
    Ok(all)
}
