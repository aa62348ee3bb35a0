#!/usr/bin/env python3
"""Usage: run.py [BINARY]. Runs every benchmark, and writes the figures into benches/README.md.

Without a binary, it makes a release build first. An interrupted run continues with the same binary.
"""

import datetime
import hashlib
import http.client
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
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from failures import MISSED_TARGET_STATUS
from tables import SCRIPTS, Report, Row, median, number, table

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "benches" / "README.md"
RELEASE_BUILD = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release" / "escapement"
PROGRAM = Path(sys.argv[1]).resolve() if len(sys.argv) > 1 else RELEASE_BUILD
START_TIMEOUT_SECONDS = 120
REQUEST_REPEATS = 5
TOOLS = ["node", "npm", "wrk", "redis-server", "initdb", "postgres"]

# Label, arguments of `escapement bench`, number of runs.
THROUGHPUT = [
    ("100,000 HTTP calls due at once", "calls --tasks 100000", 3),
    ("the same on three nodes", "calls --nodes 3 --tasks 100000", 3),
    ("HTTP calls of 100,000 timers due at once", "timer-calls --timers 100000", 3),
    ("100,000 no-op tasks due at once", "fires --tasks 100000", 3),
    ("creates", "creates --clients 64 --seconds 5", 3),
    ("creates on three nodes", "creates --nodes 3 --clients 256 --seconds 5", 3),
    ("setting timers on three nodes", "timer-sets --nodes 3 --clients 256 --seconds 5", 3),
    ("linearizable reads of one task", "reads --clients 64 --seconds 4", 3),
    ("lateness on three nodes", "lateness --nodes 3 --rate 1000 --seconds 8", 3),
    ("failover", "failover --nodes 3 --kills 20", 1),
]
# Its data directory is then used to time requests.
LARGE = ("1,000,000 no-op tasks due at once", "fires --tasks 1000000")
# Label, arguments of `escapement bench`, and the result as a format string over the report's fields.
RESOURCES = [
    ("1,000,000 idle tasks", "memory --tasks 1000000", "{bytes_per_task:,.0f} bytes per task"),
    ("restart with 1,000,000 tasks", "restart --tasks 1000000", "ready after {ready_ms:,.0f} ms"),
    (
        "10,000,000 pending timers",
        "timer-scale --timers 10000000 --seconds 30",
        "{bytes_per_timer:,.0f} bytes each; ready after {ready_ms:,.0f} ms; fires at most {max_ms:,.0f} ms late",
    ),
    (
        "120,000 executions",
        "storage --rate 1000 --seconds 120",
        "{bytes_per_execution[all]:,.0f} bytes of disk each; {bytes_per_execution[event_log]:,.0f} are events",
    ),
    ("5,000 HTTP calls of ten seconds", "running --tasks 5000", "{at_once:,} run concurrently"),
    ("1,000 programs of twenty seconds", "programs --tasks 1000", "all are running after {seconds:.1f} s"),
    (
        "10,000 workers polling an empty queue",
        "idle --clients 10000 --seconds 20",
        "{cpu_percent:.1f} % of a core; {bytes_per_client:,.0f} bytes per worker",
    ),
    (
        "5,000 idle agents, then one task on each",
        "agents --clients 5000",
        "{cpu_percent:.1f} % of a core; {memory_added_mib:,.0f} MiB added; {per_second:,.0f} hosts per second",
    ),
    (
        "moving a tenant between two clusters",
        "tenant-move --nodes 3 --tasks 100000 --history 100000",
        "{tenant_move[events]:,} events in {seconds:.0f} s; a pause of {tenant_move[pause_ms]:,} ms, or "
        "{tenant_move[pause_per_failover]:.1f} failovers; other tenants at most {tenant_move[source_bystander_ms]:,} "
        "ms late on the source and {tenant_move[target_bystander_ms]:,} ms on the target",
    ),
]
# Arguments of `floors.py`, and the floor.
FLOORS = [("calls 100000", "`wrk` against the same Node.js server"), ("programs 3000", "`xargs -P4`")]
REQUESTS = [
    "/",
    "/tasks",
    "/tasks?show=failing",
    "/tasks/ID",
    "/tasks/new",
    "/executions",
    "/timeline?range=30d",
    "/report?range=30d",
    "/limits",
    "/audit",
    "/cluster",
    "/api/scheduled-tasks/",
    "/api/scheduled-tasks/?search=250001",
    "/api/scheduled-tasks/?search=zzz",
    "/api/scheduled-tasks/upcoming",
    "/api/executions/",
    "/api/executions/?status=failed",
    "/api/statistics",
]


