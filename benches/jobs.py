#!/usr/bin/env python3
"""Measures empty jobs through one worker, beside other job queues. Every server syncs each write.

Needs Node.js 26, npm, wrk, redis-server, and PostgreSQL's initdb and postgres. Prints one JSON object for each run.
CPU time is that of the whole machine, so it must be otherwise idle.
"""

import argparse
import json
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from floors import measure, request, wait

ROOT = Path(__file__).resolve().parent.parent
PYTHON_MODES = ["threads", *["processes", "prefetch"] * 3]
# The worker's language, the system and the number of jobs. The short runs alternate, as the machine's speed drifts.
RUNS = [
    *[("typescript", system, 30_000) for system in ("escapement", "bullmq", "graphile")] * 3,
    ("typescript", "escapement", 1_000_000),
    *[(f"python {mode}", system, 10_000) for mode in PYTHON_MODES for system in ("escapement", "celery")],
]
# PostgreSQL refuses to run as root.
POSTGRES_USER = "nobody" if os.geteuid() == 0 else None
TASK = {"name": "job", "trigger": {"type": "manual"}, "overlap": "allow", "action": {"type": "queue", "queue": "q"}}


class Server(NamedTuple):
    pid: int
    address: str
    token: str


def install(scratch: Path, npm: list[str], pip: list[str]) -> None:
    """Installs the workers, the TypeScript SDK and these packages."""

    def run(*command: str | Path) -> str:
        return subprocess.run(command, cwd=scratch, check=True, stdout=subprocess.PIPE, text=True).stdout

    shutil.copytree(ROOT / "sdk", scratch / "sdk", ignore=shutil.ignore_patterns("node_modules"))
    shutil.copytree(ROOT / "benches" / "jobs", scratch, dirs_exist_ok=True)
    scratch.chmod(0o777)
    archive = run("npm", "pack", "--silent", "./sdk/typescript").split()[-1]
    run("npm", "install", "--silent", "--prefix", ".", f"./{archive}", *npm)
    if pip:
        run(sys.executable, "-m", "venv", "python")
        run(scratch / "python/bin/pip", "install", "--quiet", *pip)


@contextmanager
def server(system: str, binary: str, scratch: Path) -> Iterator[Server]:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = str(probe.getsockname()[1])
    data, user = scratch / f"data-{port}", None
    if system == "escapement":
        command = [binary, "dev", "--listen", f"127.0.0.1:{port}", "--data", str(data)]
        address = f"http://127.0.0.1:{port}"
    elif system == "graphile":
        user, address = POSTGRES_USER, f"postgres://bench@127.0.0.1:{port}/postgres"
        subprocess.run(["initdb", "-Atrust", "-Ubench", data], check=True, stdout=subprocess.DEVNULL, user=user)
        command = ["postgres", "-D", str(data), "-p", port, "-h", "127.0.0.1", "-k", ""]
    else:
        data.mkdir()
        durability = ["--save", "", "--appendonly", "yes", "--appendfsync", "always"]
        command = ["redis-server", "--port", port, "--bind", "127.0.0.1", "--dir", str(data), *durability]
        address = port
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, user=user) as process:
        try:
            time.sleep(2)
            token = (data / "admin.token").read_text().strip() if system == "escapement" else ""
            yield Server(process.pid, address, token)
        finally:
            process.terminate()


def peak_mib(pid: int) -> int:
    """The peak memory of a process and its children. Memory that they share counts for each."""
    try:
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        own = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return sum(int(kib) // 1024 for kib in own) + sum(peak_mib(int(child)) for child in children)


def run_jobs(language: str, system: str, count: int, running: Server, scratch: Path) -> dict[str, float]:
    """Measures from the start of the first job to that of the last, and then the delays of single jobs."""
    program = ["node", "worker.mjs"] if language == "typescript" else [str(scratch / "python/bin/python"), "worker.py"]
    command = [*program, system, running.address, str(count), *language.split()[1:]]
    variables = {"ESCAPEMENT_TOKEN": running.token}
    with subprocess.Popen(command, cwd=scratch, env=os.environ | variables, stdout=subprocess.PIPE) as worker:
        assert worker.stdout
        lines = worker.stdout
        next(lines)
        report = measure(lambda: int(next(lines)))
        delays: list[float] = json.loads(next(lines))
    if system == "escapement":
        status = f"{running.address}/api/executions/status"
        # The worker may exit before it has reported the last job.
        wait(lambda: request(status, token=running.token)["counts"]["succeeded"] >= count + len(delays) - 1)
    percentiles = statistics.quantiles(delays, n=100)
    lateness = {"start_p50_ms": round(percentiles[49], 2), "start_p99_ms": round(percentiles[98], 2)}
    return report | lateness | {"server_peak_mib": peak_mib(running.pid)}


def run_requests(is_start: bool, running: Server, scratch: Path) -> dict[str, float]:
    """Measures 256 clients that start one task, or create tasks."""
    tasks = f"{running.address}/api/scheduled-tasks/"
    url, body = (f"{tasks}{request(tasks, TASK, running.token)['id']}/run", {}) if is_start else (tasks, TASK)
    (scratch / "post.lua").write_text(
        f"local n = 0\nfunction request() n = n + 1\n"
        f"return wrk.format('POST', nil, nil, (string.gsub([[{json.dumps(body)}]], 'job', 'job-' .. n))) end\n"
    )
    headers = ["-H", f"Authorization: Bearer {running.token}", "-H", "Content-Type: application/json"]
    command = ["wrk", "-t1", "-c256", "-d5s", "-spost.lua", *headers, url]
    output = subprocess.run(command, cwd=scratch, check=True, capture_output=True, text=True).stdout
    refused = sum(map(int, re.findall(r"Non-2xx or 3xx responses: (\d+)", output)))
    return {"per_second": round(float(output.split("Requests/sec:")[1].split()[0])), "refused": refused}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("only", nargs="?", default="", help="a regular expression that selects runs by name")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        scratch = Path(directory)
        install(scratch, ["bullmq@6", "ioredis", "graphile-worker"], ["./sdk/python", "celery[redis]"])
        for language, system, count in RUNS:
            if re.search(options.only, name := f"{language} {system} {count}"):
                with server(system, options.binary, scratch) as running:
                    print(json.dumps({"run": name} | run_jobs(language, system, count, running, scratch)), flush=True)
        for name in ("run calls", "task creations"):
            if re.search(options.only, name):
                with server("escapement", options.binary, scratch) as running:
                    print(json.dumps({"run": name} | run_requests(name == "run calls", running, scratch)), flush=True)


if __name__ == "__main__":
    main()
