//! The planner holds mass losses of instances, and those that a restore or a changed import causes.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use zk_wire::ids::Zxid;
use zoobridge_import::{Backup, RegistryEvent};

use super::world::{HOLD, HOUR, NONE, SERVICE, World, ip};

/// A world in which 60 Services have lost their instances.
fn wiped() -> World {
    let mut world = World::new(json!({}));
    world.populate(60);
    world.wipe();
    world.wait(10);
    assert_eq!((world.endpoints("").len(), world.held()), (60, Some(60)));
    world
}

/// Invariant (imports): A mass loss of instances, or a typo in an import, is held, also across a failover.
#[test]
fn a_hold_shrinks_as_instances_return_and_survives_a_failover_with_its_deadline() {
    let mut world = wiped();
    world.populate(50);
    world.wait(HOLD / 2);
    world.fail_over();
    world.set("s59", &["10.9.9.9:80"]);
    assert_eq!(world.endpoints("s59"), ["10.9.9.9:80"]);
    world.wait(HOLD / 2 - 11);
    assert_eq!((world.endpoints("").len(), world.held()), (60, Some(9)));
    world.wait(1);
    assert_eq!((world.endpoints("").len(), world.held()), (51, None));
}

#[test]
fn a_hold_ends_when_all_instances_return_and_the_next_loss_is_held_again() {
    let mut world = wiped();
    world.populate(60);
    assert_eq!(world.held(), None);
    world.wipe();
    world.wait(10);
    assert_eq!(world.held(), Some(60));
}

#[test]
fn a_confirmed_hold_ends_at_once_under_this_leader_or_the_next() {
    let mut world = wiped();
    world.confirm();
    assert_eq!((world.endpoints("").len(), world.services().len(), world.held()), (0, 60, None));

    let mut world = wiped();
    // A confirmed hold is inherited without any time left.
    world.holds.get_mut("a").unwrap().until = Duration::ZERO;
    world.fail_over();
    assert_eq!((world.endpoints("").len(), world.held()), (0, None));
}

#[test]
fn a_small_loss_is_only_held_if_the_ensemble_has_lost_its_data() {
    for (is_lost, keep_for, left) in [(false, "1h", 0), (true, "1h", 2), (true, "0s", 0)] {
        let mut world = World::new(json!({"keepFor": keep_for}));
        world.populate(2);
        if is_lost {
            world.planner.handle(RegistryEvent::Lost(0, Backup::NONE));
            world.wait(10);
            assert!(world.planner.status().stale);
        }
        world.wipe();
        assert_eq!((world.endpoints("").len(), world.held().unwrap_or(0)), (left, left));
        assert!(!world.planner.status().stale);
    }
}

/// Invariant (imports): A mass loss of instances, or a typo in an import, is held, also across a failover.
#[test]
fn a_typo_in_an_import_is_held_until_it_is_reverted_or_confirmed() {
    for typo in [
        json!({"root": "/other"}),
        json!({"names": ["x*"]}),
        json!({"addresses": ["11.0.0.0/8"]}),
        json!({"ports": [81]}),
        json!({"format": "nerve"}),
        json!({"format": "dubbo"}),
    ] {
        let mut world = World::new(json!({}));
        world.populate(3);
        let before = world.objects.clone();
        world.reconfigure(typo.clone());
        world.wait(60);
        world.fail_over();
        assert_eq!((world.held(), world.endpoints("").len()), (Some(3), 3), "{typo}");
        world.reconfigure(json!({}));
        assert_eq!((world.held(), &world.objects), (None, &before), "{typo}");
        world.reconfigure(typo.clone());
        world.confirm();
        assert_eq!((world.held(), world.endpoints("").len()), (None, 0), "{typo}");
    }
}

#[test]
fn a_change_is_held_only_for_the_services_that_it_would_empty() {
    let mut world = World::new(json!({}));
    world.set("carts", &["10.0.0.1:80", "10.1.0.1:80"]);
    world.set("orders", &["10.1.0.2:80"]);
    world.set("prices", &["10.2.0.1:80"]);
    world.reconfigure(json!({"addresses": ["10.0.0.0/15"]}));
    assert_eq!((world.held(), world.endpoints("").len()), (Some(1), 4));
    world.confirm();
    assert_eq!((world.held(), world.endpoints("").len()), (None, 3));
    world.reconfigure(json!({"addresses": ["10.0.0.0/16"]}));
    assert_eq!(world.held(), Some(1));
    assert_eq!(world.endpoints(""), ["10.0.0.1:80", "10.1.0.2:80"]);
}

impl World {
    /// Sets the hosts of an application with this many interfaces.
    fn run(&mut self, application: &str, interfaces: usize, hosts: std::ops::Range<usize>) {
        let instances: BTreeSet<_> = hosts.map(|host| format!("{}:80", ip(host))).collect();
        self.set_all((0..interfaces).map(|number| (format!("{application}{number}"), instances.clone())));
    }
}

/// Invariant (imports): The hosts of one application never cause a hold.
#[test]
fn an_application_that_stops_is_not_held_however_large_it_is() {
    for hosts in [2, 40] {
        let mut world = World::new(json!({}));
        world.run("stock", 40, 100..103);
        world.run("report", 30, 0..hosts);
        // Another application loses a host at the same time.
        world.run("stock", 40, 100..102);
        world.run("report", 30, 0..0);
        assert_eq!((world.endpoints("report").len(), world.held()), (0, None));
        world.fail_over();
        assert_eq!((world.endpoints("stock").len(), world.held()), (80, None));
    }
}

