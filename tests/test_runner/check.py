#!/usr/bin/env python3
"""Tests run for Escapement as docs/guides/test-engines.md says, by packaging/test-runner/run_tests.py.

    check.py BINARY

Campaigns of a real pytest run both ways, as the program of a task and as an engine over HTTP: only what failed runs again, an
environment is cleaned up before the next campaign gets it, and a cancel ends all that tests started. Awkward results are told as
what they are. cargo nextest is tried where it is installed. Needs Python 3.
"""
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "released"))
import released  # noqa: E402

RUN_TESTS = HERE.parents[1] / "packaging/test-runner/run_tests.py"
RETRY = {"max_attempts": 3, "initial_delay": "100ms", "jitter": 0}
# Each case notes that it ran, and those that are to fail do so the first time.
SUITE = r'''
import os, pathlib, pytest
ran = pathlib.Path(os.environ["RAN"])

def note(name):
    before = ran.read_text().splitlines() if ran.exists() else []
    with ran.open("a") as file:
        file.write(ascii(name) + "\n")
    return ascii(name) in before

@pytest.mark.parametrize("case", ["a blank", "[x]::y", "q'\"<&>\n", "größe 🌙"])
def test_fails_once(case):
    assert note(case), f"{case} is new"

@pytest.mark.parametrize("case", range(16))
def test_passes(case):
    note(case)
'''
FAILING = 4
# A test that starts a process in a session of its own, and waits.
ENDLESS = '''
import os, pathlib, subprocess, time

def test_waits():
    child = subprocess.Popen(["sleep", "600"], start_new_session=True)
    made = pathlib.Path(os.environ["RAN"])
    made.with_suffix(".new").write_text(f"{os.getpid()} {child.pid}")
    made.with_suffix(".new").rename(made)
    time.sleep(600)
'''
MANY = 'import pytest\n@pytest.mark.parametrize("n", range(5000))\ndef test_fails(n): assert False\n'
BOMB = '<!DOCTYPE x [<!ENTITY a "aaaaaaaaaa"><!ENTITY b "&a;&a;&a;&a;">]><testsuite><testcase name="&b;"/></testsuite>'
CRATE = '[package]\nname = "sample"\nversion = "0.1.0"\nedition = "2021"\n[workspace]\n'
CRATE_TESTS = '#[test] fn passes() {}\n#[test] fn fails() { assert!(std::env::var_os("FIXED").is_some(), "not yet"); }\n'


def until(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise SystemExit(f"{seconds} s are over, and still not: {what}")
        time.sleep(0.05)
    return found


def same(what, found, wanted):
    if found != wanted:
        raise SystemExit(f"{what}: {found!r}, and not {wanted!r}")


def is_gone(pid):
    try:
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] == "Z"
    except OSError:
        return True


