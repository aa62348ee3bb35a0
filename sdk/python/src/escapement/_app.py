"""An application's tasks: declaring, deploying and running them."""

import inspect
import os
import re
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Concatenate, Literal, ParamSpec, TypeVar, Unpack, cast, overload

from . import models
from ._client import Client
from ._connection import ConnectionOptions
from ._context import Context
from ._encoding import Duration, duration_text, to_json, truncate
from ._enqueue import EnqueueMiddleware
from ._fan_in import FanIn
from ._hooks import Hooks, ProcessHook, RunMiddleware
from ._sync import FAN_IN_LABEL, SyncResult, sync
from ._task import PlainTask, Task, in_thread
from ._worker import runner
from ._worker.runner import WorkOptions

if TYPE_CHECKING:
    from .testing import TestCluster

P = ParamSpec("P")
R = TypeVar("R")
E = TypeVar("E", bound=EnqueueMiddleware)
M = TypeVar("M", bound=RunMiddleware)
H = TypeVar("H", bound=ProcessHook)
DESCRIPTION_BYTES_MAX = 4096


class App:
    """A set of tasks named `NAME.FUNCTION`, with the label `app=NAME` and the queue `NAME`."""

    def __init__(self, name: str, **options: Unpack[ConnectionOptions]) -> None:
        # Without dots, the task names of two apps cannot collide.
        if not re.fullmatch(r"[A-Za-z0-9_-]{1,128}", name):
            raise ValueError(f"name must be 1 to 128 ASCII letters, digits, - and _, not {name!r}")
        self.name = name
        self.tasks: dict[str, Task[..., Any]] = {}
        self._options = options
        self._clients: dict[int, Client] = {}
        self._fake: TestCluster | None = None
        self._hooks = Hooks()
        self._enqueue_middleware: list[EnqueueMiddleware] = []

    @property
    def client(self) -> Client:
        """The app's API client. A forked process gets its own, because connections cannot be shared."""
        if self._fake:
            return cast(Client, self._fake._client)
        if os.getpid() not in self._clients:
            self._clients[os.getpid()] = Client(**self._options)
        return self._clients[os.getpid()]

    @overload
    def task(
        self,
        *,
        context: Literal[True] = True,
        name: str | None = None,
        cron: str | None = None,
        timezone: str | None = None,
        every: Duration | None = None,
        trigger: models.Trigger | None = None,
        retry: int | models.Retry | None = None,
        retry_on: type[BaseException] | Iterable[type[BaseException]] | None = None,
        timeout: Duration | None = None,
        labels: Mapping[str, str] | None = None,
        **fields: Any,
    ) -> Callable[[Callable[Concatenate[Context, P], R]], Task[P, R]]: ...
    @overload
    def task(self, *, context: Literal[False], **options: Any) -> Callable[[Callable[P, R]], PlainTask[P, R]]: ...
    def task(
        self,
        *,
        context: bool = True,
        name: str | None = None,
        cron: str | None = None,
        timezone: str | None = None,
        every: Duration | None = None,
        trigger: models.Trigger | None = None,
        retry: int | models.Retry | None = None,
        retry_on: type[BaseException] | Iterable[type[BaseException]] | None = None,
        timeout: Duration | None = None,
        labels: Mapping[str, str] | None = None,
        **fields: Any,
    ) -> Any:
        """Declares a function as a task. Without `cron`, `every` or `trigger`, timers start it.

        >>> @app.task(cron="0 2 * * *", retry=3)
        ... def report(ctx, region: str = "eu"): ...

        A number in `retry` counts all attempts, and `retry_on` lists the exceptions that are worth one. With
        `context=False`, the function takes no `ctx`. `fields` are further task fields, such as `priority`. Raises
        `TypeError` for an unknown field or an unsupported annotation, and `ValueError` for conflicting options.
        """
        fields = self._checked_fields(fields, labels)
        exceptions = None if retry_on is None else _exception_types(retry_on)
        if retry_on is not None and retry is None:
            raise ValueError("retry_on needs retry, because a task has one attempt by default")
        fields["action"] = {"type": "queue", "queue": self.name}
        fields["trigger"] = _trigger(cron, timezone, every, trigger)
        if fields["trigger"]["type"] == "timer":
            # Otherwise each `run` would wait for the one before.
            fields.setdefault("overlap", "allow")
        if retry is not None:
            fields["retry"] = {"max_attempts": retry} if isinstance(retry, int) else retry
        if timeout is not None:
            fields["timeout"] = duration_text(timeout)

        def declare(function: Callable[..., Any]) -> Task[..., Any]:
            full_name = self._unused_name(name or function.__name__)
            summary = " ".join((inspect.getdoc(function) or "").split("\n\n")[0].split())
            definition = {"name": full_name, "description": truncate(summary, DESCRIPTION_BYTES_MAX), **fields}
            task = (Task if context else PlainTask)(self, function, to_json(definition))
            task.retry_on = exceptions
            self.tasks[full_name] = task
            return task

        return declare

    def fan_in(
        self,
        name: str,
        *,
        each: Task[..., Any],
        then: Task[..., R],
        max_parallel: int | None = None,
        labels: Mapping[str, str] | None = None,
        **fields: Any,
    ) -> FanIn[R]:
        """Declares a workflow that runs `each` for every item, and `then` with their results. Waiting takes no slot.

        >>> album = app.fan_in("album", each=resize, then=publish)
        >>> album.run(["a.jpg", "b.jpg"], width=800).result()

        The first parameter of `each` gets an item, and that of `then` the results, in the order of the items. Their
        other parameters become those of the fan-in. Raises `TypeError` if these do not fit.
        """
        for option, task in (("each", each), ("then", then)):
            if not isinstance(task, Task) or isinstance(task, FanIn) or task.app is not self:
                raise TypeError(f"{option} must be a function that is declared as a task of the app {self.name}")
        if misplaced := fields.keys() & {"retry", "timeout"}:
            raise TypeError(f"give {min(misplaced)} to {each.name} or {then.name}, because a fan-in only calls them")

        definition = {
            "name": self._unused_name(name),
            "description": f"Runs {each.name} for each item, then {then.name} with the results.",
            "trigger": {"type": "timer"},
            "overlap": "allow",
            **self._checked_fields(fields, {**(labels or {}), FAN_IN_LABEL: self.name}),
        }
        fan_in = FanIn(to_json(definition), each, then, max_parallel)
        self.tasks[fan_in.name] = fan_in
        return fan_in

    def enqueue_middleware(self, middleware: E) -> E:
        """Registers a function around each call that starts jobs. The first one is outermost.

        >>> @app.enqueue_middleware
        ... def send_tenant(enqueue, call_next):
        ...     enqueue.headers["tenant"] = tenant.get()
        ...     call_next()
        """
        if inspect.iscoroutinefunction(middleware):
            raise TypeError("enqueue middleware cannot be async: run_async calls it in a thread, with its contextvars")
        self._enqueue_middleware.append(_taking(middleware, "enqueue", "call_next"))
        return middleware

    def run_middleware(self, middleware: M) -> M:
        """Registers a function around each attempt, which returns `call_next()`. The first one is outermost."""
        self._hooks.middleware.append(_taking(middleware, "ctx", "call_next"))
        return middleware

    def on_process_start(self, hook: H) -> H:
        """Registers a function that runs in each process of a worker, before its first job."""
        self._hooks.process_start.append(_taking(hook))
        return hook

    def on_process_stop(self, hook: H) -> H:
        """Registers a function that runs in each process of a worker after its last job, unless it is killed."""
        self._hooks.process_stop.append(_taking(hook))
        return hook

    def sync(self, *, prune: bool = True, force: bool = False, dry_run: bool = False) -> SyncResult:
        """Creates, updates and deletes this app's tasks atomically.

        Raises `SyncError` if a name belongs to a task outside the app, or, without `force`, if timers, jobs
        or their values would be lost. Raises `ApiError` if the cluster rejects a definition.
        """
        definitions = [task.definition for task in self.tasks.values()]
        return sync(self.client, self.name, definitions, prune=prune, force=force, dry_run=dry_run)

    sync_async = in_thread(sync)

    def work(self, **options: Unpack[WorkOptions]) -> None:
        """Runs this app's executions until SIGTERM, SIGINT or `stop`, and then lets running jobs finish.

        It waits out an outage of any length. Raises `ApiError` if the cluster refuses to lease, as for a revoked token.
        """
        self._check_can_work()
        runner.work(self, options)

    async def work_async(self, **options: Unpack[WorkOptions]) -> None:
        """`work` in the running event loop. Cancelling it also shuts down gracefully.

        It leaves signals alone if the program handles SIGTERM itself, as web servers do.
        """
        self._check_can_work()
        await runner.work_async(self, options)

    def _check_can_work(self) -> None:
        if self._fake:
            raise RuntimeError("a TestCluster has no workers: call its run_due")
        if not self.tasks:
            raise ValueError(f"the app {self.name} has no tasks: import the modules that declare them")
        # An annotation that cannot be resolved must stop the worker, not fail its jobs.
        for task in self.tasks.values():
            _ = task.parameters

    def _unused_name(self, name: str) -> str:
        full_name = f"{self.name}.{name}"
        if full_name in self.tasks:
            raise ValueError(f"the task {full_name} is declared twice: give one of them another name")
        return full_name

    def _checked_fields(self, fields: dict[str, Any], labels: Mapping[str, str] | None) -> dict[str, Any]:
        if unknown := fields.keys() - (models.TaskDefinition.__annotations__.keys() - {"action", "parameters"}):
            hint = ". Each App has one queue: use priority, or another App" if "queue" in unknown else ""
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}{hint}")
        if "inputs" in fields:
            example = 'Annotated[str, {"from": "/event/payload/id"}]'
            raise TypeError(f"inputs do not reach a function's arguments: declare one with from, such as {example}")
        if labels and "app" in labels:
            raise ValueError("labels cannot contain app, which marks the tasks of this app")
        return fields | {"labels": {**(labels or {}), "app": self.name}}


