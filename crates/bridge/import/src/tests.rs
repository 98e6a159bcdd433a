//! Tests properties of every plan, with random registries and states of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use proptest::prelude::*;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::stat::Stat;
use zoobridge_model::format::Registered;
use zoobridge_model::{Host, ServiceKey, ZnodePath};

use super::*;

/// The virtual address of some Service.
const VIRTUAL: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 250));

/// The session in which the bridge publishes its pods.
const PUBLISHER: SessionId = SessionId(77);

type Instances = BTreeMap<(u8, u16), bool>;

/// An import; `more` may replace its name and its root.
fn import(more: &str) -> Import {
    let mut yaml =
        format!("{{format: curator, namespace: n, addresses: [10.0.0.0/8], endpoints: true, {more}");
    for (key, default) in [("name: ", "a"), ("root: ", "/r")] {
        if !more.contains(key) {
            yaml += &format!(", {key}{default}");
        }
    }
    serde_saphyr::from_str(&(yaml.replace(", ,", ",") + "}")).unwrap()
}

fn leaf(service: &str, ip: u8, ports: &[(u16, &str)], ready: bool) -> CandidateLeaf {
    let host = Host::Ip([10, 0, 0, ip].into());
    let registered = Registered { service: service.to_owned(), host, port: ports[0].0, ready };
    let ports = ports.iter().map(|(port, protocol)| (*port, (*protocol).to_owned())).collect();
    CandidateLeaf {
        owner: SessionId(1),
        czxid: Zxid(1),
        instance: Some(Ok(AdmittedInstance { registered, ports, refused_port: None })),
    }
}

/// A registry with this directory for `orders`; `None` if it has none.
fn with_leaves(import: Import, leaves: Option<Vec<CandidateLeaf>>) -> Registry {
    let path = import.root.child("orders").unwrap();
    let mut registry = Registry::new(import);
    let leaves = leaves.map(|leaves| leaves.into_iter().enumerate().map(|(n, leaf)| (n.to_string(), leaf)));
    let directories = leaves.map(|leaves| {
        let directory =
            Directory { service: "orders".to_owned(), leaves: leaves.collect(), ..Directory::default() };
        (path, directory)
    });
    let directories = directories.into_iter().collect();
    registry.found(Finding::Everything { directories, unreadable: BTreeSet::new() });
    registry
}

fn registry(instances: Option<&Instances>) -> Registry {
    let leaves = instances.map(|instances| {
        instances.iter().map(|(&(ip, port), &ready)| leaf("orders", ip, &[(port, "")], ready)).collect()
    });
    with_leaves(import(""), leaves)
}

fn directory_path() -> ZnodePath {
    ZnodePath::new("/r/orders").unwrap()
}

fn key() -> ServiceKey {
    ServiceKey::new("n", "orders")
}

fn claims_of(registries: &[Registry]) -> Claims {
    let mut claims = Claims::default();
    for (index, registry) in registries.iter().enumerate() {
        let directory = registry.import().root.child("orders").unwrap();
        let is_ours = |_: &ZnodePath, session| session == PUBLISHER;
        claims.update(index, registry, &directory, is_ours);
        claims.update_published(index, registry, &directory, is_ours);
    }
    claims
}

fn context(is_over: &dyn Fn(std::time::Duration) -> bool) -> ImportContext<'_> {
    ImportContext {
        has_room: &|_| true,
        is_virtual: &|ip| ip == VIRTUAL,
        is_over,
        keeps: false,
        joins_elsewhere: &|import| import.strip_prefix("far").map(|joins| joins == "-joins"),
    }
}

/// Plans the Service `orders` of these imports. `is_over` is whether its retention has expired.
fn plan_of(registries: &[Registry], key: &ServiceKey, state: &State, is_over: bool) -> ImportPlan {
    let is_over = |time| is_over && time != idle::UNTIL_EVICTED;
    plan(key, &claims_of(registries), registries, state, &context(&is_over))
}

fn planned(registry: &Registry, state: &State) -> ImportPlan {
    plan_of(std::slice::from_ref(registry), &key(), state, true)
}

fn version(number: u64) -> Version {
    Version { uid: "u".into(), resource_version: number.to_string().into() }
}

