"""The worker's side in the application's process: starts the sidecar and the pool, and shuts them down."""

from __future__ import annotations

import asyncio
import json
import math
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, TypedDict

from .._connection import Connection
from .._errors import ApiError, EscapementError
from .capture import capturing
from .job import INTERRUPT_SECONDS, log
from .messages import Sender
from .threads import ThreadPool

if TYPE_CHECKING:
    from .._app import App
    from .processes import ProcessPool

SLOW_START_SECONDS = 60
TICK_SECONDS = 0.1
# How long jobs and their last reports get after the grace period.
EXIT_SECONDS = INTERRUPT_SECONDS + 2
# Unlike multiprocessing, this does not import the application's main module again.
SIDECAR = f"import sys; sys.path[:] = sys.argv[1:]; from {__package__}.sidecar import main; main()"


class WorkOptions(TypedDict, total=False):
    pool: Literal["processes", "threads"]
    concurrency: int
    max_jobs_per_process: int | None
    max_memory_mib: int | None
    prefetch: int
    lease: float
    grace: float
    name: str
    stop: threading.Event | asyncio.Event


@dataclass
class Settings:
    """`WorkOptions`, validated and with their defaults."""

    pool: str = "threads"
    concurrency: int = 4
    max_jobs_per_process: int | None = None
    max_memory_mib: int | None = None
    prefetch: int = 0
    lease: float = 30
    grace: float = 20
    name: str | None = None
    stop: threading.Event | asyncio.Event | None = None

    @classmethod
    def of(cls, options: WorkOptions) -> Settings:
        if unknown := options.keys() - WorkOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        return cls(**options)

    def __post_init__(self) -> None:
        if self.pool not in ("processes", "threads"):
            raise ValueError(f'pool must be "processes" or "threads", not {self.pool!r}')
        if self.pool == "processes" and not hasattr(os, "fork"):
            raise ValueError('pool="processes" needs fork, which this system lacks: use pool="threads"')
        _check_integer("concurrency", self.concurrency, 1)
        _check_integer("prefetch", self.prefetch, 0)
        for name in ("max_jobs_per_process", "max_memory_mib"):
            if (limit := getattr(self, name)) is not None:
                _check_integer(name, limit, 1)
                if self.pool != "processes":
                    raise ValueError(f'{name} needs pool="processes"')
        if not isinstance(self.lease, int | float) or not 1 <= self.lease <= 3600:
            raise ValueError(f"lease must be a number of seconds from 1 to 3600, not {self.lease!r}")
        if not isinstance(self.grace, int | float) or not self.grace >= 0:
            raise ValueError(f"grace must be a number of seconds, not {self.grace!r}")


def _check_integer(name: str, value: object, minimum: int) -> None:
    if not isinstance(value, int) or value < minimum:
        raise ValueError(f"{name} must be an integer of at least {minimum}, not {value!r}")


def work(app: App, options: WorkOptions) -> None:
    settings = Settings.of(options)
    with capturing(), ExitStack() as stack:
        pool: ThreadPool | ProcessPool
        if settings.pool == "threads":
            pool = ThreadPool(app, settings.concurrency)
        else:
            # Windows lacks some of its imports.
            from . import processes

            server = processes.start_fork_server(app, settings.max_jobs_per_process, settings.max_memory_mib)
            pool = processes.ProcessPool(stack.enter_context(closing(server)), settings.concurrency)
        asyncio.run(Runner(app, settings, pool).run(handle_signals=True))


async def work_async(app: App, options: WorkOptions) -> None:
    settings = Settings.of(options)
    if settings.pool == "processes":
        raise ValueError('pool="processes" cannot fork a running event loop: call work() in a program of its own')
    with capturing():
        runner = Runner(app, settings, ThreadPool(app, settings.concurrency))
        await runner.run(handle_signals=signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)


