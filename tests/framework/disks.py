"""Small, full and slow disks for servers."""

import contextlib
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from framework.process import eventually, run
from framework.programs import need
from framework.zookeeper import Server


def mount_volume(server: Server, megabytes: int) -> Path:
    """Needs the mount namespace of the fixture `network`."""
    volume = server.data / "version-2"
    run("mount", "--mkdir", "-t", "tmpfs", "-o", f"size={megabytes}m", "volume", volume)
    return volume


def fill(volume: Path) -> None:
    """Takes all free space of a volume from `mount_volume`, with the file `filler`."""
    assert volume.is_mount()
    (volume / "filler").write_bytes(bytes(shutil.disk_usage(volume).free))
    assert shutil.disk_usage(volume).free == 0


@contextlib.contextmanager
def slow_syncs(servers: Sequence[Server], milliseconds: int) -> Iterator[None]:
    """Delays each fsync and fdatasync of these servers."""
    need("strace")
    options = ("-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e", f"inject=fsync,fdatasync:delay_enter={milliseconds}ms")
    processes = servers[0].processes
    tracers = {f"strace-{server.name}": processes.running[server.name].pid for server in servers}
    for name, pid in tracers.items():
        (processes.directory / f"{name}.log").unlink(missing_ok=True)
        processes.start(name, "strace", *options, "-p", pid)
    eventually("strace is attached", lambda: all("attached" in processes.log(name) for name in tracers))
    yield
    for name in tracers:
        processes.end(name)
