#!/usr/bin/env python3
"""Measures `apply --backtest` on as many executions as a month of 10,000 a day has.

A real node makes the history, with tasks that run every second and share a pool. A replay costs the same for each event
however far apart the events are. The floor is `audit verify`, which downloads and decodes the same events.
Prints one JSON object.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from floors import request, server, wait

TASKS = 2_000


def definitions(capacity: int, state: str | None = None) -> str:
    task = {
        "trigger": {"type": "interval", "every": "1s"},
        "jitter": "900ms",
        "overlap": "allow",
        "resources": {"db": 1},
        "action": {"type": "builtin", "operation": "noop"},
        **({"state": state} if state else {}),
    }
    tasks = [{"name": f"job-{number}", **task} for number in range(TASKS)]
    return json.dumps({"pools": [{"name": "db", "capacity": capacity}], "tasks": tasks})


def measure(command: list[str], environment: dict[str, str]) -> tuple[dict[str, float], str]:
    """Returns the time and the peak memory of a command, and its output."""
    with tempfile.TemporaryFile("w+") as output:
        started = time.monotonic()
        process = subprocess.Popen(command, env=environment, stdout=output)
        _, status, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - started
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode != 0:
            sys.exit(f"{' '.join(command)} exited with {process.returncode}")
        output.seek(0)
        return {"seconds": round(seconds, 2), "peak_mb": round(usage.ru_maxrss * 1024 / 1e6)}, output.read()


def run(binary: str, executions: int) -> dict[str, object]:
    with (
        tempfile.TemporaryDirectory() as scratch,
        server(
            lambda port: [binary, "dev", "--listen", f"127.0.0.1:{port}", "--data", f"{scratch}/data"], "/readyz"
        ) as url,
    ):
        token_file, file = Path(scratch, "data/admin.token"), Path(scratch, "tasks.json")
        wait(token_file.exists)
        token = token_file.read_text().strip()
        environment = {"ESCAPEMENT_ADDRESS": url, "ESCAPEMENT_TOKEN": token}
        apply = [binary, "apply", "-f", str(file)]
        file.write_text(definitions(1_000))
        measure(apply, environment)
        status = f"{url}/api/executions/status?consistency=local"
        wait(lambda: request(status, token=token)["counts"]["succeeded"] >= executions)
        file.write_text(definitions(1_000, "paused"))
        measure(apply, environment)
        file.write_text(definitions(500))
        backtest, report = measure([*apply, "--backtest", "30d", "-o", "json"], environment)
        floor, _ = measure([binary, "audit", "verify"], environment)
        return {**backtest, "fidelity": json.loads(report)["fidelity"], "floor": floor}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--executions", type=int, default=300_000, help="default: %(default)s")
    options = parser.parse_args()
    print(json.dumps(run(options.binary, options.executions)))


if __name__ == "__main__":
    main()
