"""A team follows the guide on shares, on the manual's installation.

The pods run no program. The test writes all registrations, and test_traffic.py has real providers and consumers.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from e2e import pages
from e2e.applications import NAMESPACE, pod_addresses
from e2e.registry import DUBBO, dubbo_urls
from e2e.team import become_team, yaml_blocks
from framework.aged_registry import dubbo_url
from framework.kubernetes import items, kubectl
from framework.pages import merged
from framework.process import eventually, run

VMS = [f"10.0.0.{last}" for last in range(1, 7)]
# A canary gets no weight beside pods that have just started.
COLD_SECONDS = 300


def registration(address):
    return f"{DUBBO}/{dubbo_url('provider', 'com.acme.OrderService', address, 'orders')}"


def manifest(fragments):
    """That of the tutorial, for two pods of Dubbo 2, with the fields that the guide shows."""
    service, deployment = yaml.safe_load_all(yaml_blocks(pages.DUBBO)[0])
    del service["metadata"]["annotations"]["zoobridge.io/dubbo3"]
    deployment["spec"]["replicas"] = 2
    by_kind = {fragment["kind"]: fragment for fragment in yaml.safe_load_all(fragments)}
    return yaml.safe_dump_all(merged(one, by_kind.get(one["kind"], {})) for one in (service, deployment))


@pytest.mark.long(name="traffic")
def test_team_shifts_calls_goes_back_and_releases_a_canary(zoobridge, manual, own_zookeeper):
    client = own_zookeeper

    def weights():
        return {url["host"]: int(url.get("weight", 100)) for url in dubbo_urls(client)}

    def expect(others, pods, pod_weight):
        expected = dict.fromkeys(others, 100) | dict.fromkeys(pods, pod_weight)
        eventually(f"the providers are {expected}", lambda: weights() == expected, COLD_SECONDS)
        run(zoobridge, "verify")

    def stage(name, count):
        eventually(f"{name} has its pods", lambda: len(pod_addresses(f"app={name}")) == count)
        for address in pod_addresses(f"app={name}"):
            client.create(f"/staging{registration(address)}", ephemeral=True, makepath=True)
        return pod_addresses(f"app={name}")

    def release(name, count, fragments, *blocks):
        """Returns the addresses of the pods, which register while the reader waits for the rollout."""
        manual.run_block("yaml", f"{name}.yaml", manifest(fragments[2]))
        with ThreadPoolExecutor() as threads:
            staged = threads.submit(stage, name, count)
            for block in blocks:
                manual.run_block(*block)
        return staged.result()

    kubectl("create", "namespace", NAMESPACE)
    become_team(manual.open(pages.TRAFFIC))
    for address in VMS:
        client.create(registration(address), ephemeral=True, makepath=True)
    pods = release("orders", 2, *manual.blocks("Start at 0 %"))
    expect(VMS, [], 0)

    *to_five, to_half, to_all = manual.blocks("Raise the share")
    for blocks, weight in ((to_five, 16), ([to_half], 300), ([to_all], 50_000)):
        for block in blocks:
            manual.run_block(*block)
        expect(VMS, pods, weight)
    manual.run("Go back")
    expect(VMS, [], 0)

    manual.run_block(*to_all)
    expect(VMS, pods, 50_000)
    check, finish = manual.blocks("Finish the move")
    manual.run_block(*check)
    for address in VMS:
        client.delete(registration(address))
    manual.run_block(*finish)
    eventually("no pod has a share", lambda: not any("zoobridge.traffic" in url for url in dubbo_urls(client)))
    expect([], pods, 100)

    *start, end = manual.blocks("Release a canary")
    canary = release("orders-canary", 1, *start)
    expect(pods, canary, 11)
    manual.run_block(*end)
    expect([], pods, 100)
    events = [event for event in items("events", NAMESPACE) if event["reportingComponent"].startswith("zoobridge")]
    assert events
    assert [event["message"] for event in events if event["type"] == "Warning"] == []
