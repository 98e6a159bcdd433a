//! The planner through rejected writes, restores of etcd and failures of DNS, and at its limits.

use kube::runtime::watcher::Event;
use serde_json::json;
use zoobridge_import::{Lookup, ProblemKind, service_name};
use zoobridge_model::HostName;

use super::world::{HOUR, NONE, SERVICE, SLICE, World, ip, owner, typed};
use crate::import::observe::Observation;

/// Invariant (imports): Imports converge by themselves after a wipe of ZooKeeper or a restore of etcd.
#[test]
fn a_restore_of_etcd_is_repaired_with_or_without_a_relist() {
    for is_listed in [true, false] {
        let mut world = World::new(json!({}));
        world.set("carts", &["10.0.0.1:80"]);
        let backup = world.objects.clone();
        world.set("carts", &["10.0.0.2:80"]);
        world.set("orders", &["10.0.0.4:80"]);
        world.objects = backup;
        if is_listed {
            world.list();
            world.wait(0);
            assert_eq!(world.endpoints("carts"), ["10.0.0.2:80"]);
        }
        world.set("carts", &["10.0.0.3:80"]);
        world.wait(2);
        assert_eq!(world.endpoints(""), ["10.0.0.3:80", "10.0.0.4:80"]);
        assert_eq!((world.lists, world.planner.status().pending), (usize::from(!is_listed), 0));
        assert!(world.problems.is_empty());
    }
}

/// Invariant (imports): A failing write is reported, is retried with backoff, and delays no removal.
#[test]
fn a_rejected_write_backs_off_and_is_reported_until_it_succeeds() {
    let mut world = World::new(json!({}));
    world.admission = |_, _| Err("exceeded quota".to_owned());
    world.set("carts", &["10.0.0.1:80"]);
    world.wait(600);
    assert!((10..25).contains(&world.requests), "{} requests", world.requests);
    assert_eq!(world.events("Rejected"), ["cannot write Service n/carts: exceeded quota"]);
    assert_eq!((world.problems.len(), world.planner.status().refused, world.lists), (1, 1, 0));
    world.admission = |_, _| Ok(());
    world.wait(60);
    assert_eq!(world.endpoints("carts"), ["10.0.0.1:80"]);
    let status = world.planner.status();
    assert_eq!((world.problems.len(), status.refused, status.pending), (0, 0, 0));

    // The problem also ends when the write is not needed any more.
    world.admission = |_, _| Err("exceeded quota".to_owned());
    world.set("orders", &["10.0.0.1:80"]);
    world.wait(10);
    assert_eq!(world.problems.len(), 1);
    world.set("orders", &[]);
    assert_eq!((world.problems.len(), world.planner.status().pending), (0, 0));
}

#[test]
fn a_throttled_write_is_no_rejection_and_services_do_not_retry_together() {
    let mut world = World::new(json!({}));
    world.status = Some(429);
    world.populate(50);
    let first_retry = world.planner.deadline().unwrap();
    world.planner.advance_to(first_retry);
    world.now = first_retry;
    world.wait(0);
    assert!((51..60).contains(&world.requests), "{} requests", world.requests);
    world.wait(600);
    assert_eq!((world.events("Rejected").len(), world.problems.len()), (0, 0));
    world.status = None;
    world.wait(60);
    assert_eq!(world.endpoints("").len(), 50);
}

#[test]
fn a_rejected_slice_does_not_block_the_deletion_that_makes_room_for_it() {
    let mut world = World::new(json!({}));
    world.admission = |objects, new| {
        let mut slices = objects.keys().filter(|(kind, _)| *kind == SLICE);
        let is_full = new["kind"] == SLICE && slices.any(|(_, name)| new["metadata"]["name"] != *name);
        if is_full { Err("exceeded quota".to_owned()) } else { Ok(()) }
    };
    world.set("carts", &["10.0.0.1:81"]);
    world.set("carts", &["10.0.0.1:81", "10.0.0.9:80"]);
    world.wait(600);
    assert_eq!(world.events("Rejected").len(), 1);
    // The existing slice follows its instances without a delay.
    world.set("carts", &["10.0.0.2:81", "10.0.0.9:80"]);
    assert_eq!(world.endpoints("carts"), ["10.0.0.2:81"]);
    world.set("carts", &["10.0.0.9:80"]);
    assert_eq!(world.endpoints("carts"), NONE);
    world.wait(1);
    assert_eq!(world.endpoints("carts"), ["10.0.0.9:80"]);
}