#[test]
fn hosts_that_vanish_within_seconds_are_held_and_those_that_leave_slowly_are_not() {
    for (pause, held) in [(2, Some(8)), (20, None)] {
        let mut world = World::new(json!({}));
        let applications = ["a", "b", "c", "d", "e"];
        for (number, application) in applications.iter().enumerate() {
            world.run(application, 1, 2 * number..2 * number + 2);
        }
        world.run("e", 1, 8..9);
        for application in &applications[..4] {
            world.wait(pause);
            world.run(application, 1, 0..0);
        }
        assert_eq!((world.held(), world.endpoints("").len()), (held, held.unwrap_or(0) + 1));
        world.wait(HOLD);
        assert_eq!((world.held(), world.endpoints("").len()), (None, 1));
    }
}

#[test]
fn a_hold_lasts_hold_for_even_if_the_previous_leader_gave_it_longer() {
    let mut world = wiped();
    world.holds.get_mut("a").unwrap().until = Duration::from_secs(24 * HOUR);
    world.fail_over();
    world.wait(HOLD);
    assert_eq!((world.held(), world.endpoints("").len(), world.services().len()), (None, 0, 60));

    let mut world = World::new(json!({}));
    world.planner.set_hold_for(Duration::ZERO);
    world.populate(60);
    world.wipe();
    assert_eq!((world.held(), world.endpoints("").len()), (None, 0));
}

/// Invariant (imports): After a restore, a Service keeps its last good endpoints, not those of the backup.
#[test]
fn a_restore_brings_back_no_address_and_the_expiry_of_its_sessions_empties_no_service() {
    let mut world = World::new(json!({}));
    world.set("billing", &["10.9.0.1:80"]);
    world.set("pay", &["10.8.0.1:80", "10.8.0.2:80"]);
    world.set("stock", &["10.7.0.1:80"]);
    let backup = world.registered.clone();
    world.set("billing", &["10.9.0.2:80"]);
    world.wait(60);
    let last_good = world.endpoints("");

    world.planner.handle(RegistryEvent::Lost(0, Backup { last: Zxid(1), is_certain: true }));
    world.set_all(backup);
    assert_eq!((world.endpoints(""), world.held()), (last_good.clone(), Some(1)));
    world.wait(12);
    world.set("pay", &["10.8.0.2:80"]);
    world.set("pay", &[]);
    world.set("billing", &[]);
    assert_eq!((world.endpoints(""), world.held()), (last_good, Some(3)));

    // An application that has registered again is not protected any more.
    world.created.insert("10.7.0.2:80".to_owned(), 2);
    world.set("stock", &["10.7.0.2:80"]);
    world.wait(60);
    world.set("stock", &[]);
    assert_eq!(world.endpoints("stock"), NONE);
    world.wait(HOLD);
    assert_eq!((world.endpoints("").len(), world.held()), (0, None));
}

#[test]
fn a_restore_hides_no_instance_that_an_earlier_term_has_seen_and_not_written() {
    let mut world = World::new(json!({}));
    world.set("billing", &["10.9.0.1:80", "10.9.0.2:80"]);
    world.set("billing", &["10.9.0.1:80"]);
    world.status = Some(503);
    world.set("billing", &["10.9.0.1:80", "10.9.0.3:80"]);
    assert_eq!(world.endpoints(""), ["10.9.0.1:80"]);

    world.status = None;
    // The first of these terms ends before it has read the registry.
    for _ in 0..2 {
        let last_seen = world.planner.take_last_seen();
        world.begin_term();
        world.planner.inherit_last_seen(last_seen);
    }
    world.planner.handle(RegistryEvent::Lost(0, Backup { last: Zxid(1), is_certain: true }));
    world.set("billing", &["10.9.0.1:80", "10.9.0.2:80", "10.9.0.3:80"]);
    assert_eq!(world.endpoints(""), ["10.9.0.1:80", "10.9.0.3:80"]);
}

#[test]
fn an_instance_of_a_backup_whose_session_does_not_expire_is_imported() {
    let mut world = World::new(json!({}));
    world.set("billing", &["10.9.0.2:80"]);
    world.planner.handle(RegistryEvent::Lost(0, Backup { last: Zxid(1), is_certain: true }));
    world.set("billing", &["10.9.0.1:80"]);
    world.wait(89);
    assert_eq!(world.endpoints(""), ["10.9.0.2:80"]);
    world.wait(1);
    assert_eq!((world.endpoints(""), world.held()), (vec!["10.9.0.1:80".to_owned()], None));
}

#[test]
fn the_removal_of_an_import_is_held_however_small_it_is() {
    for services in [1, 60] {
        let mut world = World::new(json!({}));
        world.populate(services);
        world.imports.clear();
        world.fail_over();
        world.wait(HOLD - 1);
        assert_eq!((world.held(), world.services().len()), (Some(services), services));
        world.confirm();
        assert_eq!((world.held(), world.objects.len()), (None, 0));
    }
}

/// Nothing follows the election any more, so its Service could lead to a former leader.
#[test]
fn the_removal_of_an_election_is_not_held() {
    let mut world = World::new(json!({}));
    world.populate(1);
    let (key, mut slice) = world.objects.extract_if(.., |(kind, _), _| *kind != SERVICE).next().unwrap();
    let name =
        format!("{}-leader", slice["metadata"]["labels"]["kubernetes.io/service-name"].as_str().unwrap());
    slice["metadata"]["name"] = name.clone().into();
    world.objects.insert((key.0, name), slice);
    world.imports.clear();
    world.fail_over();
    assert_eq!((world.held(), world.objects.len()), (None, 0));
}
