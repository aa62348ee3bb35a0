#!/usr/bin/env python3
"""Replaces three nodes and two agents of a release one at a time, under jobs, workflows, timers and schedules.

Every job appends its name to a ledger outside the cluster. Each accepted name must be there once, and no other.
"""

import argparse
import http.client
import itertools
import json
import os
import re
import socket
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import chdir, closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from node_api import FINAL
from released import API, CLUSTER, HERE, PEER, status_of, write_fake_keys

Json = Any

CODEC = (HERE.parents[1] / "crates/base/src/codec.rs").read_text()
FORMATS = {name: int(value) for name, value in re.findall(r"pub const (\w+): u8 = (\d+);", CODEC)}
NODES = {str(number): port for number, port in enumerate(API, 1)}
AGENTS = ("web-1", "web-2")
SCHEDULES = ("node-schedule", "agent-schedule")
STEPS = ("build", "test-a", "test-b", "clean")
TASKS = "/api/scheduled-tasks/"
WAIT_SECONDS_MAX = 120
ROUND_SECONDS = 0.5
# Longer than the leader's interval between queries of the members' formats.
TIMER_DELAY = "3s"
LEDGER = Path("ledger")
# The run that has this name stays in its first step while the file exists.
HOLD = Path("held")


def require(holds: object, otherwise: str) -> None:
    if not holds:
        sys.exit(otherwise)


