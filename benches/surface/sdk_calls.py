"""Usage: sdk_calls.py COUNT REPEATS. Times the main calls of the Python SDK. COUNT is the size of each batch."""

import json
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from escapement import App, Context, Timer, paginate

WORK_SECONDS_MAX = 120

T = TypeVar("T")


def timed(name: str, call: Callable[[], T], given: object = None) -> T:
    """The size is that of the input, if it is given, and otherwise that of the result."""
    started = time.perf_counter()
    result = call()
    ms = (time.perf_counter() - started) * 1000
    # A worker captures `sys.stdout`.
    os.write(1, f"{json.dumps([name, ms, len(json.dumps(given or result, default=str))])}\n".encode())
    return result


def time_calls(name: str, count: int) -> None:
    app = App(name)
    orders = [{"order": order} for order in range(count)]
    stop = threading.Event()
    handled: list[int] = []

    def handle(context: Context, order: int = 0) -> int:
        handled.append(order)
        if len(handled) > count:
            stop.set()
        return order

    job, *_ = declared = [app.task(name=f"{name}-{number}")(handle) for number in range(count // 10 + 1)]
    timed("sync, new tasks", app.sync, [task.name for task in declared])
    timed("sync, no change", app.sync, [task.name for task in declared])

    started = timed("run", lambda: job.run(order=1))
    timed("run_many", lambda: job.run_many(orders), orders)

    # A stopping worker waits for its last poll, which is not timed.
    worker = threading.Thread(target=lambda: app.work(pool="threads", concurrency=64, stop=stop))
    worker.start()
    timed("work", lambda: stop.wait(WORK_SECONDS_MAX) or sys.exit("the worker did not finish"), orders)
    worker.join()
    timed("result", started.result)

    timers = [Timer(f"order-{order}", delay="9h") for order in range(count)]
    timed("set_timer", lambda: job.set_timer("one", delay="9h"))
    timed("get_timer", lambda: job.get_timer("one"))
    timed("cancel_timer", lambda: job.cancel_timer("one"))
    timed("set_timers", lambda: job.set_timers(timers), orders)
    timed("timers", lambda: list(job.timers()))
    timed("paginate tasks", lambda: list(paginate(app.client.list_tasks, label="team=qa")))


if __name__ == "__main__":
    for repetition in range(int(sys.argv[2])):
        time_calls(f"python-{repetition}", int(sys.argv[1]))