class Check:
    def __init__(self, api, place):
        self.api, self.place = api, place
        self.python = str(place / "tools/bin/python")

    def suite(self, name, text):
        (self.place / name).mkdir()
        (self.place / name / "test_it.py").write_text(text)
        return ["--directory", str(self.place / name), self.python, "-m", "pytest", "-p", "no:cacheprovider", "--tb=line"]

    def task(self, name, action, trigger=None, **more):
        body = {"name": name, "trigger": trigger or {"type": "manual"}, "action": action, "retry": RETRY, **more}
        return self.api.ask("POST", "/api/scheduled-tasks/", body)["id"]

    def program(self, name, words, junit=None, **more):
        """A task whose program is the adapter."""
        environment = {"RAN": str(self.place / f"{name}.ran")}
        action = {"type": "process", "program": self.python, "args": [str(RUN_TESTS), *words], "env": environment}
        if junit:
            action.update(junit=junit, args=[str(RUN_TESTS), "--report", junit, *words])
        return self.task(name, action, **more)

    @contextlib.contextmanager
    def engine(self, name, words):
        """A task that calls the adapter, which serves."""
        environment = {**os.environ, "RAN": str(self.place / f"{name}.ran")}
        command = [self.python, str(RUN_TESTS), "serve", "--listen", "127.0.0.1:0", *words]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as engine:
            try:
                url = engine.stdout.readline().split()[-1]
                action = {"type": "http", "method": "POST", "url": url, "completion": "callback", "heartbeat_timeout": "20s"}
                yield self.task(name, action)
            finally:
                engine.terminate()
                engine.communicate()

    def run(self, task):
        return self.api.ask("POST", f"/api/scheduled-tasks/{task}/run")["id"]

    def ended(self, execution):
        def final():
            found = self.api.ask("GET", f"/api/executions/{execution}")
            return found if found["status"] in released.FINAL else None

        return until(f"{execution} has ended", final)

    def retried(self, name, execution):
        """Two attempts: one of all cases, and one of those that failed."""
        ended = self.ended(execution)
        same(f"{name} ended", (ended["status"], len(ended["attempts"])), ("succeeded", 2))
        ran = (self.place / f"{name}.ran").read_text().splitlines()
        same(f"{name} ran", (len(ran), len(set(ran)), ran[20:]), (20 + FAILING, 20, ran[:FAILING]))
        result = ended["result"]
        same(f"the result of {name}", (result["passed"], result["flaky"], result["failed"]), (20, FAILING, 0))
        return ended

    def cases(self, execution, **wanted):
        """Checks the counts of the cases that the node merged, and returns the names of the flaky ones."""
        found = self.api.ask("GET", f"/api/executions/{execution}/tests")
        same("problems with the reports", found["problems"], [])
        same("the merged cases", {name: found["counts"][name] for name in wanted}, wanted)
        return [case["name"] for case in found["items"] if case["status"] == "flaky"]

    def with_junit(self):
        """pytest by itself, without the adapter; then the adapter with a pytest that stops at the first failure."""
        _, directory, program, *words = self.suite("plain", SUITE)
        action = {"type": "process", "program": program, "args": [*words, "--junitxml=report.xml"], "junit": "report.xml"}
        task = self.task("plain", {**action, "directory": directory, "env": {"RAN": str(self.place / "plain.ran")}})
        execution = self.run(task)
        same("plain pytest ended", self.ended(execution)["status"], "succeeded")
        flaky = self.cases(execution, total=20, passed=20, flaky=FAILING)
        same("a flaky case", "test_it::test_fails_once[a blank]" in flaky, True)
        ranked = self.api.ask("GET", f"/api/scheduled-tasks/{task}/tests/flaky")["items"]
        same("the flakiest cases", [case["name"] for case in ranked], flaky)
        once = SUITE.replace('["a blank", ', '["a blank"] or [')
        execution = self.run(self.program("early", [*self.suite("early", once), "-x"], junit="report.xml"))
        same("pytest -x ended", self.ended(execution)["status"], "succeeded")
        self.cases(execution, total=17, passed=17, flaky=1)
        print("with junit: the results of all attempts were merged")

    def waits(self, name, task):
        """Runs a test that waits; returns the execution and the processes."""
        execution, ran = self.run(task), self.place / f"{name}.ran"
        until("the test waits", ran.exists)
        processes = ran.read_text().split()
        ran.unlink()
        return execution, processes

    def cancelled(self, name, task):
        execution, processes = self.waits(name, task)
        self.api.ask("POST", f"/api/executions/{execution}/cancel")
        same(f"{name} ended", self.ended(execution)["status"], "cancelled")
        until("what the test started is gone", lambda: all(map(is_gone, processes)))

    def as_program(self):
        self.api.ask("PUT", "/api/pools/staging", {"capacity": 1})
        held = {"resources": {"staging": 1}}
        nightly = self.program("nightly", self.suite("nightly", SUITE), junit="out/report.xml", **held)
        # One attempt: between two of them the environment would be free, and not cleaned up.
        broken = self.program("broken", ["no-such-directory/pytest"], retry={"max_attempts": 1}, **held)
        order = self.place / "order"
        clean = {"type": "process", "shell": f"echo clean >> {order}"}
        for task in (nightly, broken):
            self.task(f"clean up {task}", clean, {"type": "after", "tasks": [task], "condition": "all_done"}, priority=9, **held)
        next_one = self.task("next", {"type": "process", "shell": f"echo next >> {order}"}, **held)
        self.cases(self.retried("nightly", self.run(nightly))["id"], total=20, passed=20, flaky=FAILING)
        until("it was cleaned up", order.exists)
        # Both wait for the environment, and the clean-up comes last.
        self.api.ask("PUT", "/api/pools/staging", {"capacity": 0})
        failing, waiting = self.run(broken), self.run(next_one)
        self.api.ask("PUT", "/api/pools/staging", {"capacity": 1})
        same("a runner that is not there", self.ended(failing)["result"], {"exit_code": 2})
        self.ended(waiting)
        same("who had the environment", order.read_text().split(), ["clean", "clean", "next"])
        self.cancelled("endless", self.program("endless", self.suite("endless", ENDLESS)))
        print("as a program: what failed ran again, the environment was cleaned up, a cancel ended all")

    def over_http(self):
        with self.engine("called", self.suite("called", SUITE)) as task:
            ended = self.retried("called", self.run(task))
            same("its first attempt", ended["attempts"][0]["error"].split(":")[0], f"{FAILING} of 20 tests failed")
            self.cases(ended["id"], total=20, passed=20, flaky=FAILING)
        once = SUITE.replace('["a blank", ', '["a blank"] or [')
        with self.engine("called early", [*self.suite("called early", once), "-x"]) as task:
            same("pytest -x over HTTP ended", self.ended(self.run(task))["status"], "succeeded")
        with self.engine("called endless", self.suite("called endless", ENDLESS)) as task:
            self.cancelled("called endless", task)
            execution, processes = self.waits("called endless", task)
        # The engine was stopped by the end of the block, in the middle of a campaign.
        same("what the test started is gone", all(map(is_gone, processes)), True)
        same("a stopped engine says so", "the engine ends" in self.first_attempt(execution)["error"], True)
        with self.engine("many", self.suite("many", MANY)) as task:
            execution = self.run(task)
            first = until("5,000 failures are told", lambda: self.first_attempt(execution))
            self.api.ask("POST", f"/api/executions/{execution}/cancel")
            same("5,000 failures", "a retry runs all again" in first["error"], True)
            told = [one for one in self.api.all(f"/api/scheduled-tasks/{task}/events") if one["type"] == "TaskProgress"]
            same("progress is told, and not too often", 0 < len(told) <= 20, True)
            self.ended(execution)
        print("over HTTP: what failed ran again, a cancel ended all, 5,000 failures were too many to list")

    def first_attempt(self, execution):
        attempts = self.api.ask("GET", f"/api/executions/{execution}")["attempts"]
        return attempts[0] if attempts and attempts[0].get("error") else None

    def adapter(self, status, said, *words, **environment):
        """Runs the adapter by itself."""
        items = self.place / "items"
        items.unlink(missing_ok=True)
        environment = {**os.environ, "ESCAPEMENT_FAILED_ITEMS_FILE": str(items), **environment}
        done = subprocess.run([self.python, RUN_TESTS, *words], capture_output=True, text=True, env=environment, timeout=60)
        if done.returncode != status or said not in done.stderr.splitlines()[-1]:
            raise SystemExit(f"{words}: {done.returncode} and not {status} with {said!r}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
        return items.read_text() if items.exists() else ""

    def awkward(self):
        junit = self.place / "results.xml"

        def written(text, status, said, ends=0):
            (self.place / "written").write_text(text)
            self.adapter(status, said, "--junit", str(junit), "sh", "-c", f"cp '{self.place}/written' '{junit}'; exit {ends}")

        written("<testsuite><testcase name='a'/></testsuite>", 0, "0 of 1 tests failed")
        written("<testsuite><testcase name='a'><failure/></testcase></testsuite>", 1, "1 of 1 tests failed")
        written("<testsuite><testcase name='a'/></testsuite>", 2, "although no test failed", ends=3)
        written("<testsuite/>", 2, "there were no tests to run")
        written("<testsuite><testcase", 2, "no readable JUnit XML")
        written("", 2, "no readable JUnit XML")
        written(BOMB, 2, "XML entities")
        self.adapter(2, "wrote no JUnit XML", "--junit", str(junit), "true")
        self.adapter(2, "there is no program `pytest`", "pytest", PATH="/nowhere")
        self.adapter(2, "there were no tests to run", *self.suite("empty", ""))
        self.adapter(2, "could not run the tests", *self.suite("unreadable", "def"))
        print("results that are missing, broken or empty are no success")

    def nextest(self):
        if not shutil.which("cargo-nextest"):
            print("cargo nextest is not installed: skipped")
            return
        crate = self.place / "crate"
        (crate / "src").mkdir(parents=True)
        (crate / "Cargo.toml").write_text(CRATE)
        (crate / "src/lib.rs").write_text(CRATE_TESTS)
        words = ["--directory", str(crate), "cargo", "nextest", "run", "--filterset", "all()"]
        environment = {"CARGO_TARGET_DIR": str(crate / "target")}
        items = self.adapter(1, "1 of 2 tests failed", *words, **environment)
        same("what failed", json.loads(items), ["sample fails", {"settled": {"passed": 1, "skipped": 0, "flaky": 0}}])
        self.adapter(0, "0 of 2 tests failed", *words, ESCAPEMENT_RETRY_ITEMS=items, FIXED="1", **environment)
        # As a task, where only the second attempt sets FIXED.
        environment.update({name: os.environ[name] for name in ("PATH", "HOME", "CARGO_HOME", "RUSTUP_HOME") if name in os.environ})
        fixed = ["-c", '[ "$ESCAPEMENT_ATTEMPT" = 1 ] || export FIXED=1; exec "$@"', "sh"]
        arguments = [*fixed, self.python, str(RUN_TESTS), "--report", "report.xml", *words]
        action = {"type": "process", "program": "/bin/sh", "args": arguments, "env": environment, "junit": "report.xml"}
        execution = self.run(self.task("nextest", action))
        same("cargo nextest ended", self.ended(execution)["status"], "succeeded")
        same("its flaky cases", self.cases(execution, total=2, passed=2), ["sample::fails"])
        print("cargo nextest: what failed ran again")


def main(binary):
    with tempfile.TemporaryDirectory() as made:
        place = pathlib.Path(made)
        subprocess.run([sys.executable, "-m", "venv", place / "tools"], check=True)
        pip = [place / "tools/bin/pip", "install", "--quiet", "--disable-pip-version-check", "--requirement", HERE / "requirements.txt"]
        subprocess.run(pip, check=True)
        with released.Nodes(binary, place) as nodes:
            check = Check(released.one_node(nodes), place)
            check.as_program()
            check.with_junit()
            check.over_http()
            check.awkward()
            check.nextest()


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
