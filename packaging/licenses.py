"""Prints the licences of the crates in the binary, which must accompany it. Usage: licenses.py FEATURES."""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

LICENSE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)
TARGETS = ["--target=x86_64-unknown-linux-gnu", "--target=aarch64-unknown-linux-gnu"]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--quiet", "--features", sys.argv[1]], text=True)


def main() -> None:
    tree = cargo("tree", "--edges=normal,no-proc-macro", "--prefix=none", *TARGETS)
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}

    print("Escapement contains these crates.\n")
    crates_by_text: dict[str, set[str]] = defaultdict(set)
    for package in json.loads(cargo("metadata", "--format-version=1"))["packages"]:
        name = f"{package['name']} v{package['version']}"
        if name not in linked or package["source"] is None:
            continue
        print(f"{name}: {package['license'] or 'see below'}")
        # Subdirectories have the licences of vendored C code.
        for path in sorted(Path(package["manifest_path"]).parent.rglob("*")):
            if LICENSE_FILE.match(path.name) and path.is_file():
                crates_by_text[path.read_text("utf-8", "replace").strip()].add(name)

    for text, crates in crates_by_text.items():
        print(f"\n==== {', '.join(sorted(crates))}\n\n{text}")


if __name__ == "__main__":
    main()
