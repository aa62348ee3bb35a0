"""An application's tasks: declaring, deploying and running them."""

import asyncio
import inspect
import os
import re
import signal
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar, Unpack, cast

from . import models
from ._client import Client
from ._connection import Connection, ConnectionOptions
from ._context import Context
from ._encoding import Duration, duration_text, to_json, truncate
from ._sync import SyncResult, sync
from ._task import Task, in_thread
from ._worker.runner import Runner, WorkOptions

if TYPE_CHECKING:
    from .testing import TestCluster

P = ParamSpec("P")
R = TypeVar("R")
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

    @property
    def client(self) -> Client:
        """The app's API client. A forked process gets its own, because connections cannot be shared."""
        if self._fake:
            return cast(Client, self._fake._client)
        if os.getpid() not in self._clients:
            self._clients[os.getpid()] = Client(**self._options)
        return self._clients[os.getpid()]

    def task(
        self,
        *,
        name: str | None = None,
        cron: str | None = None,
        timezone: str | None = None,
        every: Duration | None = None,
        trigger: models.Trigger | None = None,
        retry: int | models.Retry | None = None,
        timeout: Duration | None = None,
        labels: Mapping[str, str] | None = None,
        **fields: Any,
    ) -> Callable[[Callable[Concatenate[Context, P], R]], Task[P, R]]:
        """Declares a function as a task. Without `cron`, `every` or `trigger`, timers start it.

        >>> @app.task(cron="0 2 * * *", retry=3)
        ... def report(ctx, region: str = "eu"): ...

        A number in `retry` counts all attempts. `fields` are further task fields, such as `priority`. Raises
        `TypeError` for an unknown field or an unsupported annotation, and `ValueError` for conflicting options.
        """
        if unknown := fields.keys() - (models.TaskDefinition.__annotations__.keys() - {"action", "parameters"}):
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        if labels and "app" in labels:
            raise ValueError("labels cannot contain app, which marks the tasks of this app")
        fields["labels"] = {**(labels or {}), "app": self.name}
        fields["action"] = {"type": "queue", "queue": self.name}
        fields["trigger"] = _trigger(cron, timezone, every, trigger)
        if fields["trigger"]["type"] == "timer":
            # Otherwise `run` would be skipped while any other execution of the task is open.
            fields.setdefault("overlap", "allow")
        if retry is not None:
            fields["retry"] = {"max_attempts": retry} if isinstance(retry, int) else retry
        if timeout is not None:
            fields["timeout"] = duration_text(timeout)

        def declare(function: Callable[Concatenate[Context, P], R]) -> Task[P, R]:
            full_name = f"{self.name}.{name or function.__name__}"
            if full_name in self.tasks:
                raise ValueError(f"the task {full_name} is declared twice: give one of them another name")
            summary = " ".join((inspect.getdoc(function) or "").split("\n\n")[0].split())
            definition = {"name": full_name, "description": truncate(summary, DESCRIPTION_BYTES_MAX), **fields}
            task = Task(self, function, to_json(definition))
            self.tasks[full_name] = task
            return task

        return declare

    def sync(self, *, prune: bool = True, force: bool = False, dry_run: bool = False) -> SyncResult:
        """Creates, updates and deletes this app's tasks atomically.

        Raises `SyncError` if a name belongs to a task outside the app, or, without `force`, if pending timers
        would be lost. Raises `ApiError` if the cluster rejects a definition.
        """
        definitions = [task.definition for task in self.tasks.values()]
        return sync(self.client, self.name, definitions, prune=prune, force=force, dry_run=dry_run)

    sync_async = in_thread(sync)

    def work(self, **options: Unpack[WorkOptions]) -> None:
        """Runs this app's executions until SIGTERM, SIGINT or `stop`, and then lets running jobs finish.

        It waits out an outage of any length. Raises `ApiError` if the cluster refuses to lease, as for a revoked token.
        """
        asyncio.run(self._work(options, handle_signals=True))

    async def work_async(self, **options: Unpack[WorkOptions]) -> None:
        """`work` in the running event loop. Cancelling it also shuts down gracefully.

        It leaves signals alone if the program handles SIGTERM itself, as web servers do.
        """
        await self._work(options, handle_signals=signal.getsignal(signal.SIGTERM) == signal.SIG_DFL)

    async def _work(self, options: WorkOptions, *, handle_signals: bool) -> None:
        if self._fake:
            raise RuntimeError("a TestCluster has no workers: call its run_due")
        if not self.tasks:
            raise ValueError(f"the app {self.name} has no tasks: import the modules that declare them")
        await Runner(self.name, self.tasks, Connection(self._options).options, **options).run(handle_signals)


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
