#!/usr/bin/env python3
"""Checks `tests quarantined --for` with real test runners.

    quarantine.py BINARY

Each project has failing cases, and passing ones whose names begin alike. A task runs the project in two steps. With the
failing cases in quarantine, the first step must run exactly the others, and the second exactly the quarantined ones.
A case that its runner cannot leave out alone must be refused.
Needs what reports.py does, and gotestsum. Go is left out unless it is version 1.20 or later.
"""

import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import reports

released = reports.released  # type: ignore[attr-defined]


@dataclass
class Suite:
    runner: str
    command: str
    junit: str
    # An option that stops the runner at its first failure.
    fail_fast: str
    failing: int
    passing: int
    # The last parts of the failing cases that cannot be quarantined.
    refused: tuple[str, ...] = ()
    project: str = ""


MAVEN = (
    "rm -rf target; javac -cp /usr/share/java/junit4.jar -d target/test-classes *.java\n"
    "mvn --batch-mode --settings settings.xml "
    f"org.apache.maven.plugins:maven-surefire-plugin:{reports.SUREFIRE.name}:test"
)
GO = "gotestsum --junitfile report.xml -- ./..."
SUITES = [
    Suite("pytest", "pytest --junitxml=report.xml", "report.xml", "-x", 2, 2),
    Suite("pytest", "pytest --junitxml=report.xml", "report.xml", "-x", 1, 1, project="django"),
    Suite("jest", "jest --runInBand --reporters=jest-junit", "junit.xml", "--bail", 3, 1),
    Suite("mocha", reports.MOCHA, "report.xml", "--bail", 2, 1),
    Suite("mocha", reports.MOCHA_JUNIT, "test-results.xml", "--bail", 2, 1),
    Suite("playwright", "playwright test", "report.xml", "-x", 1, 3),
    Suite("maven", MAVEN, "target/surefire-reports/TEST-*.xml", "-Dsurefire.skipAfterFailureCount=1", 1, 1),
    # The parent of a failed subtest fails too.
    Suite("go", GO, "report.xml", "-failfast", 3, 2, ("TestTax",)),
    Suite("go", GO, "report.xml", "", 3, 2, ("TestRoutes", "TestRoutes/GET_/users"), "routes"),
]


def has_go() -> bool:
    found = re.search(r"go1\.(\d+)", subprocess.run("go version", shell=True, capture_output=True, text=True).stdout)
    return found is not None and int(found[1]) >= 20


def check(suite: Suite, binary: str, api: Any, place: Path) -> bool:
    """Prints how the runs differ from what is expected, and returns whether they do not."""
    name = f"{suite.runner}-{SUITES.index(suite)}"
    if suite.runner == "maven":
        reports.write_project("surefire", place / name)
        for source in (place / name).glob("*.java"):
            source.unlink()
    reports.write_project(f"without-{suite.project or suite.runner}", place / name)

    def command_line(*arguments: str) -> str:
        environment = {"ESCAPEMENT_ADDRESS": f"http://127.0.0.1:{api.port}", "ESCAPEMENT_TOKEN": api.token}
        return subprocess.run([binary, *arguments], env=environment, capture_output=True, text=True).stdout

    def run(option: str) -> tuple[str, dict[tuple[str, str], set[str]]]:
        """Returns the status of a run, and the names of its cases by step and status."""
        ask = f"escapement tests quarantined --for {suite.runner}"
        common = {"junit": suite.junit, "directory": str(place / name)}
        steps = [
            {**common, "name": "suite", "script": f"{suite.command} {option} $({ask})"},
            {**common, "name": "quarantined", "script": f"{suite.command} $({ask} --only)", "allow_failure": True,
             "when": "always"},
        ]
        task = {"name": name, "env": reports.runner_environment(place), "steps": steps}
        task_id = api.ask("PUT", f"/api/scheduled-tasks/by-name/{name}", task)["id"]
        execution = reports.run_task(reports.Run(name, "", "", "", {}), api, task_id)
        cases: dict[tuple[str, str], set[str]] = {}
        for case in api.ask("GET", f"/api/executions/{execution['id']}/tests")["items"]:
            cases.setdefault((case["step"], case["status"]), set()).add(case["full_name"])
        return execution["status"], {key: names for key, names in cases.items() if key[1] != "skipped"}

    first, cases = run("")
    failing, passing = cases.get(("suite", "failed"), set()), cases.get(("suite", "passed"), set())
    until = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 2 * 86_400))
    quarantined = set()
    for case in failing:
        if command_line("tests", "quarantine", name, case, "--until", until, "--reason", "known"):
            quarantined.add(case)
    second, cases = run(suite.fail_fast)

    refused = failing - quarantined
    # A parent in Go runs with each of its subtests, and fails with them.
    parents = {case for case in failing if any(other.startswith(f"{case}/") for other in quarantined)}
    still_failing = refused if refused - parents else set()
    split = {("suite", "passed"): passing | (parents - still_failing), ("quarantined", "failed"): quarantined | parents}
    if still_failing:
        split["suite", "failed"] = still_failing
    # To reach `GET /orders/7`, Go also runs `GET /orders`.
    if on_the_way := {case for case in passing if any(other.startswith(f"{case}/") for other in quarantined)}:
        split["quarantined", "passed"] = on_the_way
    status = "failed" if still_failing else "succeeded"
    found = (first, len(failing), len(passing), {case.partition("::")[2] for case in refused}, second, cases)
    expected = ("failed", suite.failing, suite.passing, set(suite.refused), status, split)
    print(f"{name}: ok" if found == expected else f"{name}: FAILED\n{found}\n{expected}\n{command_line('logs', name)}")
    return found == expected


def main(binary: str) -> None:
    suites = [suite for suite in SUITES if suite.runner != "go" or has_go()]
    if len(suites) < len(SUITES):
        print("go: left out, because version 1.20 or later is not installed")
    with tempfile.TemporaryDirectory() as directory, released.Nodes(binary, Path(directory)) as nodes:
        place = Path(directory)
        reports.install(place)
        api = released.one_node(nodes)
        with ThreadPoolExecutor(2) as pool:
            outcomes = list(pool.map(lambda suite: check(suite, nodes.binary, api, place), suites))
    if not all(outcomes):
        sys.exit("a runner has run other cases than it should")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
