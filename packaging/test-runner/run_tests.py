#!/usr/bin/env python3
"""Runs tests for Escapement: all of them, and after a failure only those that failed.

    run_tests.py [--directory DIR] [--junit FILE] [--report FILE] COMMAND...
        as the program of a task; --report copies the JUnit XML to the file that the action's `junit` names
    run_tests.py serve [--listen IP:PORT] [--directory DIR] [--junit FILE] COMMAND...
        as a test engine that tasks call over HTTP with `"completion": "callback"`

COMMAND is `pytest ...`, `cargo nextest run ...`, or anything else that writes JUnit XML to the FILE of --junit.

Exit status: 0 all passed, 1 some failed, 2 the tests could not be run, or there were none.
Needs Python 3.9 or later, and nothing else. docs/guides/test-engines.md is the manual.
"""
from __future__ import annotations

import argparse
import contextlib
import hmac
import http.client
import ipaddress
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
import traceback
import urllib.error
import urllib.request
import uuid
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Callable, Iterator, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

PASSED, FAILED, BROKEN = 0, 1, 2
# What Escapement keeps of an attempt, in bytes of JSON.
RESULT_BYTES = FAILED_ITEMS_BYTES = 16 * 1024
ERROR_BYTES = 4 * 1024
MESSAGE_LINES, MESSAGE_CHARACTERS = 3, 300
# How many of the failed cases the line for people names.
NAMED = 3
# Its directory for the campaign, in the environment of all that a runner starts: they are found by it.
MARK = "ESCAPEMENT_TEST_CAMPAIGN"
# A cancelled campaign has ten seconds to say that it stopped. SIGINT comes first: on it pytest still tears fixtures down.
STOPS = ((signal.SIGINT, 3.0), (signal.SIGTERM, 2.0), (signal.SIGKILL, 2.0))
LOOK_SECONDS, HEARTBEAT_SECONDS, CALL_SECONDS = 0.2, 2.0, 5.0
# A request with files may have 64 MiB, including the completion.
REPORT_BYTES_MAX, UPLOAD_CHUNK_BYTES = 63 * 1024 * 1024, 256 * 1024
UPLOAD_SECONDS_MAX = 60.0
PROGRESS_PERCENT = 10
# The counts that a retry carries over. `passed` includes `flaky`.
SETTLED = ("passed", "skipped", "flaky")
# What Mocha, unittest, JUnit, Go, Jest and Node.js list for a failed hook, subtest or file. No passing run has such an entry.
STAND_IN = re.compile(
    r'"(before|after) (each|all)" hook|(^|::)(setUp|tearDown)(Class|Module)\b|\._FailedTest::|::test\w* [(\[]|::$'
    r"|(^|::)(initializationError|executionError|classMethod|TestMain)$|Test suite failed to run|\.[cm]?[jt]sx?$"
)


class Broken(Exception):
    """The tests could not be run, or nobody knows how they ended."""


class Stopped(Exception):
    """The campaign is to end now."""


class Refused(Stopped):
    """The attempt is over for Escapement: nothing more is to be reported."""


@dataclass
class Outcome:
    """How a campaign ended: the exit status, one line for people, the result, and what the next attempt is to run."""

    status: int
    line: str
    result: dict[str, Any] | None = None
    failed_items: list[Any] | None = None


@dataclass
class Retry:
    """The cases to repeat, and the counts of the cases that earlier attempts settled.

    Only the failed items reach the next attempt, which may run on another machine, so the counts travel as their last element.
    """

    cases: list[str]
    settled: dict[str, int] | None = None

    @staticmethod
    def of(items: object) -> Retry:
        """Reads a list of retry items. Raises ValueError if it is not one."""
        if not isinstance(items, list):
            raise ValueError("the retry items are not a list")
        settled = items[-1].get("settled") if items and isinstance(items[-1], dict) else None
        if settled is None:
            retry = Retry(items)
        elif isinstance(settled, dict) and all(isinstance(settled.get(name), int) for name in SETTLED):
            retry = Retry(items[:-1], settled)
        else:
            raise ValueError(f"`settled` in the retry items needs the numbers {', '.join(SETTLED)}")
        if not all(isinstance(item, str) for item in retry.cases):
            raise ValueError("the retry items are not names of test cases")
        return retry


# Results


