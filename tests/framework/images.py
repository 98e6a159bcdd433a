"""Container images, built without a container engine."""

import fcntl
import hashlib
import json
import shutil
import tomllib
from pathlib import Path

from framework.process import run
from framework.programs import ROOT


def copy_libraries(program: Path | str, root: Path) -> None:
    run(ROOT / "deploy/image/libraries", program, root)


def zoobridge_root(program: Path | str, root: Path) -> None:
    """Creates the root file system of the shipped image."""
    run(ROOT / "deploy/image/root", program, root)
    copy_libraries(program, root)


class Image:
    """`registry.example/NAME:TAG`. Each of the methods writes `archive`, which containerd can import."""

    def __init__(self, directory: Path, name: str, tag: str = "test") -> None:
        self.repository = f"registry.example/{name}"
        self.tag = tag
        self.name = f"{self.repository}:{tag}"
        # Further names, for `of_root`.
        self.aliases: list[str] = []
        self.directory = directory / f"{name}-{tag}"
        self.archive = self.directory / "image.tar"
        self.root = self.directory / "root"
        self.root.mkdir(parents=True)

    def of_zoobridge(self, program: Path | str) -> Image:
        """The shipped image. Its build refuses the program of an earlier release, which gets the same files and settings."""
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        if run(program, "--version").split()[1] != version:
            zoobridge_root(program, self.root)
            return self.of_root(User="65532:65532", Env=["PATH=/usr/local/bin"], Entrypoint=["/usr/local/bin/zoobridge"])
        # Parallel tests share the output directory.
        with open(ROOT / "deploy/image/build") as script:
            fcntl.flock(script, fcntl.LOCK_EX)
            run(script.name, program)
            shutil.copytree(ROOT / "target/image", self.root, dirs_exist_ok=True)
        index = self.root / "index.json"
        index.write_text(index.read_text().replace('"latest"', json.dumps(self.tag)))
        run("tar", "-cf", self.archive, "blobs", "index.json", "oci-layout", cwd=self.root)
        return self

    def of_program(self, program: str, *arguments: str) -> Image:
        shutil.copy(program, self.root)
        copy_libraries(program, self.root)
        return self.of_root(Entrypoint=[f"/{Path(program).name}", *arguments])

    def of_host(self) -> Image:
        """For a container that mounts this machine's /usr."""
        (self.root / "tmp").mkdir()
        for name in ("bin", "lib", "lib64"):
            (self.root / name).symlink_to(f"usr/{name}")
        return self.of_root(Env=["PATH=/usr/bin"])

    def of_root(self, **config: object) -> Image:
        layer = self.directory / "layer.tar"
        run("tar", "-cf", layer, ".", cwd=self.root)
        rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.read_bytes()).hexdigest()}"]}
        files = {
            "config.json": {"architecture": "amd64", "os": "linux", "config": config, "rootfs": rootfs},
            "manifest.json": [{"Config": "config.json", "RepoTags": [self.name, *self.aliases], "Layers": [layer.name]}],
        }
        for name, content in files.items():
            (self.directory / name).write_text(json.dumps(content))
        run("tar", "-cf", self.archive, layer.name, *files, cwd=self.directory)
        return self