def wait(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        require(time.monotonic() < deadline, f"timed out after {WAIT_SECONDS_MAX} s: {what}")
        time.sleep(0.2)


def now() -> str:
    return datetime.now(UTC).isoformat(timespec="milliseconds")


def effects() -> list[str]:
    return LEDGER.read_text().splitlines()


class Cluster:
    """The nodes and agents, whose files are in the working directory."""

    def __init__(self, binary: str) -> None:
        self.binary = binary
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.ports = itertools.cycle(API)

        Path("cluster.toml").write_text(CLUSTER + '[storage]\nmaster_key_file = "master.key"\n')
        write_fake_keys(Path())
        mint = "token mint --key-file jwt.key --subject root --tenant acme --role admin --role cluster-admin"
        self.token = subprocess.check_output([binary, *mint.split()], text=True).strip()

    def command(self, *arguments: str, port: int = API[0]) -> str:
        variables = os.environ | {"ESCAPEMENT_ADDRESS": f"http://127.0.0.1:{port}", "ESCAPEMENT_TOKEN": self.token}
        result = subprocess.run(
            [self.binary, *arguments], env=variables, stdout=subprocess.PIPE, text=True, timeout=WAIT_SECONDS_MAX
        )
        require(result.returncode == 0, f"`{' '.join(arguments)}` failed: {result.stdout[-2000:]}")
        return result.stdout.strip()

    def request(self, method: str, path: str, body: Json = None, key: str | None = None) -> Json:
        """Tries the nodes in turn, under one idempotency key. Any rejection is a failure."""
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        headers["Idempotency-Key"] = key or str(uuid.uuid4())
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while time.monotonic() < deadline:
            connection = http.client.HTTPConnection("127.0.0.1", next(self.ports), timeout=15)
            with closing(connection), suppress(OSError, http.client.HTTPException):
                connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                text = response.read().decode()
                if response.status != http.HTTPStatus.SERVICE_UNAVAILABLE:
                    require(response.status < 300, f"{method} {path}: {response.status} {text}")
                    return json.loads(text or "null")
            time.sleep(0.05)
        sys.exit(f"{method} {path}: no node served it within {WAIT_SECONDS_MAX} s")

    def items(self, path: str, query: str = "") -> list[Json]:
        pages = [self.request("GET", f"{path}?limit=500{query}")]
        while cursor := pages[-1].get("next_cursor"):
            pages.append(self.request("GET", f"{path}?limit=500{query}&cursor={cursor}"))
        return [item for page in pages for item in page["items"]]

    def formats(self) -> list[int]:
        events = self.items("/api/audit/events", "&tenant=%24cluster")
        return [event["data"]["version"] for event in events if event["type"] == "FormatAdopted"]

    def start(self, name: str, *flags: str) -> None:
        if name in NODES:
            arguments = ["server", "--config", "cluster.toml", "--node", name]
        else:
            addresses = ",".join(f"http://127.0.0.1:{port}" for port in API)
            arguments = ["agent", "run", "--address", addresses, "--data", name, "--allow", "/bin/sh"]
        with open(f"{name}.log", "ab") as log:
            self.processes[name] = subprocess.Popen([self.binary, *arguments, *flags], stdout=log, stderr=log)

    def stop(self, *names: str) -> None:
        for name in names:
            self.processes[name].terminate()
        for name in names:
            status = self.processes[name].wait(WAIT_SECONDS_MAX)
            require(status == 0, f"`{name}` stopped with status {status}")

    def is_ready(self) -> bool:
        for name, process in self.processes.items():
            require(process.poll() is None, f"`{name}` exited with status {process.returncode}")
        with suppress(OSError):
            return all(status_of(port, "/readyz") == 200 for port in API)
        return False

    def form(self) -> None:
        for node in NODES:
            self.start(node)
        wait("the cluster forms", lambda: self.is_ready() and self.formats())

        for agent in AGENTS:
            token = self.command("agent", "token", "--name", agent, "--quiet")
            self.start(agent, "--join", token, "--name", agent)
        wait("the agents join", lambda: set(AGENTS) <= {host["name"] for host in self.items("/api/agents")})

    def lead(self, node: str) -> None:
        self.command("cluster", "transfer-leadership", node)

    def replace(self, name: str) -> None:
        """Follows `docs/operations/upgrading.md`."""
        if name in NODES:
            self.command("cluster", "drain", name, "--wait")
        self.stop(name)
        self.start(name)
        wait("the nodes are ready", self.is_ready)
        if name in NODES:
            self.command("cluster", "undrain", name)


def append(name: str, after: str = "sleep 0.3") -> Json:
    """An action that writes to the ledger first, so that an interrupted attempt shows as a repetition."""
    script = f'set -e; echo "$NAME" >> "{LEDGER.resolve()}"; {after}'
    return {"type": "process", "shell": script, "env": {"NAME": name}}


def definitions() -> dict[str, Json]:
    name = "{{parameters.name}}"
    on_agent = [{"hosts": {"names": [agent]}} for agent in AGENTS]
    named = {"trigger": {"type": "manual"}, "parameters": {"name": {"type": "string"}}}
    hold = f'while test -e "{Path.cwd()}/${{NAME% *}}"; do sleep 0.2; done'
    steps = {
        "build": {"action": append(f"{name} build", hold), **on_agent[0]},
        "test": {"needs": ["build"], "matrix": {"os": ["a", "b"]}, "action": append(name + " test-{{matrix.os}}")},
    }
    tasks: dict[str, Json] = {
        "node-job": {**named, "action": append(name)},
        "agent-job": {**named, "action": append(name, "sleep 2"), **on_agent[1]},
        "worker-job": {**named, "action": {"type": "queue", "queue": "jobs"}},
        "timer": {**named, "trigger": {"type": "timer"}, "action": append(name)},
        "workflow": {**named, "steps": steps, "finally": {"clean": {"action": append(f"{name} clean")}}},
    }

    for schedule, hosts in zip(SCHEDULES, [{}, on_agent[1]], strict=True):
        action = {"type": "process", "shell": f'echo "{schedule} $ESCAPEMENT_SCHEDULED_AT" >> "{LEDGER.resolve()}"'}
        tasks[schedule] = {"trigger": {"type": "interval", "every": "1s"}, "action": action, **hosts}
    return tasks


class Workload:
    """The clients and an external worker, and the effects that the cluster owes them."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.expected: list[str] = []
        self.executions: dict[tuple[str, str], str] = {}
        self.rounds = 0
        self.stopping = threading.Event()
        self.paths: dict[str, str] = {}

        LEDGER.touch()
        for name, definition in definitions().items():
            task = cluster.request("POST", TASKS, {"name": name, "overlap": "allow", "timeout": "1h", **definition})
            self.paths[name] = TASKS + task["id"]
        self.scheduled_from = time.time()

    def submit(self, task: str, name: str) -> str:
        """Starts a job or sets a timer, with its name as the idempotency key, and returns its execution's id."""
        body: Json = {"parameters": {"name": name}}
        if task == "timer":
            timer = self.cluster.request("PUT", f"{self.paths[task]}/timers/{name}", body | {"in": TIMER_DELAY}, name)
            return str(timer["execution_id"])
        return str(self.cluster.request("POST", f"{self.paths[task]}/run", body, name)["id"])

    def start(self, task: str, name: str) -> None:
        self.executions[task, name] = self.submit(task, name)
        self.expected += [f"{name} {step}" for step in STEPS] if task == "workflow" else [name]

    def run(self) -> None:
        # Each lease is held for a round, so that some span every restart.
        leased: list[Json] = []
        while not self.stopping.wait(ROUND_SECONDS):
            for task in self.paths.keys() - SCHEDULES:
                self.start(task, f"{task}-{self.rounds}")
            self.complete(leased)
            leased = self.cluster.request("POST", "/api/workers/jobs/lease", {"worker": "w", "lease": "5m"})["items"]
            self.rounds += 1
        self.complete(leased)

    def complete(self, leased: list[Json]) -> None:
        for job in leased:
            with LEDGER.open("a") as ledger:
                ledger.write(job["parameters"]["name"] + "\n")
            result = {"lease_token": job["lease_token"], "outcome": "succeeded"}
            self.cluster.request("POST", f"/api/executions/{job['id']}/complete", result)

    def await_round(self, stage: str, running: Future[None]) -> None:
        """Waits until work of every kind has been both submitted and done in this stage."""
        number = self.rounds + 1
        names = {f"{task}-{number}" for task in ("node-job", "agent-job", "worker-job", "timer")}
        names.add(f"workflow-{number} clean")
        wait(f"work is done with {stage}", lambda: running.done() or names <= set(effects()))
        if running.done():
            running.result()
        print(f"{stage}: {len(effects())} effects", flush=True)

    def finish(self) -> None:
        for (task, name), execution in self.executions.items():
            require(self.submit(task, name) == execution, f"the idempotency key of {name} was forgotten")

        scheduled_until = time.time()
        wait("the schedules fire", lambda: all(fires_of(name)[-1] >= scheduled_until for name in SCHEDULES))
        for schedule in SCHEDULES:
            self.cluster.request("POST", f"{self.paths[schedule]}/pause")
        wait("the timers fire", lambda: not self.cluster.items(f"{self.paths['timer']}/timers"))
        wait("the executions end", lambda: self.statuses() <= FINAL)
        require(self.statuses() == {"succeeded"}, f"executions ended as {self.statuses()}")

    def statuses(self) -> set[str]:
        return {execution["status"] for execution in self.cluster.items("/api/executions/")}

    def check_ledger(self) -> None:
        found = Counter(effect for effect in effects() if not effect.startswith(SCHEDULES))
        expected = Counter(self.expected)
        require(found == expected, f"lost: {list(expected - found)}; repeated or unexpected: {list(found - expected)}")

        for schedule in SCHEDULES:
            fires = fires_of(schedule)
            gaps = {round(later - earlier, 3) for earlier, later in itertools.pairwise(fires)}
            require(gaps == {1}, f"{schedule} ran at intervals of {sorted(gaps)} s")
            require(fires[0] <= self.scheduled_from + 1, f"{schedule} lacks its first occurrence")


def fires_of(schedule: str) -> list[float]:
    times = (effect.split()[1] for effect in effects() if effect.startswith(schedule))
    return sorted(datetime.fromisoformat(at).timestamp() for at in times)


def upgrade(cluster: Cluster, binary: str, await_round: Callable[[str], None]) -> None:
    """Each release leads the other, and each release's agent meets the other's nodes."""
    cluster.lead("3")
    await_round("the old release")
    released_formats = cluster.formats()

    cluster.binary = binary
    # As the release notes say: the jobs write to the ledger, which the default sandbox of a node does not list.
    os.environ["ESCAPEMENT__EXECUTION__SANDBOX"] = "false"
    for name in (AGENTS[0], "1", "2"):
        cluster.replace(name)
        await_round(f"`{name}` replaced")
    cluster.lead("1")
    await_round("a new leader and an old follower")
    formats = cluster.formats()
    require(formats == released_formats, f"beside an old node, the formats {formats} were adopted")

    cluster.replace("3")
    wait("the newest format is adopted", lambda: cluster.formats()[-1] == FORMATS["VERSION"])
    await_round(f"`3` replaced and format {FORMATS['VERSION']} adopted")
    cluster.replace(AGENTS[1])
    await_round(f"`{AGENTS[1]}` replaced")


def check_audit(cluster: Cluster, began: str, fires: int) -> None:
    ended = now()
    for node, port in NODES.items():
        cluster.command("audit", "verify", port=port)
        output = cluster.command("audit", "fires", "--from", began, "--to", ended, "--output", "json", port=port)
        fired = sum(row["status"] in ("on_time", "late") for row in json.loads(output)["items"])
        require(fired == fires, f"node {node} reconciles {fired} fires, but the ledger has {fires}")

    cluster.stop(*AGENTS)
    cluster.stop(*NODES)
    hashes = set()
    for node in NODES:
        data = ["--data", f"data/{node}", "--output", "json"]
        cluster.command("audit", "verify", *data)
        hashes.add(json.loads(cluster.command("audit", "replay", "--until", ended, *data))["state_hash"])
    require(len(hashes) == 1 and all(hashes), f"the nodes replay to the states {hashes}")


def check(cluster: Cluster, binary: str) -> None:
    cluster.form()
    began = now()
    workload = Workload(cluster)
    HOLD.touch()
    workload.start("workflow", HOLD.name)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(workload.run)
        try:
            upgrade(cluster, binary, lambda stage: workload.await_round(stage, running))
            require(f"{HOLD} clean" not in effects(), "the held run ended during the upgrade")
        finally:
            workload.stopping.set()
            HOLD.unlink()
        running.result()

    workload.finish()
    workload.check_ledger()
    check_audit(cluster, began, sum(effect.startswith(("timer", *SCHEDULES)) for effect in effects()))
    print(f"all {len(effects())} effects occurred once; the event logs verify, reconcile and replay to one state")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("old", type=os.path.abspath, help="the binary of the last release")
    parser.add_argument("new", type=os.path.abspath, help="the binary of this checkout")
    options = parser.parse_args()

    # The caller's variables could change the nodes' settings.
    for name in [name for name in os.environ if name.startswith("ESCAPEMENT_")]:
        del os.environ[name]
    # The ports are fixed, and no request may reach another cluster.
    for port in (*API, *PEER):
        socket.create_server(("127.0.0.1", port)).close()

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, chdir(directory):
        cluster = Cluster(options.old)
        try:
            check(cluster, options.new)
        except BaseException:
            for log in sorted(Path().glob("*.log")):
                print(f"the end of {log}:", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            for process in cluster.processes.values():
                process.kill()
                process.wait()


if __name__ == "__main__":
    main()
