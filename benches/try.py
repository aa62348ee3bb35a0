#!/usr/bin/env python3
"""Measures how much longer `escapement try` takes than its script alone.

The floor is `bash` with the same script. The two alternate, so that both see the same load. Prints one JSON object.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SCRIPT = "echo hello\n"


def milliseconds(command: list[str], directory: str) -> float:
    started = time.perf_counter()
    done = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    elapsed = time.perf_counter() - started
    if done.returncode != 0 or "hello" not in done.stdout:
        sys.exit(f"{' '.join(command)} exited with {done.returncode}:\n{done.stdout}{done.stderr}")
    return elapsed * 1000


def run(binary: str, runs: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as scratch:
        Path(scratch, "hello.sh").write_text(SCRIPT)
        Path(scratch, "hello.json").write_text(json.dumps({"name": "greeting", "script": SCRIPT}))
        commands = (["bash", "-euo", "pipefail", "hello.sh"], [binary, "try", "hello.json"])
        # The first round loads the programs into the page cache.
        rounds = [[milliseconds(command, scratch) for command in commands] for _ in range(runs + 1)][1:]

    alone = statistics.median(script for script, _ in rounds)
    tried = statistics.median(whole for _, whole in rounds)
    return {
        "runs": runs,
        "bash_ms": round(alone, 1),
        "try_ms": round(tried, 1),
        "difference_ms": round(tried - alone, 1),
        "difference_max_ms": round(max(whole - script for script, whole in rounds), 1),
        "ratio": round(tried / alone, 1),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--runs", type=int, default=30)
    arguments = parser.parse_args()
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    print(json.dumps(run(str(arguments.binary.resolve()), arguments.runs)))


if __name__ == "__main__":
    main()
