//! Tests of lost, foreign, old or hung disks, and of member lists that differ.

use super::*;
use crate::quorum::identity::Identity;

pub(super) fn three() -> Tally {
    Tally::fixed(members(3, 0))
}

/// An ensemble with a static list, whose leader is 3.
pub(super) fn ensemble() -> World {
    let mut world = World::default();
    (1..=3).for_each(|sid| world.start(sid, three(), Epochs::default()));
    world.run(3);
    assert_eq!(world.leader(), 3);
    world
}

/// A disk of a member that has been in this epoch, and has one transaction of it.
fn disk_of_epoch(sid: i64, epoch: u32, ensemble: Identity) -> Saved {
    let record = Record {
        ensemble,
        ..Quorum::new(Sid(sid), three(), TIMING, Epochs::default(), History::new(Zxid::ZERO, 0)).member.record
    };
    Saved {
        epochs: Epochs { accepted: epoch, current: epoch },
        last: Zxid::new(epoch, 1),
        record: Some(record),
    }
}

#[test]
fn all_members_store_one_id_and_keep_it_under_later_leaders() {
    let mut world = ensemble();
    let id = world.quorum(3).ensemble_id().unwrap();
    world.stop(3);
    world.run(3);
    assert_eq!(world.leader(), 2);
    world.start(3, three(), Epochs::default());
    world.run(3);
    for one in world.members.values() {
        assert_eq!(one.record.as_ref().unwrap().ensemble, Identity::Established(id));
    }
}

/// The leader of epoch 1 has crashed when it had established the id, before any other member knew that.
#[test]
fn a_proposed_id_is_taken_over_by_the_next_leader() {
    let mut world = World::default();
    let id = EnsembleId(77);
    world.start_on(1, three(), disk_of_epoch(1, 1, Identity::Proposed(1, id)));
    world.start_on(2, three(), disk_of_epoch(2, 1, Identity::Unknown));
    world.run(3);
    world.start_on(3, three(), disk_of_epoch(3, 1, Identity::Established(id)));
    world.run(3);
    assert_eq!((world.leader(), world.serving()), (2, vec![1, 2, 3]));
    assert!(world.members.values().all(|one| one.quorum.ensemble_id() == Some(id)));
}

/// Invariant (server): A disk of another ensemble wins no election, and is left unchanged.
#[test]
fn a_foreign_disk_is_left_unchanged_and_wins_no_election() {
    let mut world = ensemble();
    let last = world.write(5);
    world.stop(1);
    let foreign = disk_of_epoch(1, 9, Identity::Established(EnsembleId(77)));
    world.start_on(1, three(), foreign.clone());
    world.run(10);
    assert_eq!((world.serving(), world.quorum(3).epochs().current), (vec![2, 3], 1));
    assert!(world.quorum(1).is_out() && !world.quorum(2).is_out());
    let leader = world.shut_down(3);
    world.run(10);
    assert_eq!(world.serving(), [0; 0]);
    world.start_on(3, three(), leader);
    world.run(10);
    assert_eq!((world.serving(), world.quorum(2).last()), (vec![2, 3], last));
    assert_eq!(world.shut_down(1), foreign);
}

#[test]
fn a_member_without_data_does_not_choose_between_two_ensembles() {
    let mut world = World::default();
    world.start_on(1, three(), disk_of_epoch(1, 1, Identity::Established(EnsembleId(1))));
    world.start_on(3, three(), disk_of_epoch(3, 9, Identity::Established(EnsembleId(2))));
    world.start(2, three(), Epochs::default());
    world.run(10);
    assert_eq!(world.serving(), [0; 0]);
}

/// The disk is from release 0.2 or from Apache ZooKeeper.
#[test]
fn an_old_disk_without_an_id_deposes_no_leader_and_replaces_no_committed_writes() {
    let mut world = ensemble();
    let last = world.write(5);
    world.stop(1);
    world.start_on(
        1,
        three(),
        Saved { record: None, last: Zxid::new(1, 2), ..disk_of_epoch(1, 9, Identity::Unknown) },
    );
    world.run(20);
    assert_eq!((world.serving(), world.quorum(3).epochs().current), (vec![2, 3], 1));
    // It wins the next election, and the member with the committed writes refuses its TRUNC.
    world.stop(3);
    world.run(20);
    assert_eq!((world.serving(), world.quorum(2).last(), world.quorum(2).is_out()), (vec![], last, true));
    let refused = world.shut_down(2);
    world.start_on(2, three(), refused);
    world.run(20);
    assert_eq!((world.serving(), world.quorum(2).last(), world.quorum(2).is_out()), (vec![], last, true));
}

