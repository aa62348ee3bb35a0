#!/usr/bin/env python3
"""Runs three nodes and two agents under a fault every minute, and compares the ledger with the jobs' real effects.

Each host has a network namespace and a small disk, inside a user namespace, so the script needs `unshare` and `ip` but
no privileges. Prints one JSON object for each task, and fails if an occurrence is lost or the ledger is wrong.
"""

import argparse
import itertools
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager, suppress
from datetime import datetime
from pathlib import Path
from typing import Any

ON_TIME_SECONDS = 5
WAIT_SECONDS_MAX = 180
DISK_MIB = 512
# The last part of each agent's address. A node's is its id, which grows with each replacement.
AGENTS = {"web-1": 251, "web-2": 252}
TASKS: dict[str, dict[str, Any]] = {"on-nodes": {}, "on-agents": {"hosts": {"match": {"role": "web"}}}}
EFFECTS = Path("effects")
# Set in the copy of this script that runs inside the namespaces.
INSIDE = "AVAILABILITY_INSIDE"
SETTINGS = """
[cluster]
name = "production"
[security]
jwt_key_file = "keys/jwt.key"
[storage]
master_key_file = "keys/master.key"
[tls]
certificate = "tls/node-{id}.pem"
key = "tls/node-{id}.key"
peer_ca = "tls/ca.pem"
[execution]
process_allow = ["/usr/bin/bash", "/bin/bash"]
sandbox = false
"""


def shell(line: str) -> None:
    subprocess.run(["sh", "-ec", line], check=True)


def wait(what: str, condition: Callable[[], Any]) -> Any:
    """Returns the first true result of a condition whose commands may fail."""
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while time.monotonic() < deadline:
        with suppress(subprocess.CalledProcessError):
            if result := condition():
                return result
        time.sleep(0.5)
    sys.exit(f"timed out after {WAIT_SECONDS_MAX} s: {what}")


def address(host: int) -> str:
    return f"10.9.0.{host}"