@dataclass
class Case:
    """What JUnit XML says of a test case. One that failed in its test and in its clean-up is there twice."""

    classname: str
    name: str
    state: str = "passed"
    message: str = ""
    node_id: str | None = None
    is_flaky: bool = False

    def label(self) -> str:
        return f"{self.classname}::{self.name}" if self.classname else self.name

    def add(self, element: Element) -> None:
        for part in element:
            if part.tag in ("failure", "error") and self.state != "failed":
                self.state, self.message = "failed", first_lines(part.get("message") or part.text or "")
            elif part.tag == "skipped" and self.state == "passed":
                self.state = "skipped"
            elif part.tag in ("flakyFailure", "flakyError"):
                self.is_flaky = True
        for entry in element.iter("property"):
            self.is_flaky |= entry.get("name") == "was_rerun"
            if entry.get("name") == "node_id":
                self.node_id = entry.get("value")


def first_lines(text: str) -> str:
    return "\n".join(text.strip().splitlines()[:MESSAGE_LINES])[:MESSAGE_CHARACTERS]


def read_junit(path: Path) -> list[Case]:
    """Reads the cases. Entities are refused: results need none, and a few lines of them can fill the memory."""

    def refuse(*_: object) -> NoReturn:
        raise Broken(f"{path} declares XML entities, which are refused")

    tree = TreeBuilder()
    parser = expat.ParserCreate()
    parser.buffer_text = True
    parser.StartElementHandler = tree.start
    parser.EndElementHandler = tree.end
    parser.CharacterDataHandler = tree.data
    parser.EntityDeclHandler = refuse
    try:
        with path.open("rb") as file:
            parser.ParseFile(file)
    except FileNotFoundError:
        raise Broken(f"the runner wrote no JUnit XML to {path}; if it writes it elsewhere, name the file with --junit") from None
    except (OSError, expat.ExpatError) as error:
        raise Broken(f"{path} is no readable JUnit XML: {error}") from None
    cases: dict[tuple[str, str], Case] = {}
    for element in tree.close().iter("testcase"):
        key = element.get("classname", ""), element.get("name", "")
        cases.setdefault(key, Case(*key)).add(element)
    return list(cases.values())


# Runners


class Runner:
    """Any command that writes JUnit XML. On a retry it finds the cases to run in $ESCAPEMENT_RETRY_ITEMS."""

    # The exit statuses that say that tests failed and that there were none, where they are known.
    failed_status: int | None = None
    empty_status: int | None = None

    def __init__(self, command: list[str], place: Path, junit: Path, retry: Retry) -> None:
        self.command, self.place, self.junit = command, place, junit
        self.retry, self.settled = retry.cases, retry.settled
        self.environment = {**os.environ, MARK: str(place), "PYTHONUNBUFFERED": "1"}
        self.environment.pop("ESCAPEMENT_RETRY_ITEMS", None)
        if self.retry:
            self.environment["ESCAPEMENT_RETRY_ITEMS"] = encoded(self.retry).decode()
        self.prepare()

    def prepare(self) -> None:
        """Has the runner write its results to the file, and run the cases of a retry alone."""

    def item(self, case: Case) -> str | None:
        """What a retry chooses the case by, if it can."""
        is_stand_in = case.state == "failed" and STAND_IN.search(case.label())
        return None if is_stand_in else case.label()

    def is_complete(self) -> bool:
        """Whether every case was run."""
        return True

    def percent(self) -> int | None:
        return None

    def insert(self, after: str, *words: str) -> None:
        """Puts options behind a word of the command: at its end they could stand behind a `--`."""
        at = next(n for n, word in enumerate(self.command) if Path(word).name == after) + 1
        self.command = [*self.command[:at], *words, *self.command[at:]]


