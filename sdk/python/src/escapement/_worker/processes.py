"""Runs each job in a child process, which can be killed, and whose crash affects no other job.

Invariants: there are never more children than slots. A cancelled job is reported only after its child has
exited, so nothing that it started runs beside its retry.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import math
import selectors
import signal
import socket
import sys
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from .._context import CancelReason
from .._errors import EscapementError
from ..models import Leased
from .child import Child
from .fork_server import REAP_SECONDS_MAX, ForkServer, kill_group
from .job import INTERRUPT_SECONDS, STOP_HOOKS_SECONDS_MAX, job_name, log, stopped
from .messages import Sender, message

if TYPE_CHECKING:
    from .._app import App

# After a timeout or a lost lease, the next attempt is due, so the job gets less time than `INTERRUPT_SECONDS`.
OVERDUE_INTERRUPT_SECONDS = 0.5
# How long `finally` blocks get after the interruption.
KILL_SECONDS = 1
SEND_SECONDS_MAX = 5
READ_BYTES = 64 * 1024
FOR_THE_SIDECAR = (b'["line"', b'["progress"', b'["file"')
# A child can be killed by chance while it starts, but not this often in a row for each slot.
FAILED_STARTS_MAX = 3


class Assignment(NamedTuple):
    attempt: int
    name: str
    line: bytes


@dataclass(eq=False)
class Slot:
    """The runner's view of a child."""

    number: int
    jobs: socket.socket
    control: socket.socket
    pid: int | None = None
    unread: bytearray = field(default_factory=bytearray)
    job: Assignment | None = None
    stop_reason: CancelReason | None = None
    held_finish: bytes | None = None
    is_retiring: bool = False
    interrupt_at: float = math.inf
    kill_at: float = math.inf

    def send_control(self, kind: str) -> None:
        assert self.job
        with suppress(OSError):
            self.control.sendall(message(kind, self.stop_reason, self.job.attempt))

    def close(self) -> None:
        self.jobs.close()
        self.control.close()


def start_fork_server(app: App, jobs_max: int | None, memory_mib_max: float | None) -> ForkServer:
    for hook in app._hooks.before_fork:
        hook()
    # Children that shared a connection would read each other's rows, also in a program without `escapement.django`.
    if "django.db" in sys.modules and sys.modules["django.conf"].settings.configured:
        for connection in sys.modules["django.db"].connections.all():
            connection.close()
            if hasattr(connection, "close_pool"):
                connection.close_pool()
    return ForkServer(Child(app, jobs_max, memory_mib_max).main)