/// Invariant (imports): A failing write is reported, is retried with backoff, and delays no removal.
#[test]
fn an_endpoint_is_removed_although_its_slice_takes_no_addition_or_cannot_be_deleted() {
    let mut world = World::new(json!({}));
    world.admission = |_, new| {
        if new.is_null() || new.to_string().contains("10.6.6.6") { Err("denied".to_owned()) } else { Ok(()) }
    };
    world.set("carts", &["10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:81"]);
    world.set("carts", &["10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:81", "10.6.6.6:80"]);
    world.wait(600);
    assert_eq!(world.events("Rejected"), ["cannot write EndpointSlice n/carts-ipv4-80-0: denied"]);
    world.set("carts", &["10.0.0.2:80", "10.6.6.6:80"]);
    assert_eq!(world.endpoints("carts"), ["10.0.0.2:80"]);
}

#[test]
fn a_service_that_a_webhook_reverts_is_written_with_backoff() {
    let mut world = World::new(json!({}));
    world.admission = |_, new| {
        if new["kind"] == SERVICE {
            new["spec"]["ipFamilyPolicy"] = "SingleStack".into();
        }
        Ok(())
    };
    world.set("carts", &["10.0.0.1:80"]);
    world.wait(600);
    assert!(world.requests < 25, "{} requests", world.requests);
    assert_eq!(world.events("Reverted").len(), 1);
    assert_eq!(
        world.problems.values().map(|problem| problem.kind).collect::<Vec<_>>(),
        [ProblemKind::Reverted]
    );
    world.set("carts", &["10.0.0.2:80"]);
    assert_eq!(world.endpoints("carts"), ["10.0.0.2:80"]);
    world.admission = |_, _| Ok(());
    world.wait(300);
    assert_eq!((world.problems.len(), world.planner.status().pending), (0, 0));
}

#[test]
fn a_flapping_instance_is_not_delayed() {
    let mut world = World::new(json!({}));
    for _ in 0..10 {
        for instances in [&["10.0.0.1:80", "10.0.0.2:81"][..], &["10.0.0.1:80"], &[]] {
            world.set("carts", instances);
            assert_eq!(world.endpoints("carts"), instances);
        }
    }
    assert!(world.warnings.is_empty());
}

fn lookup(addresses: &[&str]) -> Lookup {
    Lookup::of(Some(addresses.iter().map(|ip| ip.parse().unwrap()).collect()))
}

/// Invariant (imports): A failed DNS lookup removes no endpoint.
#[test]
fn endpoints_stay_while_dns_fails_and_those_of_other_instances_do_not() {
    let mut world = World::new(json!({"resolveNames": true, "addresses": ["10.0.0.0/8", "fd00::/8"]}));
    world.set("carts", &["vm.example:80", "10.0.0.2:80"]);
    world.resolve("vm.example", lookup(&["10.0.0.1", "fd00::1"]));
    world.resolve("vm.example", Lookup { knows_ipv4: false, ..lookup(&["fd00::2"]) });
    let all = ["10.0.0.1:80", "10.0.0.2:80", "fd00::2:80"];
    assert_eq!(world.endpoints("carts"), all);

    world.fail_over();
    world.resolve("vm.example", Lookup::of(None));
    world.wait(2 * HOUR);
    assert_eq!(world.endpoints("carts"), all);
    world.set("carts", &["vm.example:80"]);
    assert_eq!(world.endpoints("carts"), ["10.0.0.1:80", "fd00::2:80"]);
    world.resolve("vm.example", Lookup { knows_ipv4: false, ..lookup(&[]) });
    assert_eq!(world.endpoints("carts"), ["10.0.0.1:80"]);
    world.resolve("vm.example", lookup(&[]));
    assert_eq!((world.endpoints("carts").len(), world.held()), (0, None));
}

