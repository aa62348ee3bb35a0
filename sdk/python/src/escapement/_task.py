"""A declared task: its timers and manual starts."""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
import uuid
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar

from . import models
from ._client import Client, paginate
from ._context import Context
from ._encoding import Duration, duration_text, encode, to_json
from ._enqueue import checked_headers, through_middleware
from ._errors import ApiError, EscapementError, PermanentError
from ._outbox_job import OutboxId, OutboxJob, in_database_thread
from ._parameters import Parameter, UnresolvedAnnotation, parameters_of, result_decoder
from ._started import StartedJob
from ._sync import tasks_named

if TYPE_CHECKING:
    from ._app import App

P = ParamSpec("P")
Q = ParamSpec("Q")
R = TypeVar("R")
T = TypeVar("T")
TIMER_OPTIONS = {"key", "delay", "at", "max_delay", "idempotency_key"}
RUNS_PER_REQUEST_MAX = 1000
# Leaves room below the 256 KiB of a command.
RUNS_BYTES_MAX = 200_000
log = logging.getLogger("escapement")


def in_thread(method: Callable[Concatenate[Any, Q], T]) -> Callable[Concatenate[Any, Q], Coroutine[Any, Any, T]]:
    """Derives an asyncio method. An app is global, so it cannot own connections that belong to one event loop."""

    @functools.wraps(method)
    async def call(self: Any, /, *args: Q.args, **kwargs: Q.kwargs) -> T:
        return await asyncio.to_thread(method, self, *args, **kwargs)

    return call


def encode_result(result: object, convert: Callable[[object], Any] = to_json) -> Any:
    try:
        return convert(result)
    except Exception as error:
        # The job has done its work, so a retry would do it twice.
        raise PermanentError(f"the job's result cannot be encoded: {error}") from error


def _lacks_bulk_start(error: ApiError) -> bool:
    """Whether single starts may work: the API key is limited, or the task is too large."""
    is_about_jobs = any(one["pointer"].startswith("/runs") for one in error.problem.get("errors") or [])
    is_final = is_about_jobs or error.code in ("limit_reached", "quota_reached", "idempotency_key_reused")
    return error.status == 403 or (error.status == 422 and not is_final)


def _key_at(key: str | None, position: int) -> str | None:
    """The idempotency key of the request that begins with this job. The first one uses the caller's, as `run` does."""
    return f"{key}:{position}" if key and position else key


def _chunks(runs: list[Any]) -> Iterator[list[Any]]:
    chunk: list[Any] = []
    chunk_bytes = 0
    for run in runs:
        size = len(encode(run)) + 1
        if chunk and (len(chunk) == RUNS_PER_REQUEST_MAX or chunk_bytes + size > RUNS_BYTES_MAX):
            yield chunk
            chunk, chunk_bytes = [], 0
        chunk.append(run)
        chunk_bytes += size
    if chunk:
        yield chunk


@dataclass(frozen=True)
class Timer:
    """An item for `Task.set_timers`, with the arguments of `Task.set_timer`."""

    key: str
    _: KW_ONLY
    delay: Duration | None = None
    at: datetime | str | None = None
    max_delay: Duration | None = None
    parameters: Mapping[str, Any] = field(default_factory=dict)

    def _body(self) -> Any:
        if (self.delay is None) == (self.at is None):
            raise ValueError(f"timer {self.key}: give either delay or at")
        body: dict[str, object] = {"at": self.at} if self.delay is None else {"in": duration_text(self.delay)}
        if self.max_delay is not None:
            body["max_delay"] = duration_text(self.max_delay)
        if self.parameters:
            body["parameters"] = dict(self.parameters)
        return body


@dataclass(frozen=True)
class Job:
    """An item for `Task.run_many`, with options as in `Task.with_options`."""

    parameters: Mapping[str, Any] = field(default_factory=dict)
    _: KW_ONLY
    key: str | None = None
    delay: Duration | None = None
    priority: int | None = None
    headers: Mapping[str, str] | None = None

    def _options(self) -> Any:
        delay = None if self.delay is None else duration_text(self.delay)
        headers = checked_headers(self.headers) if self.headers else None
        options = {"key": self.key, "delay": delay, "priority": self.priority, "headers": headers}
        return {name: value for name, value in options.items() if value is not None}


