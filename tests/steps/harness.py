"""Runs tasks on a development node or with `escapement try`, and starts servers for them.

A check is a function that takes a `Terminal`. In an expected output, `…` stands for any text. The checks of one file
share the node and `terminal.directory`.
"""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import postgres
from check import ROOT, TIMEOUT_SECONDS, Terminal, free_address, matches, scratch_terminal
from recipes import is_listening, ssh_server, wait_until, web_server

__all__ = ["HOSTILE", "ROOT", "Outcome", "Terminal", "apply", "development_node", "free_address", "is_listening",
           "matches", "postgresql_server", "put_secret", "run", "scratch_terminal", "ssh_host", "ssh_login",
           "ssh_server", "try_task", "use", "wait_until", "web_server"]

# No client may read any of this as code.
HOSTILE = "o'h \"a\", \\n $(id) `id` :x; <&lt;>\t\nzwölf"


@contextlib.contextmanager
def development_node(binary: Path) -> Iterator[Terminal]:
    with scratch_terminal(binary) as terminal:
        terminal.check("export GIT_{AUTHOR,COMMITTER}_{NAME,EMAIL}=test")
        terminal.check("escapement dev > node.log 2>&1 &")
        yield terminal
        terminal.check("kill $(jobs -p); wait")


def put_secret(terminal: Terminal, name: str, value: str) -> None:
    (terminal.directory / "secret").write_text(value)
    terminal.check(f"escapement secret put {name} -f secret")


def apply(terminal: Terminal, **task: object) -> None:
    (terminal.directory / "job.json").write_text(json.dumps({"name": "job", **task}, default=str))
    terminal.check("escapement apply -f job.json")


def run(terminal: Terminal, expected: str = "… succeeded", options: str = "", **task: object) -> Any:
    """Runs a task, compares its output, and returns its result."""
    apply(terminal, **task)
    terminal.check(f"escapement task run job --follow {options}", expected)
    newest = json.loads(terminal.run("escapement execution list --task job --limit 1 -o json")[1])["items"][0]
    return json.loads(terminal.run(f"escapement execution show {newest['id']} -o json")[1])["result"]


def use(terminal: Terminal, step: str, expected: str = "… succeeded", **inputs: object) -> Any:
    return run(terminal, expected, "", **{"uses": step, "with": inputs})


@dataclass
class Outcome:
    succeeded: bool
    log: str
    # As `execution show -o json` prints it, or empty if the task was refused.
    execution: dict[str, Any]
    # The same as text, which has all digits of its numbers.
    execution_json: str

    @property
    def result(self) -> Any:
        assert self.succeeded, self.log
        return self.execution["result"]

    def assert_failed(self, expected: str) -> None:
        assert not self.succeeded and matches(expected, self.log), f"expected:\n{expected}\nprinted:\n{self.log}"


def try_task(terminal: Terminal, task: Mapping[str, object], *options: str,
             secrets: Mapping[str, str] | None = None) -> Outcome:
    """Runs a task with `escapement try` in the terminal's directory. It uses neither the node nor its secrets."""
    environment = os.environ | {"ESCAPEMENT_CLI_CONFIG": os.devnull} | dict(secrets or {})
    command = ["bin/escapement", "try", "-", "-o", "json", *options, *(f"--secret={name}" for name in secrets or {})]
    if task.get("uses") == "sql" and "workspace" not in task:
        # A relative path is refused unless the task keeps its file.
        task = {"directory": terminal.directory, **task}
    done = subprocess.run(command, input=json.dumps({"name": "job", **task}, default=str), cwd=terminal.directory,
                          env=environment, capture_output=True, text=True, timeout=2 * TIMEOUT_SECONDS)

    lines = [line for line in done.stdout.split("\n") if line]
    printed = [json.loads(line) for line in lines]
    log = "".join(line["text"] + "\n" for line in printed if "stream" in line) + done.stderr
    execution = next((text for text, line in zip(lines, printed, strict=True) if "status" in line), "{}")
    return Outcome(done.returncode == 0, log, json.loads(execution), execution)


@contextlib.contextmanager
def postgresql_server() -> Iterator[str]:
    """Yields a URL, which psql and psycopg also accept. The server listens only on a Unix socket."""
    with postgres.start() as directory:
        yield f"postgres://postgres@/postgres?host={directory}"


@contextlib.contextmanager
def ssh_host(terminal: Terminal) -> Iterator[tuple[Path, str]]:
    """Yields a server's home directory and URL, and stores the secrets `key`, `hosts` and their wrong counterparts."""
    with tempfile.TemporaryDirectory(prefix="escapement-sshd-") as directory:
        home = Path(directory)
        terminal.check(f"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f {home}/$key; done")
        for prefix, own, other in [("", "user", "host"), ("wrong-", "host", "user")]:
            put_secret(terminal, f"{prefix}key", (home / own).read_text())
            put_secret(terminal, f"{prefix}hosts", "* " + (home / f"{other}.pub").read_text())
        terminal.check(f"git init -q {home}/shop && git -C {home}/shop commit -q --allow-empty -m first")
        with ssh_server(home) as address:
            yield home, f"ssh://deploy@{address}"


def ssh_login(url: str) -> dict[str, Any]:
    return {"host": url, "key": "{{secrets.key}}", "known_hosts": "{{secrets.hosts}}"}
