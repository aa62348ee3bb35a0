#!/usr/bin/env python3
"""Checks that the tasks of a release keep their values: the manual's examples, and generated variants.

The release stores every definition that it accepts. This program then opens the same data. Saving the printed form of a
task must either change nothing, or be refused as invalid.
"""

import argparse
import copy
import http.client
import json
import os
import random
import re
import socket
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import chdir, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml

Json = Any
Place = tuple[str | int, ...]

ROOT = Path(__file__).resolve().parents[2]
TASKS = "/api/scheduled-tasks/"
START_SECONDS_MAX = 120
WORK_FIELDS = {"action", "script", "shell", "steps", "call"}
# A document with one of these is not a task that the API reads.
FILE_FIELDS = {"vars", "notifications", "alerts", "hooks", "grants", "apiVersion"}
ODD_VALUES: list[Json] = [None, True, -1, 1, "3", "", "x", "2GB", [], {}, ["x"], "{{run.id}}", "{{ nothing }}"]


class Loader(yaml.SafeLoader):
    """Reads dates, and `on` and `off`, as text, as YAML 1.2 does."""

    yaml_implicit_resolvers = {
        first: [(tag, pattern) for tag, pattern in resolvers if not tag.endswith("timestamp")]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
        if first not in set("oOyYN")
    }


def example_files() -> list[str]:
    pages = [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))]
    files = [text for page in pages for text in re.findall(r"^```yaml\n(.*?)^```", page.read_text(), re.M | re.S)]
    files += [path.read_text() for path in sorted(ROOT.glob("examples/*/*.yaml"))]
    files += re.split(r"^# (?:in)?valid: .*\n", (ROOT / "tests/task_schema/corpus.yaml").read_text(), flags=re.M)[1:]
    return [*files, (ROOT / "crates/cli/src/tasks/demo.yaml").read_text()]


def tasks_in(text: str) -> Iterator[Json]:
    with suppress(yaml.YAMLError):
        for document in yaml.load_all(text, Loader):
            listed = document.get("tasks", [document]) if isinstance(document, dict) else document
            for task in listed if isinstance(listed, list) else []:
                if isinstance(task, dict) and not FILE_FIELDS & task.keys():
                    # Many examples show only the fields of their topic.
                    yield task if WORK_FIELDS & task.keys() else {**task, "script": "true"}


def places(value: Json, above: Place = ()) -> Iterator[tuple[Place, Json]]:
    members = value.items() if isinstance(value, dict) else enumerate(value) if isinstance(value, list) else []
    for key, member in members:
        yield (*above, key), member
        yield from places(member, (*above, key))


def variants(examples: list[Json], count: int, rng: random.Random) -> Iterator[Json]:
    """Most changes take a value from the same field of another example, so many variants are valid."""
    values: dict[str | int, list[Json]] = defaultdict(list)
    for example in examples:
        for place, value in places(example):
            values[place[-1]].append(value)

    for _ in range(count):
        task = copy.deepcopy(rng.choice(examples))
        for _ in range(rng.randint(1, 2)):
            *above, key = rng.choice([place for place, _ in places(task)] or [("script",)])
            parent = task
            for step in above:
                parent = parent[step]

            match rng.choices(["swap", "add", "drop", "spoil", "misspell"], [4, 4, 2, 2, 1])[0]:
                case "swap":
                    parent[key] = copy.deepcopy(rng.choice(values[key] or ODD_VALUES))
                case "add":
                    field, value = rng.choice(list(rng.choice(examples).items()))
                    task[field] = copy.deepcopy(value)
                case "drop" if parent:
                    del parent[key]
                case "misspell" if isinstance(key, str) and key in parent:
                    parent[key + "s"] = parent.pop(key)
                case _:
                    parent[key] = copy.deepcopy(rng.choice(ODD_VALUES))
        yield task


