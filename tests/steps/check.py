#!/usr/bin/env python3
"""Runs the standard steps against real programs and servers, and checks their effects.

    check.py BINARY [FILE | FILE.CHECK]...

A file of this package lists its checks in `CHECKS`, and those that run only if they are named in `OPTIONAL_CHECKS`.
Each file gets its own terminal and development node. `.ci/run install` installs the servers and `requirements.txt`.
"""

import os
import sys

# The files are imported as `steps.FILE`, so that none of them hides a library of the same name.
sys.path.insert(0, os.path.dirname(sys.path.pop(0)))

import importlib
import time
from pathlib import Path

from steps.harness import development_node


def run_file(binary: Path, file: str, name: str) -> None:
    module = importlib.import_module(f"steps.{file}")
    checks = getattr(module, "CHECKS", [])
    if name:
        checks = [check for check in checks + getattr(module, "OPTIONAL_CHECKS", []) if check.__name__ == name]
        assert checks, f"{file}.py has no check {name}"
    if not checks:
        return

    with development_node(binary) as terminal:
        for check in checks:
            started = time.monotonic()
            check(terminal)
            print(f"{file}.{check.__name__}: passed in {time.monotonic() - started:.1f} s", flush=True)


def main() -> None:
    files = sorted(path.stem for path in Path(__file__).parent.glob("[a-z]*.py") if path.stem != "check")
    for argument in sys.argv[2:] or files:
        file, _, name = argument.partition(".")
        run_file(Path(sys.argv[1]).resolve(), file, name)


if __name__ == "__main__":
    main()
