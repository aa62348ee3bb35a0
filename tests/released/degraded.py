#!/usr/bin/env python3
"""Opens every recording in the two ways that `released.py` does not: with one member dead, and from a backup.

    degraded.py BINARY [RELEASE]

A node serves only in the format of the last release or a newer one, so both ways must adopt that without help.
Without a majority it cannot, and must say so.
Needs Python 3 and libfaketime.
"""
import json
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# The modules beside this file must leave no cache in the work tree.
sys.dont_write_bytecode = True
import released  # noqa: E402
from node_api import NOOP, Api, Json, create_task, wait_for  # noqa: E402

# `released` has no type annotations.
recordings: Any = released
CODEC = (recordings.HERE.parents[1] / "crates/base/src/codec.rs").read_text()
FORMATS = {name: int(number) for name, number in re.findall(r"pub const (\w+): u8 = (\d+);", CODEC)}


def require(holds: bool, problem: str) -> None:
    if not holds:
        raise SystemExit(problem)


def run(nodes: Any, *arguments: str) -> str:
    command = [nodes.binary, *arguments]
    ended = subprocess.run(command, cwd=nodes.place, env=nodes.environment, capture_output=True, text=True)
    require(ended.returncode == 0, f"{' '.join(arguments[:2])}: {ended.stderr}")
    return ended.stdout.strip()


def newest_format(page: Json) -> int:
    adoptions = [event for event in page["items"] if event["type"] == "FormatAdopted"]
    return max((int(event["data"]["version"]) for event in adoptions), default=0)


def recorded_format(was: Json) -> int:
    """The newest format of which a recording has data. Until the next format, it is newer than `LAST_RELEASED`."""
    return max((int(kind.removeprefix("format ")) for kind in was if kind.startswith("format ")), default=0)


def await_format(api: Api, version: int) -> None:
    events = "/api/audit/events?tenant=%24cluster&limit=1000"
    wait_for(api, events, lambda page: newest_format(page) == version)


def check_serves_and_fires(api: Api, was: Json) -> None:
    now = {
        "task": {task["id"]: task for task in api.all("/api/scheduled-tasks/")},
        "event": {str(event["seq"]): event for event in api.all("/api/audit/events")},
    }
    for task in was["task"].values():
        # The end of a calendar's hold moves with the date.
        task.pop("hold", None)
    lost = [line for kind in now for line in recordings.differences(was[kind], now[kind], kind)]
    require(not lost, "\n".join(lost[:20]))

    beat = create_task(api, "beat", trigger={"type": "interval", "every": "1s"}, action=NOOP)
    successes = f"/api/executions/?task_id={beat.rpartition('/')[2]}&status=succeeded"
    wait_for(api, successes, lambda page: page["items"])


def with_dead_member(nodes: Any, was: Json, dead: int) -> None:
    def start(node: int) -> None:
        nodes.start(recordings.API[node - 1], "server", "--config", "cluster.toml", "--node", str(node))

    recordings.configure_cluster(nodes)
    living = [node for node in (1, 2, 3) if node != dead]
    for node in living:
        start(node)
    nodes.ready()

    token = recordings.mint_token(nodes)
    api = Api(recordings.API[living[0] - 1], token)
    check_serves_and_fires(api, was)
    # The dead member may return with the last release, so nothing newer is adopted.
    await_format(api, max(FORMATS["LAST_RELEASED"], recorded_format(was)))

    start(dead)
    nodes.ready()
    await_format(Api(recordings.API[dead - 1], token), FORMATS["VERSION"])


def without_majority(nodes: Any, _: Json, node: int) -> None:
    recordings.configure_cluster(nodes)
    nodes.start(recordings.API[node - 1], "server", "--config", "cluster.toml", "--node", str(node))
    api = Api(recordings.API[node - 1], recordings.mint_token(nodes))

    deadline = time.monotonic() + 60
    while "is listening" not in (nodes.place / f"log-{api.port}").read_text():
        require(time.monotonic() < deadline, "the node does not start")
        time.sleep(0.05)

    reason = "a format from before the last release"
    for path in ("/readyz", "/api/scheduled-tasks/?consistency=local"):
        problem = api.ask("GET", path, wanted=[503])
        require(problem["code"] == "not_ready" and reason in problem["detail"], f"{path}: {problem}")
    warnings = api.ask("GET", "/api/cluster/status")["warnings"]
    require(any(reason in warning for warning in warnings), f"the status has only {warnings}")
    require(recordings.status_of(api.port, "/assets/style.css") == 200, "the page of the refusal has no style")


def after_restore(nodes: Any, was: Json, data: str) -> None:
    keys = []
    if (nodes.place / recordings.FAKE_KEYS).exists():
        recordings.write_fake_keys(nodes.place / "keys")
        keys = ["--master-key-file", "keys/master.key"]
    elif (nodes.place / data / "master.key").exists():
        keys = ["--master-key-file", f"{data}/master.key"]
    # No node has opened the directory, so the backup has the format of its release.
    run(nodes, "backup", "create", "backup", "--data", data, *keys)
    run(nodes, "backup", "restore", "backup", "--data", "restored", *keys)

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    nodes.start(port, "dev", "--listen", f"127.0.0.1:{port}", "--data", "restored")
    nodes.ready()

    api = Api(port, (nodes.place / "restored/admin.token").read_text().strip())
    check_serves_and_fires(api, was)
    await_format(api, FORMATS["VERSION"])


def check(binary: str, archive: Path, how: str, scenario: Callable[..., None], argument: object) -> bool:
    what = f"{archive.parent.name}, {archive.name.removesuffix('.tar.xz')}, {how}"
    with tempfile.TemporaryDirectory() as scratch, recordings.Nodes(binary, Path(scratch)) as nodes:
        with tarfile.open(archive) as packed:
            packed.extractall(scratch)
        was = json.loads((nodes.place / "answers.json").read_text())
        nodes.environment |= recordings.clock_after(was["event"])
        try:
            scenario(nodes, was, argument)
        except SystemExit as problem:
            print(f"{what}: {problem}", flush=True)
            return False
    print(f"{what}: passed", flush=True)
    return True


def main(binary: str, release: str = "*") -> bool:
    results = [check(binary, recordings.HERE / "0.4.0/three-nodes.tar.xz", "alone", without_majority, 1)]
    for number, archive in enumerate(sorted(recordings.HERE.glob(f"{release}/three-nodes.tar.xz"))):
        dead = number % 3 + 1
        results.append(check(binary, archive, f"without node {dead}", with_dead_member, dead))
        results.append(check(binary, archive.with_name("one-node.tar.xz"), "restored", after_restore, "data"))
        results.append(check(binary, archive, "restored", after_restore, "data/2"))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return bool(results) and all(results)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    sys.exit(not main(*sys.argv[1:]))
