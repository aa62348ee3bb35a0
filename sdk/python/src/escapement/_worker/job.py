"""Runs a task's function for one attempt, and stops it on request.

Every job starts in the thread of its slot. If the function returns an awaitable, the job continues in the event loop,
which also covers an `async def` behind a plain decorator.
"""

from __future__ import annotations

import asyncio
import contextvars
import ctypes
import functools
import inspect
import logging
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from contextlib import AbstractContextManager, nullcontext
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from .._context import CancelReason, Context, current
from .._encoding import truncate
from .._errors import PERMANENT_FAILURE, Cancelled, EscapementError, Failure, error_text
from .._hooks import ProcessHook, is_permanent
from .._task import Task, encode_result
from ..models import Leased
from .capture import LineWriter, writer
from .fields import newer_field
from .lease import ERROR_BYTES_MAX
from .upload import chunks

if TYPE_CHECKING:
    from .._app import App

# How long a blocking job has to notice its cancellation, before `Cancelled` is raised in its thread.
INTERRUPT_SECONDS = 3
STOP_HOOKS_SECONDS_MAX = 10
log = logging.getLogger("escapement")


class Outcome(NamedTuple):
    """Carries a result between a thread and the event loop. Unlike a future, it treats no exception specially."""

    result: Any = None
    error: BaseException | None = None

    def unwrap(self) -> Any:
        if self.error is not None:
            raise self.error
        return self.result


async def _outcome_of(awaitable: Awaitable[object]) -> Outcome:
    try:
        return Outcome(await awaitable)
    except BaseException as error:
        # SystemExit would otherwise stop the event loop, and every other job with it.
        return Outcome(error=error)


def job_name(execution: Leased) -> str:
    return f"{execution['task_name']} (execution {execution['id']})"


def stopped(reason: CancelReason, *, has_started: bool) -> dict[str, Any] | None:
    """The completion of a job that was stopped. The sidecar reports a timeout, and the cluster notices a loss."""
    if reason == "shutdown":
        return {"outcome": "interrupted" if has_started else "not_started"}
    return {"outcome": "failed", "error": "cancelled"} if reason == "cancelled" else None


