#!/usr/bin/env python3
"""Checks how a node reads the JUnit reports of real test runners.

    reports.py BINARY

Runs pytest with plugins, xmlrunner, cargo-nextest, `node --test`, Jest, Mocha, Playwright (without a browser), CTest
and Maven Surefire as the programs of tasks, each on a small project whose cases are known. Installs the Python and npm
packages in a temporary directory. Needs cargo-nextest, Node.js, npm, CMake, a JDK, Maven, and Debian's
libsurefire-java and junit4.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "released"))
import released  # type: ignore[import-not-found]  # noqa: E402

RUN_SECONDS_MAX = 300
TOOLS = ("cargo", "cargo-nextest", "node", "npm", "cmake", "ctest", "javac", "mvn")
SUREFIRE = Path("/usr/share/maven-repo/org/apache/maven/plugins/maven-surefire-plugin/2.22.3")


@dataclass
class Run:
    """One run of a runner, and the results that the node must have afterwards."""

    name: str
    project: str
    command: str
    junit: str
    # The full names of all cases, by status.
    cases: dict[str, list[str]]
    # Ids as the runner prints or accepts them, with the full name of the case that each must find.
    ids: dict[str, str] = field(default_factory=dict)
    # A command that builds the project.
    build: str = "true"
    # Whether the report's `tests` differs from its number of cases, which `problems` must then say.
    is_miscounted: bool = False
    attempts: int = 1


SHOP, CART, STOCK = "tests.test_shop", "com.example.CartTest", "com.example.StockTest"
NODE = "node --test --test-reporter=junit --test-reporter-destination=report.xml"
RUN_TESTS = f"python {HERE.parents[1]}/packaging/test-runner/run_tests.py"
RAMP, AFTER = '"before each" hook: ramp for "docks"', '"after all" hook for "stops"'
MOCHA = "node ../node_modules/mocha-12/bin/mocha.js --reporter xunit --reporter-option output=report.xml"
# This reporter does not load in Mocha 12.
MOCHA_JUNIT = "node ../node_modules/mocha/bin/mocha.js --reporter mocha-junit-reporter"
XMLRUNNER = "python -m xmlrunner discover --output-file report.xml"
UNITTEST_CASES = {
    "passed": ["test_port.Crane::test_lifts", "test_port.Gate::test_lanes", "test_tug.Tug::test_pulls"],
    "flaky": ["unittest.suite._ErrorHolder > setUpClass (test_port.Crane)", "test_port.Gate::test_opens",
              "test_port.Gate::test_lanes (lane=1)", "unittest.loader._FailedTest::test_tug"],
}
RUNS = [
    Run(
        "pytest", "pytest", "pytest --junitxml=report.xml", "report.xml",
        cases={
            "passed": [f"{SHOP}.TestCart::test_pay[card]", f"{SHOP}::test_total"],
            # `test_fails_twice` has two elements: one for its failure, and one for the error in its teardown.
            "failed": [f"{SHOP}.TestCart::test_pay[a.b/c::d]", f"{SHOP}.TestRefund::test_pay[card]",
                       f"{SHOP}::test_fails_twice", f"{SHOP}::test_fails_in_teardown", "tests.test_stock::test_total"],
            "skipped": [f"{SHOP}::test_skipped", f"{SHOP}::test_expected_failure"],
        },
        ids={
            "tests/test_shop.py::TestCart::test_pay[card]": f"{SHOP}.TestCart::test_pay[card]",
            "tests/test_shop.py::TestCart::test_pay[a.b/c::d]": f"{SHOP}.TestCart::test_pay[a.b/c::d]",
            "tests/test_stock.py::test_total": "tests.test_stock::test_total",
        },
        # pytest's `tests` counts both elements of `test_fails_twice`.
        is_miscounted=True,
    ),
    Run(
        "nextest", "nextest", "cargo nextest run --offline", "target/nextest/default/report.xml",
        # nextest leaves the ignored case out of its report.
        cases={"passed": ["shop::cart::adds"], "flaky": ["shop::flaky"],
               "failed": ["shop::stock::adds", "shop::api::cart::adds"]},
        ids={"shop cart::adds": "shop::cart::adds", "shop::api cart::adds": "shop::api::cart::adds"},
    ),
    Run(
        # The exit code is hidden, so that the report alone must fail the attempt. A suite's `tests` counts its
        # children, and a nested suite is one of them.
        "node", "node", f"sh -c '{NODE} cart.test.mjs stock.test.mjs || true'", "report.xml",
        cases={
            "passed": ["cart::twice (2)", "empty > cart.empty::adds", "empty > cart.empty::removes", "stock::adds",
                       "pays by card", "pays by <cash> & ü", "parent::child", "loads (2)"],
            "failed": ["cart::adds", "cart::twice", "loads"],
            "skipped": ["cart::skipped"],
        },
        ids={"pays by <cash> & ü": "pays by <cash> & ü", "empty > cart.empty::adds": "empty > cart.empty::adds"},
    ),
    Run(
        "node-todo", "node", f"{NODE} todo.test.mjs", "report.xml",
        cases={"passed": ["<anonymous>", "after"], "skipped": ["unfinished"]},
    ),
    Run(
        "jest", "jest", "jest --runInBand --reporters=default --reporters=jest-junit", "junit.xml",
        cases={
            "passed": ["cart twice (2)", "cart empty adds", "cart pays by card", "stock adds", "stock > loads"],
            "failed": ["cart adds", "cart twice", "cart pays by cash", "cart > loads"],
            "skipped": ["cart skipped", "cart unfinished"],
        },
        ids={"cart › adds": "cart adds", "cart › empty › adds": "cart empty adds"},
    ),
    Run(
        # Without the property `status`, only the suite's total shows the `todo`.
        "jest-todo", "jest-todo", "jest --runInBand --reporters=jest-junit", "junit.xml",
        cases={"passed": ["waits"], "skipped": ["unfinished"]},
    ),
    Run(
        "mocha", "mocha", MOCHA, "report.xml",
        cases={"passed": ["ferry::docks", "ferry::sails", "bus::stops"], "flaky": [f"ferry::{RAMP}", f"bus::{AFTER}"]},
        # Neither reporter counts a hook.
        attempts=2, is_miscounted=True,
    ),
    Run(
        "mocha-junit", "mocha", MOCHA_JUNIT, "test-results.xml",
        cases={"passed": ["ferry > docks::ferry docks", "ferry > sails::ferry sails", "bus > stops::bus stops"],
               "flaky": [f"ferry > {RAMP}::ferry {RAMP}", f"bus > {AFTER}::bus {AFTER}"]},
        attempts=2, is_miscounted=True,
    ),
    Run("xmlrunner", "unittest", XMLRUNNER, "report.xml", UNITTEST_CASES, attempts=2),
    Run("xmlrunner-wrapped", "unittest", f"{RUN_TESTS} --junit report.xml {XMLRUNNER}", "report.xml", UNITTEST_CASES,
        attempts=2),
    Run(
        "playwright", "playwright", "sh -c 'playwright test ${ESCAPEMENT_RETRY_ITEMS:+--last-failed}'", "report.xml",
        cases={"passed": ["[desktop] > map.spec.js::zooms", "[tablet] > map.spec.js::zooms"],
               "flaky": ["[phone] > map.spec.js::zooms"]},
        ids={"[phone] › map.spec.js › zooms": "[phone] > map.spec.js::zooms"},
        attempts=2,
    ),
    Run(
        "rerunfailures", "reruns", "pytest --reruns 2 --junitxml=report.xml", "report.xml",
        cases={"passed": ["test_it::test_always"], "flaky": ["test_it::test_third_time"],
               "failed": ["test_it::test_never"]},
        is_miscounted=True,
    ),
    Run(
        "pytest-split", "groups", f"{RUN_TESTS} --report report.xml pytest --splits 2 --group 2", "report.xml",
        cases={"passed": ["test_it::test_n[2]"], "flaky": ["test_it::test_n[3]"]},
        attempts=2,
    ),
    Run(
        "ctest", "ctest", "ctest --test-dir build --output-junit report.xml", "build/report.xml",
        cases={"passed": ["cart.adds"], "failed": ["cart.adds (2)", "Ways/Cart.Pays/0", "prepares"],
               "skipped": ["disabled", "skipped", "unbuilt", "unprepared"]},
        ids={"Ways/Cart.Pays/0": "Ways/Cart.Pays/0"},
        build="cmake -B build",
    ),
    Run(
        "surefire", "surefire",
        f"mvn --batch-mode --settings settings.xml org.apache.maven.plugins:maven-surefire-plugin:{SUREFIRE.name}:test"
        " -Dsurefire.rerunFailingTestsCount=1",
        "target/surefire-reports/TEST-*.xml",
        cases={
            "passed": [f"{CART}::adds", f"{STOCK}::adds[card]", f"{STOCK}::adds[card] (2)"],
            "flaky": [f"{CART}::flaky"],
            "failed": [f"{CART}::fails", f"{CART}::throwsAnError", f"{STOCK}::adds[v1.2]"],
            "skipped": [f"{CART}::ignored", f"{CART}::assumes"],
        },
        ids={f"{CART}.adds": f"{CART}::adds", "CartTest#adds": f"{CART}::adds", f"fails({CART})": f"{CART}::fails",
             f"{STOCK}.adds[v1.2]": f"{STOCK}::adds[v1.2]"},
        build="javac -cp /usr/share/java/junit4.jar -d target/test-classes CartTest.java StockTest.java",
        # Surefire's `tests` includes the reruns.
        is_miscounted=True,
    ),
]


def install(place: Path) -> None:
    """Installs the runners concurrently. Jest looks for its reporter in the directories above a project."""
    for name in ("package.json", "package-lock.json"):
        shutil.copy(HERE / name, place)
    with ThreadPoolExecutor() as pool:
        npm = ["npm", "ci", "--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error"]
        jest = pool.submit(subprocess.run, npm, cwd=place, check=True, stdout=subprocess.DEVNULL)
        subprocess.run([sys.executable, "-m", "venv", place / "python"], check=True)
        pip = ["install", "--quiet", "--disable-pip-version-check", "--requirement", str(HERE / "requirements.txt")]
        subprocess.run([place / "python/bin/pip", *pip], check=True)
        jest.result()


def runner_environment(place: Path) -> dict[str, str]:
    """Returns the variables of the runners. They keep caches and temporary files inside `place`."""
    inherited = ("HOME", "CARGO_HOME", "RUSTUP_HOME", "JAVA_HOME")
    return {
        **{name: os.environ[name] for name in inherited if name in os.environ},
        "PATH": f"{place}/python/bin:{place}/node_modules/.bin:{os.environ['PATH']}",
        "TMPDIR": str(place),
        # Without the optimizing compiler, a short-lived JVM needs less processor time.
        "JAVA_TOOL_OPTIONS": "-XX:-UsePerfData -XX:TieredStopAtLevel=1",
    }


def write_project(project: str, directory: Path) -> None:
    _, *parts = re.split(r"^-- (.*)\n", (HERE / "projects.txt").read_text(encoding="utf-8"), flags=re.MULTILINE)
    for name, text in zip(parts[::2], parts[1::2], strict=True):
        if Path(name).is_relative_to(project):
            file = directory / Path(name).relative_to(project)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text, encoding="utf-8")


def execute(run: Run, api: Any, place: Path) -> Any:
    """Builds the project, runs the runner as a task, and returns the finished execution."""
    directory, environment = place / run.name, runner_environment(place)
    write_project(run.project, directory)
    built = subprocess.run(shlex.split(run.build), cwd=directory, env=environment, capture_output=True, text=True)
    if built.returncode != 0:
        raise SystemExit(f"`{run.build}` failed:\n{built.stdout}{built.stderr}")
    program, *arguments = shlex.split(run.command)
    action = {"type": "process", "program": shutil.which(program, path=environment["PATH"]), "args": arguments,
              "directory": str(directory), "env": environment, "junit": run.junit}
    retry = {"max_attempts": run.attempts, "initial_delay": "10ms"}
    task = {"name": run.name, "trigger": {"type": "manual"}, "action": action, "retry": retry}
    return run_task(run, api, api.ask("POST", "/api/scheduled-tasks/", task)["id"])


def run_task(run: Run, api: Any, task_id: str) -> Any:
    execution = api.ask("POST", f"/api/scheduled-tasks/{task_id}/run")
    deadline = time.monotonic() + RUN_SECONDS_MAX
    while execution["status"] not in released.FINAL:
        if time.monotonic() > deadline:
            raise SystemExit(f"{run.name} did not end within {RUN_SECONDS_MAX} s")
        time.sleep(0.2)
        execution = api.ask("GET", f"/api/executions/{execution['id']}")
    return execution


def check(run: Run, binary: str, api: Any, place: Path) -> bool:
    """Prints how the node's results differ from the project, and returns whether they are equal."""
    differences = []

    def compare(subject: str, found: object, expected: object) -> None:
        if found != expected:
            differences.append(f"  {subject}: expected {expected!r}, found {found!r}")

    def command_line(*arguments: str) -> str:
        environment = {"ESCAPEMENT_ADDRESS": f"http://127.0.0.1:{api.port}", "ESCAPEMENT_TOKEN": api.token}
        command = [binary, *arguments]
        return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout

    execution = execute(run, api, place)
    compare("the execution's status", execution["status"], "failed" if "failed" in run.cases else "succeeded")
    results = api.ask("GET", f"/api/executions/{execution['id']}/tests")
    counts = {}
    for status in ("passed", "flaky", "failed", "skipped"):
        names = sorted(case["full_name"] for case in results["items"] if case["status"] == status)
        compare(f"{status} cases", names, sorted(run.cases.get(status, [])))
        counts[status] = len(run.cases.get(status, []))
    # The count of passed cases includes the flaky ones.
    counts.update(total=sum(counts.values()), passed=counts["passed"] + counts["flaky"])
    compare("counts", {name: results["counts"][name] for name in counts}, counts)
    compare(f"whether there are problems ({results['problems']})", bool(results["problems"]), run.is_miscounted)
    for printed, full_name in run.ids.items():
        history = json.loads(command_line("tests", "history", run.name, printed, "--output", "json"))
        compare(f"the history of `{printed}`", [case["full_name"] for case in history["items"]], [full_name])
    if not results["items"]:
        differences.append(command_line("execution", "logs", execution["id"]))
    print("\n".join([f"{run.name}: {'FAILED' if differences else 'ok'}, {counts['total']} cases", *differences]))
    return not differences


def main(binary: str) -> None:
    missing = [tool for tool in TOOLS if not shutil.which(tool)] + ([] if SUREFIRE.exists() else [str(SUREFIRE)])
    if missing:
        sys.exit(f"not installed: {', '.join(missing)}\n\n{__doc__}")
    with tempfile.TemporaryDirectory() as directory, released.Nodes(binary, Path(directory)) as nodes:
        place = Path(directory)
        install(place)
        api = released.one_node(nodes)
        with ThreadPoolExecutor(len(RUNS)) as pool:
            outcomes = list(pool.map(lambda run: check(run, nodes.binary, api, place), RUNS))
    if not all(outcomes):
        sys.exit("the node's results differ from the projects")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
