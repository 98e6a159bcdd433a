"""Two replicas lose ZooKeeper or the Kubernetes API while a consumer watches.

No endpoint that stays ready may be missing at any time, and no znode may be rewritten without need.
With LEADERSHIP_API=real, the real control plane replaces kube-dev.
"""

import os

import pytest

from framework.sizes import IS_FULL
from robustness.leadership import api, clusters, ensembles, leader, lease, many, passwords, releases, uninstall, znodes, zookeeper
from robustness.leadership.stage import SESSION_SECONDS, Stage

ANY_SERVER = [
    *(api.stopped, api.refuses, api.answers_503, api.hangs, api.unavailable_for_long),
    *(
        api.unavailable_for_leader,
        api.unavailable_for_standby,
        api.unavailable_and_zookeeper_restarts,
        api.unavailable_and_znode_deleted,
    ),
    *(api.unavailable_and_leader_killed, api.unavailable_and_all_killed, api.unavailable_and_leader_paused),
    *(leader.killed, leader.restarted, leader.paused_briefly, leader.paused, leader.paused_for_long),
    *(leader.refused_by_zookeeper, leader.not_answered_by_zookeeper, leader.packets_to_zookeeper_dropped),
    leader.loses_zookeeper_and_other_api,
    *(lease.deleted, lease.taken_by_nobody),
    *(zookeeper.restarted, zookeeper.grants_less),
    *(znodes.deleted, znodes.changed, znodes.own_deleted),
    *(clusters.of_one_name, clusters.of_two_names, ensembles.one_reached_by_standby),
    *(releases.old_one_leads, releases.new_one_leads, releases.upgraded_and_back),
    *(passwords.of_an_identity, uninstall.refuses_without_api, uninstall.stopped_by_start, many.gone_for_good),
]
ENSEMBLE = [zookeeper.leader_killed, zookeeper.leader_halted, zookeeper.member_of_leader_killed]
# Apache's members tell each other their addresses, and so bypass the relays of a partition.
OF_MEMBERS = [*ENSEMBLE, zookeeper.leader_partitioned]
if IS_FULL:
    LONG = {"ours": ANY_SERVER, "members": [*ANY_SERVER, *OF_MEMBERS], "apache": [*ANY_SERVER, *ENSEMBLE]}
else:
    # Each scenario runs once, and the faults of ZooKeeper also on Apache's servers.
    LONG = {"ours": ANY_SERVER, "members": OF_MEMBERS, "apache": [zookeeper.restarted, zookeeper.grants_less, *ENSEMBLE]}


def case(scenario, servers, timeout, mark):
    name = f"{scenario.__module__.rpartition('.')[2]}_{scenario.__name__}"
    return pytest.param(scenario, servers, timeout, id=f"{name}-{servers}-{timeout}s", marks=mark)


# All durations of a scenario scale with the session timeout.
CASES = [case(scenario, "ours", 10, pytest.mark.load_sensitive) for scenario in (api.stopped, leader.killed)]
CASES += [
    case(scenario, servers, SESSION_SECONDS, pytest.mark.long(name="leadership")) for servers in LONG for scenario in LONG[servers]
]


@pytest.mark.parametrize(("scenario", "servers", "timeout"), CASES)
def test_ready_endpoints_stay_published(request, tmp_path, scenario, servers, timeout):
    has_real_api = os.environ.get("LEADERSHIP_API") == "real"
    if has_real_api:
        request.getfixturevalue("cluster")
    stage = Stage(servers, tmp_path, timeout, has_real_api)
    try:
        scenario(stage)
    finally:
        for bridge in stage.bridges:
            print(f"the consumer of {bridge.name} saw:", *bridge.consumer.states[-40:], sep="\n")
    for bridge in stage.bridges:
        bridge.verify()
