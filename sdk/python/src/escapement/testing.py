"""Tests without a server: a context for calling handlers, and a cluster in memory with a manual clock."""

from __future__ import annotations

import asyncio
import heapq
import inspect
import uuid
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Self, TypeVar, cast

from ._app import App
from ._context import CancelReason, Context
from ._encoding import Duration, to_json, to_timedelta
from ._errors import ApiError, TimerFired, error_text
from ._task import Task, encode_result
from .models import Execution, Leased, Status

__all__ = ["TestCluster", "TestContext", "TestJob", "TestTimer"]

T = TypeVar("T")
# Ends `run_due` if jobs keep starting each other.
JOBS_PER_INSTANT_MAX = 100_000
PRIORITY_DEFAULT = 5
_caller_loop: ContextVar[asyncio.AbstractEventLoop | None] = ContextVar("escapement.testing.loop", default=None)


class TestContext(Context):
    """A context for calling a handler directly. `progress_reports` has each `(percent, message)`.

    >>> remind(TestContext(attempt=2), order=7)
    """

    __test__ = False

    def __init__(
        self,
        *,
        execution_id: str | None = None,
        task_name: str = "test",
        attempt: int = 1,
        fencing_token: int = 1,
        scheduled_at: datetime | None = None,
        timer_key: str | None = None,
        retry_items: list[Any] | None = None,
    ) -> None:
        self.progress_reports: list[tuple[int | None, str | None]] = []
        execution = dict.fromkeys(Leased.__annotations__) | {
            "id": execution_id or str(uuid.uuid4()),
            "task_id": task_name,
            "task_name": task_name,
            "status": "running",
            "attempt": attempt,
            "attempts": [],
            "lease_token": str(fencing_token),
            "scheduled_at": (scheduled_at or datetime.now(UTC)).isoformat(),
            "timer_key": timer_key,
            "retry_items": retry_items,
            "traceparent": f"00-{uuid.uuid4().hex}-0000000000000001-00",
        }
        super().__init__(
            cast(Leased, execution), lambda report: self.progress_reports.append((report["percent"], report["message"]))
        )

    @property
    def reports(self) -> dict[str, bytes]:
        """The content of each `add_report` by name. It is not parsed, so a failed case does not fail the job."""
        return {file.name: file.content for file in self._files.added if file.kind == "junit"}

    @property
    def artifacts(self) -> dict[str, bytes]:
        """The content of each `add_artifact` by name."""
        return {file.name: file.content for file in self._files.added if file.kind == "artifact"}

    def cancel(self, reason: CancelReason = "cancelled") -> None:
        """Tells the handler to stop."""
        self._cancel(reason)


@dataclass
class TestJob:
    """A job that `run`, `run_many` or a timer has started. `parameters` and `result` are JSON."""

    __test__ = False

    id: str
    task_name: str
    parameters: dict[str, Any]
    ctx: TestContext
    status: Status = "queued"
    result: Any = None
    error: Exception | None = None
    key: str | None = None
    delayed_until: datetime | None = None
    priority: int | None = None


_Queued = tuple[int, int, TestJob]


@dataclass(frozen=True)
class TestTimer:
    """A pending timer. `parameters` are JSON."""

    __test__ = False

    key: str
    task_name: str
    at: datetime
    parameters: dict[str, Any]
    execution_id: str
    first_set_at: datetime


