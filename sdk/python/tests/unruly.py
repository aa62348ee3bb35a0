"""Jobs that hang, crash and leak, with middleware and hooks. They leave their marks in the working directory."""

import asyncio
import ctypes
import fcntl
import os
import signal
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar
from pathlib import Path
from types import SimpleNamespace

from escapement import App
from jobs import gated

TWICE = {"max_attempts": 2, "initial_delay": "10ms"}
tenant = ContextVar("tenant", default=None)


def read_forever():
    silent, _peer = socket.socketpair()
    silent.recv(1)


def hog(ctx, how: str):
    """Shares a file lock with its subprocesses, so a later attempt fails while any of them lives."""
    with open(f"{how}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if ctx.attempt > 1:
            return
        while how == "loops":
            time.sleep(0.05)

        for is_detached in (False, True):
            subprocess.Popen(["sleep", "100"], stdin=lock, start_new_session=is_detached)
        Path(how).touch()
        if how == "crashes":
            print("last words")
            os.kill(os.getpid(), signal.SIGKILL)
        if how == "reads":
            read_forever()
        signal.signal(signal.SIGUSR1, signal.SIG_IGN)
        ctypes.PyDLL(None).sleep(100)


def hang(ctx, where: str):
    async def block_the_loop():
        read_forever()

    if where == "executor":
        ThreadPoolExecutor().submit(read_forever).result()
    return block_the_loop() if where == "loop" else read_forever()


def place(ctx, mib: int = 0):
    assert len(b"x" * (mib << 20)) >> 20 == mib
    return {"pid": os.getpid(), "thread": threading.get_native_id(), "tenant": tenant.get()}


async def place_async(ctx):
    return place(ctx)


def picky(ctx, is_listed: bool):
    raise ConnectionResetError if is_listed else KeyError


def declare(name):
    app = App(name)

    @app.run_middleware
    def note_thread(ctx, call_next):
        result = call_next()
        return result and result | {"middleware_thread": threading.get_native_id()}

    @app.run_middleware
    async def set_tenant(ctx, call_next):
        if "tenant" in ctx.headers:
            tenant.set(ctx.headers["tenant"])
        if "forget" not in ctx.headers:
            return await call_next()

    @app.on_process_start
    async def started():
        await asyncio.sleep(0)
        Path(f"started-{os.getpid()}").touch(exist_ok=False)

    app.on_process_stop(lambda: Path(f"stopped-{os.getpid()}").touch())
    return SimpleNamespace(
        app=app,
        hog=app.task(retry=TWICE)(hog),
        limited=app.task(name="limited", retry=TWICE, timeout="2s")(hog),
        hang=app.task(timeout="2s")(hang),
        picky=app.task(retry=TWICE, retry_on=ConnectionError)(picky),
        **{job.__name__: app.task()(job) for job in (place, place_async, gated)},
    )