class TaskWithOptions(Generic[P, R]):
    """The result of `Task.with_options`."""

    def __init__(
        self, task: Task[P, R], options: models.RunRequest, idempotency_key: str | None, using: str | None = None
    ) -> None:
        self._task = task
        self._using = using
        self._options = options
        self._idempotency_key = idempotency_key

    def run(self, /, *args: P.args, **kwargs: P.kwargs) -> StartedJob[R]:
        """`Task.run` with the options. The job's `joined` is true if it was already waiting with the key."""
        if self._using is not None:
            raise ValueError("using names the database of run_on_commit, and run starts the job at once")
        return self._task._run(self._task._run_body(*args, **kwargs) | self._options, self._idempotency_key)

    async def run_async(self, /, *args: P.args, **kwargs: P.kwargs) -> StartedJob[R]:
        """`run` for asyncio."""
        return await asyncio.to_thread(self.run, *args, **kwargs)

    def run_on_commit(self, /, *args: P.args, **kwargs: P.kwargs) -> OutboxJob[R]:
        """`Task.run_on_commit` with the options."""
        if self._idempotency_key is not None:
            raise ValueError("run_on_commit takes no idempotency_key, because the outbox sets its own")
        body = self._task._run_body(*args, **kwargs) | self._options
        return self._task._run_on_commit(body, self._using, OutboxId.new())

    async def run_on_commit_async(self, /, *args: P.args, **kwargs: P.kwargs) -> OutboxJob[R]:
        """`run_on_commit` for asyncio."""
        return await in_database_thread(self.run_on_commit, *args, **kwargs)