class Pytest(Runner):
    """Loads a copy of this file as a plugin, whose functions are at the end."""

    failed_status, empty_status = 1, 5

    def prepare(self) -> None:
        plugin = "escapement_campaign"
        shutil.copy(__file__, self.place / f"{plugin}.py")
        (self.place / "retry").write_bytes(encoded(self.retry))
        path = [str(self.place), self.environment.get("PYTHONPATH", "")]
        self.environment["PYTHONPATH"] = os.pathsep.join(filter(None, path))
        self.insert("pytest", "-p", plugin, f"--junitxml={self.junit}")

    def item(self, case: Case) -> str | None:
        return case.node_id

    def counts(self) -> tuple[int, int]:
        """How many cases ended, of how many."""
        try:
            return (self.place / "ended").stat().st_size, int((self.place / "collected").read_text())
        except (OSError, ValueError):
            return 0, 0

    def is_complete(self) -> bool:
        ended, collected = self.counts()
        return ended >= collected

    def percent(self) -> int | None:
        ended, collected = self.counts()
        return min(100, ended * 100 // collected) if collected else None


class Nextest(Runner):
    """Has its results written by a configuration that ranks below the project's own."""

    failed_status, empty_status = 100, 4

    def prepare(self) -> None:
        configuration = self.place / "nextest.toml"
        configuration.write_text(f"[profile.default.junit]\npath = {json.dumps(str(self.junit))}\n")
        if self.retry:
            self.remove_filtersets()
            for item in self.retry:
                self.insert("run", "--filterset", self.filterset(item))
        self.insert("run", "--no-fail-fast", "--tool-config-file", f"escapement:{configuration}")

    def remove_filtersets(self) -> None:
        """What several filtersets choose is run together, so the command's own would bring back what passed."""
        kept, words = [], iter(self.command)
        for word in words:
            if word == "--":
                kept += [word, *words]
            elif word in ("-E", "--filterset", "--filter-expr"):
                next(words, None)
            elif not re.match(r"-E|--filterset=|--filter-expr=", word):
                kept.append(word)
        self.command = kept

    @staticmethod
    def filterset(item: str) -> str:
        binary, _, test = item.partition(" ")
        quoted = re.sub(r"([\\),])", r"\\\1", test)
        return f"binary_id(={binary}) & test(={quoted})"

    def item(self, case: Case) -> str | None:
        return f"{case.classname} {case.name}"

    def percent(self) -> int | None:
        with (self.place / "output").open("rb") as output:
            output.seek(max(0, output.seek(0, os.SEEK_END) - 4096))
            counts = re.findall(rb"\( *(\d+)/(\d+)\)", output.read())
        return int(counts[-1][0]) * 100 // max(1, int(counts[-1][1])) if counts else None


def kind_of_runner(command: list[str]) -> type[Runner]:
    names = [Path(word).name for word in command]
    if "pytest" in names:
        return Pytest
    return Nextest if "nextest" in names and "run" in names else Runner


# Campaigns


def encoded(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def report_path(junit: Path | None, place: Path) -> Path:
    return (junit or place / "junit.xml").absolute()


def run_campaign(
    command: list[str], junit: Path | None, retry: Retry, place: Path, watch: Callable[[int | None], None] | None = None
) -> Outcome:
    """Runs the tests, or those to be retried. With `watch`, which is told how far they are, their output goes to a file."""
    begun = time.monotonic()
    kind = kind_of_runner(command)
    if kind is Runner and not junit:
        return Outcome(BROKEN, f"`{command[0]}` is neither pytest nor `cargo nextest run`: name the JUnit XML that it writes with --junit")
    report = report_path(junit, place)
    try:
        # Results of an earlier campaign are not to be taken for those of this one.
        report.unlink(missing_ok=True)
        runner = kind(command, place, report, retry)
        status = run(runner, watch)
        return judge(runner, status, time.monotonic() - begun)
    except (Broken, OSError) as error:
        return Outcome(BROKEN, str(error))


def run(runner: Runner, watch: Callable[[int | None], None] | None) -> int:
    program = runner.command[0]
    if not shutil.which(program):
        raise Broken(f"there is no program `{program}`; PATH is {os.environ.get('PATH')}")
    with (runner.place / "output").open("wb") as output:
        to = output if watch else None
        process = subprocess.Popen(
            runner.command, env=runner.environment, stdin=subprocess.DEVNULL, stdout=to, stderr=to, start_new_session=True
        )
        try:
            while True:
                try:
                    return process.wait(LOOK_SECONDS)
                except subprocess.TimeoutExpired:
                    if watch:
                        watch(runner.percent())
        finally:
            stop(process, runner.place)


def stop(process: subprocess.Popen[bytes], place: Path) -> None:
    """Ends all that the runner started and left, whatever process groups and sessions it is in."""
    for how, patience in STOPS:
        for pid in started(place):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, how)
        deadline = time.monotonic() + patience
        while process.poll() is None or started(place):
            if time.monotonic() > deadline:
                break
            time.sleep(0.05)
        else:
            return


def started(place: Path) -> list[int]:
    mark, found = f"{MARK}={place}".encode(), []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if mark in (process / "environ").read_bytes().split(b"\0"):
                found.append(int(process.name))
        except OSError:
            # It has just ended, or is another user's.
            pass
    return found


def judge(runner: Runner, status: int, seconds: float) -> Outcome:
    """Tells tests that failed from a runner that did."""
    program = runner.command[0]
    if status < 0:
        raise Broken(f"`{program}` was ended by a signal: {signal.strsignal(-status)}")
    if status and runner.failed_status and status not in (runner.failed_status, runner.empty_status):
        raise Broken(f"`{program}` could not run the tests: exit status {status}")
    # cargo nextest writes no results then.
    cases = [] if status and status == runner.empty_status else read_junit(runner.junit)
    if not cases:
        raise Broken("there were no tests to run")
    failures = [(runner.item(case), case) for case in cases if case.state == "failed"]
    if status and not failures:
        raise Broken(f"`{program}` ended with exit status {status}, although no test failed")
    # What was to be retried and was not, failed as before.
    ran = {runner.item(case) for case in cases}
    failures += [(item, Case("", item, "failed", "it was not run again")) for item in runner.retry if item not in ran]
    return outcome_of(runner, cases, failures, seconds)


def counts_of(runner: Runner, cases: list[Case]) -> dict[str, int]:
    """Counts the cases that passed or were skipped, in this attempt and the earlier ones."""
    requested = set(runner.retry)
    repeated = [case.state for case in cases if runner.item(case) in requested]
    others = [case.state for case in cases if runner.item(case) not in requested]
    flaky = sum(case.is_flaky and case.state == "passed" for case in cases if runner.item(case) not in requested)
    count = {"passed": others.count("passed"), "skipped": others.count("skipped"), "flaky": flaky}
    if runner.settled:
        # A runner may repeat more than it was asked to. Those cases are counted already, unless they fail now.
        count = {name: runner.settled[name] for name in SETTLED}
        count["passed"] = max(0, count["passed"] - others.count("failed"))
        count["flaky"] = min(count["flaky"], count["passed"])
    count["passed"] += repeated.count("passed")
    count["flaky"] += repeated.count("passed")
    count["skipped"] += repeated.count("skipped")
    return count


def outcome_of(runner: Runner, cases: list[Case], failures: list[tuple[str | None, Case]], seconds: float) -> Outcome:
    """Tells what fits of the results, and what the next attempt is to run."""
    count = counts_of(runner, cases)
    result: dict[str, Any] = {"passed": count["passed"], "failed": len(failures), **count, "seconds": round(seconds, 3)}
    line = f"{len(failures)} of {count['passed'] + count['skipped'] + len(failures)} tests failed"
    if not failures:
        return Outcome(PASSED, line, result)
    names = [item or case.label() for item, case in failures]
    line += ": " + ", ".join(names[:NAMED]) + (f" and {len(names) - NAMED} more" if len(names) > NAMED else "")
    result["failures"] = []
    room = RESULT_BYTES - len(encoded({**result, "failures_left_out": len(failures)}))
    for name, (_, case) in zip(names, failures):
        entry = {"case": name, "message": case.message}
        room -= len(encoded(entry)) + 1
        if room < 0:
            result["failures_left_out"] = len(failures) - len(result["failures"])
            break
        result["failures"].append(entry)

    items = [*(item for item, _ in failures), {"settled": count}]
    if None in items:
        why = "some failed before their cases were known"
    elif not runner.retry and not runner.is_complete():
        why = "the runner stopped before it had run all"
    elif len(encoded(items)) > FAILED_ITEMS_BYTES:
        why = f"the list of those that failed is longer than {FAILED_ITEMS_BYTES} bytes"
    else:
        return Outcome(FAILED, line, result, items)
    return Outcome(FAILED, f"{line}; a retry runs {'the same' if runner.retry else 'all'} again: {why}", result)


def end_on_signals() -> None:
    def end(*_: object) -> NoReturn:
        # What stops the runner is not to be interrupted itself.
        for one in ends:
            signal.signal(one, signal.SIG_IGN)
        raise Stopped

    ends = signal.SIGTERM, signal.SIGINT
    for one in ends:
        signal.signal(one, end)


# As a program


def copy_report(source: Path, target: Path) -> None:
    """Copies the report, if there is one. Escapement reports a missing one itself."""
    if source.is_file() and source.resolve() != target.resolve():
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, target)


