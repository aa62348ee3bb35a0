"""The worker's side in the application's process: starts the sidecar and the jobs, and shuts them down."""

import asyncio
import functools
import json
import math
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import Any, TypedDict

from .._connection import ConnectionOptions
from .._errors import ApiError, EscapementError
from .._task import Task
from .capture import capturing
from .job import INTERRUPT_SECONDS, Job, log

TICK_SECONDS = 0.1
# How long jobs and their last reports get after the grace period.
EXIT_SECONDS = INTERRUPT_SECONDS + 2
# Unlike multiprocessing, this does not import the application's main module again.
SIDECAR = f"import sys; sys.path[:] = sys.argv[1:]; from {__package__}.sidecar import main; main()"


class WorkOptions(TypedDict, total=False):
    concurrency: int
    lease: float
    grace: float
    name: str
    stop: threading.Event | asyncio.Event


class Runner:
    def __init__(
        self,
        queue: str,
        tasks: Mapping[str, Task[..., Any]],
        connection: ConnectionOptions,
        *,
        concurrency: int = 4,
        lease: float = 30,
        grace: float = 20,
        name: str | None = None,
        stop: threading.Event | asyncio.Event | None = None,
    ) -> None:
        if not isinstance(concurrency, int) or concurrency < 1:
            raise ValueError(f"concurrency must be an integer of at least 1, not {concurrency!r}")
        if not isinstance(lease, int | float) or not 1 <= lease <= 3600:
            raise ValueError(f"lease must be a number of seconds from 1 to 3600, not {lease!r}")
        if not isinstance(grace, int | float) or not grace >= 0:
            raise ValueError(f"grace must be a number of seconds, not {grace!r}")
        self.pid = os.getpid()
        name = name or f"{socket.gethostname()}-{self.pid}"
        self.config = {
            "queue": queue,
            "name": name,
            "connection": connection,
            "concurrency": concurrency,
            "lease": lease,
        }
        self.tasks = tasks
        self.grace = grace
        self.stop = stop
        self.stop_requests = 0
        self.loop = asyncio.get_running_loop()
        self.jobs: dict[int, Job] = {}
        self.error: Exception | None = None
        self.send_lock = threading.RLock()

    async def run(self, handle_signals: bool) -> None:
        with capturing(), ExitStack() as stack:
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
        reader = threading.Thread(target=self.read_messages, daemon=True)
        with suppress(BrokenPipeError), self.sidecar:
            try:
                reader.start()
                self.send("configure", self.config)
                log.info("worker %s is leasing from the queue %s", self.config["name"], self.config["queue"])
                self.wait_for_shutdown(reader)
            finally:
                self.sidecar.kill()
                reader.join()
        if self.error:
            raise self.error

    def wait_for_shutdown(self, reader: threading.Thread) -> None:
        is_draining, deadline = False, math.inf
        while (reader.is_alive() or self.jobs) and time.monotonic() < deadline + EXIT_SECONDS:
            if not is_draining and (self.stop_requests or self.error or (self.stop and self.stop.is_set())):
                self.send("drain", None)
                log.info("shutting down: waiting up to %s s for running jobs", self.grace)
                is_draining, deadline = True, time.monotonic() + self.grace
            if self.stop_requests > 1 or not reader.is_alive():
                deadline = min(deadline, time.monotonic())
            for job in self.jobs.copy().values():
                if time.monotonic() >= deadline:
                    job.cancel("shutdown")
                job.interrupt_if_due()
            time.sleep(TICK_SECONDS)
        if reader.is_alive():
            log.warning("stopped waiting: attempts that were not reported are lost when their leases expire")
        elif not self.error and (status := self.sidecar.wait()):
            self.error = EscapementError(f"the worker's sidecar process exited with status {status}")

    def send(self, kind: str, value: object, attempt: int = 0) -> None:
        # The lock does not exclude a forked process, whose writes could split a message.
        if os.getpid() != self.pid:
            return
        assert self.sidecar.stdin
        message = f"{json.dumps([kind, attempt, value])}\n".encode()
        # `wait_for_shutdown` reports a sidecar that has exited.
        with self.send_lock, suppress(OSError, ValueError):
            self.sidecar.stdin.write(message)
            self.sidecar.stdin.flush()

    def read_messages(self) -> None:
        assert self.sidecar.stdout
        try:
            for line in self.sidecar.stdout:
                if line.startswith(b"\x1e") and line.endswith(b"\n"):
                    self.receive(*json.loads(line[1:]))
        except Exception as error:
            self.error = error

    def receive(self, kind: str, attempt: int, value: Any) -> None:
        if kind == "start":
            self.jobs[attempt] = Job(value, self.loop, functools.partial(self.send, attempt=attempt))
            # A daemon thread, so that a job that hangs cannot keep the process from exiting.
            threading.Thread(target=self.run_job, args=[attempt, value["task_name"]], daemon=True).start()
        elif kind == "cancel" and (job := self.jobs.get(attempt)):
            job.cancel(value)
        elif kind == "warning":
            log.warning("%s", value)
        elif kind == "refused":
            self.error = ApiError(*value)

    def run_job(self, attempt: int, task_name: str) -> None:
        try:
            self.jobs[attempt].run(self.tasks.get(task_name))
        finally:
            del self.jobs[attempt]
