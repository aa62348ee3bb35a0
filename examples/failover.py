#!/usr/bin/env python3
"""Kills the leader of three nodes while a task runs every second, and checks that each second was done once.

It uses the `escapement` on the PATH, free ports on loopback, and a temporary directory that it removes.
It exits with 1 if a second is missing, has failed, or has two executions.
"""

import argparse
import contextlib
import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

NODES = (1, 2, 3)
SECONDS = 10
SECONDS_BEFORE_KILL = 3.5
TIMEOUT_SECONDS = 60
PROGRAM = "/bin/true"
TASK = {
    "name": "tick",
    "trigger": {"type": "interval", "every": "1s"},
    "max_runs": SECONDS,
    # An attempt on the killed node stays open until its lease expires. The default, `skip`, would skip those seconds.
    "overlap": "allow",
    # Running it twice would do no harm. By default, an attempt on the killed node would end as lost.
    "delivery": "at_least_once",
    "action": {"type": "process", "program": PROGRAM},
}


class Failure(Exception):
    """A command failed, or the cluster did not do what this script claims."""


def free_addresses(count: int) -> list[str]:
    # All sockets are open at once, so that the ports differ.
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{free.getsockname()[1]}" for free in sockets]


class Cluster:
    """Three nodes in one directory, and a command line that calls a running one."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.addresses: dict[int, str] = {}
        # The user's own settings and contexts must not lead to another cluster.
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("ESCAPEMENT_")}
        self.environment["ESCAPEMENT_CLI_CONFIG"] = str(directory / "contexts.toml")

    def configure(self) -> None:
        key = self.directory / "jwt.key"
        key.touch(mode=0o600)
        key.write_text(secrets.token_hex(32))

        sections = ['[cluster]\nname = "failover"', '[security]\njwt_key_file = "jwt.key"',
                    f'[execution]\nprocess_allow = ["{PROGRAM}"]']
        free = free_addresses(2 * len(NODES))
        for node in NODES:
            api = self.addresses[node] = free.pop()
            sections.append(f'[[node]]\nid = {node}\napi = "{api}"\npeer = "{free.pop()}"\ndata = "data/{node}"')
        (self.directory / "cluster.toml").write_text("\n".join(sections))

    def start(self) -> None:
        self.configure()
        for node in NODES:
            command = ["escapement", "server", "--config", "cluster.toml", "--node", str(node)]
            with (self.directory / f"node-{node}.log").open("w") as log:
                self.running[node] = subprocess.Popen(command, cwd=self.directory, env=self.environment,
                                                      stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        token = self.run("token mint --key-file jwt.key --subject me --tenant acme --role admin --role cluster-admin")
        self.environment["ESCAPEMENT_TOKEN"] = token.strip()

    def kill(self, node: int) -> None:
        self.running[node].send_signal(signal.SIGKILL)
        self.running.pop(node).wait()

    def close(self) -> None:
        for node in list(self.running):
            self.kill(node)

    def run(self, arguments: str, stdin: str = "") -> str:
        address = {"ESCAPEMENT_ADDRESS": f"http://{self.addresses[min(self.running)]}"}
        result = subprocess.run(["escapement", *arguments.split()], cwd=self.directory, env=self.environment | address,
                                input=stdin, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        # `ledger` also exits with 1 when it reports a problem, which `verify` then explains.
        if result.returncode != 0 and not (arguments.startswith("ledger") and result.stdout):
            raise Failure(f"`escapement {arguments}` exited with {result.returncode}:\n{result.stdout}{result.stderr}")
        return result.stdout

    def query(self, arguments: str) -> Any:
        return json.loads(self.run(f"{arguments} --output json"))

    def wait_for(self, what: str, arguments: str, condition: Callable[[Any], bool]) -> Any:
        """Repeats a query until its response meets the condition. Queries can fail while there is no leader."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            for node, process in self.running.items():
                if process.poll() is not None:
                    raise Failure(f"node {node} exited:\n{(self.directory / f'node-{node}.log').read_text()}")
            try:
                response = self.query(arguments)
                if condition(response):
                    return response
            except Failure as failure:
                response = failure
            if time.monotonic() > deadline:
                raise Failure(f"timed out waiting for {what}: {response}")
            time.sleep(0.5)

    def leader(self) -> int:
        status = self.wait_for("a leader", "cluster status", lambda status: status["leader"] in self.running)
        return int(status["leader"])


def scheduled_time(item: dict[str, Any]) -> datetime:
    return datetime.fromisoformat(item["scheduled_at"].replace("Z", "+00:00"))


def verify(occurrences: list[dict[str, Any]], executions: list[dict[str, Any]], killed_at: datetime) -> None:
    """Compares the ledger with the clock, and with the list of executions."""
    times = [scheduled_time(occurrence) for occurrence in occurrences]
    if not times or times != [times[0] + timedelta(seconds=second) for second in range(SECONDS)]:
        raise Failure(f"expected {SECONDS} consecutive seconds, but the ledger lists {[f'{at:%T}' for at in times]}")
    if not times[0] < killed_at < times[-1]:
        raise Failure("the leader was not killed between the first second and the last")

    for occurrence in occurrences:
        second = scheduled_time(occurrence)
        statuses = [execution["status"] for execution in executions if scheduled_time(execution) == second]
        if occurrence["verdict"] != "done" or statuses != ["succeeded"]:
            raise Failure(f"{second:%T} has the verdict {occurrence['verdict']}, and the executions {statuses}")
    if len(executions) != SECONDS:
        raise Failure(f"there are {len(executions)} executions for {SECONDS} seconds")


def demonstrate(cluster: Cluster) -> None:
    cluster.start()
    print(f"Started three nodes. The leader is node {cluster.leader()}.", flush=True)

    cluster.run("task create --file -", stdin=json.dumps(TASK))
    print(f"Created the task tick, which runs every second for {SECONDS} seconds.", flush=True)
    time.sleep(SECONDS_BEFORE_KILL)

    leader = cluster.leader()
    cluster.kill(leader)
    killed_at = datetime.now().astimezone()
    print(f"Killed node {leader} with kill -9.", flush=True)
    print(f"The new leader is node {cluster.leader()}.", flush=True)

    ledger = cluster.wait_for("the last second", "ledger", lambda ledger: ledger["totals"]["due"] >= SECONDS)
    print(f"\nescapement ledger\n{cluster.run('ledger')}", flush=True)
    verify(ledger["items"], cluster.query("execution list")["items"], killed_at)
    print(f"Each of the {SECONDS} seconds was done, and has exactly one execution.")


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    if not shutil.which("escapement"):
        sys.exit('escapement is not on the PATH: after a quick build, run `export PATH="$PWD/target/quick:$PATH"`')
    # Exiting through an exception stops the nodes and removes their data.
    for stop in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(stop, lambda number, _: sys.exit(128 + number))

    with tempfile.TemporaryDirectory(prefix="escapement-failover-") as directory:
        with contextlib.closing(Cluster(Path(directory))) as cluster:
            try:
                demonstrate(cluster)
            except (Failure, subprocess.TimeoutExpired) as failure:
                sys.exit(f"error: {failure}")


if __name__ == "__main__":
    main()