def run_as_program(command: list[str], junit: Path | None, report: Path | None) -> int:
    end_on_signals()
    retry = Retry.of(json.loads(os.environ.get("ESCAPEMENT_RETRY_ITEMS", "[]")))
    with tempfile.TemporaryDirectory() as place:
        try:
            outcome = run_campaign(command, junit, retry, Path(place))
        except Stopped:
            outcome = Outcome(BROKEN, "the campaign was stopped")
        if report:
            copy_report(report_path(junit, Path(place)), report)
    file = os.environ.get("ESCAPEMENT_RESULT_FILE")
    if outcome.result and file:
        Path(file).write_bytes(encoded(outcome.result))
    elif outcome.result:
        print(encoded(outcome.result).decode(), flush=True)
    print(f"run_tests: {outcome.line}", file=sys.stderr)
    file = os.environ.get("ESCAPEMENT_FAILED_ITEMS_FILE")
    if file and outcome.status != PASSED:
        # Even an empty list is written. Without one, Escapement would take the failed cases from the action's `junit`.
        Path(file).write_bytes(encoded(outcome.failed_items or []))
    return outcome.status


# As an engine


class Campaign(threading.Thread):
    """One attempt that Escapement asked for: runs the tests and reports."""

    def __init__(self, url: str, token: str, retry: Retry, engine: Engine, earlier: Campaign | None) -> None:
        # The thread that takes the call ends with the program; this one has it wait until the runner is stopped.
        super().__init__(daemon=False)
        self.url, self.token, self.retry, self.engine, self.earlier = url, token, retry, engine, earlier
        self.is_over = threading.Event()
        self.next_heartbeat, self.told_percent = 0.0, 0
        # Until the first answer says how long the attempt may be silent.
        self.lease_ends = time.monotonic() + 60

    def call(self, what: str, **body: object) -> dict[str, Any] | None:
        """Reports to the node; nothing comes back if it cannot be reached just now."""
        data = encoded({"lease_token": self.token, **body})
        request = urllib.request.Request(f"{self.url}/{what}", data, {"Content-Type": "application/json"})
        return self.send(what, request, CALL_SECONDS)

    def send(self, what: str, request: urllib.request.Request, timeout: float) -> dict[str, Any] | None:
        try:
            with urllib.request.urlopen(request, timeout=timeout) as answer:
                told: dict[str, Any] = json.load(answer)
                return told
        except urllib.error.HTTPError as error:
            if error.code < 500:
                raise Refused(f"{what} was refused: {error.code} {error.read(1000).decode(errors='replace')}") from None
        except (OSError, ValueError, http.client.HTTPException):
            pass
        return None

    def watch(self, percent: int | None) -> None:
        """Shows that the campaign lives, and ends it when it is cancelled or belongs to another attempt by now."""
        now = time.monotonic()
        if self.is_over.is_set():
            raise Stopped("the engine ends, or another attempt has begun")
        if now >= self.next_heartbeat:
            answer = self.call("heartbeat")
            if answer:
                self.lease_ends = now + answer["lease_ms"] / 1000
                if answer["cancel"]:
                    raise Stopped("it was cancelled")
            elif now > self.lease_ends:
                raise Stopped("Escapement could not be reached")
            self.next_heartbeat = now + min(HEARTBEAT_SECONDS, (self.lease_ends - now) / 3)
        # Each report stays in the event log, so there are few.
        if percent is not None and percent >= self.told_percent + PROGRESS_PERCENT:
            self.told_percent = percent
            self.call("progress", percent=percent)

    def run(self) -> None:
        with tempfile.TemporaryDirectory() as made:
            place = Path(made)
            try:
                self.watch(None)
                if self.earlier:
                    # Its node died, or it fell silent. Both would use the same environment.
                    self.earlier.is_over.set()
                    self.earlier.join()
                outcome = run_campaign(self.engine.command, self.engine.junit, self.retry, place, self.watch)
                if outcome.status == BROKEN and (place / "output").exists():
                    outcome.line += "\n" + (place / "output").read_bytes()[-ERROR_BYTES // 2:].decode(errors="replace")
                self.complete(outcome, report_path(self.engine.junit, place))
            except Refused as why:
                outcome = Outcome(BROKEN, str(why))
            except Stopped as why:
                outcome = Outcome(BROKEN, f"the campaign was stopped: {why}")
                with contextlib.suppress(Refused):
                    self.complete(outcome)
        print(f"{self.url}: {outcome.line}", flush=True)

    def complete(self, outcome: Outcome, junit: Path | None = None) -> None:
        report: dict[str, Any] = {"outcome": "succeeded", "result": outcome.result}
        if outcome.status != PASSED:
            error = outcome.line.encode()[:ERROR_BYTES].decode(errors="ignore")
            report.update(outcome="failed", error=error, failure={"class": "exit_code", "code": outcome.status})
        if outcome.failed_items:
            report["failed_items"] = outcome.failed_items
        if junit and junit.is_file():
            # Even an empty list is sent. Without one, Escapement would take the failed cases from the report.
            items: dict[str, Any] = {} if outcome.status == PASSED else {"failed_items": []}
            try:
                return self.complete_with_report({**items, **report}, junit)
            except (Refused, OSError) as why:
                print(f"{self.url}: completing without the JUnit report, so there are no results by case: {why}", flush=True)
        while not self.call("complete", **report) and time.monotonic() < self.lease_ends:
            time.sleep(1)

    def complete_with_report(self, completion: dict[str, Any], junit: Path) -> None:
        """Raises Refused or OSError if the report was not delivered."""
        if junit.stat().st_size > REPORT_BYTES_MAX:
            raise OSError(f"{junit} is larger than {REPORT_BYTES_MAX >> 20} MiB")
        boundary = uuid.uuid4().hex
        part = f"--{boundary}\r\nContent-Disposition: form-data; name="
        body = b"".join([
            f'{part}"completion"\r\n\r\n'.encode(), encoded({"lease_token": self.token, **completion}),
            f'\r\n{part}"junit"; filename="junit.xml"\r\n\r\n'.encode(), junit.read_bytes(),
            f"\r\n--{boundary}--\r\n".encode(),
        ])
        headers = {"Content-Type": f"multipart/form-data; boundary={boundary}", "Content-Length": str(len(body))}
        # Half of the lease is kept for the completion without the report.
        seconds = max(CALL_SECONDS, min(UPLOAD_SECONDS_MAX, (self.lease_ends - time.monotonic()) / 2))
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            request = urllib.request.Request(f"{self.url}/complete-with-files", self.with_heartbeats(body), headers)
            if self.send("complete-with-files", request, seconds):
                return
            time.sleep(1)
        raise OSError(f"the upload kept failing for {seconds:.0f} s")

    def with_heartbeats(self, body: bytes) -> Iterator[bytes]:
        """Yields the body in chunks, and sends the heartbeats that fall due between them."""
        for start in range(0, len(body), UPLOAD_CHUNK_BYTES):
            # The tests have ended, so there is nothing left to stop.
            with contextlib.suppress(Stopped):
                self.watch(None)
            yield body[start:start + UPLOAD_CHUNK_BYTES]


class Engine(ThreadingHTTPServer):
    """Takes campaigns. As many run at once as Escapement asks for: pools and limits are there."""

    def __init__(self, address: tuple[str, int], command: list[str], junit: Path | None, secret: str) -> None:
        super().__init__(address, Call)
        self.command, self.junit, self.secret = command, junit, secret
        self.campaigns: dict[str, Campaign] = {}
        self.changing = threading.Lock()

    def begin(self, execution: str, url: str, token: str, retry: Retry) -> None:
        with self.changing:
            self.campaigns = {key: one for key, one in self.campaigns.items() if one.is_alive()}
            campaign = Campaign(url, token, retry, self, self.campaigns.get(execution))
            self.campaigns[execution] = campaign
            campaign.start()


class Call(BaseHTTPRequestHandler):
    """One call of Escapement."""

    server: Engine
    timeout = 30

    def do_POST(self) -> None:
        length = self.headers.get("Content-Length", "0")
        execution = self.headers.get("Idempotency-Key", "")
        url, token = self.headers.get("Escapement-Callback-Url", ""), self.headers.get("Escapement-Lease-Token", "")
        wanted = f"Bearer {self.server.secret}" if self.server.secret else ""
        if wanted and not hmac.compare_digest(self.headers.get("Authorization", "").encode(), wanted.encode()):
            return self.answer(401, "this is not the engine's token")
        if not (execution and url and token):
            return self.answer(400, 'these headers are missing: the task\'s action needs "completion": "callback"')
        try:
            body = json.loads(self.rfile.read(int(length)) or "{}")
        except ValueError:
            return self.answer(400, "the body is no JSON")
        try:
            retry = Retry.of(body.get("retry_items", []) if isinstance(body, dict) else [])
        except ValueError as error:
            return self.answer(400, str(error))
        self.answer(202, "the campaign begins")
        self.server.begin(execution, url, token, retry)

    def answer(self, status: int, message: str) -> None:
        body = encoded({"message": message})
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Campaigns say how they ended; calls are of no interest."""


def serve(listen: str, command: list[str], junit: Path | None) -> int:
    host, _, port = listen.rpartition(":")
    secret = os.environ.get("TEST_ENGINE_TOKEN", "")
    try:
        if not (secret or ipaddress.ip_address(host).is_loopback):
            raise ValueError("others can reach it there: set a token as $TEST_ENGINE_TOKEN")
        engine = Engine((host, int(port)), command, junit, secret)
    except (OSError, ValueError, OverflowError) as error:
        print(f"run_tests: cannot listen on {listen}: {error}", file=sys.stderr)
        return BROKEN
    end_on_signals()
    print(f"the test engine listens on http://{host}:{engine.server_port}", flush=True)
    try:
        engine.serve_forever()
    except Stopped:
        engine.server_close()
        for campaign in engine.campaigns.values():
            campaign.is_over.set()
    return PASSED


def main() -> int:
    words = sys.argv[1:]
    serves = words[:1] == ["serve"]
    parser = argparse.ArgumentParser(usage=__doc__.split("\n\n", 1)[1], add_help=False)
    parser.add_argument("-h", "--help", action="store_true")
    parser.add_argument("--directory", type=Path, default=Path())
    parser.add_argument("--junit", type=Path)
    if serves:
        parser.add_argument("--listen", default="127.0.0.1:7080")
    else:
        # Resolved now, so that it is relative to the action's working directory and not to --directory.
        parser.add_argument("--report", type=lambda text: Path(text).absolute())
    parser.add_argument("command", nargs=argparse.REMAINDER)
    told = parser.parse_args(words[serves:])
    command = told.command[told.command[:1] == ["--"]:]
    if told.help or not command:
        print(__doc__)
        return PASSED if told.help else BROKEN
    try:
        os.chdir(told.directory)
    except OSError as error:
        print(f"run_tests: {error}", file=sys.stderr)
        return BROKEN
    return serve(told.listen, command, told.junit) if serves else run_as_program(command, told.junit, told.report)


# As a plugin of pytest, beside the files of its campaign

# The cases that have ended. One that is rerun counts once.
ENDED: set[str] = set()


def pytest_collection_modifyitems(config: Any, items: list[Any]) -> Iterator[None]:
    """Leaves only the cases of a retry, and has each tell its exact name in JUnit XML.

    It selects after all other plugins, and from all collected cases. pytest-split would otherwise split the retry's cases
    again, and with new durations it may move them to another group.
    """
    collected = list(items)
    yield
    chosen = set(json.loads(Path(__file__).with_name("retry").read_bytes()))
    if chosen:
        left_out = [item for item in items if item.nodeid not in chosen]
        items[:] = {item.nodeid: item for item in [*items, *collected] if item.nodeid in chosen}.values()
        config.hook.pytest_deselected(items=left_out)
    for item in items:
        item.user_properties.append(("node_id", item.nodeid))


# As a program, this file runs without pytest.
if "pytest" in sys.modules:
    sys.modules["pytest"].hookimpl(hookwrapper=True, tryfirst=True)(pytest_collection_modifyitems)


def pytest_runtest_setup(item: Any) -> None:
    """Marks a case that pytest-rerunfailures repeats."""
    if getattr(item, "execution_count", 1) == 2:
        item.user_properties.append(("was_rerun", True))


def pytest_collection_finish(session: Any) -> None:
    Path(__file__).with_name("collected").write_text(str(len(session.items)))


def pytest_runtest_logreport(report: Any) -> None:
    """Adds a byte for each case that ended; pytest-xdist tells of it in a worker, and again where results are gathered."""
    if report.when == "teardown" and "PYTEST_XDIST_WORKER" not in os.environ and report.nodeid not in ENDED:
        ENDED.add(report.nodeid)
        with Path(__file__).with_name("ended").open("ab") as ended:
            ended.write(b".")


if __name__ == "__main__":
    try:
        sys.exit(main())
    except Exception:  # Python would end with 1, which says that tests failed.
        traceback.print_exc()
        sys.exit(BROKEN)