class ProcessPool:
    def __init__(self, server: ForkServer, size: int) -> None:
        self.server = server
        self.size = size
        self.numbers = itertools.count()
        self.slots: dict[int, Slot] = {}
        self.idle: list[Slot] = []
        # Jobs that the sidecar started before it learned that a child had gone.
        self.waiting: dict[int, Assignment] = {}
        self.outbox: list[bytes] = []
        self.lock = threading.Lock()
        self.selector = selectors.DefaultSelector()
        self.reader = threading.Thread(target=self.read_messages, name="escapement-pool", daemon=True)
        self.failed_starts = 0
        self.has_opened = False
        self.is_closing = False
        self.error: Exception | None = None

    def open(self, sidecar: Sender, loop: asyncio.AbstractEventLoop) -> None:
        self.sidecar = sidecar
        self.selector.register(self.server.exits, selectors.EVENT_READ)
        try:
            for _ in range(self.size):
                self.add_child()
        finally:
            self.reader.start()

    def add_child(self) -> None:
        jobs, childs_jobs = socket.socketpair()
        control, childs_control = socket.socketpair()
        jobs.setblocking(False)
        slot = Slot(next(self.numbers), jobs, control)
        with childs_jobs, childs_control:
            # The application may have set a default timeout, which makes a new socket non-blocking.
            childs_jobs.setblocking(True)
            childs_control.setblocking(True)
            self.server.fork(slot.number, childs_jobs.fileno(), childs_control.fileno())
        self.slots[slot.number] = slot
        self.selector.register(jobs, selectors.EVENT_READ, slot)

    def attempts(self) -> list[int]:
        with self.lock:
            return [*self.waiting, *(slot.job.attempt for slot in self.slots.values() if slot.job)]

    def start(self, attempt: int, execution: Leased, line: bytes) -> None:
        with self.lock:
            self.waiting[attempt] = Assignment(attempt, job_name(execution), line)
            self.assign()

    def assign(self) -> None:
        while self.waiting and self.idle:
            slot = self.idle.pop()
            job = next(iter(self.waiting.values()))
            try:
                if rest := job.line[slot.jobs.send(job.line) :]:
                    slot.jobs.settimeout(SEND_SECONDS_MAX)
                    slot.jobs.sendall(rest)
                    slot.jobs.setblocking(False)
            except OSError:
                # The child has died or hangs, and the job has not started.
                slot.jobs.setblocking(False)
                self.server.kill(slot.number)
            else:
                slot.job = self.waiting.pop(job.attempt)

    def cancel(self, attempt: int, reason: CancelReason) -> None:
        with self.lock:
            if self.waiting.pop(attempt, None):
                self.sidecar.send("finish", stopped(reason, has_started=False), attempt)
            for slot in self.slots.values():
                if slot.job and slot.job.attempt == attempt and not slot.stop_reason:
                    delay = OVERDUE_INTERRUPT_SECONDS if reason in ("timeout", "lease_lost") else INTERRUPT_SECONDS
                    slot.stop_reason = reason
                    slot.interrupt_at = time.monotonic() + delay
                    slot.kill_at = slot.interrupt_at + KILL_SECONDS
                    slot.send_control("cancel")

    def tick(self) -> None:
        """Interrupts and kills overdue children. Raises the error after which the pool cannot run any job."""
        if self.error and not self.reader.is_alive() and self.slots:
            raise self.error
        with self.lock:
            now = time.monotonic()
            for slot in self.slots.values():
                if now >= slot.interrupt_at:
                    slot.interrupt_at = math.inf
                    slot.send_control("interrupt")
                elif now >= slot.kill_at:
                    slot.kill_at = math.inf
                    self.server.kill(slot.number)
                    if slot.is_retiring:
                        log.warning("killed the process %s, whose stop hooks took too long", slot.pid)

    def retire(self, slot: Slot) -> None:
        """Lets the child run its stop hooks and exit."""
        slot.is_retiring = True
        slot.interrupt_at = math.inf
        slot.kill_at = min(slot.kill_at, time.monotonic() + STOP_HOOKS_SECONDS_MAX)
        with suppress(OSError):
            slot.jobs.shutdown(socket.SHUT_WR)
        self.announce_slots()

    def announce_slots(self) -> None:
        # No job is leased for a child that is starting, because the job's timeout would run meanwhile.
        usable = sum(slot.pid is not None and not slot.is_retiring for slot in self.slots.values())
        self.outbox.append(message("slots", usable))

    def read_messages(self) -> None:
        try:
            while self.slots:
                events = self.selector.select()
                with self.lock:
                    for key, _ in events:
                        if key.data:
                            self.read(key.data)
                        else:
                            self.read_exit()
                    self.assign()
                    messages = b"".join(self.outbox)
                    self.outbox.clear()
                self.sidecar.write(messages)
        except Exception as error:
            self.error = self.error or error

    def read(self, slot: Slot) -> bool:
        """Returns whether there may be more to read."""
        if slot.jobs.fileno() < 0:
            return False
        try:
            data = slot.jobs.recv(READ_BYTES)
        except BlockingIOError:
            return False
        except ConnectionResetError:
            # The child has died with unread input, so its job has not started.
            if slot.job and not slot.stop_reason:
                self.waiting[slot.job.attempt] = slot.job
                slot.job = None
            data = b""
        if not data:
            self.selector.unregister(slot.jobs)
            slot.jobs.close()
            return False

        slot.unread += data
        if b"\n" in data:
            *lines, slot.unread = slot.unread.split(b"\n")
            for line in lines:
                self.receive(slot, bytes(line) + b"\n")
        return True

    def receive(self, slot: Slot, line: bytes) -> None:
        # The frequent messages are passed on without decoding.
        if line.startswith(FOR_THE_SIDECAR):
            self.outbox.append(line)
        elif line.startswith(b'["finish"'):
            self.on_finish(slot, line)
        elif line.startswith(b'["retire"'):
            self.retire(slot)
        elif line.startswith(b'["ready"'):
            slot.pid = json.loads(line)[2]
            self.has_opened = True
            self.failed_starts = 0
            self.idle.append(slot)
            self.announce_slots()
        elif line.startswith(b'["broken"'):
            self.error = EscapementError(json.loads(line)[2])

    def on_finish(self, slot: Slot, line: bytes) -> None:
        if slot.stop_reason:
            # The job may have left threads and subprocesses at work.
            slot.held_finish = line
            self.retire(slot)
            return
        slot.job = None
        self.outbox.append(line)
        if not slot.is_retiring:
            self.idle.append(slot)

    def read_exit(self) -> None:
        if (exited := self.server.read_exit()) is None:
            for slot in self.slots.values():
                if slot.pid:
                    kill_group(slot.pid)
            raise EscapementError("the process that forks the worker's pool has exited")
        number, status = exited

        slot = self.slots[number]
        while self.read(slot):
            pass
        if slot.jobs.fileno() >= 0:
            self.selector.unregister(slot.jobs)
        slot.close()
        del self.slots[number]
        if slot in self.idle:
            self.idle.remove(slot)

        self.announce_slots()
        self.report_exit(slot, status)
        if not self.is_closing and not self.error:
            self.add_child()

    def report_exit(self, slot: Slot, status: int) -> None:
        if slot.held_finish:
            self.outbox.append(slot.held_finish)
        elif slot.job:
            cause = f"was killed because the job did not stop ({slot.stop_reason})"
            text = f"the job's process {cause if slot.stop_reason else _describe(status)}"
            completion = stopped(slot.stop_reason, has_started=True) if slot.stop_reason else _crash(text, status)
            log.error("%s: %s", slot.job.name, text)
            self.outbox.append(message("line", ["stderr", text], slot.job.attempt))
            self.outbox.append(message("died", completion, slot.job.attempt))
        elif not slot.is_retiring and not self.error:
            log.warning("a process of the pool %s while it had no job", _describe(status))
            self.failed_starts += slot.pid is None
            if self.failed_starts >= FAILED_STARTS_MAX * self.size:
                self.error = EscapementError(f"the pool's processes cannot start: the last one {_describe(status)}")

    def close(self) -> None:
        with self.lock:
            self.is_closing = True
            self.waiting.clear()
            for slot in self.slots.values():
                if slot.job:
                    self.server.kill(slot.number)
                else:
                    self.retire(slot)

        self.reader.join(STOP_HOOKS_SECONDS_MAX)
        if self.reader.is_alive():
            log.warning("stopped waiting for the process hooks after %s s", STOP_HOOKS_SECONDS_MAX)
            for number in list(self.slots):
                self.server.kill(number)
            self.reader.join(2 * REAP_SECONDS_MAX)
        with self.lock:
            for slot in self.slots.values():
                slot.close()
            self.selector.close()


def _describe(status: int) -> str:
    if status >= 0:
        return f"exited with status {status}"
    name = next((one.name for one in signal.Signals if one == -status), f"signal {-status}")
    return f"was killed by {name}" + (", possibly for lack of memory" if name == "SIGKILL" else "")


def _crash(error: str, status: int) -> dict[str, Any]:
    failure = {"class": "signal" if status < 0 else "exit_code", "code": abs(status)} if status else None
    return {"outcome": "failed", "error": error, "failure": failure}