/// Applies a change as the API server does: only if the object still has the expected version.
fn execute(change: ObjectChange, state: &mut State) {
    let existing = |service: &Option<ObservedService>| match service {
        Some(ObservedService::Ours(ours) | ObservedService::Elsewhere(ours)) => Some(ours.version.clone()),
        Some(ObservedService::Foreign(version)) => panic!("{version:?} is not ours"),
        None => None,
    };
    match change {
        ObjectChange::Service { was, service } if service.is_release() => {
            let before = ours(state);
            assert_eq!(was.as_ref(), Some(&before.version));
            let released = OurService::released(version(2), service.ports, None);
            state.service = Some(ObservedService::Elsewhere(OurService {
                has_selector: before.has_selector,
                ..released
            }));
        }
        ObjectChange::Service { was, service } => {
            assert_eq!(was, existing(&state.service));
            assert!(!service.ports.is_empty(), "Kubernetes refuses a Service without ports");
            assert!(service.ports.len() == 1 || !service.ports.contains_key(""));
            state.service = Some(ObservedService::Ours(OurService {
                version: version(1),
                added: service.added(),
                import: service.import,
                source: Some(service.source),
                ports: service.ports,
                labels: service.labels,
                annotations: service.annotations,
                has_all_families: true,
                has_selector: false,
                is_terminating: false,
            }));
        }
        ObjectChange::Slice { was, slice } => {
            assert_eq!(was, state.slices.get(&slice.name).map(|slice| slice.version.clone()));
            let existing = ObservedSlice {
                version: version(1),
                family: slice.family,
                import: slice.import,
                port: Some(slice.port),
                names: slice.names,
                members: Some(slice.members),
                service_uid: Some(slice.service_uid),
            };
            state.slices.insert(slice.name, existing);
        }
        ObjectChange::Endpoints { backends, .. } => {
            state.endpoints = Some(ObservedEndpoints::Ours(version(1), Some(backends)));
        }
        ObjectChange::DeleteSlice { name, .. } => assert!(state.slices.remove(&name).is_some()),
        ObjectChange::DeleteEndpoints { .. } => assert!(state.endpoints.take().is_some()),
        ObjectChange::DeleteService { was } => {
            assert_eq!(Some(was), existing(&state.service));
            state.service = None;
        }
    }
}

/// Plans and applies changes until nothing is left to do, and calls `inspect` after each write. Returns the number of
/// rounds.
fn settle_all(registries: &[Registry], state: &mut State, mut inspect: impl FnMut(&State)) -> usize {
    (0..9)
        .find(|_| {
            let changes = plan_of(registries, &key(), state, true).changes;
            let is_done = changes.is_empty();
            for change in changes {
                execute(change, state);
                inspect(state);
            }
            is_done
        })
        .expect("it converges")
}

fn settle(registry: &Registry, state: &mut State) -> usize {
    settle_all(std::slice::from_ref(registry), state, |_| {})
}

fn endpoints_in(state: &State) -> BTreeMap<SocketAddr, bool> {
    let slices = state.slices.values();
    slices
        .flat_map(|slice| {
            let members = slice.members.as_ref().unwrap().iter();
            members.map(|(ip, ready)| (SocketAddr::new(*ip, slice.port.unwrap()), *ready))
        })
        .collect()
}

/// The endpoints that a client reaches at the port of this name, as kube-proxy finds them.
fn reached(state: &State, name: &str) -> BTreeSet<String> {
    let slices = state.slices.values().filter(|slice| slice.names.contains(name));
    let members = slices.flat_map(|slice| {
        slice.members.iter().flatten().map(|(ip, _)| SocketAddr::new(*ip, slice.port.unwrap()).to_string())
    });
    members.collect()
}

fn ours(state: &State) -> &OurService {
    match &state.service {
        Some(ObservedService::Ours(ours)) => ours,
        other => panic!("{other:?}"),
    }
}

fn instances() -> impl Strategy<Value = Option<Instances>> {
    prop::option::weighted(0.9, prop::collection::btree_map((0u8..200, 8080u16..8083), any::<bool>(), 0..250))
}

proptest! {
    /// Exactly the registered instances are imported, the port of the Service never changes, and then nothing
    /// is left to do.
    ///
    /// Invariant (imports): A plan yields exactly what is registered, and a second plan is empty.
    #[test]
    fn applying_the_plan_converges_to_the_registry(states in prop::collection::vec(instances(), 1..6)) {
        let mut state = State::default();
        for instances in &states {
            let registry = registry(instances.as_ref());
            let before = match &state.service {
                Some(ObservedService::Ours(ours)) => Some(ours.ports.clone()),
                _ => None,
            };
            prop_assert!(settle(&registry, &mut state) <= 2);
            let expected: BTreeMap<SocketAddr, bool> = instances
                .iter()
                .flatten()
                .map(|(&(ip, port), &ready)| (SocketAddr::from(([10, 0, 0, ip], port)), ready))
                .collect();
            prop_assert_eq!(&endpoints_in(&state), &expected);
            match &state.service {
                Some(ObservedService::Ours(ours)) => {
                    prop_assert!(instances.is_some());
                    prop_assert!(before.is_none_or(|before| before == ours.ports));
                    let Some(ObservedEndpoints::Ours(_, Some(all))) = &state.endpoints else { panic!("{state:?}") };
                    let all: BTreeMap<_, _> = all.iter().map(|(address, backend)| (*address, backend.ready)).collect();
                    prop_assert_eq!(all, expected);
                }
                _ => prop_assert!(expected.is_empty() && state.slices.is_empty()),
            }
        }
    }

    /// Services that are not ours are never touched. Nothing changes for a
    /// registry that has not been read.
    ///
    /// Invariant (imports): An unavailable or partly read registry causes no deletion.
    #[test]
    fn foreign_services_and_those_of_unread_registries_are_not_touched(before in instances(), now in instances()) {
        let mut state = State::default();
        settle(&registry(before.as_ref()), &mut state);
        let unknown = Registry::new(registry(None).import().clone());
        prop_assert_eq!(planned(&unknown, &state), ImportPlan::default());
        let foreign = State { service: Some(ObservedService::Foreign(version(7))), ..state.clone() };
        let plan = planned(&registry(now.as_ref()), &foreign);
        prop_assert!(plan.changes.is_empty());
        let is_claimed = now.as_ref().is_some_and(|instances| !instances.is_empty());
        prop_assert_eq!(plan.refused.len(), usize::from(is_claimed));
    }
}

