"""Tests without a server: a context for calling handlers, and a cluster in memory with a manual clock."""

from __future__ import annotations

import asyncio
import heapq
import uuid
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Self, TypeVar, cast

from ._app import App
from ._context import CancelReason, Context
from ._encoding import Duration, encode, to_json, to_timedelta
from ._errors import ApiError, Cancelled, PermanentError
from ._fake_client import FakeClient, TestTimer, execution_of
from ._fan_in import FanIn
from ._task import Task, encode_result
from .models import Execution, Leased, Status

__all__ = ["TestCluster", "TestContext", "TestJob", "TestTimer"]

T = TypeVar("T")
# Ends `run_due` if jobs keep starting each other.
JOBS_PER_INSTANT_MAX = 100_000
PRIORITY_DEFAULT = 5
RESULT_BYTES_MAX = 16 * 1024
# Open jobs of a workflow, or of a task without `overlap: allow`.
BACKLOG_MAX = 1000
MATRIX_ITEMS_MAX = 10_000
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
        headers: Mapping[str, str] | None = None,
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
            "headers": dict(headers or {}),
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
    headers: dict[str, str] = field(default_factory=dict)
    reason: str | None = None


_Queued = tuple[int, int, TestJob]


class TestCluster:
    """Keeps an app's jobs and timers in memory, inside a `with` block. It refuses and skips starts as a node does.

    >>> with TestCluster(app) as cluster:
    ...     place_order(7)
    ...     assert [timer.key for timer in cluster.timers(remind)] == ["order-7"]
    ...     cluster.advance("30m")

    Each job has one attempt. `now` is the cluster's clock. Only `advance` moves it, and `datetime.now` is not affected.
    """

    __test__ = False

    def __init__(self, app: App, *, now: datetime | None = None) -> None:
        if now is not None and now.utcoffset() is None:
            raise ValueError("now needs a time zone")
        self.now = now or datetime.now(UTC)
        self._app = app
        self._client = FakeClient(self)
        self._jobs: dict[str, TestJob] = {}
        # Heaps: by the priority relative to the task's, and by time. The position among all jobs breaks ties.
        self._queue: list[_Queued] = []
        self._delayed: list[tuple[datetime, _Queued]] = []
        self._last_with_key: dict[tuple[str, str], TestJob] = {}
        # By task: the started jobs that may still be open, if its overlap policy or backlog needs them.
        self._open: dict[str, list[TestJob]] = defaultdict(list)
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

    def _new_job(
        self,
        name: str,
        parameters: dict[str, Any],
        timer: TestTimer | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> TestJob:
        ctx = TestContext(
            execution_id=timer.execution_id if timer else None,
            task_name=name,
            scheduled_at=timer.at if timer else self.now,
            timer_key=timer.key if timer else None,
            headers=headers,
        )
        ctx.execution["parameters"] = values = self._defaults(name, ctx) | parameters
        return TestJob(ctx.execution_id, name, values, ctx, headers=dict(headers or {}))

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

    def _start(self, name: str, runs: list[Any], *, is_bulk: bool = False) -> list[tuple[TestJob, bool]]:
        """Starts all jobs or none. Returns each, and whether it was already waiting."""
        started = []
        keyed: dict[tuple[str, str], TestJob] = {}
        for index, run in enumerate(runs):
            given = self._client.values(name, run, f"/runs/{index}" if is_bulk else "")
            job = self._new_job(name, given, headers=run.get("headers"))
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

        self._admit(name, [job for job, is_joined in started if not is_joined])
        self._last_with_key |= keyed
        return started

    def _admit(self, name: str, jobs: list[TestJob]) -> None:
        task = self._app.tasks[name]
        overlap = task.definition.get("overlap") or _default_overlap(task.definition)
        earlier = [job for job in self._open[name] if job.status in ("queued", "running")]
        if overlap != "allow" or isinstance(task, FanIn):
            if len(earlier) + len(jobs) > BACKLOG_MAX:
                raise ApiError(422, {"code": "limit_reached", "detail": f"{name} has {BACKLOG_MAX} open executions"})
            self._open[name] = earlier + jobs

        due = [job for job in earlier if (job.delayed_until or self.now) <= self.now]
        for job in jobs:
            self._add(job)
            if job.delayed_until or (job.key is not None and any(other.key == job.key for other in earlier)):
                continue
            if overlap == "cancel_running":
                for other in due:
                    self._cancel(other)
            elif job.key is None and ((overlap == "skip" and due) or (overlap == "queue_one" and len(due) > 1)):
                job.status = "skipped"
                job.reason = f"an earlier execution of the task had not ended (overlap: {overlap})"

    def _cancel(self, job: TestJob) -> None:
        job.ctx.cancel()
        if job.status == "queued":
            job.status = "cancelled"

    def _run(self, job: TestJob) -> Exception | None:
        task = self._app.tasks[job.task_name]
        job.status = "running"
        try:
            job.result = self._fan_in(task, job) if isinstance(task, FanIn) else self._handle(task, job)
            job.status = "succeeded"
        except Cancelled:
            job.status = "cancelled"
        except Exception as error:
            job.status, job.error = "failed", error
        return job.error

    def _handle(self, task: Task[..., Any], job: TestJob) -> Any:
        # A copy, so that a handler cannot change the recorded values or a default.
        arguments = task._arguments(to_json(job.parameters))
        result = encode_result(self._app._hooks.call(task, job.ctx, arguments, _await))
        if len(encode(result)) > RESULT_BYTES_MAX:
            raise PermanentError(f"the job's result exceeds {RESULT_BYTES_MAX} bytes of JSON")
        return result

    def _fan_in(self, task: FanIn[Any], run: TestJob) -> Any:
        items = run.parameters["items"]
        if len(items) > MATRIX_ITEMS_MAX:
            raise PermanentError(f"a fan-in has at most {MATRIX_ITEMS_MAX} items")
        return self._call(task.then, [self._call(task.each, items, run)], run)[0]

    def _call(self, task: Task[..., Any], items: list[Any], run: TestJob) -> list[Any]:
        """Runs the task for all items, also after a failure, and returns the results."""
        first, *shared = task.parameters
        jobs = []
        for item in items:
            body = {"parameters": {first: item} | {name: run.parameters[name] for name in shared}}
            job = self._new_job(task.name, self._client.values(task.name, body), headers=run.headers)
            self._jobs[job.id] = job
            jobs.append(job)

        if errors := [error for job in jobs if (error := self._run(job))]:
            raise errors[0]
        return [job.result for job in jobs]

    def _finish(self, execution_id: str) -> Execution:
        """Runs a job whose result is awaited, because the waiting code cannot also call `run_due`."""
        job = self._jobs[execution_id]
        if job.status == "running":
            raise RuntimeError(f"{job.task_name} is already running, so a TestCluster cannot wait for it")
        if job.status == "queued":
            self._run(job)
        return execution_of(job)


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


def _default_overlap(definition: Mapping[str, Any]) -> str:
    trigger, misfire = definition["trigger"], definition.get("misfire")
    parts = trigger if isinstance(trigger, list) else trigger.get("schedules", [trigger])
    policy = misfire.get("policy") if isinstance(misfire, Mapping) else misfire
    has_only_schedules = all(part["type"] in ("cron", "rrule", "interval", "once") for part in parts)
    return "skip" if has_only_schedules and policy != "run_all" else "queue_all"
