#!/usr/bin/env python3
"""Measures the CPU time of a node while many runs wait. The floor is the same node before they were started.

A third of the runs wait for a duration, a third for an event, and a third for another task. Prints one JSON object.
"""

import argparse
import json
import math
import os
import tempfile
import time
from pathlib import Path

from floors import request, wait
from jobs import Server, server

TASKS = 250
WAITS = ["24h", {"event": "paid", "within": "24h"}, {"task": "load", "within": "24h"}]
NOOP = {"type": "builtin", "operation": "noop"}
# Lets the work of the starts finish. The node defers the ledger's rows and its first rollups by a minute.
SETTLE_SECONDS = 90


def cpu_percent(pid: int, seconds: int) -> float:
    def ticks() -> int:
        return sum(map(int, Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]))

    time.sleep(SETTLE_SECONDS)
    before = ticks()
    time.sleep(seconds)
    return round(100 * (ticks() - before) / os.sysconf("SC_CLK_TCK") / seconds, 2)


def start_runs(node: Server, count: int) -> None:
    tasks = f"{node.address}/api/scheduled-tasks"
    request(tasks, {"name": "load", "action": NOOP}, node.token)
    for number in range(TASKS):
        steps = [{"name": "wait", "wait": WAITS[number % len(WAITS)]}]
        trigger = {"type": "event", "name": "start"}
        request(tasks, {"name": f"waits-{number}", "trigger": trigger, "overlap": "allow", "steps": steps}, node.token)

    # Each event starts one run of every task.
    status = f"{node.address}/api/executions/status"
    for _ in range(math.ceil(count / TASKS)):
        request(f"{node.address}/api/events", {"name": "start"}, node.token)
    wait(lambda: request(status, token=node.token)["counts"]["running"] >= count)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--runs", type=int, default=100_000, help="default: %(default)s")
    parser.add_argument("--seconds", type=int, default=30, help="of each measurement; default: %(default)s")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory() as scratch, server("escapement", options.binary, Path(scratch)) as node:
        floor = cpu_percent(node.pid, options.seconds)
        start_runs(node, options.runs)
        print(json.dumps({"runs": options.runs, "cpu_percent": cpu_percent(node.pid, options.seconds), "floor": floor}))


if __name__ == "__main__":
    main()
