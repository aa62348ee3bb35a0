"""Runs a task's function for one attempt, and stops it on request.

Every job starts in its own thread. If the function returns an awaitable, the job continues in the event loop, which
also covers an `async def` behind a plain decorator.
"""

import asyncio
import ctypes
import functools
import inspect
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

from .._context import CancelReason, Context, current
from .._encoding import truncate
from .._errors import PERMANENT_FAILURE, Cancelled, Failure, PermanentError, error_text
from .._task import Task, encode_result
from ..models import Leased
from .capture import LineWriter, writer
from .lease import ERROR_BYTES_MAX
from .upload import chunks

# How long a blocking job has to notice its cancellation, before `Cancelled` is raised in its thread.
INTERRUPT_SECONDS = 3
log = logging.getLogger("escapement")


class Job:
    def __init__(self, execution: Leased, loop: asyncio.AbstractEventLoop, send: Callable[[str, object], None]) -> None:
        self.context = Context(execution, functools.partial(send, "progress"))
        self.name = f"{execution['task_name']} (execution {execution['id']})"
        self.loop = loop
        self.send = send
        self.lock = threading.Lock()
        self.thread_id: int | None = None
        self.async_task: asyncio.Task[None] | None = None
        self.interrupt_at: float | None = None
        self.has_started = False

    def run(self, task: Task[..., Any] | None) -> None:
        lines = LineWriter(self.send)
        current.set(self.context)
        writer.set(lines)
        completion: dict[str, Any] | None = None
        try:
            if task is None:
                # During a rolling deployment, a newer worker has the function.
                log.error("this worker has no function for %s, and hands it back", self.name)
                completion = {"outcome": "not_started"}
                return
            with _span(task.name, self.context.traceparent):
                completion = {"outcome": "succeeded", "result": encode_result(self.call(task))}
        except BaseException as error:
            completion = self.failure(error)
        finally:
            lines.flush()
            files = self.context._files.close()
            # An attempt that is handed back, lost or timed out keeps no files.
            if files and completion and completion["outcome"] in ("succeeded", "failed"):
                for chunk in chunks(files):
                    self.send("file", chunk)
            self.send("finish", completion)

    def call(self, task: Task[..., Any]) -> object:
        values = self.context.execution["parameters"] or {}
        if unknown := values.keys() - task.parameters.keys():
            log.warning("%s ignores parameters that it does not declare: %s", self.name, ", ".join(sorted(unknown)))
        arguments = task._arguments(values)
        try:
            self.thread_id = threading.get_ident()
            self.context.raise_if_cancelled()
            self.has_started = True
            result = task.function(self.context, **arguments)
        finally:
            with self.lock:
                self.thread_id = None
        if not inspect.isawaitable(result):
            return result
        outcome: Future[object] = Future()
        asyncio.run_coroutine_threadsafe(self.await_result(result, outcome), self.loop)
        return outcome.result()

    async def await_result(self, result: Awaitable[object], outcome: Future[object]) -> None:
        with self.lock:
            self.async_task = asyncio.current_task()
            if self.async_task and self.context.cancelled:
                self.async_task.cancel()
        try:
            outcome.set_result(await result)
        except BaseException as error:
            # SystemExit would otherwise stop the event loop, and every other job with it.
            outcome.set_exception(error)

    def failure(self, error: BaseException) -> dict[str, Any] | None:
        reason = self.context.cancel_reason
        if reason and isinstance(error, Cancelled | asyncio.CancelledError):
            log.warning("%s stopped: %s", self.name, reason)
            if reason == "shutdown":
                return {"outcome": "interrupted" if self.has_started else "not_started"}
            # The cluster records a timeout or a lost attempt by itself.
            return {"outcome": "failed", "error": "cancelled"} if reason == "cancelled" else None
        log.error("%s failed", self.name, exc_info=error)
        completion: dict[str, Any] = {"outcome": "failed", "error": truncate(error_text(error), ERROR_BYTES_MAX)}
        if isinstance(error, Failure):
            completion |= {"retry_after": error.retry_after, "failed_items": error.failed_items}
        if isinstance(error, PermanentError):
            completion["failure"] = PERMANENT_FAILURE
        return completion

    def cancel(self, reason: CancelReason) -> None:
        with self.lock:
            if self.context.cancelled:
                return
            self.context._cancel(reason)
            self.interrupt_at = time.monotonic() + INTERRUPT_SECONDS
            if self.async_task and not self.loop.is_closed():
                self.loop.call_soon_threadsafe(self.async_task.cancel)

    def interrupt_if_due(self) -> None:
        if self.interrupt_at is None or time.monotonic() < self.interrupt_at:
            return
        self.interrupt_at = None
        log.warning("%s must stop (%s), but still occupies its slot", self.name, self.context.cancel_reason)
        with self.lock:
            if self.thread_id is not None:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self.thread_id), ctypes.py_object(Cancelled))


@contextmanager
def _span(name: str, traceparent: str) -> Iterator[None]:
    """Continues the execution's trace, if the application has imported OpenTelemetry."""
    if "opentelemetry.trace" not in sys.modules:
        yield
        return
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = TraceContextTextMapPropagator().extract({"traceparent": traceparent})
    with trace.get_tracer("escapement").start_as_current_span(name, parent, trace.SpanKind.CONSUMER):
        yield
