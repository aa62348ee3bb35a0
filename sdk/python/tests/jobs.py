"""The jobs that the tests' worker processes run."""

import asyncio
import ctypes
import logging
import sys
import tempfile
import time
from datetime import date, timedelta
from pathlib import Path
from types import SimpleNamespace

from escapement import App, Failure, PermanentError

# Larger than a JSON request may be.
SCREENSHOT = bytes(range(256)) * 8000


def talk(ctx, word: str, day: date = date(2030, 1, 2), note: str | None = None):
    print(word)
    logging.getLogger("library").info("logged %s", word)
    print("x" * 4001, end="", file=sys.stderr)
    ctx.progress(50, word)
    return [day.year, note]


async def traced(ctx):
    from opentelemetry import trace

    await asyncio.to_thread(print, "from a thread")
    return [f"{trace.get_current_span().get_span_context().trace_id:032x}", ctx.traceparent]


def flaky(ctx):
    if ctx.attempt == 1:
        raise Failure("not yet", retry_after=0.01, failed_items=["b"])
    return ctx.retry_items


async def broken(ctx, how: str):
    return {"raises": lambda: 1 / 0, "exits": sys.exit, "large": lambda: "x" * 20_000, "opaque": object}[how]()


def spans(ctx, days: int) -> tuple[timedelta, set[int]]:
    return timedelta(days=days), {days}


def hopeless(ctx, how: str):
    if how == "permanent":
        raise PermanentError("no such account")
    return {"large": "x" * 20_000, "huge": "x" * 2_000_000, "opaque": object()}[how]


def endless(ctx, how: str, file: str):
    async def wait():
        try:
            await asyncio.sleep(600)
        finally:
            Path(file).write_text(ctx.cancel_reason)

    Path(file).touch()
    if how == "awaits":
        return wait()
    try:
        while True:
            (ctx.sleep if how == "cooperates" else time.sleep)(0.05)
    finally:
        Path(file).write_text(ctx.cancel_reason)


async def hold_gil(ctx, seconds: int):
    # PyDLL, unlike CDLL, keeps the GIL during the call. `sleep` returns the seconds that it did not sleep.
    return ctypes.PyDLL(None).sleep(seconds)


def gated(ctx, file: str, lines: int = 0):
    """Creates the file, and runs until the test deletes it."""
    for number in range(lines):
        print(number)
    Path(file).touch()
    while Path(file).exists():
        ctx.sleep(0.05)


def record(ctx, file: str):
    with open(file, "a") as keys:
        keys.write(f"{ctx.timer_key}\n")


def suite(ctx, raises: bool = False):
    """The case `pay` fails in the first attempt."""
    print("testing")
    pay = f'<testcase classname="shop" name="pay">{"<failure/>" if ctx.attempt == 1 else ""}</testcase>'
    browse = "" if ctx.retry_items else '<testcase classname="shop" name="browse"/>'
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "report.xml").write_text(f"<testsuite>{pay}{browse}</testsuite>")
        ctx.add_report(Path(directory, "report.xml"))
    ctx.add_artifact(SCREENSHOT, "shots/größe 1;%20.png")
    ctx.add_artifact(b"", "empty")
    if raises and ctx.attempt == 1:
        raise Failure("the suite failed")
    return ctx.retry_items


def declare(name):
    app = App(name)
    tasks = {job.__name__: app.task()(job) for job in (talk, traced, broken, endless, hold_gil, gated, record, spans)}
    tasks["flaky"] = app.task(retry={"max_attempts": 2, "initial_delay": "10ms"})(flaky)
    tasks["hopeless"] = app.task(retry={"max_attempts": 2, "initial_delay": "10ms"})(hopeless)
    tasks["suite"] = app.task(retry={"max_attempts": 2, "initial_delay": "10ms"})(suite)
    tasks["limited"] = app.task(name="limited", timeout="4s")(endless)
    return SimpleNamespace(app=app, **tasks)