#[test]
fn services_of_a_removed_import_are_deleted() {
    let mut state = State::default();
    let registry = registry(Some(&Instances::from([((1, 80), true)])));
    settle(&registry, &mut state);
    let other = Registry::new(import("name: b, root: /s"));
    assert_eq!(plan_of(&[other], &key(), &state, true), ImportPlan::default(), "another import may have it");
    let changes = plan_of(&[], &key(), &state, true).changes;
    assert!(matches!(changes[0], ObjectChange::DeleteService { .. }), "{changes:?}");
    changes.into_iter().for_each(|change| execute(change, &mut state));
    assert_eq!(state, State::default());
}

fn source() -> Source {
    Source { directory: directory_path(), service: "orders".to_owned() }
}

/// Invariant (EndpointSlices): An import skips Service addresses, because kube-proxy does not forward twice.
#[test]
fn p32b_the_address_of_a_service_is_no_endpoint() {
    let registry = registry(Some(&Instances::from([((1, 80), true), ((250, 80), true), ((250, 81), true)])));
    let mut state = State::default();
    settle(&registry, &mut state);
    assert_eq!(endpoints_in(&state), [(SocketAddr::from(([10, 0, 0, 1], 80)), true)].into());
    let refused = planned(&registry, &state).refused;
    assert_eq!(refused, [ImportRefusal::Virtual { what: source(), ip: VIRTUAL }].into());
}

/// A Service with the instance 10.0.0.1:80, after another writer has changed it.
fn changed_by_its_team(change: impl FnOnce(&mut OurService)) -> State {
    let mut state = State::default();
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let Some(ObservedService::Ours(ours)) = &mut state.service else { panic!("{:?}", state.service) };
    change(ours);
    state
}

/// Invariant (EndpointSlices): An imported Service that was given a selector is released, and keeps no dead instance.
#[test]
fn p34_a_service_that_was_given_a_selector_is_released() {
    let mut state = changed_by_its_team(|service| {
        service.has_selector = true;
        service.ports = [("http".to_owned(), 8080)].into();
    });
    let endpoints = state.endpoints.clone();
    let moved = registry(Some(&Instances::from([((2, 80), true)])));
    settle_all(std::slice::from_ref(&moved), &mut state, |state| assert!(!endpoints_in(state).is_empty()));
    assert_eq!(reached(&state, "http"), ["10.0.0.2:80".to_owned()].into());
    assert_eq!(planned(&Registry::new(import("")), &state), ImportPlan::default(), "the registry is unknown");
    settle(&registry(None), &mut state);
    assert!(matches!(&state.service, Some(ObservedService::Elsewhere(service)) if service.is_released()));
    assert!(state.slices.is_empty());
    assert_eq!(state.endpoints, endpoints, "Kubernetes writes them");
}

#[test]
fn an_adopted_service_is_released_and_its_endpoints_follow_the_instances() {
    for (name, value) in [
        ("app.kubernetes.io/managed-by", "Helm"),
        ("meta.helm.sh/release-name", "orders"),
        ("argocd.argoproj.io/tracking-id", "orders:/Service:n/orders"),
    ] {
        let mut state =
            changed_by_its_team(|service| drop(service.labels.insert(name.to_owned(), value.to_owned())));
        settle(&registry(Some(&Instances::from([((2, 80), true)]))), &mut state);
        let Some(ObservedEndpoints::Ours(_, Some(written))) = &state.endpoints else { panic!("{state:?}") };
        assert_eq!(Vec::from_iter(written.keys().map(ToString::to_string)), ["10.0.0.2:80"]);
        settle(&registry(None), &mut state);
        assert!(
            state.service.is_some() && state.slices.len() == 1 && endpoints_in(&state).is_empty(),
            "{name}"
        );
        let Some(ObservedEndpoints::Ours(_, Some(written))) = &state.endpoints else { panic!("{state:?}") };
        assert!(written.is_empty(), "{name}");
        settle(&registry(Some(&Instances::from([((3, 80), true)]))), &mut state);
        assert_eq!(Vec::from_iter(endpoints_in(&state).keys().map(ToString::to_string)), ["10.0.0.3:80"]);
    }
}

#[test]
fn an_adopted_service_keeps_its_import_although_a_write_of_its_slice_is_delayed() {
    let mut state = changed_by_its_team(|service| {
        service.labels.insert("app.kubernetes.io/managed-by".to_owned(), "Helm".to_owned());
    });
    let empty = registry(Some(&Instances::new()));
    // An object in backoff does not delay the others.
    let changes = planned(&empty, &state).changes.into_iter();
    for change in changes.filter(|change| !matches!(change, ObjectChange::Slice { .. })) {
        execute(change, &mut state);
    }
    settle(&empty, &mut state);
    assert!(matches!(&state.service, Some(ObservedService::Elsewhere(service)) if service.is_released()));
    settle(&registry(Some(&Instances::from([((3, 80), true)]))), &mut state);
    assert_eq!(ips(&state), [3]);
}

