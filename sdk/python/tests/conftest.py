"""One three-node cluster for all tests, worker processes, and a scripted HTTP server."""

import json
import os
import queue
import subprocess
import sys
import threading
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

import nodes
from escapement import ApiError, App, Client
from waiting import until


def pytest_collection_modifyitems(items):
    # It leaves the cluster with two nodes.
    items.sort(key=lambda item: item.path.name == "test_failover.py")


def accepts_timer_tasks():
    """A new cluster adopts its storage format shortly after it becomes ready."""
    app = App("ready")
    app.task(name="probe")(lambda ctx: None)
    try:
        return app.sync()
    except ApiError as error:
        print(error)
        return False


@pytest.fixture(scope="session")
def cluster():
    with nodes.start(os.environ["ESCAPEMENT_BINARY"], 3) as cluster, pytest.MonkeyPatch.context() as patch:
        patch.setenv("ESCAPEMENT_ADDRESS", ",".join(cluster.addresses))
        patch.setenv("ESCAPEMENT_TOKEN", cluster.token)
        until(accepts_timer_tasks)
        yield cluster


@pytest.fixture(scope="session")
def client(cluster):
    with Client() as client:
        yield client


@pytest.fixture(scope="module")
def python(cluster):
    """Runs code in a process of its own."""
    tests = Path(__file__).parent
    path = os.pathsep.join([str(tests), str(tests.parent / "examples")])
    with ExitStack() as stack:

        def start(code, cwd=None, **variables):
            process = subprocess.Popen(
                [sys.executable, "-c", code],
                cwd=cwd,
                env={**os.environ, "PYTHONPATH": path, **variables},
                stdout=subprocess.DEVNULL,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            return process

        yield start


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.requests.put((self.headers, self.rfile.read(int(self.headers["Content-Length"] or 0))))
        # A response is a status, a body and the names of headers. None closes the connection without one.
        if response := self.server.responses.pop(0) if self.server.responses else (200, {}):
            self.send_response(response[0])
            for name in response[2:]:
                self.send_header(name, "x")
            self.end_headers()
            self.wfile.write(json.dumps(response[1]).encode())

    do_GET = do_POST


@pytest.fixture
def server():
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.requests, server.responses = f"http://127.0.0.1:{server.server_port}", queue.Queue(), []
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        yield server
        server.shutdown()
