#!/usr/bin/env python3
"""Measures how evenly `escapement tests split` divides a real suite among four shards.

Installs NetworkX and pytest into a temporary directory, and runs a part of NetworkX's tests for several nights. Each
night is judged by its own durations, which the split could not know. Prints one JSON object for each night.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from floors import request, server, wait

PACKAGES = ["networkx==3.4.2", "pytest==8.3.4"]
SUITE = "networkx/classes networkx/algorithms/components networkx/algorithms/operators networkx/algorithms/traversal"
SHARDS = 4
LISTS = {
    "files": f"find {SUITE} -name 'test_*.py'",
    "cases": f'"$PYTHON" -m pytest --rootdir . --collect-only -q {SUITE} | grep ::',
}
RUN = r"""xargs -r -d '\n' "$PYTHON" -m pytest --rootdir . -q --junitxml report.xml
cp report.xml "shard-$ESCAPEMENT_SHARD_INDEX.xml"
"""


def judge(directory: Path, unit: str) -> dict[str, Any]:
    """Compares the slowest shard with a time that no split can beat: an equal share, or the slowest name."""
    shards = [0.0] * SHARDS
    names: dict[str, float] = defaultdict(float)
    runs: Counter[str] = Counter()
    for shard in range(SHARDS):
        report = directory / f"shard-{shard + 1}.xml"
        for case in ElementTree.parse(report).iter("testcase"):
            name = f"{case.attrib['classname']}::{case.attrib['name']}"
            runs[name] += 1
            module = re.sub(r"\.[A-Z].*", "", case.attrib["classname"])
            names[module if unit == "files" else name] += float(case.attrib["time"])
            shards[shard] += float(case.attrib["time"])
        report.unlink()
    if max(runs.values()) > 1:
        sys.exit(f"a case ran more than once: {runs.most_common(1)}")

    bound = max(sum(shards) / SHARDS, *names.values())
    return {
        "names": len(names),
        "cases": len(runs),
        "shard_seconds": [round(seconds, 2) for seconds in shards],
        "bound_seconds": round(bound, 2),
        "excess_percent": round((max(shards) / bound - 1) * 100, 1),
    }


def run_night(url: str, token: str, task: str) -> None:
    """Returns when the history has the run."""
    execution = request(f"{url}/api/scheduled-tasks/{task}/run", {}, token)["id"]
    path = f"{url}/api/executions/{execution}"
    wait(lambda: request(path, token=token)["finished_at"] is not None)
    ended = request(path, token=token)
    if ended["status"] != "succeeded":
        sys.exit(f"the suite failed: {ended['error']}")

    def is_recorded() -> bool:
        events = request(f"{url}/api/scheduled-tasks/{task}/events?limit=500", token=token)["items"]
        return any(it["type"] == "TestResultsRecorded" and it["data"]["execution"] == execution for it in events)

    wait(is_recorded)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--by", choices=list(LISTS), default="files", help="default: %(default)s")
    parser.add_argument("--nights", type=int, choices=range(2, 11), default=5, help="default: %(default)s")
    options = parser.parse_args()
    binary = options.binary

    with (
        tempfile.TemporaryDirectory() as scratch,
        server(
            lambda port: [binary, "dev", "--listen", f"127.0.0.1:{port}", "--data", f"{scratch}/data"], "/readyz"
        ) as url,
    ):
        # An environment of its own, because the suite runs more cases if it finds NumPy.
        python = f"{scratch}/venv/bin/python"
        suite = Path(scratch, "suite")
        subprocess.run([sys.executable, "-m", "venv", f"{scratch}/venv"], check=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", "--target", suite, *PACKAGES], check=True)

        token = Path(scratch, "data/admin.token").read_text().strip()
        step = {
            "split": SHARDS,
            # One at a time, as if each had a host of its own.
            "max_parallel": 1,
            "retry": {"max_attempts": 1},
            "directory": str(suite),
            "env": {"PYTHON": python, "PYTHONHASHSEED": "0"},
            "junit": "report.xml",
            "script": f"{LISTS[options.by]} | escapement tests split | {RUN}",
        }
        definition = {"name": "nightly", "trigger": {"type": "manual"}, "timeout": "10m", "steps": {"test": step}}
        task = request(f"{url}/api/scheduled-tasks/", definition, token)["id"]
        for night in range(1, options.nights + 1):
            run_night(url, token, task)
            print(json.dumps({"night": night, **judge(suite, options.by)}), flush=True)


if __name__ == "__main__":
    main()
