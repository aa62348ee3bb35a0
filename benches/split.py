#!/usr/bin/env python3
"""Measures how evenly `escapement tests split` divides a real suite among four shards.

Installs NetworkX and pytest into a temporary directory, and runs a part of NetworkX's tests for several nights. Each
night is judged by durations that its split could not know. Prints one JSON object for each night.
"""

import argparse
import json
import re
import statistics
import subprocess
import sys
import tempfile
from collections import ChainMap, Counter, defaultdict
from pathlib import Path
from xml.etree import ElementTree

from floors import request, server, wait

PACKAGES = ["networkx==3.4.2", "pytest==8.3.4"]
SUITE = "networkx/classes networkx/algorithms/components networkx/algorithms/operators networkx/algorithms/traversal"
SHARDS = 4
# The speed of a shared machine changes between shards. Medians over further nights remove most of that.
LATER_NIGHTS = 4
LISTS = {
    "files": f"find {SUITE} -name 'test_*.py'",
    "cases": f'"$PYTHON" -m pytest --rootdir . --collect-only -q {SUITE} | grep ::',
}
RUN = r"""xargs -r -d '\n' "$PYTHON" -m pytest --rootdir . -q --junitxml report.xml
cp report.xml "shard-$ESCAPEMENT_SHARD_INDEX.xml"
"""

# For each shard, the seconds of its names.
Night = list[dict[str, float]]


def read_night(directory: Path, unit: str) -> Night:
    night: Night = [defaultdict(float) for _ in range(SHARDS)]
    runs: Counter[str] = Counter()
    for number, shard in enumerate(night, 1):
        report = directory / f"shard-{number}.xml"
        for case in ElementTree.parse(report).iter("testcase"):
            name = f"{case.attrib['classname']}::{case.attrib['name']}"
            runs[name] += 1
            module = re.sub(r"\.[A-Z].*", "", case.attrib["classname"])
            shard[module if unit == "files" else name] += float(case.attrib["time"])
        report.unlink()
    if max(runs.values()) > 1:
        sys.exit(f"a case ran more than once: {runs.most_common(1)}")
    return [dict(shard) for shard in night]


def excess_percent(nights: list[Night]) -> float:
    """Judges the first night's split by each name's median duration in all of these nights.

    The slowest shard is compared with a time that no split can beat: an equal share, or the slowest name.
    """
    samples = [ChainMap(*night) for night in nights]
    seconds = {name: statistics.median(sample[name] for sample in samples) for name in samples[0]}
    slowest = max(sum(seconds[name] for name in shard) for shard in nights[0])
    bound = max(sum(seconds.values()) / SHARDS, *seconds.values())
    return round((slowest / bound - 1) * 100, 1)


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
        nights = []
        for _ in range(options.nights + LATER_NIGHTS):
            run_night(url, token, task)
            nights.append(read_night(suite, options.by))

    for index, night in enumerate(nights[: options.nights]):
        report = {
            "night": index + 1,
            "by": options.by,
            "names": sum(map(len, night)),
            "shard_seconds": [round(sum(shard.values()), 2) for shard in night],
            "excess_percent": excess_percent([night]),
            "median_excess_percent": excess_percent(nights[index : index + LATER_NIGHTS + 1]),
        }
        print(json.dumps(report))


if __name__ == "__main__":
    main()