class Task(Generic[P, R]):
    """A function that `App.task` declared. Calling it runs the function directly, without the cluster."""

    def __init__(
        self, app: App, function: Callable[Concatenate[Context, P], R], definition: models.TaskDefinition
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self.app = app
        self.function = function
        self.name = definition["name"]
        self._fields = definition
        self.retry_on: tuple[type[BaseException], ...] | None = None
        self._cached_id: tuple[object, str] | None = None
        # During a circular import, annotations cannot be resolved yet. The first use then does it.
        with suppress(UnresolvedAnnotation):
            self.parameters = parameters_of(function)
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{self.name} cannot be a generator")

    @functools.cached_property
    def parameters(self) -> dict[str, Parameter]:
        return parameters_of(self.function)

    @functools.cached_property
    def definition(self) -> models.TaskDefinition:
        self._fields["parameters"] = {name: parameter.schema for name, parameter in self.parameters.items()}
        return self._fields

    def __call__(self, context: Context, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return self.function(context, *args, **kwargs)

    def set_timer(
        self,
        /,
        key: str,
        *,
        delay: Duration | None = None,
        at: datetime | str | None = None,
        max_delay: Duration | None = None,
        idempotency_key: str | None = None,
        **parameters: Any,
    ) -> models.Timer:
        """Sets a timer, or replaces the pending one with this key.

        >>> remind.set_timer(key="order-7", delay="30m", order=7)

        With `max_delay`, repeated calls postpone it by at most that long after the first. Raises `ApiError` if a
        parameter is missing, unknown or invalid.
        """
        if taken := TIMER_OPTIONS & self.parameters.keys():
            raise TypeError(
                f"{min(taken)} is both a parameter of {self.name} and an option of set_timer: "
                "use set_timers([Timer(key, parameters=...)])"
            )
        body = Timer(key, delay=delay, at=at, max_delay=max_delay, parameters=parameters)._body()
        return self._creating(
            lambda: self.app.client.set_timer_by_name(self.name, key, body, idempotency_key=idempotency_key)
        )

    def set_timers(self, timers: Iterable[Timer], *, idempotency_key: str | None = None) -> models.TimersSet:
        """Sets up to 10,000 timers in one request."""
        body = [timer._body() | {"key": timer.key} for timer in timers]
        return self._creating(
            lambda: self.app.client.set_timers_by_name(self.name, body, idempotency_key=idempotency_key)
        )

    def cancel_timer(self, key: str, *, idempotency_key: str | None = None) -> bool:
        """Returns True if the timer will never run, and False if it is unknown. Raises `TimerFired` if too late."""
        try:
            self.app.client.cancel_timer_by_name(self.name, key, idempotency_key=idempotency_key)
        except ApiError as error:
            if error.code != "no_such_timer":
                raise
            return False
        return True

    def get_timer(self, key: str) -> models.Timer | None:
        """Returns the timer if it is pending."""
        try:
            return self.app.client.get_timer_by_name(self.name, key)
        except ApiError as error:
            if error.code != "no_such_timer":
                raise
            return None

    def timers(self) -> Iterator[models.Timer]:
        """Yields the pending timers in time order."""
        return paginate(self.app.client.list_timers_by_name, self.name)

    def run(self, /, *args: P.args, **kwargs: P.kwargs) -> StartedJob[R]:
        """Queues an execution now, and returns it without waiting for a worker.

        >>> add.run(1, 2).result(timeout=10)
        """
        return self._run(self._run_body(*args, **kwargs), None)

    async def run_async(self, /, *args: P.args, **kwargs: P.kwargs) -> StartedJob[R]:
        """`run` for asyncio."""
        return await asyncio.to_thread(self.run, *args, **kwargs)

    def run_on_commit(self, /, *args: P.args, **kwargs: P.kwargs) -> OutboxJob[R]:
        """Queues an execution if Django's current transaction commits, also if the cluster is down by then.

        It writes a row to the outbox of `escapement.django`, which must be in `INSTALLED_APPS`.
        Values and options that the task cannot take raise `ApiError` at once, inside the transaction.
        """
        return self._run_on_commit(self._run_body(*args, **kwargs), None, OutboxId.new())

    async def run_on_commit_async(self, /, *args: P.args, **kwargs: P.kwargs) -> OutboxJob[R]:
        """`run_on_commit` for asyncio."""
        return await in_database_thread(self.run_on_commit, *args, **kwargs)

    def run_many_on_commit(self, parameters: Iterable[Mapping[str, Any] | Job], *, using: str | None = None) -> None:
        """`run_many` as in `run_on_commit`. With `using`, it follows only the transaction of that database."""
        from .django._outbox import store_starts

        def store(runs: list[Any]) -> None:
            store_starts(self, {uuid.uuid4(): {"runs": chunk} for chunk in _chunks(runs)}, using)

        through_middleware(self, [self._item_body(one) for one in parameters], store)

    async def run_many_on_commit_async(
        self, parameters: Iterable[Mapping[str, Any] | Job], *, using: str | None = None
    ) -> None:
        """`run_many_on_commit` for asyncio."""
        await in_database_thread(self.run_many_on_commit, parameters, using=using)

    def with_options(
        self,
        *,
        key: str | None = None,
        delay: Duration | None = None,
        priority: int | None = None,
        override_calendar: str | None = None,
        idempotency_key: str | None = None,
        headers: Mapping[str, str] | None = None,
        using: str | None = None,
    ) -> TaskWithOptions[P, R]:
        """Gives options to a start, apart from the task's parameters, which may have the same names.

        >>> refresh.with_options(key="shelf-7", delay="30s").run(shelf=7)

        While a job waits with the key, `run` returns that job. If its values differ, `run` raises `ApiError` with the
        code `key_conflict`. The job reads `headers` in `ctx.headers`. `using` is the database of `run_on_commit`.
        """
        options = Job(key=key, delay=delay, priority=priority, headers=headers)._options()
        if override_calendar is not None:
            options["override_calendar"] = override_calendar
        return TaskWithOptions(self, options, idempotency_key, using)

    def run_many(
        self, parameters: Iterable[Mapping[str, Any] | Job], *, idempotency_key: str | None = None
    ) -> list[StartedJob[R]]:
        """Queues an execution for each mapping of parameters or `Job`, in order.

        >>> send.run_many({"to": address} for address in addresses)

        Of their fields, only `id` is certain, and `joined` for a job with a key.
        Each request of up to 1,000 is atomic. If one fails, the error's `started` has the jobs before it.
        Repeating the call with the same `idempotency_key` starts only the rest.
        """
        runs = [self._item_body(one) for one in parameters]
        return through_middleware(self, runs, lambda runs: self._run_many(runs, idempotency_key))

    def _run_many(self, runs: list[Any], idempotency_key: str | None) -> list[StartedJob[R]]:
        # A value that cannot be encoded must raise before the first job starts.
        chunks = list(_chunks(runs))
        started: list[StartedJob[R]] = []
        try:
            task_id = self._id() if chunks else ""
            for chunk in chunks:
                for execution in self._start(task_id, chunk, idempotency_key, len(started)):
                    started.append(StartedJob(self, execution))
        except EscapementError as error:
            error.started = started
            error.add_note(f"The first {len(started)} jobs were started.")
            raise
        return started

    async def run_many_async(
        self, parameters: Iterable[Mapping[str, Any] | Job], *, idempotency_key: str | None = None
    ) -> list[StartedJob[R]]:
        """`run_many` for asyncio."""
        return await asyncio.to_thread(self.run_many, parameters, idempotency_key=idempotency_key)

    set_timer_async = in_thread(set_timer)
    set_timers_async = in_thread(set_timers)
    cancel_timer_async = in_thread(cancel_timer)
    get_timer_async = in_thread(get_timer)

    @functools.cached_property
    def _signature(self) -> inspect.Signature:
        return inspect.signature(self.function)

    @functools.cached_property
    def _decode_result(self) -> Callable[[Any], Any]:
        return result_decoder(self.function)

    def _result(self, execution: models.Execution) -> Any:
        return None if execution["result"] is None else self._decode_result(execution["result"])

    def _arguments(self, values: Mapping[str, Any]) -> dict[str, Any]:
        return {name: one.decode(values[name]) for name, one in self.parameters.items() if name in values}

    def _run_body(self, /, *args: Any, **kwargs: Any) -> models.RunRequest:
        _, *parameters = self._signature.bind_partial(None, *args, **kwargs).arguments.items()
        return {"parameters": dict(parameters)}

    def _item_body(self, item: Mapping[str, Any] | Job) -> Any:
        return self._run_body(**item.parameters) | item._options() if isinstance(item, Job) else self._run_body(**item)

    def _run(self, body: models.RunRequest, idempotency_key: str | None) -> StartedJob[R]:
        return through_middleware(self, [body], lambda runs: self._run_one(runs[0], idempotency_key))

    def _run_one(self, body: models.RunRequest, idempotency_key: str | None) -> StartedJob[R]:
        start = self.app.client.run_task
        execution = self._with_id(lambda task_id: start(task_id, body, idempotency_key=idempotency_key))
        return StartedJob(self, execution)

    def _run_on_commit(self, body: models.RunRequest, using: str | None, outbox_id: OutboxId) -> OutboxJob[R]:
        from .django._outbox import store_starts

        through_middleware(self, [body], lambda runs: store_starts(self, {outbox_id.key: runs[0]}, using))
        return OutboxJob(self, str(outbox_id))

    def _id(self) -> str:
        return self._creating(lambda: self.app.client.get_task_by_name(self.name, consistency="linearizable"))["id"]

    def _with_id(self, request: Callable[[str], T]) -> T:
        client = self.app.client
        if self._cached_id and self._cached_id[0] is client:
            try:
                return request(self._cached_id[1])
            except ApiError as error:
                # The task may have been deleted and created again, with another id.
                if error.status != 404:
                    raise
        task_id = self._id()
        self._cached_id = (client, task_id)
        return request(task_id)

    def _start(self, task_id: str, runs: list[Any], key: str | None, first: int) -> Iterator[Mapping[str, Any]]:
        allows_overlap = self.definition.get("overlap") == "allow"
        # One job with a key is the same request as in `run`, so that either finds the job of the other.
        if len(runs) > 1 or not key or not allows_overlap:
            try:
                started = self.app.client.run_task_many(task_id, {"runs": runs}, idempotency_key=_key_at(key, first))
            except ApiError as error:
                if not allows_overlap or not _lacks_bulk_start(error):
                    raise
            else:
                joined = started.get("joined")
                for index, execution_id in enumerate(started["ids"]):
                    yield {"id": execution_id, "joined": joined[index]} if joined else {"id": execution_id}
                return
        for position, run in enumerate(runs, first):
            yield self.app.client.run_task(task_id, run, idempotency_key=_key_at(key, position))

    def _creating(self, request: Callable[[], T]) -> T:
        """Creates a missing timer task, because new code can serve requests before its deployment calls `sync`."""
        try:
            return request()
        except ApiError as error:
            if error.code != "not_found":
                raise
            if not self._create(self.app.client):
                error.add_note(f"Call app.sync() to create {self.name}.")
                raise
        return request()

    def _needed_tasks(self) -> list[Task[..., Any]]:
        return [self]

    def _create(self, client: Client) -> bool:
        tasks = self._needed_tasks()
        # Creating any other task would start its schedule as a side effect.
        if any(task.definition["trigger"]["type"] != "timer" for task in tasks):
            return False
        if missing := [task.definition for task in tasks if not tasks_named(client, task.name)]:
            client.apply_tasks({"tasks": missing})
            log.info("created the task %s", self.name)
        return True


class PlainTask(Task[P, R]):
    """A task with `context=False`. Its function takes only parameters, also when it is called directly."""

    def __init__(self, app: App, function: Callable[P, R], definition: models.TaskDefinition) -> None:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{definition['name']} cannot be a generator")

        @functools.wraps(function)
        def with_context(ctx: Context, /, *args: P.args, **kwargs: P.kwargs) -> R:
            return function(*args, **kwargs)

        signature = inspect.signature(function)
        arguments = [inspect.Parameter("_ctx", inspect.Parameter.POSITIONAL_ONLY), *signature.parameters.values()]
        vars(with_context)["__signature__"] = signature.replace(parameters=arguments)
        super().__init__(app, with_context, definition)
        self.__wrapped__ = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:  # type: ignore[override]
        return self.__wrapped__(*args, **kwargs)
