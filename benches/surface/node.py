"""Starts nodes and other processes of the binary, and sends requests to a node."""

import http.client
import itertools
import json
import os
import secrets
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

WAIT_SECONDS_MAX = 120
IDLE_SECONDS = 0.03
PORT_COUNT = 100
TENANT = "acme"
CONFIG = """
cluster = {{name = "{name}"}}
security = {{jwt_key_file = "{keys}/jwt.key"}}
storage = {{master_key_file = "{keys}/master.key", scrub = false}}
[execution]
process_allow = ["/bin/bash", "/usr/bin/bash"]
sandbox = false
egress_allow = ["127.0.0.1/32"]
keep_executions = "90d"
keep_output = "90d"
keep_artifacts = "90d"
"""
MEMBER = """
[[node]]
id = {id}
api = "{api}"
public_url = "http://{api}"
peer = "{peer}"
data = "{data}"
"""


class Failure(Exception):
    """A request or a command did not succeed."""


def wait(condition: Callable[[], object], what: str, seconds: float = WAIT_SECONDS_MAX) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s for {what}")
        time.sleep(0.005)


def free_addresses(first_port: int | None) -> Iterator[str]:
    """Yields free loopback addresses: any, or those of the hundred ports from `first_port`."""
    for port in itertools.cycle(range(first_port, first_port + PORT_COUNT) if first_port else [0]):
        try:
            with socket.create_server(("127.0.0.1", port)) as probe:
                address = f"127.0.0.1:{probe.getsockname()[1]}"
        except OSError:
            continue
        yield address


@dataclass
class Member:
    """A `[[node]]` of a configuration."""

    id: int
    api: str
    peer: str
    data: Path


@dataclass
class Node:
    member: Member
    process: subprocess.Popen[bytes]
    token: str

    def call(self, method: str, path: str, body: object = None) -> Any:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        with closing(http.client.HTTPConnection(self.member.api, timeout=WAIT_SECONDS_MAX)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            content = response.read()
        if response.status >= http.HTTPStatus.BAD_REQUEST:
            raise Failure(f"{method} {path} returned {response.status}: {content[:600]!r}")
        return json.loads(content) if "json" in response.headers.get("Content-Type", "") else content

    def responds(self, path: str) -> bool:
        if self.process.poll() is not None:
            raise Failure(f"the node exited:\n{self.member.data.with_suffix('.log').read_text()[-2000:]}")
        try:
            self.call("GET", path)
        except (OSError, Failure):
            return False
        return True

    def wait_until_idle(self) -> None:
        def ticks() -> list[str]:
            return Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]

        def is_idle() -> bool:
            before = ticks()
            time.sleep(IDLE_SECONDS)
            return ticks() == before

        wait(is_idle, "an idle node")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()


@dataclass
class Launcher:
    binary: Path
    keys: Path
    addresses: Iterator[str]

    def write_keys(self) -> None:
        self.keys.mkdir(parents=True, exist_ok=True)
        for key in (self.keys / f"{name}.key" for name in ("jwt", "master", "link")):
            if not key.exists():
                key.touch(0o600)
                key.write_text(secrets.token_hex(32))

    def member(self, data: Path, id: int = 1) -> Member:
        return Member(id, next(self.addresses), next(self.addresses), data)

    def configure(self, members: list[Member], name: str = "east", sections: str = "") -> Path:
        """Writes the configuration of the last member beside its data directory."""
        nodes = (MEMBER.format_map(vars(member)) for member in members)
        path = members[-1].data.with_suffix(".toml")
        path.write_text(CONFIG.format(name=name, keys=self.keys) + sections + "".join(nodes))
        return path

    def mint(self, environment: dict[str, str] | None = None) -> str:
        options = f"--subject ada --tenant {TENANT} --role admin --role cluster-admin --ttl 12h".split()
        command = [str(self.binary), "token", "mint", "--key-file", str(self.keys / "jwt.key"), *options]
        return subprocess.check_output(command, text=True, env=os.environ | (environment or {})).strip()

    def start(self, stack: ExitStack, member: Member, *options: str, environment: dict[str, str] | None = None) -> Node:
        """Starts a configured member, which is killed when the stack closes."""
        config = member.data.with_suffix(".toml")
        command = [str(self.binary), "server", "--config", str(config), "--node", str(member.id), *options]
        with member.data.with_suffix(".log").open("wb") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, env=os.environ | (environment or {}))
        stack.enter_context(process)
        stack.callback(process.kill)

        node = Node(member, process, self.mint(environment))
        wait(lambda: node.responds("/healthz" if "--join" in options else "/readyz"), "the node to start")
        return node

    def start_alone(self, stack: ExitStack, data: Path, environment: dict[str, str] | None = None) -> Node:
        member = self.member(data)
        self.configure([member])
        return self.start(stack, member, environment=environment)
