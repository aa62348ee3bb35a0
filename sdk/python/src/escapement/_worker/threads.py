"""Runs jobs in threads of the application's process.

There is at most one thread for each slot, because libraries keep a database connection for each thread. They are
daemon threads, so that a job that hangs cannot keep the process from exiting.
"""

from __future__ import annotations

import asyncio
import contextvars
import functools
import os
import sys
import threading
import time
import traceback
from queue import SimpleQueue
from typing import TYPE_CHECKING

from .._context import CancelReason
from .._errors import EscapementError
from ..models import Leased
from .job import INTERRUPT_SECONDS, STOP_HOOKS_SECONDS_MAX, Job, log, run_start_hooks, run_stop_hooks
from .messages import Sender

if TYPE_CHECKING:
    from .._app import App

# A job hangs if it still runs this long after its cancellation.
HUNG_SECONDS = 10
FORCED_EXIT_SECONDS = 3


class ThreadPool:
    def __init__(self, app: App, size: int) -> None:
        self.app = app
        self.size = size
        self.jobs: dict[int, Job] = {}
        self.queue: SimpleQueue[int | None] = SimpleQueue()
        self.threads = 0
        self.hooks = threading.Thread(target=self.run_hooks, name="escapement-hooks", daemon=True)
        self.closing = threading.Event()
        self.has_opened = False
        self.error: Exception | None = None

    def open(self, sidecar: Sender, loop: asyncio.AbstractEventLoop) -> None:
        self.sidecar = sidecar
        self.loop = loop
        self.hooks.start()

    def run_hooks(self) -> None:
        if error := run_start_hooks(self.app, self.loop):
            self.error = EscapementError(error)
            return
        self.has_opened = True
        self.sidecar.send("slots", self.size)

        self.closing.wait()
        run_stop_hooks(self.app, self.loop)

    def attempts(self) -> list[int]:
        return list(self.jobs)

    def start(self, attempt: int, execution: Leased, line: bytes) -> None:
        self.jobs[attempt] = Job(execution, self.loop, functools.partial(self.sidecar.send, attempt=attempt))
        if self.threads < min(len(self.jobs), self.size):
            self.threads += 1
            self.start_thread()
        self.queue.put(attempt)

    def start_thread(self) -> None:
        threading.Thread(target=self.run_jobs, name="escapement-slot", daemon=True).start()

    def run_jobs(self) -> None:
        for attempt in iter(self.queue.get, None):
            is_reusable = False
            completion = None
            try:
                completion = contextvars.Context().run(self.jobs[attempt].run, self.app)
                # An interruption can leave the thread's connections in the middle of a transaction.
                is_reusable = not self.jobs[attempt].is_interrupted
            finally:
                del self.jobs[attempt]
                self.sidecar.send("finish", completion, attempt)
                if not is_reusable:
                    self.start_thread()
            # A process that the job forked ends with this thread.
            if not is_reusable or os.getpid() != self.sidecar.pid:
                return

    def cancel(self, attempt: int, reason: CancelReason) -> None:
        if job := self.jobs.get(attempt):
            job.cancel(reason)

    def tick(self) -> None:
        """Interrupts overdue jobs. Raises `EscapementError` if all slots hang."""
        overdue = [job for job in self.jobs.copy().values() if job.cancelled_for(INTERRUPT_SECONDS)]
        for job in overdue:
            if not job.is_interrupted:
                log.warning("%s must stop (%s), but still occupies its slot", job.name, job.context.cancel_reason)
                job.interrupt()

        hung = [job for job in overdue if job.cancelled_for(HUNG_SECONDS)]
        if len(hung) < self.size:
            return
        frames = sys._current_frames()
        for job in hung:
            frame = frames.get(job.thread_id or 0)
            place = f"at:\n{''.join(traceback.format_stack(frame)).rstrip()}" if frame else "in the event loop"
            log.error("%s hangs %s", job.name, place)
        self.error = EscapementError(
            f"all slots hang: their jobs still run {HUNG_SECONDS} s after their cancellation. Restart the worker, "
            'and give blocking calls a timeout or use work(pool="processes"), which kills such jobs'
        )
        threading.Thread(target=self.exit_if_blocked, daemon=True).start()
        raise self.error

    def exit_if_blocked(self) -> None:
        """Ends the process if the hung jobs block the error's way out: the event loop, or the interpreter's exit."""
        self.hooks.join(STOP_HOOKS_SECONDS_MAX)
        while self.jobs:
            # The interpreter waits for the threads of executors, and has no public sign of that.
            is_exiting = getattr(threading, "_SHUTTING_DOWN", False)
            time.sleep(FORCED_EXIT_SECONDS)
            if is_exiting or any(job.thread_id is None for job in self.jobs.copy().values()):
                log.critical("%s", self.error)
                os._exit(1)

    def close(self) -> None:
        for _ in range(self.threads):
            self.queue.put(None)
        self.closing.set()
        self.hooks.join(STOP_HOOKS_SECONDS_MAX)
        if self.hooks.is_alive():
            log.warning("stopped waiting for the process hooks after %s s", STOP_HOOKS_SECONDS_MAX)
