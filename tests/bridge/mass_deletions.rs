//! The loss of many endpoints at once.

use crate::scrape::Scraper;
use crate::world::{DIRECTORY, World, eventually};

/// Invariant (failures): A mass deletion does not interrupt the watches.
#[tokio::test]
async fn a_mass_deletion_is_counted_and_needs_no_relist() {
    const LISTS: &str = r#"zoobridge_watch_lists_total{kind="EndpointSlice"}"#;
    let world = World::new().await;
    let scraper = Scraper::new(world.local.monitored()).await;
    world.service("orders", &[("curator", "")]).await;
    world.slice("orders", &Vec::from_iter(1..=100)).await;
    eventually(async || world.leaves(DIRECTORY).await.len() == 100).await;
    let lists = scraper.scrape().await.value(LISTS);
    world.slice("orders", &[1]).await;
    world.until(DIRECTORY, &["10.0.0.1:8080"]).await;
    let scrape = scraper.scrape().await;
    assert_eq!(scrape.value("zoobridge_mass_deletions_total"), 1.0);
    assert_eq!(scrape.value(LISTS), lists);
    world.local.stop().await.unwrap();
}
