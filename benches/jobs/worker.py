"""Usage: worker.py escapement|celery ADDRESS COUNT. Does what worker.mjs does, with the Python SDK or Celery."""

import importlib
import json
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

CONCURRENCY = 256
SINGLE_JOBS = 200


class Queue(NamedTuple):
    add: Callable[[], object]
    add_many: Callable[[int], object]
    work: Callable[[], object]


class Starts:
    """Counts the jobs that have started."""

    def __init__(self, backlog: int) -> None:
        self.backlog = backlog
        self.count = 0
        self.lock = threading.Lock()
        self.last_at = 0.0
        self.caught_up = threading.Semaphore(0)

    def note(self) -> None:
        with self.lock:
            self.count += 1
            self.last_at = time.perf_counter()
            if self.count in (1, self.backlog):
                os.write(1, f"{self.count}\n".encode())
            if self.count >= self.backlog:
                self.caught_up.release()


def escapement(address: str, starts: Starts) -> Queue:
    app = importlib.import_module("escapement").App("bench", address=address)
    task = app.task(name="job")(lambda context: starts.note())
    app.sync()
    return Queue(task.run, lambda count: task.run_many([{}] * count), lambda: app.work(concurrency=CONCURRENCY))


def celery(port: str, starts: Starts) -> Queue:
    app = importlib.import_module("celery").Celery(broker=f"redis://127.0.0.1:{port}")
    app.conf.update(task_acks_late=True, worker_prefetch_multiplier=CONCURRENCY)

    def job() -> None:
        starts.note()

    task = app.task(job)
    arguments = ["--quiet", "worker", "--pool=threads", "--loglevel=ERROR"]
    return Queue(task.delay, lambda count: [task.delay() for _ in range(count)], lambda: app.worker_main(arguments))


def time_single_jobs(queue: Queue, starts: Starts) -> None:
    starts.caught_up.acquire()
    time.sleep(2)
    delays = []
    for _ in range(SINGLE_JOBS):
        added_at = time.perf_counter()
        queue.add()
        starts.caught_up.acquire()
        delays.append((starts.last_at - added_at) * 1000)
        time.sleep(0.02)
    os.write(1, f"{json.dumps(delays)}\n".encode())
    os.kill(os.getpid(), signal.SIGTERM)


def main() -> None:
    system, address, count = sys.argv[1:]
    logging.disable(logging.INFO)
    starts = Starts(int(count))
    queue = {"escapement": escapement, "celery": celery}[system](address, starts)
    queue.add_many(int(count))
    threading.Thread(target=time_single_jobs, args=(queue, starts), daemon=True).start()
    queue.work()


if __name__ == "__main__":
    main()
