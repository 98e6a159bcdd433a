"""For tests whose pods run the program under test."""

import shutil

from framework.images import zoobridge_root
from framework.kubernetes import items, ready_set
from framework.process import eventually

NAMESPACE = "zoobridge"
# The manual restores a backup into this namespace.
DRILL = "drill"


def make_image(cluster, program, tag="0.8.0", container="server"):
    """Makes containers of this name and tag run the program."""
    image = cluster / f"images/{container}/registry.example/zoobridge:{tag}"
    shutil.rmtree(image, ignore_errors=True)
    zoobridge_root(program, image)


def members():
    return ready_set(NAMESPACE, "zookeeper", "client")


def pod_ids(namespace: str) -> set[str]:
    return {pod["metadata"]["uid"] for pod in items("pods", namespace, "app=zookeeper")}


def verify(writer, count):
    """So many members serve, and each has all acknowledged writes."""
    writer.verify(eventually(f"{count} members serve", lambda: len(found := members()) == count and found))
