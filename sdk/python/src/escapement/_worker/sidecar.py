"""The child process: leases executions while slots are free, and sends their reports in batches.

Polls, reports and heartbeats have a thread each, so that neither a long poll nor a large upload delays a heartbeat.
A busy worker does not poll: the request that completes jobs also leases their successors. A completion with files is
sent by a thread of its own, so that it delays no other report.

Invariants: leases, and slots that are reserved for a request in flight, never exceed the concurrency plus the prefetch.
A job does not start while an earlier attempt of its execution runs in this worker.
"""

import functools
import itertools
import json
import math
import os
import queue
import random
import signal
import sys
import threading
import time
import traceback
import uuid
from collections import deque
from typing import Any, TypeAlias

from .._client import Client
from .._errors import ApiError, EscapementError
from ..models import Leased
from .channel import REPORTS_MAX, Channel, Receipt, is_refusal
from .lease import COMPLETE_SECONDS_MAX, REPORT_SECONDS, RETRY_SECONDS, Lease, heartbeat_interval
from .upload import Upload

# A shutdown waits for the current poll, because aborting it could drop an execution that was just leased.
POLL_WAIT = "2s"
POLL_RETRY_SECONDS_MAX = 3.0
LEASES_PER_POLL_MAX = 100
# Half of the limit for a body, which leaves room for the last report and for the fields around each.
BATCH_BYTES_MAX = 512 * 1024
# Output of several jobs that is due within this time shares a request.
BATCH_SECONDS = 0.05
# How long a busy worker's completions wait for those of the other short jobs, which is less than a request takes.
LINGER_SECONDS = 0.002
EXPIRY_CHECK_SECONDS = 0.1
PARENT_CHECK_SECONDS = 1
UPLOAD_RETRY_SECONDS = 2
# The worker prefetches at most as many jobs as it has finished in this time, so slow jobs are not hoarded.
PREFETCH_SECONDS = 0.1
# A leased job that cannot start in this time is handed back, because its timeout is running.
WAIT_SECONDS_MAX = 0.5

Batch: TypeAlias = list[tuple[Lease, dict[str, Any]]]