def _taking(function: Callable[..., Any], *arguments: str) -> Callable[..., Any]:
    """Reports a wrong signature at the declaration, instead of in every job."""
    try:
        inspect.signature(function, follow_wrapped=False).bind(*arguments)
    except TypeError:
        name = getattr(function, "__name__", function)
        raise TypeError(f"{name} must be a function that takes {' and '.join(arguments) or 'no arguments'}") from None
    except ValueError:
        pass  # Some built-in functions have no signature.
    return function


def _exception_types(retry_on: Any) -> tuple[type[BaseException], ...]:
    kinds = tuple(retry_on) if isinstance(retry_on, Iterable) else (retry_on,)
    if not all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in kinds):
        raise TypeError(f"retry_on takes exception classes, not {retry_on!r}")
    return kinds


def _trigger(
    cron: str | None, timezone: str | None, every: Duration | None, trigger: models.Trigger | None
) -> models.Trigger:
    if sum(option is not None for option in (cron, every, trigger)) > 1:
        raise ValueError("give only one of cron, every and trigger")
    if cron is not None:
        return {"type": "cron", "expression": cron, "timezone": "UTC" if timezone is None else timezone}
    if timezone is not None:
        raise ValueError("timezone needs cron")
    if every is not None:
        return {"type": "interval", "every": duration_text(every)}
    return {"type": "timer"} if trigger is None else trigger