/// Fails the first write of the plan, and applies what its backoff admits of the next plans.
fn fail_first_write(registry: &Registry, state: &mut State) {
    let mut backoff = backoff::WriteBackoff::default();
    let now = std::time::Duration::ZERO;
    backoff.admit(&key(), planned(registry, state).changes, state, String::new(), now);
    backoff.answered(&key(), 0, Some(&WriteError::Unavailable("throttled".to_owned())), now);
    for _ in 0..3 {
        let admitted = backoff.admit(&key(), planned(registry, state).changes, state, String::new(), now);
        backoff.answered(&key(), admitted.changes.len(), None, now);
        admitted.changes.into_iter().for_each(|change| execute(change, state));
    }
}

#[test]
fn a_released_service_keeps_an_empty_slice_until_the_one_for_a_new_port_exists() {
    let mut state = changed_by_its_team(|service| service.has_selector = true);
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let moved = registry(Some(&Instances::from([((2, 81), true)])));
    fail_first_write(&moved, &mut state);
    assert_eq!((state.slices.len(), endpoints_in(&state).len()), (1, 0));
    settle(&moved, &mut state);
    assert_eq!((state.slices.len(), ips(&state)), (1, vec![2]));
}

#[test]
fn a_service_that_names_its_import_frees_the_quota_of_its_old_slice() {
    let mut state = changed_by_its_team(|service| service.has_selector = true);
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let Some(ObservedService::Elsewhere(released)) = &mut state.service else { panic!("{state:?}") };
    released.annotations.insert(takeover::IMPORT_ANNOTATION.to_owned(), "a".to_owned());
    let moved = registry(Some(&Instances::from([((2, 81), true)])));
    fail_first_write(&moved, &mut state);
    assert!(state.slices.is_empty());
    settle(&moved, &mut state);
    assert_eq!(ips(&state), [2]);
}

#[test]
fn a_service_without_slices_is_not_released_before_its_endpoints_are_known() {
    let mut state = changed_by_its_team(|service| service.has_selector = true);
    state.slices.clear();
    assert_eq!(planned(&Registry::new(import("")), &state).changes, [], "the import is not read");

    let registries = [registry(Some(&Instances::from([((1, 80), true)])))];
    let inputs = service::PlanInputs {
        kept: &Default::default(),
        details: &Default::default(),
        pods: &pods::OwnPods { is_pending: true, ..Default::default() },
    };
    let claims = claims_of(&registries);
    let plan = service::plan_with(&key(), &claims, &registries, &state, &context(&|_| true), inputs);
    assert_eq!(plan.changes, [], "the Service's own pods are not listed");
    settle(&registries[0], &mut state);
    assert_eq!(ips(&state), [1]);
}

#[test]
fn a_released_service_follows_its_election_to_another_address_family() {
    let mut state = changed_by_its_team(|service| {
        service.labels.insert("app.kubernetes.io/managed-by".to_owned(), "Helm".to_owned());
    });
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    for leader in ["10.0.0.2:80", "[fd00::1]:80", "10.0.0.3:80"] {
        let registry = elects(&[leader]);
        fail_first_write(&registry, &mut state);
        settle_all(&[registry], &mut state, |state| assert!(!state.slices.is_empty(), "{leader}"));
        assert_eq!(Vec::from_iter(endpoints_in(&state).into_keys()), [leader.parse().unwrap()]);
        assert_eq!(state.slices.len(), 1);
    }
}

#[test]
fn a_service_is_not_released_before_its_first_slice_exists() {
    let mut state = changed_by_its_team(|service| service.has_selector = true);
    state.slices.clear();
    let registry = registry(Some(&Instances::from([((1, 80), true)])));
    fail_first_write(&registry, &mut state);
    settle(&registry, &mut state);
    assert_eq!(ips(&state), [1]);
}

#[test]
fn a_replaced_service_without_a_selector_keeps_reaching_the_published_pods() {
    let mut state = changed_by_its_team(|_| {});
    // `kubectl replace` removes the label that names the import.
    let replaced = OurService::released(version(2), ours(&state).ports.clone(), None);
    state.service = Some(ObservedService::Elsewhere(replaced));
    let pod = CandidateLeaf { owner: PUBLISHER, ..leaf("orders", 2, &[(80, "")], true) };
    let with_pod = with_leaves(import(""), Some(vec![pod]));
    let both = [Registry::new(import("name: b, root: /b")), with_pod];
    assert_eq!(plan_of(&both, &key(), &state, true).changes, [], "the slice may be of the unread import");
    let [_, with_pod] = both;
    let elsewhere = "{name: b, root: /b, format: curator, namespace: other, addresses: [10.0.0.0/8]}";
    settle_all(&[Registry::new(serde_saphyr::from_str(elsewhere).unwrap()), with_pod], &mut state, |_| {});
    assert_eq!(ips(&state), [2]);
}

