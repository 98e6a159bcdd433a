#!/usr/bin/env python3
"""api.py [--write]: compares the public Rust API with api.txt, or rewrites that file.

The listing has each path, field, variant and method with its type or signature, and the traits of each type. It says
whether a type can be built or matched exhaustively.
It is read from the JSON of rustdoc, and follows re-exports into the internal crates.
"""

import difflib
import functools
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from signatures import Signatures

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
LISTING = HERE / "api.txt"
CRATES = ("zab", "zk_client", "zk_wire", "zoobridge")
# Hidden from the documentation, but stable.
OLD_PATHS = "compat::paths"
# The other auto traits are unstable, or follow from details that no release has promised.
AUTO_TRAITS = ("Send", "Sync")
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")

Item = dict[str, Any]


def document() -> None:
    flags = "-Z unstable-options --output-format json --document-hidden-items --cap-lints allow"
    # RUSTC_BOOTSTRAP is set only for rustdoc, because it would make cargo rebuild the dependencies.
    wrapper = TARGET / "rustdoc-json"
    TARGET.mkdir(parents=True, exist_ok=True)
    wrapper.write_text(f'#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@" {flags}\n')
    wrapper.chmod(0o755)
    environment = {**os.environ, "RUSTDOC": str(wrapper), "RUSTDOCFLAGS": "--cfg api_listing"}
    command = ["cargo", "doc", "--quiet", "--locked", "--workspace", "--no-deps", "--lib"]
    subprocess.run(command, cwd=ROOT, env=environment, check=True)


class Crate:
    def __init__(self, document: dict[str, Any]) -> None:
        self.items: dict[str, Item] = document["index"]
        self.paths: dict[str, Item] = document["paths"]
        self.root = self.item(document["root"])
        self.by_path = {(tuple(found["path"]), found["kind"]): key for key, found in self.paths.items()}
        self.signatures = Signatures(self.name_of)

    def name_of(self, path: Item) -> str:
        """The declared name of a type or trait. A name as common as `Error` also gets its module, if it is not ours."""
        declared = self.paths.get(str(path["id"]), {}).get("path") or path["path"].split("::")
        is_ambiguous = declared[-1] in ("Error", "Instant", "Mutex", "Receiver", "Sender", "TcpStream") and not load(declared[0])
        return "::".join(declared) if is_ambiguous else declared[-1]

    def item(self, key: int | str) -> Item:
        return self.items[str(key)]

    def visible(self, keys: list[int | None]) -> list[Item]:
        return [self.item(key) for key in keys if key is not None and not is_hidden(self.item(key))]

    def resolve(self, key: int) -> "tuple[Crate, Item] | None":
        """The item that a `use` names; None if it is in a third-party crate."""
        if str(key) in self.items:
            return self, self.item(key)
        found = self.paths[str(key)]
        other = load(found["path"][0])
        return (other, other.item(other.by_path[tuple(found["path"]), found["kind"]])) if other else None


@functools.cache
def load(name: str) -> Crate | None:
    path = TARGET / "doc" / f"{name}.json"
    return Crate(json.loads(path.read_text())) if path.exists() else None


def is_hidden(item: Item) -> bool:
    return "#[doc(hidden)]" in str(item["attrs"])


def fields(crate: Crate, shape: Any) -> tuple[list[Item], bool]:
    """The public fields of a struct or variant, and whether those are all."""
    if isinstance(shape, str):
        return [], True
    ((kind, inner),) = shape.items()
    keys = inner if kind == "tuple" else inner["fields"]
    is_complete = None not in keys if kind == "tuple" else not inner["has_stripped_fields"]
    return [crate.item(key) for key in keys if key is not None], is_complete


def traits(crate: Crate, blocks: list[Item]) -> Iterator[str]:
    for block in blocks:
        if block["trait"] and not block["blanket_impl"] and not block["is_negative"]:
            name = crate.signatures.path(block["trait"])
            if name in AUTO_TRAITS or not block["is_synthetic"]:
                yield name


def members(crate: Crate, item: Item, path: str) -> Iterator[str]:
    ((kind, inner),) = item["inner"].items()
    inner = inner if isinstance(inner, dict) else {}
    write = crate.signatures
    name = path + (write.generics(inner["generics"]) if "generics" in inner else "")
    is_exhaustive = "non_exhaustive" not in str(item["attrs"])
    if kind in ("struct", "variant"):
        found, is_complete = fields(crate, inner["kind"])
        typed = [f"{field['name']}: {write.type(field['inner']['struct_field'])}" for field in found]
        typed += [] if is_complete and is_exhaustive else [".."]
        yield f"{name} {{ {', '.join(typed)} }}" if typed else name
    elif kind == "enum":
        yield f"{name} enum" if is_exhaustive else f"{name} enum, non_exhaustive"
        for key in inner["variants"]:
            yield from members(crate, crate.item(key), f"{path}::{crate.item(key)['name']}")
    elif kind == "function":
        yield name + write.function(inner)
    elif inner.get("type"):
        yield f"{name} {kind}: {write.type(inner['type'])}"
    else:
        yield write.bounded(f"{name} {kind}", inner.get("bounds", []))
    blocks = [block["inner"]["impl"] for block in crate.visible(inner.get("impls", []))]
    own_blocks = [block for block in blocks if block["for"].get("resolved_path", {}).get("id") == item["id"]]
    if implemented := sorted(set(traits(crate, own_blocks)) - {"StructuralPartialEq"}):
        yield f"{path} implements {', '.join(implemented)}"
    keys = inner["items"] if kind == "trait" else [key for block in blocks if not block["trait"] for key in block["items"]]
    for member in crate.visible(keys):
        yield from members(crate, member, f"{path}::{member['name']}")


def walk(crate: Crate, item: Item, path: str, first_paths: dict[tuple[str, int], str]) -> Iterator[str]:
    """The lines for an item. One that has several paths is described at the first."""
    if "module" not in item["inner"]:
        first = first_paths.setdefault((crate.root["name"], item["id"]), path)
        yield from members(crate, item, path) if first == path else [f"{path} = {first}"]
        return
    children = [crate.item(key) for key in item["inner"]["module"]["items"]]
    for child in sorted(children, key=lambda child: child["name"] or child["inner"]["use"]["name"]):
        use = child["inner"].get("use")
        if is_hidden(child) and not (use and use["source"] == OLD_PATHS):
            continue
        target = crate.resolve(use["id"]) if use else (crate, child)
        name = path if use and use["is_glob"] else f"{path}::{use['name'] if use else child['name']}"
        yield from walk(*target, name, first_paths) if target else [f"{name} = {use['source']}"]


def listing() -> list[str]:
    first_paths: dict[tuple[str, int], str] = {}
    lines: set[str] = set()
    for name in CRATES:
        crate = load(name)
        assert crate, f"rustdoc wrote no JSON for {name}"
        lines.update(walk(crate, crate.root, name, first_paths))
    return [f"{line}\n" for line in sorted(lines)]


def main() -> None:
    document()
    if sys.argv[1:] == ["--write"]:
        LISTING.write_text("".join(listing()))
        return
    changes = list(difflib.unified_diff(LISTING.read_text().splitlines(keepends=True), listing(), "api.txt", "now", n=0))
    if changes:
        sys.exit(
            f"{''.join(changes)}\nThe public Rust API has changed. A removed or changed line breaks programs, and so does a new "
            "variant of an exhaustive enum.\nMake other additions pub(crate) or #[doc(hidden)], or export them on purpose: "
            "tests/releases/api.py --write"
        )


if __name__ == "__main__":
    main()