class TestCluster:
    """Keeps an app's jobs and timers in memory, inside a `with` block. Each job has one attempt, and no limits apply.

    >>> with TestCluster(app) as cluster:
    ...     place_order(7)
    ...     assert [timer.key for timer in cluster.timers(remind)] == ["order-7"]
    ...     cluster.advance("30m")

    `now` is the cluster's clock. Only `advance` moves it, and `datetime.now` is not affected.
    """

    __test__ = False

    def __init__(self, app: App, *, now: datetime | None = None) -> None:
        if now is not None and now.utcoffset() is None:
            raise ValueError("now needs a time zone")
        self.now = now or datetime.now(UTC)
        self._app = app
        self._client = _Client(self)
        self._jobs: dict[str, TestJob] = {}
        # Heaps: by the priority relative to the task's, and by time. The position among all jobs breaks ties.
        self._queue: list[_Queued] = []
        self._delayed: list[tuple[datetime, _Queued]] = []
        self._last_with_key: dict[tuple[str, str], TestJob] = {}
        self._timers: dict[tuple[str, str], TestTimer] = {}

    def __enter__(self) -> Self:
        self._outer, self._app._fake = self._app._fake, self
        return self

    def __exit__(self, *exception: object) -> None:
        self._app._fake = self._outer

    def jobs(self, task: Task[..., Any] | None = None) -> list[TestJob]:
        """Returns all jobs, or those of one task, in the order of their starts."""
        return [job for job in self._jobs.values() if task is None or job.task_name == task.name]

    def timers(self, task: Task[..., Any] | None = None) -> list[TestTimer]:
        """Returns all pending timers, or those of one task, in time order."""
        timers = (timer for timer in self._timers.values() if task is None or timer.task_name == task.name)
        return sorted(timers, key=lambda timer: timer.at)

    def run_due(self) -> None:
        """Runs the queued jobs and due timers, and those that they start. Raises the first exception of a handler."""
        while self._delayed and self._delayed[0][0] <= self.now:
            heapq.heappush(self._queue, heapq.heappop(self._delayed)[1])
        for _ in range(JOBS_PER_INSTANT_MAX + len(self._queue)):
            if not self._queue:
                self._fire_timers()
            if not self._queue:
                return
            job = heapq.heappop(self._queue)[-1]
            # Code that waits for a result has run that job already.
            if job.status == "queued" and (error := self._run(job)):
                raise error
        raise RuntimeError("jobs keep starting each other without a delay")

    def advance(self, duration: Duration) -> None:
        """Moves the clock, and calls `run_due` at the time of each timer and delayed job on the way."""
        end = self.now + to_timedelta(duration)
        if end < self.now:
            raise ValueError("the clock cannot go back")
        self.run_due()
        while self.now < end:
            self.now = min([end, *(at for at, _ in self._delayed[:1]), *(timer.at for timer in self._timers.values())])
            self.run_due()

    async def run_due_async(self) -> None:
        """`run_due` with `async def` handlers in the running event loop."""
        await self._in_thread(self.run_due)

    async def advance_async(self, duration: Duration) -> None:
        """`advance` with `async def` handlers in the running event loop."""
        await self._in_thread(self.advance, duration)

    async def _in_thread(self, method: Callable[..., T], *arguments: object) -> T:
        token = _caller_loop.set(asyncio.get_running_loop())
        try:
            return await asyncio.to_thread(method, *arguments)
        finally:
            _caller_loop.reset(token)

    def _fire_timers(self) -> None:
        for timer in self.timers():
            if timer.at <= self.now:
                del self._timers[timer.task_name, timer.key]
                self._add(self._new_job(timer.task_name, timer.parameters, timer))

    def _new_job(self, name: str, parameters: dict[str, Any], timer: TestTimer | None = None) -> TestJob:
        ctx = TestContext(
            execution_id=timer.execution_id if timer else None,
            task_name=name,
            scheduled_at=timer.at if timer else self.now,
            timer_key=timer.key if timer else None,
        )
        ctx.execution["parameters"] = values = self._defaults(name, ctx) | parameters
        return TestJob(ctx.execution_id, name, values, ctx)

    def _defaults(self, name: str, ctx: TestContext) -> dict[str, Any]:
        values = {}
        for parameter, (schema, _) in self._app.tasks[name].parameters.items():
            if schema.get("from") == "/scheduled_at":
                values[parameter] = ctx.execution["scheduled_at"]
            elif "default" in schema:
                values[parameter] = schema["default"]
        return values

    def _add(self, job: TestJob) -> None:
        self._jobs[job.id] = job
        usual = self._app.tasks[job.task_name].definition.get("priority", PRIORITY_DEFAULT)
        queued = (0 if job.priority is None else usual - job.priority, len(self._jobs), job)
        if job.delayed_until:
            heapq.heappush(self._delayed, (job.delayed_until, queued))
        else:
            heapq.heappush(self._queue, queued)

    def _start(self, name: str, runs: list[Any]) -> list[tuple[TestJob, bool]]:
        """Starts all jobs or none. Returns each, and whether it was already waiting."""
        started = []
        keyed: dict[tuple[str, str], TestJob] = {}
        for run in runs:
            given = self._client.values(name, run)
            job = self._new_job(name, given)
            job.key, job.priority = run.get("key"), run.get("priority")
            if delay := to_timedelta(run.get("delay", 0)):
                job.delayed_until = self.now + delay
            shared = job
            if job.key is not None:
                last = self._last_with_key.get((name, job.key), job)
                shared = keyed.setdefault((name, job.key), last if last.status == "queued" else job)
                if shared.parameters != self._defaults(name, shared.ctx) | given:
                    detail = f"a job waits with the key {job.key} and other values"
                    raise ApiError(409, {"code": "key_conflict", "detail": detail, "execution_id": shared.id})
            started.append((shared, shared is not job))

        self._last_with_key |= keyed
        for job, is_joined in started:
            if not is_joined:
                self._add(job)
        return started

    def _run(self, job: TestJob) -> Exception | None:
        task = self._app.tasks[job.task_name]
        job.status = "running"
        try:
            # A copy, so that a handler cannot change the recorded values or a default.
            result = task.function(job.ctx, **task._arguments(to_json(job.parameters)))
            job.result = encode_result(_await(result) if inspect.isawaitable(result) else result)
            job.status = "succeeded"
        except Exception as error:
            job.status, job.error = "failed", error
        return job.error

    def _finish(self, execution_id: str) -> Execution:
        """Runs a job whose result is awaited, because the waiting code cannot also call `run_due`."""
        job = self._jobs[execution_id]
        if job.status == "running":
            raise RuntimeError(f"{job.task_name} is already running, so a TestCluster cannot wait for it")
        if job.status == "queued":
            self._run(job)
        return _execution(job)


