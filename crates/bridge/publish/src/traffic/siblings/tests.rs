use zoobridge_model::Host;

use super::*;

/// A pod of the Service under a name, with this part of all calls.
fn pod(name: &str, address: &str, part: Percent) -> Provider {
    Provider {
        path: ZnodePath::new(&format!("/dubbo/shop.Orders/providers/{name}-{address}")).unwrap(),
        name: name.to_owned(),
        host: Host::parse(address).unwrap(),
        port: 20880,
        weighting: Weighting { mark: Some(part.marks()), ..Weighting::default() },
        ramp: None,
        disabled_weight: 0,
        is_foreign: false,
    }
}

#[test]
fn marks_are_missing_in_each_version_that_has_lost_a_pod() {
    let providers = [
        pod("shop.Orders:1", "10.0.0.1", Percent(25)),
        pod("shop.Orders:2", "10.0.0.1", Percent(25)),
        pod("shop.Orders:2", "10.0.0.2", Percent(25)),
        pod("shop.Orders:3", "10.0.0.1", Percent(10)),
    ];
    let expected = [(0, Percent(25)), (3, Percent(40))]
        .map(|(index, part): (usize, _)| (providers[index].path.clone(), u64::from(part.marks())));
    assert_eq!(missing_marks(&providers, Percent(50)), expected.into());
}

#[test]
fn pods_that_take_no_calls_lack_no_marks() {
    let mut terminating = pod("shop.Orders:1", "10.0.0.1", Percent(25));
    terminating.weighting.is_disabled = true;
    let draining = pod("shop.Orders:2", "10.0.0.2", Percent::NONE);
    assert_eq!(missing_marks(&[terminating, draining], Percent(50)), BTreeMap::new());
}