/// Member 1 is behind, 2 has lost its disk, and 3 has all writes and starts last.
fn lose_a_disk(empty_vote: EmptyVote) -> (World, Zxid) {
    let mut world = ensemble();
    world.write(2);
    let stale = world.shut_down(1);
    let last = world.write(5);
    let complete = world.shut_down(3);
    world.stop(2);
    world.start_on(1, three(), stale);
    world.start(2, three(), Epochs::default());
    world.members.get_mut(&2).unwrap().quorum.election.set_empty_vote(empty_vote);
    world.run(20);
    assert_eq!(world.serving().is_empty(), empty_vote != EmptyVote::Always);
    world.start_on(3, three(), complete);
    world.run(5);
    (world, last)
}

/// Invariant (server): A member that lost its data elects no candidate that lacks an acknowledged write.
#[test]
fn member_that_lost_its_disk_does_not_elect_a_stale_candidate() {
    for empty_vote in [EmptyVote::WithAll, EmptyVote::Never] {
        let (world, last) = lose_a_disk(empty_vote);
        assert_eq!(world.serving(), [1, 2, 3]);
        assert!(world.members.values().all(|one| one.quorum.last() == last));
    }
}

/// Invariant (server): A member never truncates what it knows to be committed.
#[test]
fn a_restarted_member_refuses_to_drop_what_it_knew_to_be_committed() {
    let (world, last) = lose_a_disk(EmptyVote::Always);
    assert_eq!((world.serving(), world.quorum(3).last(), world.quorum(3).is_out()), (vec![1, 2], last, true));
}

/// Member 1 misses five writes: the end of an epoch, or a whole one. Member 2 loses its disk and is initialized, so the
/// two continue without those writes. Member 3 has them, and returns when the leader is level with it or ahead.
#[test]
fn a_member_refuses_a_history_that_has_continued_without_its_committed_writes() {
    for (reuses_epoch, writes, restarts, plan) in [
        (true, 5, false, "an empty DIFF"),
        (true, 20, false, "a DIFF"),
        (true, 20, true, "a SNAP"),
        (false, 20, true, "a SNAP of a later epoch"),
    ] {
        let mut world = ensemble();
        let restart = |world: &mut World, sid| {
            let saved = world.shut_down(sid);
            world.start_on(sid, three(), saved);
        };
        world.write(2);
        let stale = world.shut_down(1);
        if reuses_epoch {
            restart(&mut world, 3);
            world.run(10);
        }
        let last = world.write(5);
        let complete = world.shut_down(3);
        world.stop(2);
        world.start_on(1, three(), stale);
        // An earlier release does not notice the loss, and takes the next epoch.
        world.members.get_mut(&1).unwrap().quorum.member.is_founder = true;
        world.start(2, three(), Epochs::default());
        world.members.get_mut(&2).unwrap().quorum.election.set_empty_vote(EmptyVote::Always);
        world.run(20);
        assert_eq!(world.write(writes), Zxid::new(2, writes));
        if restarts {
            [1, 2].into_iter().for_each(|sid| restart(&mut world, sid));
            world.run(10);
        }
        world.start_on(3, three(), complete);
        for _ in 0..2 {
            world.run(10);
            let found = (world.serving(), world.quorum(3).last(), world.quorum(3).is_out());
            assert_eq!(found, (vec![1, 2], last, true), "{plan}");
            restart(&mut world, 3);
        }
        // As after `server tool reset`.
        world.stop(3);
        world.start(3, three(), Epochs::default());
        world.run(10);
        assert_eq!(world.serving(), [1, 2, 3], "{plan}");
    }
}

#[test]
fn a_standalone_server_keeps_its_data_from_an_ensemble_that_began_without_them() {
    let mut world = ensemble();
    let last = Zxid::new(0, 5);
    world.stop(1);
    world.start_on(1, three(), Saved { epochs: Epochs::default(), last, record: None });
    world.run(5);
    assert_eq!((world.serving(), world.quorum(1).last(), world.quorum(1).is_out()), (vec![2, 3], last, true));
}

#[test]
fn uncommitted_transactions_are_truncated_after_a_restart() {
    let mut world = ensemble();
    let committed = world.write(2);
    let saved = world.shut_down(3);
    world.run(3);
    world.start_on(3, three(), Saved { last: committed.next().unwrap(), ..saved });
    world.run(3);
    assert_eq!((world.serving(), world.quorum(3).last()), (vec![1, 2, 3], committed));
}

