"""A process of the pool. Its main thread runs one job at a time, so a signal can end a blocking call."""

from __future__ import annotations

import asyncio
import contextvars
import faulthandler
import functools
import json
import os
import resource
import signal
import sys
import threading
from typing import TYPE_CHECKING

from .._context import CancelReason
from .._errors import Cancelled
from .fork_server import child_pids, flush_streams
from .job import Job, log, run_start_hooks, run_stop_hooks
from .messages import Sender

if TYPE_CHECKING:
    from .._app import App

# Holds any line of output, so that an interrupted write cannot leave half a message.
SEND_BUFFER_BYTES = 128 * 1024
MAXRSS_UNITS_PER_MIB = 1024 * 1024 if sys.platform == "darwin" else 1024
LEFTOVER_PROCESSES_MAX = 256


class Child:
    def __init__(self, app: App, jobs_max: int | None, memory_mib_max: float | None) -> None:
        self.app = app
        self.jobs_max = jobs_max
        self.memory_mib_max = memory_mib_max
        self.lock = threading.Lock()
        self.jobs: dict[int, Job] = {}
        # A cancellation has its own pipe, and can overtake its job.
        self.cancellations: dict[int, CancelReason] = {}

    def main(self, jobs: int, control: int) -> None:
        self.runner = Sender(os.fdopen(jobs, "wb", SEND_BUFFER_BYTES, closefd=False))
        self.loop = asyncio.new_event_loop()
        faulthandler.enable(2, all_threads=False)
        signal.signal(signal.SIGUSR1, self.on_interrupt)
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, self.on_shutdown_signal)
        threading.Thread(target=self.loop.run_forever, name="escapement-loop", daemon=True).start()
        threading.Thread(target=self.read_control, args=[control], name="escapement-control", daemon=True).start()

        if error := run_start_hooks(self.app, self.loop):
            self.runner.send("broken", error)
            return
        self.runner.send("ready", os.getpid())
        for count, line in enumerate(os.fdopen(jobs, "rb", closefd=False), 1):
            self.run_job(line, count)
        run_stop_hooks(self.app, self.loop)

    def run_job(self, line: bytes, count: int) -> None:
        _, attempt, execution = json.loads(line)
        job = Job(execution, self.loop, functools.partial(self.runner.send, attempt=attempt))
        with self.lock:
            self.jobs = {attempt: job}
            if reason := self.cancellations.get(attempt):
                job.cancel(reason)

        completion = contextvars.copy_context().run(job.run, self.app)
        self.jobs = {}
        flush_streams()
        # A process that the job forked must not take the next job.
        if os.getpid() != self.runner.pid:
            os._exit(0)

        # In this order, the runner sends no further job.
        if self.must_retire(job, count):
            self.runner.send("retire", None)
        self.runner.send("finish", completion, attempt)

    def must_retire(self, job: Job, count: int) -> bool:
        if self.memory_mib_max:
            peak_mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / MAXRSS_UNITS_PER_MIB
            if peak_mib > self.memory_mib_max:
                log.warning("replacing a process after %s: it used %d MiB, over max_memory_mib", job.name, peak_mib)
                return True
        # Adopted processes stay as zombies. Reaping them here could take an exit status that the application awaits.
        return count == self.jobs_max or (_has_zombie() and len(child_pids()) > LEFTOVER_PROCESSES_MAX)

    def read_control(self, control: int) -> None:
        for line in os.fdopen(control, "rb", buffering=0):
            kind, attempt, reason = json.loads(line)
            with self.lock:
                self.cancellations[attempt] = reason
                if job := self.jobs.get(attempt):
                    job.cancel(reason)
            if kind == "interrupt":
                signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
        # The runner has died, and the fork server may have died with it.
        os.killpg(0, signal.SIGKILL)

    def on_interrupt(self, number: int, frame: object) -> None:
        for job in self.jobs.values():
            if job.context.cancelled and job.thread_id is not None:
                raise Cancelled(job.context.cancel_reason)

    def on_shutdown_signal(self, number: int, frame: object) -> None:
        # The runner leads the shutdown, but a process that a job forked must still be able to terminate.
        if os.getpid() != self.runner.pid:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)


def _has_zombie() -> bool:
    try:
        return sys.platform == "linux" and os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:
        return False