#[test]
fn labels_that_the_import_or_a_webhook_adds_are_no_adoption() {
    let is_taken_over = |names: &[&str], added: &str| {
        let state = changed_by_its_team(|service| {
            service.labels.extend(names.iter().map(|name| ((*name).to_owned(), "x".to_owned())));
            service.added = added.to_owned();
        });
        ours(&state).is_taken_over()
    };
    let instance = "app.kubernetes.io/instance";
    let applied = "kubectl.kubernetes.io/last-applied-configuration";
    assert!(is_taken_over(&[instance, applied], ""));
    assert!(!is_taken_over(&[instance], "") && !is_taken_over(&[applied], ""));
    assert!(!is_taken_over(&[instance, applied], &format!("{instance};")));
}

#[test]
fn a_released_service_follows_a_renamed_import_and_names_a_missing_port() {
    let mut state = changed_by_its_team(|service| service.has_selector = true);
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let renamed = with_leaves(import("name: b"), Some(vec![leaf("orders", 2, &[(80, "")], true)]));
    settle(&renamed, &mut state);
    assert_eq!(ips(&state), [2]);
    let Some(ObservedService::Elsewhere(service)) = &mut state.service else { panic!("{state:?}") };
    service.ports = [("a".to_owned(), 1), ("b".to_owned(), 2)].into();
    assert_eq!(planned(&renamed, &state).refused, [ImportRefusal::Selector(source())].into());
    settle_all(&[], &mut state, |_| {});
    assert!(state.service.is_some() && state.slices.is_empty(), "the import is removed");
}

#[test]
fn a_service_without_instances_is_kept_for_a_while() {
    let mut state = State::default();
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let planned = |registry: &Registry, state: &State, is_over: bool| {
        plan_of(std::slice::from_ref(registry), &key(), state, is_over)
    };
    let gone = registry(None);
    let now = planned(&gone, &state, false);
    assert_eq!(now.stays, Some(gone.import().keep_for));
    now.changes.into_iter().for_each(|change| execute(change, &mut state));
    assert!(state.service.is_some() && endpoints_in(&state).is_empty());
    assert!(matches!(planned(&gone, &state, true).changes[0], ObjectChange::DeleteService { .. }));
    // An empty directory does not delete the Service.
    let empty = registry(Some(&Instances::new()));
    assert_eq!(planned(&empty, &state, true).changes, []);
    // A directory that has only instances of other services does.
    let others = with_leaves(import(""), Some(vec![leaf("orders:2", 2, &[(80, "")], true)]));
    assert!(planned(&others, &state, false).stays.is_some());
    assert!(matches!(planned(&others, &state, true).changes[0], ObjectChange::DeleteService { .. }));
}

#[test]
fn the_number_of_slices_of_a_service_is_limited() {
    let instances: Instances = (0..150).map(|n| ((1, 8000 + n), true)).collect();
    let registry = registry(Some(&instances));
    let mut state = State::default();
    settle(&registry, &mut state);
    assert_eq!(state.slices.len(), 100);
    let refused = planned(&registry, &state).refused;
    assert_eq!(refused, [ImportRefusal::TooManyPorts { what: source(), limit: 100 }].into());
}

/// Invariant (imports): A client of one protocol is never routed to another protocol.
#[test]
fn a_client_of_one_protocol_never_reaches_another_one() {
    let dubbo = |ip| leaf("orders", ip, &[(20880, "dubbo")], true);
    let rest = |ip| leaf("orders", ip, &[(8087, "rest")], true);
    // Release 0.1 wrote a port without a name.
    let mut state = State::default();
    settle(&registry(Some(&Instances::from([((1, 20880), true)]))), &mut state);
    assert_eq!(ours(&state).ports, Ports::from([(String::new(), 20880)]));
    settle(&with_leaves(import(""), Some(vec![dubbo(1)])), &mut state);
    assert_eq!(ours(&state).ports, Ports::from([("dubbo".to_owned(), 20880)]), "it keeps its number");
    // A second protocol appears. The first one stays reachable throughout.
    let both = with_leaves(import(""), Some(vec![dubbo(1), rest(1), rest(2)]));
    settle_all(std::slice::from_ref(&both), &mut state, |state| {
        let name = if ours(state).ports.contains_key("") { "" } else { "dubbo" };
        assert_eq!(reached(state, name), ["10.0.0.1:20880".to_owned()].into());
    });
    assert_eq!(ours(&state).ports, Ports::from([("dubbo".to_owned(), 20880), ("rest".to_owned(), 8087)]));
    assert_eq!(reached(&state, "rest"), ["10.0.0.1:8087".to_owned(), "10.0.0.2:8087".to_owned()].into());
    assert_eq!(reached(&state, ""), BTreeSet::new());
    // Two hosts speak different protocols at one port.
    let mixed = with_leaves(import(""), Some(vec![dubbo(1), leaf("orders", 2, &[(20880, "rest")], true)]));
    settle(&mixed, &mut state);
    assert_eq!(reached(&state, "dubbo"), ["10.0.0.1:20880".to_owned()].into());
    assert_eq!(reached(&state, "rest"), ["10.0.0.2:20880".to_owned()].into());
}