class Node:
    """One node, whose files are in the working directory."""

    def __init__(self, binary: str) -> None:
        with socket.create_server(("127.0.0.1", 0)) as api, socket.create_server(("127.0.0.1", 0)) as peer:
            self.port: int = api.getsockname()[1]
            peer_port = peer.getsockname()[1]
        Path("cluster.toml").write_text(
            '[cluster]\nname = "definitions"\n[security]\njwt_key_file = "jwt.key"\n'
            '[storage]\nmaster_key_file = "master.key"\n[limits]\nrequests_per_second = 100000\n'
            '[execution]\nprocess_allow = ["/bin/sh", "/bin/bash", "/usr/bin/bash", "/bin/true"]\n'
            f'[[node]]\nid = 1\napi = "127.0.0.1:{self.port}"\npeer = "127.0.0.1:{peer_port}"\ndata = "data"\n'
        )
        for key in ("jwt.key", "master.key"):
            Path(key).write_text(os.urandom(32).hex())
        mint = "token mint --key-file jwt.key --subject root --tenant acme --role admin --role cluster-admin"
        self.token = subprocess.check_output([binary, *mint.split()], text=True).strip()

    def request(self, method: str, path: str, body: Json = None) -> tuple[int, Json]:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")

    def is_ready(self) -> bool:
        with suppress(OSError):
            return self.request("GET", TASKS)[0] == http.HTTPStatus.OK
        return False

    @contextmanager
    def running(self, binary: str) -> Iterator[None]:
        command = [binary, "server", "--config", "cluster.toml", "--node", "1"]
        with open("node.log", "ab") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
            try:
                deadline = time.monotonic() + START_SECONDS_MAX
                while not self.is_ready():
                    if process.poll() is not None or time.monotonic() > deadline:
                        sys.exit(f"the node does not start:\n{Path('node.log').read_text()[-2000:]}")
                    time.sleep(0.2)
                yield
            finally:
                process.terminate()


def named(tasks: list[Json]) -> dict[str, Json]:
    """The first task with a name keeps it, so that others can refer to it. All are paused, so that none runs."""
    by_name: dict[str, Json] = {}
    for number, task in enumerate(tasks):
        name = str(task.get("name"))
        if name in by_name or not re.fullmatch(r"[a-z][a-z0-9-]*", name):
            name = f"task-{number}"
        by_name[name] = {**task, "name": name, "state": "paused"}
    return by_name


def accepted_by(released: str, examples: list[Json]) -> list[Json]:
    """Many examples need a pool or a calendar. Their variants would all be rejected for that, and compare little."""
    with tempfile.TemporaryDirectory() as scratch, chdir(scratch):
        node = Node(released)
        with node.running(released):
            tasks = named(examples).items()
            statuses = [node.request("PUT", f"{TASKS}by-name/{name}", task)[0] for name, task in tasks]
    return [example for example, status in zip(examples, statuses, strict=True) if status < 400]


def keeps_values(plan: Json, printed: Json) -> bool:
    """The release stored no limit of failures for a `batch`. It is printed as one that is never reached."""
    has_batch = (printed.get("hosts") or {}).get("batch") is not None
    has_same_fields = all(printed.get(field) == value for field, value in plan["task"].items())
    return plan["change"] == "none" or (has_batch and has_same_fields)


def compare_definitions(released: str, binary: str, tasks: dict[str, Json]) -> list[str]:
    node = Node(released)
    with node.running(released):
        results = {name: node.request("PUT", f"{TASKS}by-name/{name}", task) for name, task in tasks.items()}
    stored = {name: body["id"] for name, (status, body) in results.items() if status < 400}

    differences = []
    refused = 0
    with node.running(binary):
        for name, task_id in stored.items():
            printed = node.request("GET", TASKS + task_id)[1]
            status, plan = node.request("POST", f"{TASKS}by-name/{name}/plan", printed)
            if status == http.HTTPStatus.UNPROCESSABLE_ENTITY:
                refused += 1
            elif status != http.HTTPStatus.OK or not keeps_values(plan, printed):
                differences.append(f"{json.dumps(tasks[name])}\n  saving it again changes it: {json.dumps(plan)[:600]}")
    print(f"the release stores {len(stored)} of {len(tasks)} definitions, and this program refuses to save {refused}")
    if len(stored) - refused < len(tasks) / 4:
        differences.append("too few definitions are valid for a comparison")
    return differences


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=os.path.abspath)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--variants", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args()
    print(f"seed {options.seed}")

    os.umask(0o077)
    examples = [task for text in example_files() for task in tasks_in(text)]
    valid = accepted_by(options.released, examples)
    tasks = named([*examples, *variants(valid, options.variants, random.Random(options.seed))])

    with tempfile.TemporaryDirectory() as scratch, chdir(scratch):
        differences = compare_definitions(options.released, options.binary, tasks)

    print(*differences, sep="\n\n")
    print(f"{len(tasks)} definitions: {len(differences)} differences")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
