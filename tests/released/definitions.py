#!/usr/bin/env python3
"""Compares how a release and this program compile task definitions: the manual's examples, and generated variants.

The release stores every definition that it accepts. This program then opens the same data, and must find that
neither the definition nor its printed form would change the stored task without a warning. For a definition that both
reject, it must report the release's code and pointers. A file that passes the release's `check` must pass this one's.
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
from concurrent.futures import ThreadPoolExecutor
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
# Patterns for the JSON of each field.
NEW_SPELLINGS = {"retry": r'1|"\d+"', "memory": r'"\d+[kMGT]B"', "call": r'".*"', "required": "true|false"}
NEW_FIELDS = re.compile(
    r"`(business_days|day_starts_at)` is not a field of a trigger of type (cron|rrule)"
    r"|`(timezone|by)` is not a field of a trigger of type after"
    r"|`(wait|poll)` is not a field of a step"
    r"|`(uses|with|path|image)` is not a field of a task"
    r"|`(uses|with|path)` is not a field of a step"
    r"|`(base_url|ssh_key|known_hosts|lfs|submodules)` is not a field of"
    r"|`\{\{run\.id\}\}`: only actions have the values of the run"
    r'|unknown keyword `secret`|expected one of "array", "boolean"'
    r"|`[^`]*`: a run has no value `(previous_)?business_date`"
)
# The release rejects the examples that match, and most of their variants.
NEW_IN_JSON = re.compile(
    r'"(business_days|day_starts_at|by|wait|poll|uses|path|base_url|secret)":|"type": "file"'
    r"|run\.(previous_)?business_date"
)
# The release does not know that a new field stands in for another, or for a part of it.
REPLACED_FIELDS = {"wait": "action", "uses": "action", "base_url": "url"}
# A definition may change only with this warning: the release took `{{run.date}}` in a default for text.
ACTIVATION = "is text in the stored version"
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
    examples = [example for example in examples if not NEW_IN_JSON.search(json.dumps(example))]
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


def pointers(problem: Json) -> set[str]:
    return {error["pointer"] for error in problem.get("errors", [])}


def is_new_spelling(task: Json, pointer: str) -> bool:
    """Whether a field has a value that only the release rejects."""
    value = {"".join(f"/{step}" for step in place): value for place, value in places(task)}.get(pointer)
    pattern = NEW_SPELLINGS.get(pointer.rpartition("/")[2])
    return pattern is not None and re.fullmatch(pattern, json.dumps(value)) is not None


def is_new_field(error: Json) -> bool:
    """Whether the release rejects a field only because it was added later."""
    return NEW_FIELDS.match(error["detail"]) is not None


def compare_stored(node: Node, task: Json, stored: Json) -> Iterator[str]:
    printed = node.request("GET", TASKS + stored["id"])[1]
    for form, document in (("the definition", task), ("its printed form", printed)):
        status, plan = node.request("POST", f"{TASKS}by-name/{task['name']}/plan", document)
        if status != http.HTTPStatus.OK or plan["change"] != "none" and ACTIVATION not in str(plan.get("warnings")):
            yield f"{form} would change the stored task: {json.dumps(plan)[:600]}"


def compare_rejected(node: Node, task: Json, released: Json) -> Iterator[str]:
    status, problem = node.request("POST", f"{TASKS}by-name/{task['name']}/plan", task)
    known = {error["pointer"] for error in released.get("errors", []) if not is_new_field(error)}
    for owner, _, field in [pointer.rpartition("/") for pointer in pointers(released) - known]:
        known.discard(f"{owner}/{REPLACED_FIELDS.get(field, field)}")
    expected = {pointer for pointer in known if not is_new_spelling(task, pointer)}
    is_accepted = status < 400 and pointers(released) and not expected
    if not is_accepted and (problem.get("code") != released["code"] or not expected <= pointers(problem)):
        yield f"the release reports {json.dumps(released)}\n  this program reports {json.dumps(problem)}"


def accepted_by(released: str, examples: list[Json]) -> list[Json]:
    """Many examples need a pool or a calendar. Their variants would all be rejected for that, and compare little."""
    with tempfile.TemporaryDirectory() as scratch, chdir(scratch):
        node = Node(released)
        with node.running(released):
            tasks = named(examples).items()
            statuses = [node.request("PUT", f"{TASKS}by-name/{name}", task)[0] for name, task in tasks]
    return [example for example, status in zip(examples, statuses, strict=True) if status < 400]


def compare_definitions(released: str, binary: str, tasks: dict[str, Json]) -> list[str]:
    node = Node(released)
    with node.running(released):
        results = {name: node.request("PUT", f"{TASKS}by-name/{name}", task) for name, task in tasks.items()}
        # A task that failed for a missing predecessor is judged again, now that the stored tasks are final.
        stored = {name: body for name, (status, body) in results.items() if status < 400}
        plans = {
            name: node.request("POST", f"{TASKS}by-name/{name}/plan", task)
            for name, task in tasks.items()
            if name not in stored
        }
        rejected = {name: body for name, (status, body) in plans.items() if status >= 400}

    differences = []
    with node.running(binary):
        for name, body in [*stored.items(), *rejected.items()]:
            compare = compare_stored if name in stored else compare_rejected
            differences += [f"{json.dumps(tasks[name])}\n  {text}" for text in compare(node, tasks[name], body)]
    print(f"the release stores {len(stored)} definitions, and rejects {len(rejected)}")
    if len(stored) < len(tasks) / 4:
        differences.append("too few definitions are valid for a comparison")
    return differences


def compare_checks(released: str, binary: str, number: int, text: str) -> list[str]:
    file = Path(f"{number}.yaml")
    file.write_text(text)
    for flags in (["--strict"], []):
        if subprocess.run([released, "check", *flags, file], capture_output=True).returncode == 0:
            result = subprocess.run([binary, "check", *flags, file], capture_output=True, text=True)
            return [f"{text}  no longer passes `check` with {flags}: {result.stderr}"] if result.returncode else []
    return []


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released", type=os.path.abspath)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--variants", type=int, default=2000)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    options = parser.parse_args()
    print(f"seed {options.seed}")

    os.umask(0o077)
    files = example_files()
    examples = [task for text in files for task in tasks_in(text)]
    valid = accepted_by(options.released, examples)
    tasks = named([*examples, *variants(valid, options.variants, random.Random(options.seed))])
    # Each start of the command line takes time, so it gets a sample of the variants.
    files += [json.dumps(task) for task in list(tasks.values())[len(examples) :: 10]]

    with tempfile.TemporaryDirectory() as scratch, chdir(scratch), ThreadPoolExecutor(2) as pool:
        differences = compare_definitions(options.released, options.binary, tasks)
        checks = pool.map(lambda file: compare_checks(options.released, options.binary, *file), enumerate(files))
        differences += [difference for found in checks for difference in found]

    print(*differences, sep="\n\n")
    print(f"{len(tasks)} definitions and {len(files)} files: {len(differences)} differences")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
