"""A member returns after an accident, and joins the ensemble without an operator's help."""

import re

from framework.membership import started
from framework.process import eventually
from framework.zookeeper import connect, disconnect


def test_a_gap_in_the_leaders_log_is_not_replicated(processes):
    """The gap is at the end of an epoch, where the zxids do not show it. The follower is needed for the quorum."""
    members = started(processes)
    # A leader sends its log only if that is much shorter than its snapshot.
    client = connect(members[1].address)
    client.create("/large", bytes(500_000))
    disconnect(client)
    members.serve(1, 2, 3)
    follower = next(myid for myid in (1, 2) if members[myid].mode() == "follower")
    members.stop(follower)
    members.serve(3)
    data = members[3].data / "version-2"
    damaged = max(data.glob("log.*"))
    members.start(*members.running())
    members.serve(3)
    # Recovery must start from a snapshot after the gap.
    members.configure(3, (1, 2, 3), "snapCount=2")
    members.start(3)
    before = len(list(data.glob("snapshot.*")))
    eventually("member 3 has new snapshots", lambda: members.write(3) and len(list(data.glob("snapshot.*"))) > before + 1)
    members.stop(*members.running())
    damaged.write_bytes((members[follower].data / "version-2" / damaged.name).read_bytes())
    members.start(follower, 3)
    members.serve(follower, 3)
    members.logged(3, "sending a learner a snapshot")


def test_a_change_of_voters_that_only_a_crashed_leader_stored_is_abandoned(processes):
    members = started(processes)
    members.stop(3)
    record = members[3].data / "version-2/zab.member"
    five = ",".join(members.line(myid) for myid in (1, 2, 3, 4, 5))
    joint = re.sub(r"(?m)^voters=(\w+)(.*)", lambda old: f"voters={int(old[1], 16) + 1:x}{old[2]}|{five}", record.read_text())
    assert five in joint
    record.write_text(joint)
    members.start(1, 2)
    members.serve(1, 2)
    members.stop(1)
    members.start(3)
    members.serve(2, 3)