class _Client:
    """The operations that `Task` calls. A task's id is its name."""

    def __init__(self, cluster: TestCluster) -> None:
        self.cluster = cluster
        self.responses: dict[tuple[str, str], Any] = {}

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"a TestCluster does not serve {name}")

    def once(self, name: str, key: str | None, respond: Callable[[], Any]) -> Any:
        if key is None:
            return respond()
        if (name, key) not in self.responses:
            self.responses[name, key] = respond()
        return self.responses[name, key]

    def values(self, name: str, body: Any) -> dict[str, Any]:
        values: dict[str, Any] = to_json(body.get("parameters", {}))
        declared = self.cluster._app.tasks[name].parameters
        required = {name for name, one in declared.items() if not one.schema.keys() & {"default", "from"}}
        details = dict.fromkeys(values.keys() - declared.keys(), "unknown parameter")
        details |= dict.fromkeys(required - values.keys(), "a value is required")
        if details:
            raise _invalid({f"/parameters/{parameter}": detail for parameter, detail in details.items()})
        return values

    def get_task_by_name(self, name: str, *, consistency: str | None = None) -> Any:
        return {**self.cluster._app.tasks[name].definition, "id": name}

    def run_task(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            [(job, is_joined)] = self.cluster._start(name, [body])
            return _execution(job) | {"joined": is_joined}

        return self.once(name, idempotency_key, respond)

    def run_task_many(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        if self.cluster._app.tasks[name].definition.get("overlap") != "allow":
            raise _invalid({"": "a bulk start needs a task with `overlap: allow`"})

        def respond() -> Any:
            started = self.cluster._start(name, body["runs"])
            has_options = any(run.keys() - {"parameters"} for run in body["runs"])
            return {"ids": [job.id for job, _ in started], "joined": [joined for _, joined in started if has_options]}

        return self.once(name, idempotency_key, respond)

    def new_timer(self, name: str, key: str, body: Any) -> TestTimer:
        if self.cluster._app.tasks[name].definition["trigger"]["type"] != "timer":
            raise _invalid({"": f"{name} has another trigger, so it cannot have timers"})
        now, previous = self.cluster.now, self.cluster._timers.get((name, key))
        first_set_at = previous.first_set_at if previous else now
        at = now + to_timedelta(body["in"]) if "in" in body else datetime.fromisoformat(to_json(body["at"]))
        if "max_delay" in body:
            at = min(at, first_set_at + to_timedelta(body["max_delay"]))
        return TestTimer(key, name, max(at, now), self.values(name, body), str(uuid.uuid4()), first_set_at)

    def set_timer_by_name(self, name: str, key: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            timer = self.cluster._timers[name, key] = self.new_timer(name, key, body)
            return _timer(timer)

        return self.once(name, idempotency_key, respond)

    def set_timers_by_name(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            timers = {(name, one["key"]): self.new_timer(name, one["key"], one) for one in body}
            created = len(timers.keys() - self.cluster._timers.keys())
            self.cluster._timers |= timers
            return {"created": created, "replaced": len(body) - created}

        return self.once(name, idempotency_key, respond)

    def cancel_timer_by_name(self, name: str, key: str, *, idempotency_key: str | None = None) -> None:
        def respond() -> None:
            if self.cluster._timers.pop((name, key), None):
                return
            for job in reversed(self.cluster.jobs()):
                if (job.task_name, job.ctx.timer_key) == (name, key):
                    raise TimerFired(409, {"code": "timer_fired", "detail": f"{key} has fired", "execution_id": job.id})
            raise _no_such_timer(key)

        self.once(name, idempotency_key, respond)

    def get_timer_by_name(self, name: str, key: str) -> Any:
        if (name, key) not in self.cluster._timers:
            raise _no_such_timer(key)
        return _timer(self.cluster._timers[name, key])

    def list_timers_by_name(self, name: str) -> Any:
        return {"items": [_timer(timer) for timer in self.cluster.timers(self.cluster._app.tasks[name])]}


def _await(result: Awaitable[T]) -> T:
    async def main() -> T:
        return await result

    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        raise RuntimeError("an async handler cannot run inside a blocking call: use the method that ends in _async")
    loop = _caller_loop.get()
    return asyncio.run_coroutine_threadsafe(main(), loop).result() if loop else asyncio.run(main())


def _execution(job: TestJob) -> Execution:
    fields = {name: value for name, value in job.ctx.execution.items() if name in Execution.__annotations__}
    fields |= {"key": job.key, "delayed_until": to_json(job.delayed_until), "priority": job.priority}
    error = error_text(job.error) if job.error else None
    return cast(Execution, fields | {"status": job.status, "result": job.result, "error": error})


def _timer(timer: TestTimer) -> Any:
    fields = to_json(timer)
    return fields | {"task_id": fields.pop("task_name"), "set_by": "test"}


def _invalid(details: dict[str, str]) -> ApiError:
    errors = [{"pointer": pointer, "detail": detail} for pointer, detail in sorted(details.items())]
    return ApiError(422, {"code": "invalid", "detail": "the request is not valid", "errors": errors})


def _no_such_timer(key: str) -> ApiError:
    return ApiError(404, {"code": "no_such_timer", "detail": f"no pending timer has the key {key}"})