#[test]
fn a_port_stays_when_a_restarted_provider_registers_a_new_protocol_first() {
    let mut state = State::default();
    let mut register = |ports: &[(u16, &str)]| {
        settle(&with_leaves(import(""), Some(vec![leaf("orders", 1, ports, true)])), &mut state);
    };
    register(&[(20880, "dubbo"), (8080, "rest")]);
    register(&[(50051, "tri")]);
    register(&[(50051, "tri"), (20881, "dubbo"), (8081, "rest")]);
    let expected = [("dubbo", 20880), ("rest", 8080), ("tri", 50051)];
    assert_eq!(ours(&state).ports, Ports::from(expected.map(|(name, port)| (name.to_owned(), port))));
    assert_eq!(reached(&state, "dubbo"), ["10.0.0.1:20881".to_owned()].into());
}

fn two(more: &str, first: &[u8], second: &[u8]) -> [Registry; 2] {
    let leaves = |ips: &[u8]| Some(ips.iter().map(|ip| leaf("orders", *ip, &[(80, "")], true)).collect());
    [
        with_leaves(import(more), leaves(first)),
        with_leaves(import(&format!("name: b, root: /s, {more}")), leaves(second)),
    ]
}

fn ips(state: &State) -> Vec<u8> {
    let ips = endpoints_in(state).into_keys().map(|address| match address.ip() {
        IpAddr::V4(ip) => ip.octets()[3],
        IpAddr::V6(ip) => panic!("{ip}"),
    });
    ips.collect()
}

/// Invariant (imports): A service that moves to another root keeps its cluster IP and is never empty.
#[test]
fn a_service_that_moves_to_another_root_keeps_its_address_and_is_never_empty() {
    let mut state = State::default();
    settle_all(&two("", &[1], &[]), &mut state, |_| {});
    let both = two("", &[1], &[1, 2]);
    settle_all(&both, &mut state, |_| {});
    assert_eq!((ips(&state), &*ours(&state).import), (vec![1], "a"));
    assert!(matches!(
        plan_of(&both, &key(), &state, false).refused.first(),
        Some(ImportRefusal::Taken { .. })
    ));
    settle_all(&two("", &[], &[1, 2]), &mut state, |state| {
        assert!(state.service.is_some() && !endpoints_in(state).is_empty());
    });
    assert_eq!((ips(&state), &*ours(&state).import), (vec![1, 2], "b"));
    // The first one does not take it back.
    settle_all(&two("", &[3], &[1]), &mut state, |_| {});
    assert_eq!((ips(&state), &*ours(&state).import), (vec![1], "b"));
}

proptest! {
    /// Imports that join have all their endpoints together, and what has not been read stays.
    #[test]
    fn joined_imports_have_all_endpoints(steps in prop::collection::vec(prop::array::uniform2(prop::collection::btree_set(1u8..9, 0..5)), 1..6), is_unknown: bool) {
        let mut state = State::default();
        for [first, second] in steps {
            let ips_of = |set: &BTreeSet<u8>| set.iter().copied().collect::<Vec<_>>();
            let mut registries = two("join: true", &ips_of(&first), &ips_of(&second));
            settle_all(&registries, &mut state, |_| {});
            let all: Vec<u8> = first.union(&second).copied().collect();
            prop_assert_eq!(ips(&state), all.clone());
            if is_unknown {
                registries[1] = Registry::new(registries[1].import().clone());
                settle_all(&registries, &mut state, |_| {});
                let stays: Vec<u8> = ips(&state);
                prop_assert!(second.iter().all(|ip| stays.contains(ip)), "{:?} of {:?}", stays, second);
            }
            if let Some(ObservedEndpoints::Ours(_, Some(written))) = &state.endpoints {
                prop_assert!(written.keys().eq(endpoints_in(&state).keys()), "{:?}", state);
            }
        }
    }
}

/// The same state, as the importer of another ensemble sees it.
fn from_elsewhere(state: &State, import: &str) -> State {
    let mut theirs = ours(state).clone();
    theirs.import = import.to_owned();
    State { service: Some(ObservedService::Elsewhere(theirs)), ..state.clone() }
}

/// Invariant (imports): An import takes over the Service of another ensemble only when it has no endpoints.
#[test]
fn a_service_is_handed_over_from_one_ensemble_to_another_when_it_is_empty() {
    let mut state = State::default();
    settle_all(&two("", &[1], &[]), &mut state, |_| {});
    let here = two("join: true", &[], &[2]);
    let theirs = from_elsewhere(&state, "far");
    let refused = plan_of(&here, &key(), &theirs, false);
    assert!(refused.changes.is_empty());
    assert!(
        matches!(refused.refused.first(), Some(ImportRefusal::Elsewhere { import, .. }) if import == "far")
    );
    // A new Service has no slices yet, and is not handed over.
    let new = State { slices: BTreeMap::new(), ..theirs.clone() };
    assert!(plan_of(&here, &key(), &new, false).changes.is_empty());
    // With join, the Service has the endpoints of both, whichever import writes it.
    let mut joined = from_elsewhere(&state, "far-joins");
    plan_of(&here, &key(), &joined, false)
        .changes
        .into_iter()
        .for_each(|change| execute(change, &mut joined));
    assert_eq!(ips(&joined), [1, 2]);
    assert!(plan_of(&here, &key(), &joined, false).changes.is_empty());
    let gone = two("join: true", &[], &[]);
    plan_of(&gone, &key(), &joined, false)
        .changes
        .into_iter()
        .for_each(|change| execute(change, &mut joined));
    assert_eq!(ips(&joined), [1]);
    // Their last instance deregisters.
    settle_all(&two("", &[], &[]), &mut state, |_| {});
    let mut left = from_elsewhere(&state, "far");
    assert!(plan_of(&gone, &key(), &left, false).changes.is_empty());
    settle_all(&here, &mut left, |_| {});
    assert_eq!((ips(&left), &*ours(&left).import), (vec![2], "b"));
}

