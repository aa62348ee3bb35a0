"""The main loop of the child process: leases executions while slots are free."""

import functools
import itertools
import json
import os
import queue
import random
import signal
import sys
import threading
import time
import traceback
import uuid
from typing import Any

from .._client import Client
from .._errors import ApiError, EscapementError
from ..models import Leased, LeaseRequest
from .lease import Lease

# A shutdown waits for the current poll, because aborting it could drop an execution that was just leased.
POLL_WAIT = "2s"
POLL_RETRY_SECONDS_MAX = 3.0
LEASES_PER_POLL_MAX = 100
PARENT_CHECK_SECONDS = 1


class Sidecar:
    def __init__(self, config: dict[str, Any]) -> None:
        self.config = config
        options = config["connection"] | {"retry_for": 0}
        self.client = Client(**options)
        # A node that hangs must leave time to reach another one within the lease.
        self.lease_client = Client(**options | {"timeout": min(config["lease"] / 3, self.client._connection.timeout)})
        self.leases: dict[int, Lease] = {}
        self.changed = threading.Condition()
        self.draining = threading.Event()
        self.outbox: queue.Queue[bytes] = queue.Queue()

    def send(self, kind: str, value: object, attempt: int = 0) -> None:
        # The record separator sets messages apart from text that a start-up hook of the interpreter printed.
        self.outbox.put(f"\n\x1e{json.dumps([kind, attempt, value])}\n".encode())

    def write_messages(self) -> None:
        while True:
            sys.stdout.buffer.write(self.outbox.get())
            sys.stdout.buffer.flush()
            self.outbox.task_done()

    def read_messages(self) -> None:
        for line in sys.stdin.buffer:
            kind, attempt, value = json.loads(line)
            if kind == "drain":
                self.draining.set()
            elif lease := self.leases.get(attempt):
                lease.receive(kind, value)
        os._exit(1)

    def poll(self, slots: int) -> list[Leased]:
        request: LeaseRequest = {
            "worker": self.config["name"],
            "max": min(slots, LEASES_PER_POLL_MAX),
            "lease": f"{round(self.config['lease'] * 1000)}ms",
            "wait": POLL_WAIT,
        }
        key, delay, reported = str(uuid.uuid4()), 0.1, set()
        while not self.draining.is_set():
            try:
                return self.lease_client.lease_executions(self.config["queue"], request, idempotency_key=key)["items"]
            except EscapementError as error:
                if isinstance(error, ApiError) and error.status < 500 and not error.retryable:
                    self.send("refused", [error.status, error.problem])
                    self.draining.set()
                elif str(error) not in reported:
                    reported.add(str(error))
                    self.send("warning", f"cannot lease, retrying: {error}")
            self.draining.wait(delay * random.uniform(0.5, 1))
            delay = min(2 * delay, POLL_RETRY_SECONDS_MAX)
        return []

    def hold(self, attempt: int) -> None:
        self.leases[attempt].run()
        with self.changed:
            del self.leases[attempt]
            self.changed.notify()

    def work(self) -> None:
        attempts = itertools.count(1)
        while not self.draining.is_set():
            with self.changed:
                slots = self.changed.wait_for(lambda: self.config["concurrency"] - len(self.leases))
            for execution in self.poll(slots):
                attempt = next(attempts)
                send = functools.partial(self.send, attempt=attempt)
                self.leases[attempt] = Lease(execution, self.config["lease"], self.client, self.lease_client, send)
                send("start", execution)
                threading.Thread(target=self.hold, args=[attempt]).start()
        with self.changed:
            self.changed.wait_for(lambda: not self.leases)
        self.outbox.join()
        os._exit(0)


def _crash(failure: threading.ExceptHookArgs) -> None:
    # With a thread missing, the sidecar could renew a lease that it never completes.
    try:
        traceback.print_exception(failure.exc_value)
    finally:
        os._exit(1)


def main() -> None:
    # Service managers signal every process of a service, but heartbeats must continue during the shutdown.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.SIG_IGN)
    threading.excepthook = _crash
    parent = os.getppid()
    sidecar = Sidecar(json.loads(sys.stdin.buffer.readline())[2])
    for loop in (sidecar.read_messages, sidecar.write_messages, sidecar.work):
        threading.Thread(target=loop).start()
    # A process that a job forked can keep the pipe open after the runner has died.
    while os.getppid() == parent:
        time.sleep(PARENT_CHECK_SECONDS)
    os._exit(1)