class Job:
    def __init__(self, execution: Leased, loop: asyncio.AbstractEventLoop, send: Callable[[str, object], None]) -> None:
        self.context = Context(execution, functools.partial(send, "progress"))
        self.name = job_name(execution)
        self.loop = loop
        self.send = send
        self.lock = threading.Lock()
        # Set only while the application's code runs in the slot's thread, so that nothing else is interrupted.
        self.thread_id: int | None = None
        self.async_tasks: list[asyncio.Task[Any]] = []
        self.calls_from_loop: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self.cancelled_at: float | None = None
        self.is_interrupted = False
        self.has_started = False

    def run(self, app: App) -> dict[str, Any] | None:
        """Returns the completion. The caller provides a `contextvars` context for this job alone."""
        task = app.tasks.get(self.context.task_name)
        if task is None:
            return self.hand_back(f"this worker has no function for {self.context.task_name}")
        explicit = cast(Iterable[str], self.context.execution.get("explicit_parameters") or ())
        if unknown := [f"`{name}`" for name in explicit if name not in task.parameters]:
            return self.hand_back(f"this worker's {task.name} has no parameter {', '.join(unknown)}")
        values = self.context.parameters
        nested = {name: values[name] for name in explicit if isinstance(values.get(name), list | dict)}
        try:
            if nested and (path := newer_field(task, nested)):
                return self.hand_back(f"this worker's {task.name} has no field `{path}`")
        except (EscapementError, OSError) as error:
            return self.hand_back(f"cannot read the definition of {task.name} to check an unknown field: {error}")

        lines = LineWriter(self.send)
        current.set(self.context)
        writer.set(lines)
        completion: dict[str, Any] | None
        try:
            with _span(task.name, self.context.traceparent):
                result = self.interruptibly(functools.partial(self.call, app, task))
                completion = {"outcome": "succeeded", "result": None if result is None else encode_result(result)}
        except BaseException as error:
            completion = self.failure(task, error)

        lines.flush()
        files = self.context._files.close()
        # An attempt that is handed back, lost or timed out keeps no files.
        if files and completion and completion["outcome"] in ("succeeded", "failed"):
            for chunk in chunks(files):
                self.send("file", chunk)
        return completion

    def hand_back(self, reason: str) -> dict[str, Any]:
        # During a rolling deployment, a newer worker can run the job.
        log.error("handing back execution %s: %s", self.context.execution_id, reason)
        return {"outcome": "not_started", "error": truncate(reason, ERROR_BYTES_MAX)}

    def call(self, app: App, task: Task[..., Any]) -> object:
        values = self.context.parameters
        if unknown := values.keys() - task.parameters.keys():
            log.warning("%s ignores parameters that it does not declare: %s", self.name, ", ".join(sorted(unknown)))
        arguments = task._arguments(values)

        self.context.raise_if_cancelled()
        self.has_started = True
        return app._hooks.call(task, self.context, arguments, self.wait, self.in_thread)

    def interruptibly(self, function: Callable[[], object]) -> object:
        try:
            self.thread_id = threading.get_ident()
            return function()
        finally:
            with self.lock:
                self.thread_id = None

    def wait(self, awaitable: Awaitable[object]) -> object:
        """Awaits in the event loop. Meanwhile this thread runs the blocking code that async middleware calls."""
        outcomes: list[Outcome] = []

        async def run() -> None:
            task = asyncio.current_task()
            assert task
            with self.lock:
                self.async_tasks.append(task)
                if self.context.cancelled:
                    task.cancel()
            self.calls_from_loop.put(functools.partial(outcomes.append, await _outcome_of(awaitable)))

        # An interruption here would free the slot while the coroutine still runs.
        with self.lock:
            self.thread_id = None
        asyncio.run_coroutine_threadsafe(run(), self.loop)
        while not outcomes:
            self.calls_from_loop.get()()
        self.thread_id = threading.get_ident()
        return outcomes[0].unwrap()

    async def in_thread(self, function: Callable[[], object]) -> object:
        """Calls in the slot's thread, because database connections belong to threads."""
        future: Future[Outcome] = Future()

        def run() -> None:
            if future.set_running_or_notify_cancel():
                try:
                    outcome = Outcome(self.interruptibly(function))
                except BaseException as error:
                    outcome = Outcome(error=error)
                future.set_result(outcome)

        self.calls_from_loop.put(functools.partial(contextvars.copy_context().run, run))
        return (await asyncio.wrap_future(future)).unwrap()

    def failure(self, task: Task[..., Any], error: BaseException) -> dict[str, Any] | None:
        reason = self.context.cancel_reason
        if reason and isinstance(error, Cancelled | asyncio.CancelledError):
            # The traceback shows where the time went.
            log.warning("%s stopped: %s", self.name, reason, exc_info=error if reason == "timeout" else None)
            return stopped(reason, has_started=self.has_started)

        log.error("%s failed", self.name, exc_info=error)
        completion: dict[str, Any] = {"outcome": "failed", "error": truncate(error_text(error), ERROR_BYTES_MAX)}
        if isinstance(error, Failure):
            completion |= {"retry_after": error.retry_after, "failed_items": error.failed_items}
        if is_permanent(task, error):
            completion["failure"] = PERMANENT_FAILURE
        return completion

    def cancel(self, reason: CancelReason) -> None:
        with self.lock:
            if self.context.cancelled:
                return
            self.context._cancel(reason)
            self.cancelled_at = time.monotonic()
            if not self.loop.is_closed():
                for task in self.async_tasks:
                    self.loop.call_soon_threadsafe(task.cancel)

    def cancelled_for(self, seconds: float) -> bool:
        return self.cancelled_at is not None and time.monotonic() - self.cancelled_at >= seconds

    def interrupt(self) -> None:
        with self.lock:
            self.is_interrupted = True
            if self.thread_id is not None:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self.thread_id), ctypes.py_object(Cancelled))


def run_start_hooks(app: App, loop: asyncio.AbstractEventLoop) -> str | None:
    """Returns the error of the hook that failed, if any."""
    for hook in app._hooks.process_start:
        if error := _run_hook(hook, loop):
            return error
    return None


def run_stop_hooks(app: App, loop: asyncio.AbstractEventLoop) -> None:
    for hook in reversed(app._hooks.process_stop):
        _run_hook(hook, loop)


def _run_hook(hook: ProcessHook, loop: asyncio.AbstractEventLoop) -> str | None:
    try:
        if inspect.isawaitable(result := hook()):
            asyncio.run_coroutine_threadsafe(_outcome_of(result), loop).result().unwrap()
    except BaseException as error:
        summary = f"the hook {getattr(hook, '__name__', hook)} failed"
        log.exception("%s", summary)
        return f"{summary}: {error_text(error)}"
    return None


def _span(name: str, traceparent: str) -> AbstractContextManager[object]:
    """Continues the execution's trace, if the application has imported OpenTelemetry."""
    if "opentelemetry.trace" not in sys.modules:
        return nullcontext()
    from opentelemetry import trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    parent = TraceContextTextMapPropagator().extract({"traceparent": traceparent})
    return trace.get_tracer("escapement").start_as_current_span(name, parent, trace.SpanKind.CONSUMER)