#[test]
fn a_service_with_a_new_name_stays_for_a_while_under_the_old_one() {
    let mut state = State::default();
    settle(&registry(Some(&Instances::from([((1, 80), true)]))), &mut state);
    let renamed =
        |ip| with_leaves(import("service: 'my-{name}'"), Some(vec![leaf("orders", ip, &[(80, "")], true)]));
    let new = ServiceKey::new("n", "my-orders");
    assert!(matches!(
        plan_of(&[renamed(2)], &new, &State::default(), false).changes[0],
        ObjectChange::Service { .. }
    ));
    let stays = plan_of(&[renamed(2)], &key(), &state, false);
    assert!(stays.stays.is_some());
    stays.changes.into_iter().for_each(|change| execute(change, &mut state));
    assert_eq!(ips(&state), [2], "it is kept up to date");
    let over = plan_of(&[renamed(2)], &key(), &state, true).changes;
    assert!(matches!(over[0], ObjectChange::DeleteService { .. }));
}

#[test]
fn labels_and_annotations_of_the_import_are_added_repaired_and_removed() {
    let leaves = || Some(vec![leaf("orders", 1, &[(80, "")], true)]);
    let mut state = State::default();
    settle(&with_leaves(import(""), leaves()), &mut state);
    let labelled = with_leaves(import("labels: {team: a}, annotations: {example.com/a: b}"), leaves());
    assert_eq!(planned(&labelled, &state).changes.len(), 1);
    settle(&labelled, &mut state);
    assert_eq!((&*ours(&state).labels["team"], &*ours(&state).annotations["example.com/a"]), ("a", "b"));
    let Some(ObservedService::Ours(changed)) = &mut state.service else { panic!("{state:?}") };
    changed.labels.insert("team".to_owned(), "b".to_owned());
    settle(&labelled, &mut state);
    assert_eq!(ours(&state).labels["team"], "a", "it is repaired");
    assert_eq!(planned(&with_leaves(import(""), leaves()), &state).changes.len(), 1, "it is removed");
}

/// A registry with an election among participants at these addresses, the first one first.
fn elects(addresses: &[&str]) -> Registry {
    let import = "{name: a, format: hostport, election: true, root: /r, namespace: n, addresses: [10.0.0.0/8, 'fd00::/8'], \
                  endpoints: true}";
    let import: Import = serde_saphyr::from_str(import).unwrap();
    let stat = Stat { ephemeral_owner: SessionId(1), ..Stat::default() };
    let leaves = addresses.iter().enumerate().map(|(number, address)| {
        let name = format!("_c_{}-latch-{number:010}", 9 - number);
        let leaf =
            CandidateLeaf::read(&import, "orders", &name, &stat, format!("http://{address}").as_bytes());
        (name, leaf)
    });
    let directory =
        Directory { service: "orders".to_owned(), leaves: leaves.collect(), ..Directory::default() };
    let directories = [(directory_path(), directory)].into();
    let mut registry = Registry::new(import);
    registry.found(Finding::Everything { directories, unreadable: BTreeSet::new() });
    registry
}

#[test]
fn an_ephemeral_without_a_sequence_number_is_refused_in_an_election() {
    let registry = elects(&[]);
    let stat = Stat { ephemeral_owner: SessionId(1), ..Stat::default() };
    let read = |name| CandidateLeaf::read(registry.import(), "orders", name, &stat, b"10.0.0.1:80");
    assert!(read("master").refusal().unwrap().why.contains("no sequence number"));
    assert_eq!(read("n_0000000001").refusal(), None);
}

/// Invariant (imports): The Service of an election never has two endpoints.
#[test]
fn a_service_of_an_election_never_has_two_endpoints() {
    let mut state = State::default();
    // Before it was an election it had several slices.
    settle(&registry(Some(&Instances::from([((1, 80), true), ((2, 81), true)]))), &mut state);
    assert_eq!(state.slices.len(), 2);
    let mut last: Option<SocketAddr> = None;
    for participants in [
        &["10.0.0.1:80", "10.0.0.2:80"][..],
        &["10.0.0.2:80"],
        &["10.0.0.2:81", "10.0.0.2:80"],
        &["[fd00::1]:81", "10.0.0.2:80"],
        &["no-address", "10.0.0.2:80"],
        &["10.0.0.2:80"],
        &[],
        &["10.0.0.3:80"],
    ] {
        let registry = elects(participants);
        let mut was_empty = last.is_none();
        let mut rounds = 0;
        loop {
            let changes = planned(&registry, &state).changes;
            if changes.is_empty() {
                break;
            }
            rounds += 1;
            assert!(rounds < 9, "{participants:?}: it does not converge");
            for change in changes {
                execute(change, &mut state);
                let now = endpoints_in(&state);
                let Some(ObservedEndpoints::Ours(_, Some(in_endpoints))) = &state.endpoints else {
                    panic!("{state:?}")
                };
                let all: BTreeSet<_> = now.keys().chain(in_endpoints.keys()).collect();
                assert!(last.is_none() || all.len() <= 1, "{participants:?}: {all:?}");
                was_empty |= all.is_empty();
            }
        }
        let leader = participants.first().and_then(|first| first.parse().ok());
        assert_eq!(
            endpoints_in(&state).into_keys().collect::<Vec<_>>(),
            Vec::from_iter(leader),
            "{participants:?}"
        );
        assert!(state.slices.len() <= 1);
        assert!(
            was_empty || leader == last,
            "{participants:?}: the new leader came before the old one was gone"
        );
        last = leader;
    }
}