#[test]
fn a_service_is_not_handed_over_because_dns_fails() {
    let mut world = World::new(json!({"resolveNames": true, "service": "one"}));
    world.set("orders", &["vm.example:80"]);
    world.resolve("vm.example", lookup(&["10.0.0.1"]));
    world.set("carts", &["10.0.0.2:80"]);
    world.fail_over();
    world.resolve("vm.example", Lookup::of(None));
    assert_eq!(world.endpoints("one"), ["10.0.0.1:80"]);
}

fn provider(host: &str, parameters: &str) -> String {
    format!("dubbo://{host}:20880/a.B?{parameters}")
}

#[test]
fn a_service_of_release_0_1_keeps_following_providers_with_a_default_version_or_group() {
    for (formerly, parameters, old, new) in [
        ("x=y", "default.version=1", "a.B", "a.B:1"),
        ("x=y", "default.group=g", "a.B", "a.B::g"),
        ("version=1", "version=1&default.group=g", "a.B:1", "a.B:1:g"),
    ] {
        for is_of_0_1 in [true, false] {
            let old = service_name(old);
            let new = service_name(new);
            let mut world = World::new(json!({"format": "dubbo"}));
            world.set("a.B", &[&provider("10.0.0.1", formerly)]);
            if is_of_0_1 {
                world.objects.get_mut(&(SERVICE, old.clone())).unwrap()["spec"]["ipFamilyPolicy"] =
                    "SingleStack".into();
            }
            world.registered.insert("a.B".to_owned(), [provider("10.0.0.1", parameters)].into());
            world.fail_over();
            assert_eq!(world.endpoints(&new), ["10.0.0.1:20880"]);
            if !is_of_0_1 {
                assert_eq!(world.endpoints(&old), NONE, "its clients want another version");
                continue;
            }
            assert_eq!(world.endpoints(&old), ["10.0.0.1:20880"]);
            assert!(world.events("Renamed")[0].contains(&new));
            world.set("a.B", &[]);
            world.fail_over();
            world.set("a.B", &[&provider("10.0.0.2", parameters)]);
            world.wait(HOUR - 1);
            assert_eq!(world.endpoints(&old), ["10.0.0.2:20880"]);
            world.wait(1);
            assert_eq!(world.services(), [&new]);
        }
    }
}

#[test]
fn old_versions_make_room_and_expire_although_the_directory_is_empty_between_releases() {
    let mut world = World::new(json!({"format": "dubbo", "maxServices": 3}));
    let name = |version: u8| service_name(&format!("a.B:{version}"));
    for version in 1..=5 {
        world.set("a.B", &[]);
        world.wait(600);
        world.set("a.B", &[&provider("10.0.0.1", &format!("version={version}"))]);
        assert_eq!(world.endpoints(&name(version)), ["10.0.0.1:20880"], "version {version}");
    }
    assert_eq!(world.services(), [name(3), name(4), name(5)]);
    world.wait(HOUR - 600);
    assert_eq!(world.services(), [name(4), name(5)]);
}

#[test]
fn a_service_that_cannot_be_created_leaves_its_room_to_others() {
    let mut world = World::new(json!({"maxServices": 1}));
    world.admission = |_, new| {
        if new["metadata"]["name"] == "s2" || new["kind"] == SLICE { Ok(()) } else { Err("no".to_owned()) }
    };
    world.populate(4);
    assert_eq!(world.services(), ["s2"]);
}