class Runner:
    def __init__(self, app: App, settings: Settings, pool: ThreadPool | ProcessPool) -> None:
        self.pid = os.getpid()
        self.config = {
            "queue": app.name,
            # The cluster tells workers apart by name, and a restarted container has the same host and process id.
            "name": settings.name or f"{socket.gethostname()}-{self.pid}-{os.urandom(2).hex()}",
            "connection": Connection(app._options).options,
            "concurrency": settings.concurrency,
            "prefetch": settings.prefetch,
            "lease": settings.lease,
        }
        self.pool = pool
        self.grace = settings.grace
        self.stop = settings.stop
        self.stop_requests = 0
        self.error: Exception | None = None

    async def run(self, *, handle_signals: bool) -> None:
        self.loop = asyncio.get_running_loop()
        with ExitStack() as stack:
            if handle_signals and threading.current_thread() is threading.main_thread():
                for number in (signal.SIGINT, signal.SIGTERM):
                    stack.callback(signal.signal, number, signal.signal(number, self.on_signal))
            # A thread supervises, so that a job that blocks the event loop does not stall the others.
            executor = ThreadPoolExecutor(1)
            supervision = self.loop.run_in_executor(executor, self.supervise)
            executor.shutdown(wait=False)
            cancellation = None
            while not supervision.done():
                try:
                    await asyncio.wait([supervision])
                except asyncio.CancelledError as error:
                    cancellation = error
                    self.stop_requests += 1
            supervision.result()
            if cancellation:
                raise cancellation

    def on_signal(self, number: int, frame: object) -> None:
        self.stop_requests += 1
        # A process that a job forked inherits this handler, and must still be able to terminate.
        if os.getpid() != self.pid:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)

    def supervise(self) -> None:
        self.sidecar = subprocess.Popen(
            [sys.executable, "-c", SIDECAR, *sys.path],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        assert self.sidecar.stdin
        self.sender = Sender(self.sidecar.stdin)
        reader = threading.Thread(target=self.read_messages, daemon=True)
        with suppress(BrokenPipeError), self.sidecar:
            try:
                reader.start()
                self.sender.send("configure", self.config)
                self.pool.open(self.sender, self.loop)
                log.info("worker %s is leasing from the queue %s", self.config["name"], self.config["queue"])
                self.wait_for_shutdown(reader)
            finally:
                self.sidecar.kill()
                reader.join()
                self.pool.close()
        if error := self.error or self.pool.error:
            raise error

    def wait_for_shutdown(self, reader: threading.Thread) -> None:
        is_draining, deadline = False, math.inf
        slow_start_at = time.monotonic() + SLOW_START_SECONDS
        while (reader.is_alive() or self.pool.attempts()) and time.monotonic() < deadline + EXIT_SECONDS:
            if not self.pool.has_opened and time.monotonic() >= slow_start_at:
                log.warning("no job is leased yet, because the start hooks are still running")
                slow_start_at += SLOW_START_SECONDS

            has_failed = self.error or self.pool.error
            if not is_draining and (self.stop_requests or has_failed or (self.stop and self.stop.is_set())):
                self.sender.send("drain", None)
                log.info("shutting down: waiting up to %s s for running jobs", self.grace)
                is_draining, deadline = True, time.monotonic() + self.grace
            if self.stop_requests > 1 or not reader.is_alive():
                deadline = min(deadline, time.monotonic())
            if time.monotonic() >= deadline:
                for attempt in self.pool.attempts():
                    self.pool.cancel(attempt, "shutdown")

            self.pool.tick()
            time.sleep(TICK_SECONDS)
        if reader.is_alive():
            log.warning("stopped waiting: attempts that were not reported are lost when their leases expire")
        elif not self.error and (status := self.sidecar.wait()):
            self.error = EscapementError(f"the worker's sidecar process exited with status {status}")

    def read_messages(self) -> None:
        assert self.sidecar.stdout
        try:
            for line in self.sidecar.stdout:
                if line.startswith(b"\x1e") and line.endswith(b"\n"):
                    self.receive(line[1:])
        except Exception as error:
            self.error = error

    def receive(self, line: bytes) -> None:
        kind, attempt, value = json.loads(line)
        if kind == "start":
            self.pool.start(attempt, value, line)
        elif kind == "cancel":
            self.pool.cancel(attempt, value)
        elif kind == "warning":
            log.warning("%s", value)
        elif kind == "refused":
            self.error = ApiError(*value)