def bench(arguments: str, *options: str) -> Report:
    """Runs one benchmark. It exits with an error if an occurrence was lost, duplicated or early."""
    print(f"bench {arguments}", file=sys.stderr, flush=True)
    command = [str(PROGRAM), "bench", *arguments.split(), *options]
    report: Report = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    print(json.dumps(report), flush=True)
    return report


def run_script(name: str, arguments: str) -> list[Report]:
    print(f"{name}.py {arguments}", file=sys.stderr, flush=True)
    script = ROOT / "benches" / f"{name}.py"
    if not script.exists():
        script = ROOT / "benches" / name / "main.py"
    command = [sys.executable, "-B", str(script), str(PROGRAM), *arguments.split()]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    print(done.stdout, end="", flush=True)
    if done.returncode not in (0, MISSED_TARGET_STATUS):
        sys.exit(f"{name}.py exited with {done.returncode}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def throughput_row(label: str, arguments: str, reports: list[Report]) -> Row:
    rates = [report["per_second"] for report in reports if report["per_second"] is not None]
    spread = f"{number(min(rates))} to {number(max(rates))}" if len(rates) > 1 else ""
    percentiles = [median(reports, field) for field in ("p50_ms", "p99_ms")]
    memory = median(reports, "memory_peak_mib")
    return [label, f"`{arguments}`", str(len(reports)), median(reports, "per_second"), spread, *percentiles, memory]


def floor_row(arguments: str, floor: str, report: Report) -> Row:
    node = report["escapement"]
    return [f"`{arguments}`", number(node["per_second"]), floor, str(report["share_of_floor"]), str(node["busy_cores"])]


@contextmanager
def running_node(data: Path) -> Iterator[tuple[http.client.HTTPConnection, str]]:
    """Starts a development node, and yields a connection and the path of its sign-in link."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    log = data.parent / "requests.log"
    command = [str(PROGRAM), "dev", "--listen", f"127.0.0.1:{port}", "--data", str(data)]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as node:
        try:
            deadline = time.monotonic() + START_TIMEOUT_SECONDS
            while not (link := re.search(r"(/\?once=\w+) ", log.read_text())):
                if node.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"the node did not start:\n{log.read_text()}")
                time.sleep(0.1)
            yield http.client.HTTPConnection("127.0.0.1", port), link[1]
        finally:
            node.kill()


def request_rows(data: Path) -> list[Row]:
    with running_node(data) as (connection, link):
        connection.request("GET", link)
        signed_in = connection.getresponse()
        signed_in.read()
        cookie = "; ".join(value.split(";")[0] for value in signed_in.headers.get_all("set-cookie", []))
        token = (data / "admin.token").read_text().strip()

        def get(path: str) -> tuple[float, bytes]:
            headers = {"Authorization": f"Bearer {token}"} if path.startswith("/api/") else {"Cookie": cookie}
            start = time.perf_counter()
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            body = response.read()
            if response.status != http.HTTPStatus.OK:
                sys.exit(f"GET {path} returned {response.status}: {body[:200]!r}")
            return (time.perf_counter() - start) * 1000, body

        task = json.loads(get("/api/scheduled-tasks/?limit=1")[1])["items"][0]["id"]
        rows = []
        for path in REQUESTS:
            times = [get(path.replace("ID", task))[0] for _ in range(REQUEST_REPEATS)]
            rows.append([f"`{path}`", f"{times[0]:.0f}", f"{statistics.median(times):.0f}"])
        return rows


def describe_run(reports: list[Report]) -> str:
    def output(*command: str) -> str:
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    limits = [report["limit"] for report in reports]
    memory_gib = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    processor = [*re.findall(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text()), os.uname().machine][0]
    rows = [
        ["date", datetime.datetime.now(datetime.UTC).date().isoformat()],
        ["build", f"{output(str(PROGRAM), '--version')}, rustc {output('rustc', '--version').split()[1]}"],
        ["machine", f"{os.cpu_count()} cores of {processor}, {memory_gib:.0f} GiB of memory"],
        ["disk sync, p50 and p99", f"{median(limits, 'fsync_p50_ms')} ms, {median(limits, 'fsync_p99_ms')} ms"],
        ["loopback round trip", f"{median(limits, 'loopback_round_trip_us')} µs"],
    ]
    return table(["condition", "value"], rows)


def write_sections(sections: dict[str, str]) -> None:
    page = PAGE.read_text()
    for name, content in sections.items():
        before, start, rest = page.partition(f"<!-- {name} -->\n")
        _, end, after = rest.partition("<!-- end -->\n")
        if not end:
            sys.exit(f"{PAGE} has no section marked {name}")
        page = before + start + content + end + after
    PAGE.write_text(page)


def measure_large() -> list[Report]:
    with tempfile.TemporaryDirectory() as directory:
        report = bench(LARGE[1], "--data", directory)
        return [report | {"requests": request_rows(Path(directory) / "1")}]


class Journal:
    """The reports of a run so far. The file is named after the binary's hash, so that builds are never mixed."""

    def __init__(self) -> None:
        digest = hashlib.sha256(PROGRAM.read_bytes()).hexdigest()
        self.path = RELEASE_BUILD.parent.parent / f"benchmarks-{digest[:16]}.json"
        self.path.parent.mkdir(exist_ok=True)
        self.reports: dict[str, list[Report]] = json.loads(self.path.read_text()) if self.path.exists() else {}

    def once(self, name: str, measure: Callable[[], list[Report]]) -> list[Report]:
        if name not in self.reports:
            self.reports[name] = measure()
            self.path.write_text(json.dumps(self.reports))
        return self.reports[name]

    def bench(self, arguments: str, runs: int) -> list[Report]:
        return self.once(f"bench {arguments}", lambda: [bench(arguments) for _ in range(runs)])

    def script(self, name: str, arguments: str) -> list[Report]:
        return self.once(f"{name}.py {arguments}", lambda: run_script(name, arguments))


def main() -> None:
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"the benchmarks need these programs on the PATH: {', '.join(missing)}")
    if len(sys.argv) == 1:
        subprocess.run(["cargo", "build", "--release", "--locked"], check=True, cwd=ROOT)

    journal = Journal()
    floors = [floor_row(arguments, floor, *journal.script("floors", arguments)) for arguments, floor in FLOORS]
    large = journal.once("large", measure_large)
    all_reports, throughput, resources = [], [], []
    for label, arguments, runs in THROUGHPUT:
        reports = journal.bench(arguments, runs)
        throughput.append(throughput_row(label, arguments, reports))
        all_reports += reports
    for label, arguments, result in RESOURCES:
        [report] = journal.bench(arguments, 1)
        resources.append([label, f"`{arguments}`", result.format(**report), median([report], "memory_mib")])
    scripts = {
        name: render([report for arguments in options for report in journal.script(name, arguments)])
        for name, (options, render) in SCRIPTS.items()
    }

    header = ["benchmark", "command", "runs", "per second", "range", "p50 ms", "p99 ms", "peak MiB"]
    write_sections(
        {
            "conditions": describe_run(all_reports),
            "throughput": table(header, [*throughput, throughput_row(*LARGE, large)]),
            "resources": table(["benchmark", "command", "result", "resident MiB"], resources),
            "floors": table(["work and count", "per second", "floor", "share of its rate", "busy cores"], floors),
            "requests": table(["request", "first ms", "median ms"], large[0]["requests"]),
            **scripts,
        }
    )
    journal.path.unlink()


if __name__ == "__main__":
    main()
