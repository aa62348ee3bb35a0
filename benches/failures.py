#!/usr/bin/env python3
"""Measures the groups of failures and searches among the jobs of one task, and checks their results.

Prints one JSON object for each query, and fails if one misses its target.
"""

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from floors import request
from jobs import TASK, Server, server

GROUPS_MS_MAX = 200
SEARCH_MS_MAX = 2_000
ADDED_MIB_MAX = 100
# The exit status if all results are right, but one is too slow or too large.
MISSED_TARGET_STATUS = 3
BATCH = 100
# Concurrent requests share their syncs to disk.
LOADERS = 8
REPEATS = 5
LETTERS = str.maketrans("0123456789", "ghijklmnop")
# In each scenario, every hundredth job times out. These are the errors of the others.
SCENARIOS: dict[str, Callable[[int], str | None]] = {
    "outage": lambda _: None,
    "all-failed": lambda order: f"LookupError: order {order} of customer {order * 7919:08x} does not exist",
    "distinct-causes": lambda order: f"KeyError: '{str(order).translate(LETTERS)}'",
}


def run_jobs(node: Server, count: int, scenario: str) -> str:
    """Runs the jobs while they are started, so that the records with their parameters lie among all others."""

    def post(path: str, body: object) -> Any:
        return request(f"{node.address}/api/{path}", body, node.token)

    def report(job: dict[str, Any]) -> dict[str, Any]:
        order = job["parameters"]["order"]
        error = SCENARIOS[scenario](order) if order % 100 else f"TimeoutError: no response for order {order}"
        outcome = {"outcome": "failed", "error": error} if error else {"outcome": "succeeded"}
        return {"id": job["id"], "completion": {"lease_token": job["lease_token"]} | outcome}

    declared = {"order": {"type": "integer"}, "email": {"type": "string"}, "region": {"type": "string"}}
    task: str = post("scheduled-tasks", {**TASK, "parameters": declared})["id"]

    def run_batch(first: int) -> None:
        orders = range(first, min(first + BATCH, count))
        runs = [{"parameters": {"order": n, "email": f"user{n}@example.com", "region": "eu"}} for n in orders]
        post(f"scheduled-tasks/{task}/runs", {"runs": runs})
        reports: list[dict[str, Any]] = []
        while jobs := post("workers/q/exchange", {"worker": "w", "max": BATCH, "reports": reports})["items"]:
            reports = [report(job) for job in jobs]

    with ThreadPoolExecutor(LOADERS) as pool:
        list(pool.map(run_batch, range(0, count, BATCH)))
    return task


def peak_mib(node: Server) -> int:
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[0]) // 1024


def measure(node: Server, path: str, expected: int) -> dict[str, int]:
    # This resets the peak to the current size.
    Path(f"/proc/{node.pid}/clear_refs").write_text("5")
    before = peak_mib(node)
    times = []
    for _ in range(REPEATS):
        start = time.monotonic()
        response = request(f"{node.address}/api/{path}", token=node.token)
        times.append(round((time.monotonic() - start) * 1_000))

    if "groups" in response:
        found = sum(group["count"] for group in response["groups"] if group["pattern"].startswith("TimeoutError"))
    else:
        found = len(response["items"]) if "items" in response else response["count"]
    if found != expected:
        sys.exit(f"{path} found {found} instead of {expected}")
    return {"first_ms": times[0], "median_ms": statistics.median_low(times), "added_mib": peak_mib(node) - before}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("only", nargs="?", choices=SCENARIOS, help="one scenario instead of all")
    parser.add_argument("--jobs", type=int, default=500_000)
    options = parser.parse_args()

    timeouts = len(range(0, options.jobs, 100))
    missed = []
    for scenario in [options.only] if options.only else SCENARIOS:
        with tempfile.TemporaryDirectory() as scratch, server("escapement", options.binary, Path(scratch)) as node:
            task = run_jobs(node, options.jobs, scenario)
            errors = f"scheduled-tasks/{task}/errors"
            count = f"executions/count?task_id={task}"
            for query, path, expected in [
                ("groups", errors, timeouts),
                ("oldest job by parameter", f"executions?task_id={task}&param=email=user0@example.com", 1),
                ("oldest job by error", f"executions?task_id={task}&error=for+order+0", 1),
                ("count by parameter", f"{count}&param=region=eu", options.jobs),
                ("count by error", f"{count}&error=timeout", timeouts),
            ]:
                result = measure(node, path, expected)
                print(json.dumps({"scenario": scenario, "query": query, **result}), flush=True)
                target = GROUPS_MS_MAX if path == errors else SEARCH_MS_MAX
                if result["median_ms"] >= target or result["added_mib"] >= ADDED_MIB_MAX:
                    missed.append(f"{scenario}: {query}")
    if missed:
        print(f"targets missed: {', '.join(missed)}", file=sys.stderr)
        sys.exit(MISSED_TARGET_STATUS)


if __name__ == "__main__":
    main()