class Cluster:
    """The nodes and agents, by the last part of their addresses. Their files are in the working directory."""

    def __init__(self, binary: str) -> None:
        self.binary = binary
        self.nodes = [1, 2, 3]
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def command(self, *arguments: str, statuses: tuple[int, ...] = (0,)) -> str:
        result = subprocess.run([self.binary, *arguments], capture_output=True, text=True, timeout=WAIT_SECONDS_MAX)
        if result.returncode not in statuses:
            print(f"`{' '.join(arguments)}`: {result.stderr.strip()}", file=sys.stderr)
            raise subprocess.CalledProcessError(result.returncode, arguments)
        return result.stdout

    def read(self, *arguments: str) -> Any:
        return json.loads(self.command(*arguments, "--output", "json"))

    def repeat(self, line: str) -> str:
        """Runs a command until it succeeds."""
        return str(wait(line, lambda: [self.command(*line.split())])[0]).strip()

    def configure(self) -> None:
        section = '[[node]]\nid = {0}\napi = "{1}:7070"\npeer = "{1}:7170"\ndata = "disk-{0}/data"\n'
        Path("cluster.toml").write_text(SETTINGS + "".join(section.format(id, address(id)) for id in self.nodes))
        self.command("cluster", "certificates", "--config", "cluster.toml")

    def add_host(self, host: int, *flags: str) -> None:
        shell(f"""
            mkdir disk-{host}; mount -t tmpfs -o size={DISK_MIB}m disk disk-{host}
            ip netns add host-{host}
            ip link add link-{host} master hub up type veth peer name eth0 netns host-{host}
            ip -n host-{host} address add {address(host)}/24 dev eth0
            ip -n host-{host} link set eth0 up; ip -n host-{host} link set lo up
        """)
        self.start(host, *flags)

    def start(self, host: int, *flags: str) -> None:
        arguments = f"server --config cluster.toml --node {host}"
        if host in AGENTS.values():
            first_nodes = ",".join(f"https://{address(id)}:7070" for id in (1, 2, 3))
            arguments = f"agent run --address {first_nodes} --ca-file tls/ca.pem --data disk-{host}/data"
            arguments += " --allow /usr/bin/bash /bin/bash"
        command = ["ip", "netns", "exec", f"host-{host}", self.binary, *arguments.split(), *flags]
        with open(f"host-{host}.log", "ab") as log:
            self.processes[host] = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self, host: int) -> None:
        process = self.processes.pop(host)
        process.kill()
        process.wait()

    def leader(self) -> int:
        return int(self.read("cluster", "status")["leader"] or 0)

    def form(self) -> None:
        self.configure()
        for node in self.nodes:
            self.add_host(node)
        nodes = [f"https://{address(id)}:7070" for id in self.nodes]
        self.command("context", "put", "a", *nodes, "--ca-file", "tls/ca.pem", "--token-file", "admin.token", "--use")
        wait("the cluster forms", self.leader)

        token = self.repeat("agent token --label role=web --uses 2 --quiet")
        for name, host in AGENTS.items():
            self.add_host(host, "--join", token, "--name", name)
        wait("the agents join", lambda: AGENTS.keys() <= {it["name"] for it in self.read("agent", "list")["items"]})

    @contextmanager
    def kill(self, host: int) -> Iterator[None]:
        self.stop(host)
        yield
        self.start(host)

    @contextmanager
    def freeze(self, host: int) -> Iterator[None]:
        self.processes[host].send_signal(signal.SIGSTOP)
        yield
        self.processes[host].send_signal(signal.SIGCONT)

    @contextmanager
    def partition(self, host: int) -> Iterator[None]:
        """The link stays up, so its packets are dropped without an error."""
        shell(f"ip link set link-{host} nomaster")
        yield
        shell(f"ip link set link-{host} master hub")

    @contextmanager
    def fill_disk(self, host: int) -> Iterator[None]:
        """A node that has stopped on its full disk is restarted, as a service manager would."""
        shell(f"cat /dev/zero > disk-{host}/ballast 2> /dev/null || true")
        yield
        os.unlink(f"disk-{host}/ballast")
        if self.processes[host].poll() is not None:
            self.start(host)

    @contextmanager
    def replace(self, old: int) -> Iterator[None]:
        """Follows `docs/operations/cluster.md`."""
        new = max(self.nodes) + 1
        self.nodes.append(new)
        self.configure()
        self.add_host(new, "--join")
        self.repeat(f"cluster add-node {new} --api {address(new)}:7070 --peer {address(new)}:7170")
        self.repeat(f"cluster promote {new}")
        self.repeat(f"cluster drain {old} --wait")
        self.command("cluster", "remove-node", str(old))

        self.stop(old)
        self.nodes.remove(old)
        self.configure()
        shell(f"umount --lazy disk-{old}; ip netns delete host-{old}")
        yield