#[test]
fn new_members_need_all_voters_unless_they_are_initialized() {
    for (empty_vote, started, serving) in [
        (EmptyVote::WithAll, 2, 0),
        (EmptyVote::Always, 2, 2),
        (EmptyVote::WithAll, 3, 3),
        (EmptyVote::Never, 3, 0),
    ] {
        let mut world = World::default();
        for sid in 1..=started {
            world.start(sid, three(), Epochs::default());
            world.members.get_mut(&sid).unwrap().quorum.election.set_empty_vote(empty_vote);
        }
        world.run(10);
        assert_eq!(world.serving().len(), serving, "{empty_vote:?}");
    }
}

#[test]
fn a_new_ensemble_starts_whichever_member_has_no_weight() {
    for (weightless, leader) in [(1, 3), (3, 2)] {
        let text = format!("{}group.1=1:2:3\nweight.{weightless}=0", members(3, 0).lines());
        let mut world = World::default();
        (1..=3).for_each(|sid| world.start(sid, Tally::fixed(text.parse().unwrap()), Epochs::default()));
        world.run(5);
        assert_eq!((world.leader(), world.serving()), (leader, vec![1, 2, 3]));
    }
}

#[test]
fn static_list_grows_by_one_member_without_downtime() {
    let mut world = ensemble();
    let four = || Tally::fixed(members(4, 0));
    world.start(4, four(), Epochs::default());
    for sid in [1, 2, 3] {
        world.run(5);
        assert_eq!(world.serving(), [1, 2, 3, 4]);
        let saved = world.shut_down(sid);
        world.start_on(sid, four(), saved);
    }
    world.run(5);
    assert_eq!(world.serving(), [1, 2, 3, 4]);
}

/// Invariant (server): A member whose disk hangs stops serving.
#[test]
fn a_member_whose_disk_hangs_stops_serving_in_any_role() {
    for hung in [1, 3, 4] {
        let mut world = World::default();
        (1..=4).for_each(|sid| world.start(sid, Tally::fixed(members(3, 1)), Epochs::default()));
        world.run(3);
        world.members.get_mut(&hung).unwrap().hung = Some(Vec::new());
        let last = world.write(1);
        assert_eq!(world.serving(), [1, 2, 3, 4], "not before syncLimit");
        world.run(5);
        let others: Vec<i64> = (1..=4).filter(|sid| *sid != hung).collect();
        assert_eq!(world.serving(), others);
        let learners = world.quorum(world.leader()).learners().unwrap();
        assert_eq!(learners.followers + learners.observers, 2);
        let done = world.members.get_mut(&hung).unwrap().hung.take().unwrap();
        world.events.extend(done.into_iter().map(|done| (hung, Event::Done(done))));
        world.run(5);
        assert_eq!((world.serving(), world.quorum(hung).last()), (vec![1, 2, 3, 4], last));
    }
}

/// An Apache ZooKeeper server behaves like this when its disk hangs.
#[test]
fn a_leader_drops_a_follower_that_answers_pings_and_acknowledges_nothing() {
    let mut world = ensemble();
    let one = world.members.get_mut(&1).unwrap();
    one.hung = Some(Vec::new());
    one.failpoint = Some("hung-disk-serves");
    world.write(1);
    world.run(5);
    assert_eq!((world.serving(), world.quorum(3).learners().unwrap().followers), (vec![2, 3], 1));
}

#[test]
fn the_end_of_an_earlier_epochs_counter_ends_no_term() {
    let mut world = World::default();
    for sid in 1..=3 {
        let saved = Saved { last: Zxid::new(1, 0xf000_0005), ..disk_of_epoch(sid, 1, Identity::Unknown) };
        world.start_on(sid, three(), saved);
    }
    world.run(10);
    assert_eq!((world.serving(), world.quorum(3).epochs().current), (vec![1, 2, 3], 2));
}

#[test]
fn failed_synchronizations_back_off() {
    let mut world = ensemble();
    world.write(2);
    world.stop(1);
    world.start(1, three(), Epochs::default());
    world.members.get_mut(&1).unwrap().rejected_snapshots = Some(0);
    world.run(60);
    let attempts = world.members.get_mut(&1).unwrap().rejected_snapshots.take().unwrap();
    assert!((5..20).contains(&attempts), "{attempts}");
    world.run(6);
    assert_eq!(world.serving(), [1, 2, 3]);
}

#[test]
fn a_member_without_data_serves_no_reads() {
    let mut world = World::default();
    let timing = Timing { read_only_after: Duration::from_secs(2), ..TIMING };
    world.start_with(1, three(), Saved::default(), timing);
    world.run(10);
    assert_eq!(world.serving(), [0; 0]);
}