class Sidecar:
    def __init__(self, config: dict[str, Any]) -> None:
        self.config = config
        options = config["connection"] | {"retry_for": 0}
        self.client = Client(**options)
        # A node that hangs must leave time to reach another one within the lease.
        self.lease_client = Client(**options | {"timeout": min(config["lease"] / 3, self.client._connection.timeout)})
        self.worker = {"worker": config["name"], "lease": f"{round(config['lease'] * 1000)}ms"}
        self.attempts = itertools.count(1)
        self.leases: dict[int, Lease] = {}
        self.waiting: deque[Lease] = deque()
        self.running: set[str] = set()
        self.finish_times: deque[float] = deque(maxlen=config["concurrency"] + config["prefetch"])
        # The pool announces its slots when its start hooks have run.
        self.slots = 0
        self.reserved = 0
        self.lock = threading.RLock()
        self.slot_freed = threading.Condition(self.lock)
        self.job_finished = threading.Condition(self.lock)
        self.ran_dry = threading.Condition(self.lock)
        self.draining = threading.Event()
        self.outbox: queue.Queue[bytes] = queue.Queue()

    def send(self, kind: str, value: object, attempt: int = 0) -> None:
        # The record separator sets messages apart from text that a start-up hook of the interpreter printed.
        self.outbox.put(f"\n\x1e{json.dumps([kind, attempt, value])}\n".encode())

    def write_messages(self) -> None:
        while True:
            sys.stdout.buffer.write(self.outbox.get())
            if self.outbox.empty():
                sys.stdout.buffer.flush()
            self.outbox.task_done()

    def read_messages(self) -> None:
        for line in sys.stdin.buffer:
            kind, attempt, value = json.loads(line)
            with self.lock:
                self.receive(kind, self.leases.get(attempt), value)
        os._exit(1)

    def receive(self, kind: str, lease: Lease | None, value: Any) -> None:
        if kind == "drain":
            self.draining.set()
            self.slot_freed.notify()
        elif kind == "slots":
            self.slots = value
            self.start_waiting()
            self.slot_freed.notify()
        elif lease and kind == "line":
            lease.output.append(*value)
        elif lease and kind == "progress":
            lease.progress = value
        elif lease and kind == "file":
            lease.files = lease.files or Upload()
            lease.files.append(*value)
        elif lease:
            if kind == "died":
                # The process may have sent half a file.
                lease.files = None
            lease.on_job_ended(value)
            self.running.discard(lease.id)
            self.finish_times.append(time.monotonic())
            self.start_waiting()
            self.job_finished.notify()
            if not self.running:
                self.ran_dry.notify()

    def free_slots(self, extra: int = 0) -> int:
        return max(0, min(self.slots - len(self.leases) + extra - self.reserved, LEASES_PER_POLL_MAX))

    def prefetch(self) -> int:
        while self.finish_times and self.finish_times[0] < time.monotonic() - PREFETCH_SECONDS:
            self.finish_times.popleft()
        # Slow jobs can finish together, once in each slot.
        return max(0, len(self.finish_times) - int(self.config["concurrency"]))

    def accept(self, executions: list[Leased], slots: int) -> None:
        """Starts the executions that a request has leased for its reserved slots."""
        self.reserved -= slots
        for execution in executions:
            attempt = next(self.attempts)
            lease = Lease(execution, self.config["lease"], functools.partial(self.send, attempt=attempt))
            self.leases[attempt] = lease
            self.waiting.append(lease)
        self.start_waiting()

    def start_waiting(self) -> None:
        """Starts leased jobs in order while slots are free, and hands back those that must not start or wait."""
        while self.waiting:
            lease = self.waiting[0]
            may_start = not (self.draining.is_set() or lease.is_lost or lease.is_cancelled)
            if lease.id in self.running:
                # An attempt can outlast its lease.
                lease.finish({"outcome": "not_started", "error": "an earlier attempt still runs in this worker"})
                self.job_finished.notify()
            elif may_start and len(self.running) < self.slots:
                self.running.add(lease.id)
                lease.start()
            elif may_start and time.monotonic() < lease.leased_at + WAIT_SECONDS_MAX:
                return
            else:
                lease.finish({"outcome": "not_started"})
                self.job_finished.notify()
            self.waiting.popleft()

    def poll(self, slots: int) -> list[Leased]:
        request: Any = self.worker | {"max": slots, "wait": POLL_WAIT}
        key, delay, reported = str(uuid.uuid4()), 0.1, set()
        while not self.draining.is_set():
            try:
                return self.lease_client.lease_executions(self.config["queue"], request, idempotency_key=key)["items"]
            except EscapementError as error:
                if isinstance(error, ApiError) and is_refusal(error):
                    self.send("refused", [error.status, error.problem])
                    self.draining.set()
                elif str(error) not in reported:
                    reported.add(str(error))
                    self.send("warning", f"cannot lease, retrying: {error}")
            self.draining.wait(delay * random.uniform(0.5, 1))
            delay = min(2 * delay, POLL_RETRY_SECONDS_MAX)
        return []

    def work(self) -> None:
        while not self.draining.is_set():
            with self.lock:
                self.slot_freed.wait_for(lambda: self.free_slots() or self.draining.is_set())
                slots = self.free_slots()
                self.reserved += slots
            executions = self.poll(slots)
            with self.lock:
                self.accept(executions, slots)
        with self.lock:
            self.slot_freed.wait_for(lambda: not self.leases and not self.reserved)
        self.outbox.join()
        os._exit(0)

    def send_reports(self) -> None:
        channel = Channel(self.client, self.config["queue"], self.config["concurrency"])
        while True:
            due = self.wait_for_reports()
            # `exchange` has no part for progress.
            with_progress = [lease for lease in due if lease.has_progress]
            list(channel.threads.map(lambda lease: lease.send_progress(self.client), with_progress))
            with self.lock:
                batch = self.start_uploads(channel, _batch(due))
                # A completion that had to be repeated keeps its slot, which bounds the unreported results.
                completing = sum("completion" in report and lease.completions_sent == 1 for lease, report in batch)
                slots = (
                    self.free_slots(completing + self.prefetch()) if completing and not self.draining.is_set() else 0
                )
                self.reserved += slots
            executions = self.deliver(channel, batch, slots) if batch else []
            with self.lock:
                self.accept(executions, slots)
                self.remove_released()
                if executions and self.running:
                    self.ran_dry.wait(LINGER_SECONDS)

    def remove_released(self) -> None:
        self.leases = {attempt: lease for attempt, lease in self.leases.items() if not lease.is_released}
        if self.free_slots() or self.draining.is_set():
            self.slot_freed.notify()

    def start_uploads(self, channel: Channel, batch: Batch) -> Batch:
        """Starts sending the completions that have files, and returns the other reports."""
        others = []
        for lease, report in batch:
            if lease.files and "completion" in report:
                lease.report_due = math.inf
                threading.Thread(target=self.upload, args=[channel, lease, report]).start()
            else:
                others.append((lease, report))
        return others

    def upload(self, channel: Channel, lease: Lease, report: dict[str, Any]) -> None:
        receipt = channel.send_singly(report, lease.files)
        with self.lock:
            lease.report_due = time.monotonic() + UPLOAD_RETRY_SECONDS
            lease.on_report(report, receipt, is_repeated=False)
            self.remove_released()
            self.job_finished.notify()

    def wait_for_reports(self) -> list[Lease]:
        with self.lock:
            while True:
                now = time.monotonic()
                if due := [lease for lease in self.leases.values() if lease.report_due <= now]:
                    return sorted(due, key=lambda lease: lease.report_due)[:REPORTS_MAX]
                soonest = min((lease.report_due for lease in self.leases.values()), default=math.inf)
                # Waking at least this often also finds the leases that were added meanwhile.
                self.job_finished.wait(min(max(soonest - now, BATCH_SECONDS), REPORT_SECONDS))

    def deliver(self, channel: Channel, batch: Batch, slots: int) -> list[Leased]:
        """Repeats the request unchanged until it gets a response, because a lost one may have held leases."""
        request = self.worker | {"max": slots, "reports": [report for _, report in batch]}
        key, deadline, is_repeated = str(uuid.uuid4()), time.monotonic() + COMPLETE_SECONDS_MAX, False
        while time.monotonic() < deadline:
            try:
                receipts, executions = channel.exchange(request, key)
            except EscapementError as error:
                batch[0][0].warn(f"cannot report, retrying: {error}")
                is_repeated = True
                time.sleep(RETRY_SECONDS)
                continue
            with self.lock:
                for (lease, report), receipt in zip(batch, receipts, strict=True):
                    lease.on_report(report, receipt, is_repeated=is_repeated)
            return executions
        return []

    def send_heartbeats(self) -> None:
        channel = Channel(self.lease_client, self.config["queue"], self.config["concurrency"])
        interval = heartbeat_interval(self.config["lease"])
        while True:
            with self.lock:
                leases = sorted(self.leases.values(), key=lambda lease: lease.heartbeat_due)[:REPORTS_MAX]
            sent = time.monotonic()
            if (delay := leases[0].heartbeat_due - sent if leases else interval) > 0:
                time.sleep(min(delay, interval))
                continue
            # Heartbeats that are due soon are sent early, so that they share the request.
            due = [lease for lease in leases if lease.heartbeat_due <= sent + interval / 2]
            reports = [{"id": lease.id, "heartbeat": lease.token} for lease in due]
            try:
                receipts, _ = channel.exchange(self.worker | {"reports": reports})
            except EscapementError as error:
                receipts = [Receipt(error=error)] * len(due)
            with self.lock:
                for lease, receipt in zip(due, receipts, strict=True):
                    lease.on_heartbeat(sent, receipt)

    def watch_expiry(self) -> None:
        """Stops jobs on time, even while a heartbeat hangs."""
        while True:
            time.sleep(EXPIRY_CHECK_SECONDS)
            with self.lock:
                for lease in self.leases.values():
                    if time.monotonic() >= lease.expires:
                        lease.lose()
                self.start_waiting()


def _batch(due: list[Lease]) -> Batch:
    """Takes the reports that fit into one request. The other leases stay due."""
    batch, bytes_left = [], BATCH_BYTES_MAX
    for lease in due:
        if bytes_left <= 0:
            break
        parts, size = lease.report(bytes_left)
        if parts:
            batch.append((lease, {"id": lease.id} | parts))
            bytes_left -= size
    return batch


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
    for loop in (
        sidecar.read_messages,
        sidecar.write_messages,
        sidecar.work,
        sidecar.send_reports,
        sidecar.send_heartbeats,
        sidecar.watch_expiry,
    ):
        threading.Thread(target=loop).start()
    # A process that a job forked can keep the pipe open after the runner has died.
    while os.getppid() == parent:
        time.sleep(PARENT_CHECK_SECONDS)
    os._exit(1)