#[test]
fn a_renamed_service_with_endpoints_is_neither_evicted_nor_held() {
    let mut world = World::new(json!({"maxServices": 60}));
    world.populate(60);
    world.reconfigure(json!({"maxServices": 60, "service": "new-{name}"}));
    world.wait(60);
    assert_eq!((world.endpoints("s").len(), world.held()), (60, None));
    assert_eq!((world.events("Renamed").len(), world.events("TooManyServices").len()), (60, 60));
    world.wait(HOUR);
    assert_eq!((world.endpoints("s").len(), world.endpoints("new-").len()), (0, 60));
}

#[test]
fn an_instance_is_imported_when_the_service_at_its_address_is_gone() {
    let mut world = World::new(json!({}));
    let other =
        json!({"metadata": {"namespace": "n", "name": "other"}, "spec": {"clusterIPs": ["10.0.0.1"]}});
    world.planner.observed(Observation::Service(Event::Apply(typed(&other))).decode(&owner()));
    world.set("carts", &["10.0.0.1:80"]);
    assert_eq!(world.events("ServiceAddress").len(), 1);
    world.planner.observed(Observation::Service(Event::Delete(typed(&other))).decode(&owner()));
    world.wait(0);
    assert_eq!(world.endpoints("carts"), ["10.0.0.1:80"]);
}

/// Scaling is measured in writes and Events. Quadratic planning would not end within minutes.
#[test]
fn each_limit_holds_at_its_maximum_and_at_ten_times_that() {
    for times in [1, 10] {
        let extra = usize::from(times > 1);

        let mut world = World::new(json!({}));
        world.populate(1_000 * times);
        assert_eq!((world.services().len(), world.requests), (1_000, 2_000));
        assert_eq!(world.warnings.len(), 1_000 * (times - 1));

        let mut world = World::new(json!({}));
        world.set_all([("carts".to_owned(), (0..1_000 * times).map(|n| format!("{}:80", ip(n))).collect())]);
        assert_eq!((world.endpoints("").len(), world.requests, world.warnings.len()), (1_000, 11, extra));

        let mut world = World::new(json!({}));
        world.set_all([(
            "carts".to_owned(),
            (1..=100 * times).map(|port| format!("10.0.0.1:{port}")).collect(),
        )]);
        assert_eq!((world.endpoints("").len(), world.requests, world.warnings.len()), (100, 101, extra));
    }
}

#[test]
fn many_refusals_under_one_name_share_an_event() {
    let mut world = World::new(json!({"format": "dubbo", "service": "one"}));
    let versions = (0..5_000).map(|version| provider("10.0.0.1", &format!("version={version}")));
    world.set_all([("a.B".to_owned(), versions.collect())]);
    assert_eq!(world.warnings.len(), 1);
    assert!(world.events("NameTaken")[0].ends_with("there are 4998 more such refusals"));
}

#[test]
fn many_host_names_are_resolved_together() {
    let mut world = World::new(json!({"resolveNames": true, "maxEndpoints": 10_000}));
    world.set_all([("carts".to_owned(), (0..10_000).map(|n| format!("vm-{n}.example:80")).collect())]);
    assert_eq!(world.planner.wanted_names().map(|names| names.len()), Some(10_000));
    for number in 0..10_000 {
        let name = HostName::new(&format!("vm-{number}.example")).unwrap();
        world.planner.looked_up(&name, &lookup(&[&ip(number)]));
    }
    world.wait(0);
    assert_eq!((world.endpoints("").len(), world.requests), (10_000, 101));
}

#[test]
fn slices_of_an_earlier_release_are_rewritten_once_and_after_all_changes_of_endpoints() {
    let mut world = World::new(json!({}));
    world.populate(200);
    for object in world.objects.values_mut() {
        object["metadata"]["annotations"].as_object_mut().unwrap().remove("zoobridge.io/inherited");
    }
    let before = world.requests;
    world.reconfigure(json!({"writesPerSecond": 5}));
    world.set("s99", &["10.9.9.9:80"]);
    world.wait(1);
    assert_eq!(world.endpoints("s99-"), ["10.9.9.9:80"]);
    assert!(world.requests - before < 100);
    world.wait(HOUR);
    assert_eq!((world.requests - before, world.planner.status().pending), (200, 0));
}
