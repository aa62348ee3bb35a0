"""Starts a temporary cluster on free loopback ports, for the generator and the tests."""

import secrets
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

START_SECONDS_MAX = 60
START_TRIES = 3
CONFIG = """
cluster = {name = "sdk"}
raft = {heartbeat = "150ms", election = ["1s", "2s"]}
security = {jwt_key_file = "jwt.key"}
storage = {master_key_file = "master.key"}
execution = {egress_allow = ["127.0.0.1/32"]}
"""


@dataclass
class Cluster:
    addresses: list[str]
    processes: list[subprocess.Popen[bytes]]
    token: str


def fetch(url: str) -> bytes:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as response:
        return bytes(response.read())


def free_addresses(count: int) -> list[str]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def becomes_ready(cluster: Cluster) -> bool:
    deadline = time.monotonic() + START_SECONDS_MAX
    while time.monotonic() < deadline and all(process.poll() is None for process in cluster.processes):
        try:
            return all(fetch(f"{address}/readyz") for address in cluster.addresses)
        except OSError:
            time.sleep(0.1)
    return False


@contextmanager
def start(binary: str, size: int) -> Iterator[Cluster]:
    program = Path(binary).resolve()
    # Another process can take a port before its node binds it.
    for _ in range(START_TRIES):
        with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
            for name in ("jwt.key", "master.key"):
                Path(directory, name).touch(0o600)
                Path(directory, name).write_text(secrets.token_hex(32))
            mint = "token mint --key-file jwt.key --subject ada --tenant acme --role admin --role cluster-admin"
            token = subprocess.check_output([program, *mint.split()], cwd=directory, text=True).strip()
            free = free_addresses(2 * size)
            nodes = (
                f'[[node]]\nid = {n + 1}\napi = "{free[n]}"\npeer = "{free[size + n]}"\ndata = "{n + 1}"\n'
                for n in range(size)
            )
            Path(directory, "cluster.toml").write_text(CONFIG + "".join(nodes))
            log = stack.enter_context(Path(directory, "log").open("ab"))
            cluster = Cluster([f"http://{address}" for address in free[:size]], [], token)
            for n in range(size):
                command = [str(program), "server", "--config", "cluster.toml", "--node", str(n + 1)]
                process = stack.enter_context(subprocess.Popen(command, cwd=directory, stdout=log, stderr=log))
                stack.callback(process.kill)
                cluster.processes.append(process)
            if becomes_ready(cluster):
                yield cluster
                return
            output = Path(directory, "log").read_text()
    raise RuntimeError(f"the cluster did not start:\n{output}")