def disturb(cluster: Cluster, seconds: int, interval: int, rng: random.Random) -> None:
    """Each fault lasts for a third of the interval. It hits the leader, any node and an agent in turn."""
    faults = [cluster.kill, cluster.freeze, cluster.partition, cluster.fill_disk, cluster.replace]
    targets: list[Callable[[], int]] = [
        cluster.leader,
        lambda: rng.choice(cluster.nodes),
        lambda: rng.choice(list(AGENTS.values())),
    ]
    began = time.monotonic()
    for number in range(seconds // interval):
        # The fraction keeps faults from meeting the same moment of each occurrence.
        time.sleep(max(0, began + number * interval + 1 + rng.random() - time.monotonic()))
        fault = faults[number % len(faults)]
        host = min(cluster.nodes) if fault == cluster.replace else targets[number % len(targets)]()
        print(f"{datetime.now():%T} {fault.__name__} {host}", file=sys.stderr, flush=True)
        with fault(host):
            time.sleep(interval / 3)
    time.sleep(max(0, began + seconds - time.monotonic()))


def starts_of(task: str) -> list[tuple[int, float]]:
    """The due second and the start of each effect, from the first."""
    lines = (line.split() for line in EFFECTS.read_text().splitlines())
    return sorted((int(datetime.fromisoformat(due).timestamp()), float(at)) for name, due, at in lines if name == task)


def judge(task: str, began: float, ended: float, verdicts: dict[str, int]) -> dict[str, Any]:
    starts = starts_of(task)
    counts = Counter(due for due, _ in starts)
    due = range(min(int(began) + 1, *counts), max(int(ended), *counts) + 1)
    first_starts = dict(reversed(starts))
    late = [due for due, at in first_starts.items() if at - due > ON_TIME_SECONDS]
    for second in sorted(late):
        delay = first_starts[second] - second
        print(f"{datetime.fromtimestamp(second):%T} {task} began {delay:.1f} s late", file=sys.stderr)

    return {
        "task": task,
        "due": len(due),
        "on_time_percent": round(100 * (len(first_starts) - len(late)) / len(due), 3),
        "longest_gap_seconds": round(max(b - a for a, b in itertools.pairwise(sorted(first_starts.values()))), 1),
        "lost": len(due) - len(counts),
        "doubled": len(starts) - len(counts),
        "ledger_matches": verdicts["done"] + verdicts["late"] == len(counts) and not verdicts["problems"],
    }


def measure(cluster: Cluster, options: argparse.Namespace) -> list[dict[str, Any]]:
    cluster.form()
    EFFECTS.touch()
    common = {"trigger": {"type": "cron", "expression": "* * * * * *"}, "overlap": "allow", "misfire": "run_all"}
    common["delivery"] = "at_least_once"
    script = f'echo "$NAME $ESCAPEMENT_SCHEDULED_AT $(date +%s.%N)" >> {EFFECTS.resolve()}'
    tasks = [{"name": name, "env": {"NAME": name}, "script": script, **common, **own} for name, own in TASKS.items()]
    Path("tasks.json").write_text(json.dumps({"tasks": tasks}))
    cluster.command("apply", "-f", "tasks.json")

    began = time.time()
    disturb(cluster, options.seconds, options.interval, random.Random(options.seed))
    ended = time.time()
    wait("the tasks are up to date", lambda: all(starts_of(task)[-1][0] >= int(ended) for task in TASKS))
    for task in TASKS:
        cluster.command("task", "pause", task)
    listings = [("execution", "list", "--status", status) for status in ("queued", "running", "retrying")]
    wait("the executions end", lambda: not any(cluster.read(*listing)["items"] for listing in listings))

    ledger = json.loads(cluster.command("ledger", "--output", "json", statuses=(0, 1)))
    verdicts = {task["task_name"]: task["totals"] for task in ledger["tasks"]}
    return [judge(task, began, ended, verdicts[task]) for task in TASKS]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--seconds", type=int, default=3_600, help="default: %(default)s")
    parser.add_argument("--interval", type=int, default=60, help="seconds between faults; default: %(default)s")
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--keep", type=os.path.abspath, help="a new directory in which the logs stay")
    options = parser.parse_args()

    if INSIDE not in os.environ:
        # The end of the process namespace also ends the agents' supervisors.
        namespaces = "unshare --map-root-user --net --mount --pid --fork --kill-child --mount-proc".split()
        variables = {name: value for name, value in os.environ.items() if not name.startswith("ESCAPEMENT_")}
        with tempfile.TemporaryDirectory() as scratch:
            variables[INSIDE] = options.keep or f"{scratch}/cluster"
            sys.exit(subprocess.run([*namespaces, sys.executable, "-B", *sys.argv], env=variables).returncode)

    print(f"seed {options.seed}", file=sys.stderr)
    directory = os.environ[INSIDE]
    os.environ["ESCAPEMENT_CLI_CONFIG"] = f"{directory}/contexts.json"
    shell("mount -t tmpfs run /run; ip link add hub up type bridge; ip address add 10.9.0.254/24 dev hub")
    cluster = Cluster(options.binary)
    cluster.command("cluster", "init", *map(address, cluster.nodes), "--to", directory)
    with chdir(directory):
        reports = measure(cluster, options)

    print(*map(json.dumps, reports), sep="\n")
    if any(report["lost"] or not report["ledger_matches"] for report in reports):
        sys.exit("an occurrence was lost, or the ledger differs from the effects")


if __name__ == "__main__":
    main()
