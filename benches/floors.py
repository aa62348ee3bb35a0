#!/usr/bin/env python3
"""Measures work that leaves a node, beside the cheapest way to do the same work without a scheduler.

calls     Timers that are due at once each call a Node.js server. The floor is wrk against the same server.
programs  Timers that are due at once each run /usr/bin/true. The floor is `xargs -P4`.

Needs Node.js and wrk. Prints one JSON object. CPU time is that of the whole machine, so it must be otherwise idle.
"""

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

TARGET = """
let calls = 0;
require('http').createServer((request, response) => {
  if (request.url === '/count') return response.end(String(calls));
  calls++;
  request.resume();
  response.end('{}');
}).listen(+process.argv[1], '127.0.0.1');
"""
PROGRAM = "/usr/bin/true"
TIMERS_PER_REQUEST = 5_000
SETS_PER_SECOND_MIN = 20_000
WAIT_SECONDS_MAX = 900


def request(url: str, body: object = None, token: str = "") -> Any:
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, headers), timeout=120) as response:
        return json.load(response)


def wait(condition: Callable[[], bool], interval_seconds: float = 0.1) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"the work did not end within {WAIT_SECONDS_MAX} s")
        time.sleep(interval_seconds)


@contextmanager
def server_process(command: Callable[[int], list[str]], ready_path: str, port: int = 0) -> Iterator[tuple[int, str]]:
    """Runs a server on a port, by default a free one, and yields its process id and its URL."""
    with socket.create_server(("127.0.0.1", port)) as probe:
        port = probe.getsockname()[1]
    url = f"http://127.0.0.1:{port}"

    def is_ready() -> bool:
        if process.poll() is not None:
            sys.exit(f"{command(port)[0]} exited with {process.returncode}")
        try:
            urllib.request.urlopen(url + ready_path, timeout=5).close()
        except OSError:
            return False
        return True

    with subprocess.Popen(command(port), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            wait(is_ready)
            yield process.pid, url
        finally:
            process.kill()


@contextmanager
def server(command: Callable[[int], list[str]], ready_path: str, port: int = 0) -> Iterator[str]:
    """As `server_process`, but yields only the URL."""
    with server_process(command, ready_path, port) as (_, url):
        yield url


def busy_seconds() -> float:
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def measure(work: Callable[[], int]) -> dict[str, float]:
    """Times a function that returns how many things it did."""
    started, busy_before = time.monotonic(), busy_seconds()
    count = work()
    seconds, busy = time.monotonic() - started, busy_seconds() - busy_before
    return {
        "per_second": round(count / seconds),
        "cpu_us_each": round(busy / count * 1e6),
        "busy_cores": round(busy / seconds, 2),
    }


def run_timers(binary: str, action: dict[str, object], count: int) -> dict[str, float]:
    """Measures from the time at which the timers are due until all have succeeded."""
    with (
        tempfile.TemporaryDirectory() as data,
        server(lambda port: [binary, "dev", "--listen", f"127.0.0.1:{port}", "--data", data], "/readyz") as url,
    ):
        wait(Path(data, "admin.token").exists)
        token = Path(data, "admin.token").read_text().strip()
        parameters = {"order": {"type": "integer"}}
        task = {"name": "remind", "trigger": {"type": "timer"}, "parameters": parameters, "action": action}
        request(f"{url}/api/scheduled-tasks/", task, token)
        due = time.time() + 2 + count / SETS_PER_SECOND_MIN
        at = datetime.fromtimestamp(due, UTC).isoformat(timespec="milliseconds")
        for first in range(0, count, TIMERS_PER_REQUEST):
            orders = range(first, min(count, first + TIMERS_PER_REQUEST))
            timers = [{"key": f"order-{order}", "at": at, "parameters": {"order": order}} for order in orders]
            request(f"{url}/api/scheduled-tasks/by-name/remind/timers/bulk", timers, token)
        if (lead := due - time.time()) < 0:
            sys.exit("the timers were not all set before they were due; run it again on an idle machine")
        time.sleep(lead)

        def finish() -> int:
            status = f"{url}/api/executions/status?consistency=local"
            wait(lambda: request(status, token=token)["counts"]["succeeded"] >= count)
            return count

        return measure(finish)


def calls(binary: str, count: int) -> tuple[dict[str, float], dict[str, float]]:
    with server(lambda port: ["node", "-e", TARGET, str(port)], "/count") as url:

        def received() -> int:
            return int(request(f"{url}/count"))

        def wrk() -> int:
            subprocess.run(["wrk", "-t1", "-c64", "-d5s", f"{url}/remind"], capture_output=True, check=True)
            return received() - count

        body = {"order": "{{parameters.order}}"}
        node = run_timers(binary, {"type": "http", "method": "POST", "url": f"{url}/remind", "body": body}, count)
        if received() != count:
            sys.exit(f"{count} timers made {received()} calls")
        return node, measure(wrk)


def programs(binary: str, count: int) -> tuple[dict[str, float], dict[str, float]]:
    def xargs() -> int:
        subprocess.run(["xargs", "-n1", "-P4", PROGRAM], input=b"x\n" * count, check=True)
        return count

    return run_timers(binary, {"type": "process", "program": PROGRAM}, count), measure(xargs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("work", choices=["calls", "programs"])
    parser.add_argument("count", type=int)
    options = parser.parse_args()
    node, floor = (calls if options.work == "calls" else programs)(options.binary, options.count)
    share = round(node["per_second"] / floor["per_second"], 2)
    print(json.dumps({"escapement": node, "floor": floor, "share_of_floor": share}))


if __name__ == "__main__":
    main()
