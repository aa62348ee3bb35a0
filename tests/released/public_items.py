#!/usr/bin/env python3
"""Fails if the Rust API has a public item that is not listed in `public_items.txt`.

    public_items.py check DIRECTORY
    public_items.py print DIRECTORY

DIRECTORY holds the rustdoc JSON of the crates, which `.ci/compile` writes. A line of the list has the path of an item,
and then the names of its fields, variants, methods and constants.
"""

import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from rust_api import FEATURES, Json, Recording, features, split

LIST = Path(__file__).with_suffix(".txt")
ADVICE = f"""\
Every public item is a promise for all later releases. Make it `pub(crate)`, or `#[doc(hidden)]` if another crate
needs it. Only if users need it, add it to {LIST.name}."""

Items = dict[str, set[str]]


def names(recording: Recording, numbers: list[int | None]) -> Iterator[str]:
    """The names of members, and of the fields of variants. Members that only test builds have are left out."""
    for member in recording.items(numbers):
        if features(member) <= FEATURES:
            yield member["name"]
            if variant := member["inner"].get("variant"):
                yield from (f"{member['name']}.{field['name']}" for field in fields(recording, variant))


def fields(recording: Recording, owner: Json) -> list[Json]:
    return [field for field in recording.usable_fields(owner["kind"])[0] if features(field) <= FEATURES]


def members(recording: Recording, item: Json) -> Iterator[str]:
    kind, inner = split(item["inner"])
    if kind == "trait":
        yield from names(recording, inner["items"])
    elif kind in ("struct", "enum"):
        yield from (field["name"] for field in fields(recording, inner)) if kind == "struct" else ()
        yield from names(recording, inner.get("variants", []))
        for block in recording.items(inner["impls"]):
            if not block["inner"]["impl"]["trait"] and features(block) <= FEATURES:
                yield from names(recording, block["inner"]["impl"]["items"])


def found_items(directory: Path) -> Items:
    recording = Recording(directory)
    found: Items = {path: set() for path in recording.bare}
    for key, paths in recording.paths.items():
        recording.crate, item = recording.definitions[key]
        # An item with several paths lists its members once.
        found |= {path: set() for path in paths}
        found[min(paths)] = set(members(recording, item))
    return found


def listed_items() -> Items:
    listed: Items = defaultdict(set)
    for line in LIST.read_text().splitlines():
        if line and not line.startswith("#"):
            path, *listed_members = line.split()
            listed[path].update(listed_members)
    return listed


def unlisted(found: Items, listed: Items) -> Iterator[str]:
    for path, found_members in sorted(found.items()):
        if path in listed:
            yield from (f"{path}::{member}" for member in sorted(found_members - listed[path]))
        else:
            yield path


def main(command: str, directory: Path) -> None:
    found = found_items(directory)
    if command == "print":
        for path, found_members in sorted(found.items()):
            print(path, *sorted(found_members))
    elif new := list(unlisted(found, listed_items())):
        sys.exit("\n".join(["These public items are new:", *(f"  {path}" for path in new), ADVICE]))
    else:
        print(f"all {len(found)} public Rust paths are listed")


if __name__ == "__main__":
    if len(sys.argv) != 3 or sys.argv[1] not in ("check", "print"):
        sys.exit(__doc__)
    main(sys.argv[1], Path(sys.argv[2]))
