"""Usage: worker.py escapement|celery ADDRESS COUNT threads|processes|prefetch. Does what worker.mjs does, in Python.

`processes` has each system's default prefetch, and `prefetch` lets the same processes reserve 256 jobs.
"""

import importlib
import json
import logging
import multiprocessing
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

CONCURRENCY = 256
PROCESSES = 4
PREFETCH = 256
SINGLE_JOBS = 200


class Queue(NamedTuple):
    add: Callable[[], object]
    add_many: Callable[[int], object]
    work: Callable[[], object]


class Starts:
    """Counts the jobs that have started, in memory that forked processes share."""

    def __init__(self, backlog: int) -> None:
        self.backlog = backlog
        self.count = multiprocessing.RawValue("q")
        self.lock = multiprocessing.Lock()
        self.last_at = multiprocessing.RawValue("d")
        self.caught_up = multiprocessing.Semaphore(0)

    def note(self) -> None:
        with self.lock:
            self.count.value += 1
            self.last_at.value = time.perf_counter()
            if self.count.value in (1, self.backlog):
                os.write(1, f"{self.count.value}\n".encode())
            if self.count.value >= self.backlog:
                self.caught_up.release()


def escapement(address: str, mode: str, starts: Starts) -> Queue:
    app = importlib.import_module("escapement").App("bench", address=address)
    task = app.task(name="job")(lambda context: starts.note())
    app.sync()
    options: dict[str, dict[str, object]] = {
        "threads": {"concurrency": CONCURRENCY},
        "processes": {"pool": "processes", "concurrency": PROCESSES},
        "prefetch": {"pool": "processes", "concurrency": PROCESSES, "prefetch": PREFETCH},
    }
    return Queue(task.run, lambda count: task.run_many([{}] * count), lambda: app.work(**options[mode]))


def celery(port: str, mode: str, starts: Starts) -> Queue:
    app = importlib.import_module("celery").Celery(broker=f"redis://127.0.0.1:{port}")
    app.conf.update(task_acks_late=True)

    def job() -> None:
        starts.note()

    task = app.task(job)
    options = {
        "threads": f"--pool=threads --prefetch-multiplier={CONCURRENCY}",
        "processes": f"--pool=prefork --concurrency={PROCESSES}",
        "prefetch": f"--pool=prefork --concurrency={PROCESSES} --prefetch-multiplier={PREFETCH // PROCESSES}",
    }[mode]
    arguments = ["--quiet", "worker", "--loglevel=ERROR", *options.split()]
    return Queue(task.delay, lambda count: [task.delay() for _ in range(count)], lambda: app.worker_main(arguments))


def time_single_jobs(queue: Queue, starts: Starts) -> None:
    starts.caught_up.acquire()
    time.sleep(2)
    delays = []
    for _ in range(SINGLE_JOBS):
        added_at = time.perf_counter()
        queue.add()
        starts.caught_up.acquire()
        delays.append((starts.last_at.value - added_at) * 1000)
        time.sleep(0.02)
    os.write(1, f"{json.dumps(delays)}\n".encode())
    os.kill(os.getpid(), signal.SIGTERM)


def main() -> None:
    system, address, count, mode = sys.argv[1:]
    logging.disable(logging.INFO)
    starts = Starts(int(count))
    queue = {"escapement": escapement, "celery": celery}[system](address, mode, starts)
    queue.add_many(int(count))
    threading.Thread(target=time_single_jobs, args=(queue, starts), daemon=True).start()
    queue.work()


if __name__ == "__main__":
    main()
