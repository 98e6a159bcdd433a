//! Mass deletions: a wrong list empties no directory, and a real loss of many endpoints shows within seconds.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt};
use kube::runtime::watcher::Event;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use zoobridge::config::ReloadMetrics;
use zoobridge::supervisor::MonitoredBridges;
use zoobridge_controllers::publish::Instruments;
use zoobridge_io::kubernetes::lease::Leadership;
use zoobridge_io::kubernetes::watch::observations;
use zoobridge_io::kubernetes::{Extra, Observation};
use zoobridge_io::zookeeper::CredentialStore;

use crate::scrape::Scraper;
use crate::sides::Sides;
use crate::world::{DIRECTORY, World, bridge, config, leaves, service, session, slice, within};

const HELD: &str = "zoobridge_mass_deletions_total";

fn endpoints(count: u8) -> Vec<u8> {
    (1..=count).collect()
}

/// Invariant (failures): An incorrect list from the API server empties no directory.
#[tokio::test]
async fn a_wrong_list_deletes_nothing() {
    let sides = Sides::new().await;
    let mut config = config();
    config.zookeeper.connect = sides.zookeeper().to_string().parse().unwrap();
    let eye = session(sides.zookeeper()).await;
    service(&sides.client, "orders", &[("curator", "")]).await;
    slice(&sides.client, "orders", &endpoints(100)).await;

    let instruments = Instruments::default();
    let mut status = instruments.status();
    let scraper = Scraper::new(MonitoredBridges::new(&ReloadMetrics::default(), [instruments.clone()])).await;
    let leading = bridge(&config, &sides.client, CredentialStore::memory(), Leadership::sole(), &instruments);
    let stop = CancellationToken::new();
    let lie = Arc::new(Notify::new());
    let begun = Arc::new(AtomicUsize::new(0));
    let running = tokio::spawn({
        let stop = stop.clone();
        let client = sides.client.clone();
        let lie = lie.clone();
        let begun = begun.clone();
        async move {
            let observe = || {
                let real = observations(&client, &instruments.watches, &Extra::default());
                // A standby has its own watches, which are started first.
                if begun.fetch_add(1, Ordering::Relaxed) == 0 {
                    return real.boxed();
                }
                let lie = Arc::clone(&lie);
                let no_slices = [Event::Init, Event::InitDone].map(Observation::Slice);
                let truthful = real.take_until(async move { lie.notified().await });
                let truthful: Pin<Box<dyn Stream<Item = Observation> + Send>> = truthful
                    .chain(futures::stream::iter(no_slices))
                    .chain(futures::stream::pending())
                    .boxed();
                truthful
            };
            leading.run(observe, stop).await
        }
    });
    within(status.wait_for(|status| status.settled && status.pending == 0)).await.unwrap();
    assert_eq!(leaves(&eye, DIRECTORY).await.len(), 100);

    // The second wrong list follows at once, when the first one has just been detected.
    for lies in 1..=2 {
        let before = 101 - lies;
        lie.notify_one();
        within(async {
            while begun.load(Ordering::Relaxed) < 2 + lies {
                assert_eq!(leaves(&eye, DIRECTORY).await.len(), before);
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
        assert_eq!(scraper.scrape().await.value(HELD), lies as f64);
        // The new lists have everything, and the new watches work.
        slice(&sides.client, "orders", &endpoints(u8::try_from(before - 1).unwrap())).await;
        within(async {
            loop {
                let count = leaves(&eye, DIRECTORY).await.len();
                assert!(count + 1 >= before, "{count}");
                if count < before {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
    }
    stop.cancel();
    running.await.unwrap().unwrap();
    sides.stop().await;
}

#[tokio::test]
async fn a_real_mass_deletion_proceeds_after_a_relist() {
    let world = World::new().await;
    let scraper = Scraper::new(world.local.monitored()).await;
    world.service("orders", &[("curator", "")]).await;
    world.slice("orders", &endpoints(100)).await;
    within(async { while world.leaves(DIRECTORY).await.len() < 100 {} }).await;
    world.slice("orders", &endpoints(20)).await;
    within(async { while world.leaves(DIRECTORY).await.len() > 20 {} }).await;
    assert_eq!(scraper.scrape().await.value(HELD), 1.0);
    world.local.stop().await.unwrap();
}
