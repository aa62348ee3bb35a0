#!/usr/bin/env python3
"""Measures the history of a nightly test suite: the bytes that each night adds to the log, and the time to read it.

A task copies a generated JUnit report once for each night. The floor is a second task with 100 cases, on the same node.
Prints one JSON object.
"""

import argparse
import http.client
import json
import math
import random
import statistics
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from floors import request, server, wait

SEED = 1
FLOOR_CASES = 100
REQUEST_REPEATS = 11
RECORD_SECONDS_MAX = 120
DURATION_MEDIAN_SECONDS = 0.02
DURATION_NOISE = 0.15
SKIPPED_SHARE = 0.01
# Each night, as many cases are fixed as break, so the share of failing ones is steady and 0.2 % change their outcome.
FAILING_SHARE = 0.005
BREAK_PROBABILITY = 0.001
FIX_PROBABILITY = BREAK_PROBABILITY / FAILING_SHARE
CASES_PER_CLASS_MAX = 40
NOUNS = """account address audit basket budget carrier catalog coupon currency customer discount export invoice ledger
locale order parcel payment price quota receipt refund report review search session stock tax token voucher""".split()
VERBS = "accepts cancels creates deletes expires finds keeps lists merges rejects renames retries rounds sorts".split()
ADJECTIVES = "archived empty expired foreign invalid large locked missing new partial shared stale unknown".split()


@dataclass
class Case:
    classname: str
    name: str
    seconds: float
    is_skipped: bool
    is_failing: bool


def generate_cases(count: int, rng: random.Random) -> list[Case]:
    """Returns cases with distinct names of about 60 bytes, grouped by class as a runner reports them."""
    cases: dict[tuple[str, str], Case] = {}
    while len(cases) < count:
        classname = f"{rng.choice(NOUNS)}.test_{rng.choice(NOUNS)}.Test{rng.choice(NOUNS).title()}"
        for _ in range(min(rng.randint(1, CASES_PER_CLASS_MAX), count - len(cases))):
            parameter = f"[{rng.randrange(1000)}]" if rng.random() < 0.3 else ""
            name = f"test_{rng.choice(VERBS)}_{rng.choice(ADJECTIVES)}_{rng.choice(NOUNS)}{parameter}"
            seconds = rng.lognormvariate(math.log(DURATION_MEDIAN_SECONDS), 1)
            is_skipped, is_failing = rng.random() < SKIPPED_SHARE, rng.random() < FAILING_SHARE
            cases[classname, name] = Case(classname, name, seconds, is_skipped, is_failing)
    return list(cases.values())