/// One application with these protocols at these ports.
fn speaking(more: &str, ports: &[(u16, &str)]) -> Registry {
    with_leaves(import(more), Some(ports.iter().map(|port| leaf("orders", 1, &[*port], true)).collect()))
}

/// Each port of the Service, with the ports that it leads to.
fn routes(state: &State) -> String {
    let Some(ObservedService::Ours(service) | ObservedService::Elsewhere(service)) = &state.service else {
        return String::new();
    };
    let route = |(name, number): (&String, &u16)| {
        let slices = state.slices.values().filter(|slice| slice.names.contains(name));
        let used = slices.filter(|slice| slice.members.as_ref().is_some_and(|members| !members.is_empty()));
        let targets = Vec::from_iter(used.filter_map(|slice| Some(slice.port?.to_string())));
        format!("{name}:{number}>{}", targets.join("+"))
    };
    Vec::from_iter(service.ports.iter().map(route)).join(" ")
}

const HTTP: (u16, &str) = (8080, "");
const DUBBO: (u16, &str) = (20880, "dubbo");

#[test]
fn plain_instances_and_those_of_dubbo_never_share_a_port() {
    let both = "default:8080>8080 dubbo:20880>20880";
    let without_http = "default:8080> dubbo:20880>20880";
    for (more, steps, expected) in [
        ("", &[&[HTTP, DUBBO][..]][..], both),
        ("", &[&[HTTP], &[HTTP, DUBBO]], both),
        ("", &[&[DUBBO], &[HTTP, DUBBO]], both),
        ("", &[&[HTTP], &[], &[DUBBO]], without_http),
        ("", &[&[HTTP, DUBBO], &[DUBBO]], without_http),
        ("", &[&[DUBBO], &[HTTP]], "default:8080>8080 dubbo:20880>"),
        ("", &[&[HTTP, DUBBO], &[], &[(8081, "")]], "default:8080>8081 dubbo:20880>"),
        ("", &[&[HTTP, DUBBO], &[(50051, "tri")]], "default:8080> dubbo:20880> tri:50051>50051"),
        ("appProtocol: http", &[&[HTTP], &[DUBBO], &[(8081, "")]], "dubbo:20880> http:8080>8081"),
        ("appProtocol: rest", &[&[HTTP], &[(8081, "")]], "rest:8080>8081"),
        ("servicePort: 80", &[&[HTTP], &[HTTP, DUBBO]], "default:80>8080 dubbo:20880>20880"),
        ("servicePort: 80", &[&[DUBBO], &[HTTP, DUBBO]], "default:80>8080 dubbo:81>20880"),
        // Slices in which Dubbo's record had no protocol.
        ("", &[&[HTTP, (20880, "")], &[HTTP, DUBBO]], both),
        ("", &[&[(20880, "")], &[HTTP, (20880, "")], &[HTTP, DUBBO]], "default:20880>8080 dubbo:20881>20880"),
        ("", &[&[(20880, "")], &[DUBBO], &[(20881, "dubbo")]], "dubbo:20880>20881"),
        ("", &[&[(20880, "")], &[HTTP, DUBBO]], both),
        ("", &[&[HTTP, (20880, "")], &[(20880, "")], &[DUBBO], &[HTTP, DUBBO]], both),
    ] {
        let mut state = State::default();
        for ports in steps {
            settle(&speaking(more, ports), &mut state);
        }
        assert_eq!(routes(&state), expected, "{more} {steps:?}");
    }
}

#[test]
fn the_http_port_loses_no_endpoint_while_dubbo_gets_its_own() {
    let mut state = State::default();
    settle(&speaking("", &[HTTP]), &mut state);
    settle_all(&[speaking("", &[HTTP, DUBBO])], &mut state, |state| {
        assert!(routes(state).split(' ').any(|route| route.ends_with(":8080>8080")), "{}", routes(state));
    });
}

#[test]
fn the_only_port_of_a_released_service_stays_with_its_protocol() {
    for (before, now, expected) in [
        (HTTP, &[HTTP, DUBBO][..], ":8080>8080"),
        (HTTP, &[DUBBO], ":8080>"),
        ((20880, ""), &[HTTP, DUBBO], ":20880>20880"),
    ] {
        let mut state = State::default();
        settle(&speaking("", &[before]), &mut state);
        state.service =
            Some(ObservedService::Ours(OurService { has_selector: true, ..ours(&state).clone() }));
        settle(&speaking("", now), &mut state);
        assert_eq!(routes(&state), expected, "{now:?}");
    }
}
