//! Applies a [`Policy`] to the changes of a plan.

use zoobridge_model::format::weighting::is_reweighting;
use zoobridge_model::rules::Policy;

use super::diff::Changes;

/// Removes the changes that a policy does not allow.
pub(crate) fn apply_policy(policy: Policy, changes: &mut Changes) {
    if policy >= Policy::UpsertOnly {
        // A new share is an update. Without its deletions, a provider would keep its old weight.
        changes.gone.retain(|path| changes.unlisted.contains(path));
        changes.swaps.retain(|old, new| is_reweighting(old.as_str(), new.as_str()));
        changes.replaced.retain(|old| changes.swaps.contains_key(old));
    }
    if policy >= Policy::CreateOnly {
        changes.gone.clear();
        changes.sets.clear();
        changes.replaced.clear();
        for new in std::mem::take(&mut changes.swaps).into_values() {
            changes.creates.remove(&new);
        }
    }
}

#[cfg(test)]
mod tests {
    use zoobridge_model::{SharedZnode, ZnodePath};

    use super::*;

    #[test]
    fn a_new_weight_is_an_update_and_may_follow_a_removal() {
        let path = |query: &str| ZnodePath::new(&format!("/s/a%3F{query}%26zoobridge.traffic%3D1")).unwrap();
        let from = |old: &str| Changes {
            creates: [(path("weight%3D2"), bytes::Bytes::new())].into(),
            gone: [path("dead")].into(),
            replaced: [path(old)].into(),
            swaps: [(path(old), path("weight%3D2"))].into(),
            ..Changes::default()
        };
        for (policy, touched) in [(Policy::UpsertOnly, 2), (Policy::CreateOnly, 0)] {
            let mut changes = from("weight%3D1");
            apply_policy(policy, &mut changes);
            assert_eq!(changes.touched().count(), touched);
        }
        let mut changes = from("weight%3D1");
        assert!(changes.postpone_reweighting());
        assert!(changes.touched().eq([&path("dead")]));

        let mut withdraws_a_name = from("weight%3D1");
        withdraws_a_name.replaced.insert(path("withdrawn"));
        assert!(!withdraws_a_name.postpone_reweighting());
    }

    #[test]
    fn each_policy_allows_less_than_the_previous_one() {
        let path = |name: &str| ZnodePath::new(&format!("/s/{name}")).unwrap();
        let data = bytes::Bytes::new();
        let all = Changes {
            shared_znodes: [SharedZnode::directory(path("d"))].into(),
            creates: [(path("c"), data.clone())].into(),
            sets: [(path("s"), data.clone())].into(),
            statics: [path("s")].into(),
            gone: [path("g"), path("u")].into(),
            unlisted: [path("u")].into(),
            weighted: [].into(),
            switched: [].into(),
            recreated: [].into(),
            overlapping: [].into(),
            replaced: [path("r")].into(),
            swaps: [(path("r"), path("c"))].into(),
        };
        for (policy, left) in [
            (Policy::Sync, &["c", "s", "g", "u", "r"][..]),
            (Policy::UpsertOnly, &["c", "s", "u"]),
            (Policy::CreateOnly, &["c"]),
        ] {
            let mut changes = all.clone();
            apply_policy(policy, &mut changes);
            assert_eq!(changes.touched().map(ZnodePath::name).collect::<Vec<_>>(), left, "{policy:?}");
            assert_eq!(changes.shared_znodes, all.shared_znodes);
            assert_eq!(changes.swaps.is_empty(), policy != Policy::Sync);
        }
    }
}