class Campaign:
    """A task, and the suite whose reports it delivers."""

    def __init__(self, url: str, token: str, report: Path, count: int) -> None:
        self.url, self.token, self.report = url, token, report
        self.rng = random.Random(SEED)
        self.cases = generate_cases(count, self.rng)
        action = {"type": "process", "program": "/bin/cp", "args": [str(report), "report.xml"], "junit": "report.xml"}
        task = {"name": report.stem, "trigger": {"type": "manual"}, "action": action, "retry": {"max_attempts": 1}}
        self.id = request(f"{url}/api/scheduled-tasks/", task, token)["id"]

    def write_report(self) -> None:
        """Advances the suite by one night."""
        lines = [f'<testsuites><testsuite name="pytest" tests="{len(self.cases)}">']
        for case in self.cases:
            if self.rng.random() < (FIX_PROBABILITY if case.is_failing else BREAK_PROBABILITY):
                case.is_failing = not case.is_failing
            seconds = case.seconds * self.rng.uniform(1 - DURATION_NOISE, 1 + DURATION_NOISE)
            end = "/>"
            if case.is_skipped:
                seconds, end = 0, '><skipped message="needs a sandbox account"/></testcase>'
            elif case.is_failing:
                message = f"AssertionError: expected status 200, got 500 for request {self.rng.getrandbits(32):08x}"
                end = f'><failure message="{message}">in {case.name}\nE   {message}</failure></testcase>'
            lines.append(f'<testcase classname="{case.classname}" name="{case.name}" time="{seconds:.3f}"{end}')
        self.report.write_text("\n".join([*lines, "</testsuite></testsuites>"]))

    def start_night(self) -> str:
        self.write_report()
        return str(request(f"{self.url}/api/scheduled-tasks/{self.id}/run", {}, self.token)["id"])

    def recorded_parts(self, execution: str) -> list[Any]:
        """Waits until the history has an execution, and returns the data of its events."""
        deadline = time.monotonic() + RECORD_SECONDS_MAX
        first_page = f"{self.url}/api/scheduled-tasks/{self.id}/events?limit=500"
        while time.monotonic() < deadline:
            time.sleep(0.2)
            page = request(first_page, token=self.token)
            events = page["items"]
            while page["next_cursor"]:
                page = request(f"{first_page}&cursor={page['next_cursor']}", token=self.token)
                events += page["items"]
            records = [event["data"] for event in events if event["type"] == "TestResultsRecorded"]
            parts = [record for record in records if record["execution"] == execution]
            if any(part["is_last"] for part in parts):
                return parts
        sys.exit(f"the results of execution {execution} were not recorded within {RECORD_SECONDS_MAX} s")

    def time_request(self, path: str) -> dict[str, float]:
        """Requests a path several times over one connection."""
        is_api = path.startswith("/api/")
        headers = {"Authorization": f"Bearer {self.token}"} if is_api else {"Cookie": f"escapement={self.token}"}
        connection = http.client.HTTPConnection(self.url.removeprefix("http://"), timeout=120)
        times = []
        for _ in range(REQUEST_REPEATS):
            started = time.perf_counter()
            connection.request("GET", path, headers=headers)
            response = connection.getresponse()
            body = response.read()
            times.append(round((time.perf_counter() - started) * 1000, 1))
            if response.status != http.HTTPStatus.OK:
                sys.exit(f"GET {path} returned {response.status}: {body[:200]!r}")
        connection.close()
        return {"first_ms": times[0], "median_ms": statistics.median(times), "bytes": len(body)}

    def time_reads(self, nights: int) -> dict[str, object]:
        return {
            "page": self.time_request(f"/tasks/{self.id}/tests?executions={nights}"),
            "trend": self.time_request(f"/api/scheduled-tasks/{self.id}/tests/trend?executions={nights}"),
        }


def run(binary: str, cases: int, nights: int) -> dict[str, object]:
    with (
        tempfile.TemporaryDirectory() as scratch,
        server(
            lambda port: [binary, "dev", "--listen", f"127.0.0.1:{port}", "--data", f"{scratch}/data"], "/readyz"
        ) as url,
    ):
        token_file = Path(scratch, "data/admin.token")
        wait(token_file.exists)
        token = token_file.read_text().strip()
        nightly = Campaign(url, token, Path(scratch, "nightly.xml"), cases)
        floor = Campaign(url, token, Path(scratch, "floor.xml"), FLOOR_CASES)
        sizes, bases = [], 0
        for night in range(1, nights + 1):
            execution, floor_execution = nightly.start_night(), floor.start_night()
            parts = nightly.recorded_parts(execution)
            floor.recorded_parts(floor_execution)
            sizes.append(sum(part["bytes"] for part in parts))
            bases += parts[0]["is_base"]
            print(f"night {night}: {sizes[-1]:,} bytes", file=sys.stderr, flush=True)
        return {
            "cases": cases,
            "nights": nights,
            "bases": bases,
            "bytes": {
                "first_night": sizes[0],
                "median_night": round(statistics.median(sizes)),
                "mean_night": round(statistics.mean(sizes)),
                "xml_report": nightly.report.stat().st_size,
            },
            **nightly.time_reads(nights),
            "floor": floor.time_reads(nights),
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("--cases", type=int, default=50_000, help="default: %(default)s")
    parser.add_argument("--nights", type=int, default=90, help="default: %(default)s")
    options = parser.parse_args()
    if min(options.cases, options.nights) < 1:
        parser.error("--cases and --nights must be at least 1")
    print(json.dumps(run(options.binary, options.cases, options.nights)))


if __name__ == "__main__":
    main()
