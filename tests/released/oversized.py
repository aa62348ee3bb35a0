#!/usr/bin/env python3
"""Opens a data directory and a backup that 0.3.0 wrote, and could not read: one part exceeds 256 MiB.

    oversized.py check BINARY     starts a node on each, and repeats the recorded requests
    oversized.py record BINARY    has BINARY, a release, write them, and checks that it reads neither

Long rejections fill the deduplication window, because they compress far better than 600,000 starts.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import Request, urlopen

RECORDING = Path(__file__).resolve().parent / "0.3.0" / "oversized.txz"
MODE, BINARY = sys.argv[1], os.path.abspath(sys.argv[2])
NODE = ["--config", "cluster.toml", "--node", "1"]
REJECTIONS = 4_600
JOBS = 20


def run(*arguments):
    return subprocess.run([BINARY, *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def configure(data):
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        api, peer = (f"127.0.0.1:{it.getsockname()[1]}" for it in (one, other))
    Path("cluster.toml").write_text(
        '[cluster]\nname = "busy"\n[security]\njwt_key_file = "jwt.key"\n[limits]\nrequests_per_second = 100000\n'
        # The only snapshot is taken shortly before the last rejection.
        "[raft]\nsnapshot_bytes = 136000000\n"
        f'[[node]]\nid = 1\napi = "{api}"\npeer = "{peer}"\ndata = "{data}"\n'
    )
    Path("jwt.key").write_text(os.urandom(32).hex())
    roles = ["--role", "admin", "--role", "cluster-admin"]
    token = run("token", "mint", "--key-file", "jwt.key", "--subject", "root", "--tenant", "acme", *roles)
    os.environ.update(ESCAPEMENT_ADDRESS=f"http://{api}", ESCAPEMENT_TOKEN=token)


def send(path, body, key, method="POST"):
    token = os.environ["ESCAPEMENT_TOKEN"]
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json", "Idempotency-Key": key}
    data = None if body is None else json.dumps(body).encode()
    try:
        return json.load(urlopen(Request(os.environ["ESCAPEMENT_ADDRESS"] + path, data, headers, method=method)))
    except HTTPError as error:
        return json.load(error)


@contextlib.contextmanager
def node(stop):
    with subprocess.Popen([BINARY, "server", *NODE]) as process:
        try:
            deadline = time.monotonic() + 300
            while True:
                assert process.poll() is None and time.monotonic() < deadline, "the node does not start"
                with contextlib.suppress(OSError):
                    urlopen(os.environ["ESCAPEMENT_ADDRESS"] + "/readyz", timeout=10)
                    break
                time.sleep(0.2)
            yield
        finally:
            stop(process)


def start_jobs():
    """Returns the path for starts, and the executions. They are the same for as long as their keys are remembered."""
    task = {"name": "job", "trigger": {"type": "manual"}, "overlap": "allow", "action": {"type": "queue", "queue": "q"}}
    path = f"/api/scheduled-tasks/{send('/api/scheduled-tasks/', task, 'task')['id']}/run"
    return [path, [send(path, {}, f"job-{number}")["id"] for number in range(JOBS)]]


def record():
    configure("data")
    with node(subprocess.Popen.terminate):
        path, jobs = start_jobs()
        with ThreadPoolExecutor(32) as pool:
            unknown = "/api/calendars/" + "x" * 30_000
            responses = pool.map(lambda key: send(unknown, None, str(key), "DELETE"), range(REJECTIONS))
            assert all(response["status"] == 404 for response in responses)
        run("backup", "create", "backup")
    Path("jobs.json").write_text(json.dumps([path, jobs]))
    with tarfile.open(RECORDING, "w:xz", preset=2) as archive:
        for name in ("data", "backup", "jobs.json"):
            archive.add(name)

    for command in (["server", *NODE], ["backup", "verify", "backup"]):
        failed = subprocess.run([BINARY, *command], capture_output=True, text=True, timeout=40)
        assert "a part of the snapshot claims" in failed.stdout + failed.stderr, failed


def check():
    with tarfile.open(RECORDING) as archive:
        archive.extractall()
    for data in ("data", "restored"):
        configure(data)
        if data == "restored":
            run("backup", "restore", "backup", *NODE)
        with node(subprocess.Popen.kill):
            assert start_jobs() == json.loads(Path("jobs.json").read_text()), f"{data}: the keys are forgotten"
    print("2 passed, 0 failed")


with tempfile.TemporaryDirectory() as scratch:
    os.umask(0o077)
    os.chdir(scratch)
    {"check": check, "record": record}[MODE]()
