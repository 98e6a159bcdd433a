//! Tests of whether a leader finds that a majority has lost its data, when it has not received every vote.

use super::accidents::{ensemble, three};
use super::*;

fn recovery_epochs(world: &World) -> Vec<u32> {
    world.members.values().map(|one| one.quorum.member.record.recovery_epoch).collect()
}

#[test]
fn an_empty_member_that_has_accepted_an_epoch_has_no_data() {
    for unheard in [2, 3] {
        let mut world = ensemble();
        world.write(2);
        let survivor = world.shut_down(1);
        [2, 3].into_iter().for_each(|sid| world.stop(sid));
        world.lost_votes = vec![(unheard, 1)];
        world.start_on(1, three(), survivor);
        // An earlier leader has failed before they could copy its data.
        [2, 3].into_iter().for_each(|sid| world.start(sid, three(), Epochs { accepted: 7, current: 0 }));
        world.run(10);
        assert_eq!(world.serving(), [1, 2, 3]);
        assert!(!recovery_epochs(&world).contains(&0), "without the votes of {unheard}");
    }
}

#[test]
fn sessions_do_not_end_because_an_empty_member_knows_only_an_old_vote() {
    // Member 1 receives the vote of member 2 while that is empty too, and then misses the first leader.
    let mut world = World::default();
    [1, 2].into_iter().for_each(|sid| world.start(sid, three(), Epochs::default()));
    world.run(1);
    world.lost_votes = vec![(2, 1), (3, 1), (1, 3)];
    world.start(3, three(), Epochs::default());
    for sid in [2, 3] {
        world.members.get_mut(&sid).unwrap().quorum.election.set_empty_vote(EmptyVote::Always);
    }
    world.run(5);
    let last = world.write(2);
    let stopped = world.shut_down(2);
    world.run(3);
    world.lost_votes.clear();
    world.run(10);
    assert_eq!(recovery_epochs(&world), [0, 0]);

    world.start_on(2, three(), stopped);
    world.run(10);
    assert_eq!((world.serving(), recovery_epochs(&world)), (vec![1, 2, 3], vec![0, 0, 0]));
    assert_eq!(world.quorum(1).last(), last);
}
