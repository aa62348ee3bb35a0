"""A back end for `django.tasks`, which needs Django 6.

Each function becomes a task with the parameters `args` and `kwargs`, each queue is an `App`, and jobs start through the
outbox. The manual is docs/guides/django.md.
"""

from __future__ import annotations

import builtins
import json
import math
import re
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any, ParamSpec, TypeVar

from django.apps import apps as installed_apps
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.tasks import DEFAULT_TASK_QUEUE_NAME, Task, TaskContext, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued, task_finished, task_started
from django.utils import timezone
from django.utils.module_loading import import_string

from .._app import App
from .._context import Context
from .._encoding import to_json
from .._errors import JobNotFound
from .._outbox_job import OutboxId
from .._task import Job, encode_result
from .._validation import DELAY_MAX
from ._settings import configured_apps

P = ParamSpec("P")
R = TypeVar("R")
RESULT_ID_HEADER = "django-result-id"
SCHEDULE_OPTIONS = {"cron", "timezone", "every", "trigger"}
STATUSES = {
    "queued": TaskResultStatus.READY,
    "retrying": TaskResultStatus.READY,
    "running": TaskResultStatus.RUNNING,
    "succeeded": TaskResultStatus.SUCCESSFUL,
}
# By the name of its task in Escapement. Django creates a back end for each thread, so they share this.
_declared: dict[str, Task[..., Any]] = {}
# The paths of the functions that were imported while Django started, and that every worker therefore has.
_known_to_workers: set[str] = set()


class EscapementBackend(BaseTaskBackend):
    """`OPTIONS` are those of `App.task`, for all tasks. `OPTIONS["tasks"]` has more for single ones, by dotted path."""

    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def validate_task(self, task: Task[..., Any]) -> None:
        """Django calls this when it defines a task, so it also declares the task to the apps."""
        super().validate_task(task)
        apps = self._apps()
        if task.queue_name not in apps:
            raise InvalidTask(f"the queue {task.queue_name} of {task.module_path} is not an app of ESCAPEMENT_APP")

        if not installed_apps.ready:
            _known_to_workers.add(task.module_path)

        options = {name: value for name, value in self.options.items() if name != "tasks"}
        options |= self.options.get("tasks", {}).get(task.module_path, {})
        unscheduled = {name: value for name, value in options.items() if name not in SCHEDULE_OPTIONS}
        # `using` can send a job to any queue, whose workers must know the function. Only its own queue schedules it.
        for app in apps.values():
            if f"{app.name}.{task.module_path}" not in app.tasks:
                declare: Callable[..., Any] = app.task(
                    name=task.module_path, **options if app is apps[task.queue_name] else unscheduled
                )
                _declared[declare(self._handler(task)).name] = task

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        unknown = [path for path in self.options.get("tasks", {}) if not self._has_task(path)]
        message = f"TASKS[{self.alias!r}] has options for %s, which is not a task of that back end"
        return [checks.Error(message % path, id="escapement.E001") for path in unknown]

    def enqueue(self, task: Task[P, R], args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult[P, R]:
        self.validate_task(task)
        app = self._apps()[task.queue_name]
        if not app._fake:
            self._check_for_cluster(task)

        outbox_id = OutboxId.new()
        values = {"args": args, "kwargs": kwargs}
        result = self._result(task, str(outbox_id), {"status": "queued", "parameters": values}, timezone.now())
        delay = timedelta(seconds=max(task.run_after.timestamp() - time.time(), 0) if task.run_after else 0)
        if delay > DELAY_MAX:
            raise InvalidTask(f"run_after can be at most {DELAY_MAX.days} days ahead")
        job = Job(
            {"args": result.args, "kwargs": result.kwargs},
            delay=delay or None,
            priority=_priority(task.priority),
            headers={RESULT_ID_HEADER: result.id},
        )
        target = app.tasks[f"{app.name}.{task.module_path}"]
        target._run_on_commit(target._item_body(job), None, outbox_id)

        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult[..., Any]:
        try:
            outbox_id = OutboxId.parse(result_id)
            execution = self._execution(outbox_id)
        except JobNotFound as error:
            raise TaskResultDoesNotExist(str(error)) from None

        name = execution["task_name"] or ""
        if name not in _declared:
            raise TaskResultDoesNotExist(f"the job {result_id} belongs to a task that is deleted or not imported")
        queue = next((queue for queue, app in self._apps().items() if name in app.tasks), None)
        task = _declared[name].using(queue_name=queue)
        return self._result(task, result_id, execution, _local(outbox_id.stored_at))

    def _check_for_cluster(self, task: Task[..., Any]) -> None:
        if any(app._fake for app in self._apps().values()):
            raise InvalidTask(f"a test would start a real job: open a TestCluster for the queue {task.queue_name}")
        # No worker would know these functions, so their jobs would wait forever.
        if not self._has_task(task.module_path):
            raise InvalidTask(f"define {task.module_path} with @task(backend={self.alias!r}), instead of `using`")
        if task.module_path not in _known_to_workers:
            raise InvalidTask(f"workers do not import {task.func.__module__}: add it to ESCAPEMENT_IMPORTS")

    def _apps(self) -> dict[str, App]:
        """The app of each queue. Empty `QUEUES` allow all apps."""
        apps = configured_apps()
        available = {DEFAULT_TASK_QUEUE_NAME: next(iter(apps.values()))} | apps
        if unknown := self.queues - available.keys():
            raise ImproperlyConfigured(f"TASKS: the queue {min(unknown)} is not the name of an app in ESCAPEMENT_APP")
        return {queue: available[queue] for queue in sorted(self.queues or available)}

    def _has_task(self, path: str) -> bool:
        with suppress(ImportError):
            return isinstance(task := import_string(path), Task) and task.backend == self.alias
        return False

    def _execution(self, outbox_id: OutboxId) -> Mapping[str, Any]:
        """The job's execution, or as much of one as its outbox row has."""
        # Models cannot be imported while Django loads the modules that define tasks.
        from ._lookup import find_execution, find_row

        if row := find_row(outbox_id):
            status = "queued" if row.state == row.State.PENDING else row.state
            return {**json.loads(row.body), "task_name": row.task, "status": status, "error": row.error}

        # In a test, no job is on the real cluster.
        apps = self._apps().values()
        *others, last = [app for app in apps if app._fake] or apps
        for app in others:
            with suppress(JobNotFound):
                return find_execution(app, outbox_id)
        return find_execution(last, outbox_id)

    def _handler(self, task: Task[..., Any]) -> Callable[..., Any]:
        def run(ctx: Context, args: Sequence[Any] = (), kwargs: dict[str, Any] | None = None) -> Any:
            # A job that a schedule or an operator has started has no header.
            result_id = ctx.headers.get(RESULT_ID_HEADER, ctx.execution_id)
            execution = {**ctx.execution, "parameters": {"args": args, "kwargs": kwargs}}
            result = self._result(task, result_id, execution, _local(ctx.scheduled_at.timestamp()))
            task_started.send(type(self), task_result=result)

            context = [TaskContext(task_result=result)] if task.takes_context else []
            try:
                value = encode_result(task.call(*context, *result.args, **result.kwargs), _return_value)
            except BaseException as error:
                path = f"{type(error).__module__}.{type(error).__qualname__}"
                trace = "".join(traceback.format_exception(error))
                result.errors.append(TaskError(exception_class_path=path, traceback=trace))
                self._finish(result, TaskResultStatus.FAILED, None)
                raise
            self._finish(result, TaskResultStatus.SUCCESSFUL, value)
            return value

        run.__doc__ = task.func.__doc__
        return run

    def _finish(self, result: TaskResult[..., Any], status: TaskResultStatus, value: Any) -> None:
        for name, field in {"status": status, "finished_at": timezone.now(), "_return_value": value}.items():
            object.__setattr__(result, name, field)
        # The work is done, so a receiver's exception must not cause a retry. Django logs it.
        task_finished.send_robust(type(self), task_result=result)

    def _result(
        self, task: Task[P, R], result_id: str, execution: Mapping[str, Any], enqueued_at: datetime
    ) -> TaskResult[P, R]:
        status = STATUSES.get(execution["status"], TaskResultStatus.FAILED)
        attempts = execution.get("attempts") or []
        errors = [attempt["error"] for attempt in attempts if attempt["error"]]
        if status == TaskResultStatus.FAILED and not errors:
            errors = [execution.get("error") or execution.get("reason") or execution["status"]]
        # Django counts attempts by this list, and an execution lists only its latest ones.
        workers = [attempt["worker"] for attempt in attempts]
        workers[:0] = [""] * (execution.get("attempt", 0) - len(workers))

        values = execution["parameters"]
        result = TaskResult(
            task=task,
            id=result_id,
            status=status,
            enqueued_at=enqueued_at,
            started_at=_time(execution.get("started_at")),
            last_attempted_at=_time(attempts[-1]["started_at"]) if attempts else None,
            finished_at=_time(execution.get("finished_at")),
            args=values["args"],
            kwargs=values["kwargs"] or {},
            backend=self.alias,
            errors=[TaskError(exception_class_path=_exception_path(text), traceback=text) for text in errors],
            worker_ids=workers,
        )
        object.__setattr__(result, "_return_value", execution.get("result"))
        return result


def _return_value(value: object) -> Any:
    """Converts like Django's `normalize_json`, but also accepts the other types of the SDK, such as dates."""
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, Mapping):
        return to_json({_return_value(key): _return_value(item) for key, item in value.items()})
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_return_value(item) for item in value]
    return to_json(value)


def _priority(priority: int) -> int | None:
    """Spreads -100 to -1 over 0 to 4, and 1 to 100 over 6 to 9. Django's 0 keeps the task's priority."""
    if priority > 0:
        return 5 + math.ceil(priority / 25)
    return 5 + priority // 20 if priority else None


def _exception_path(error: str) -> str:
    """The class with which Python begins the text of an exception. A timeout, for example, has none."""
    name = re.split(r":|\n", error, maxsplit=1)[0]
    if re.fullmatch(r"\w+(\.\w+)+", name):
        return name
    return f"builtins.{name}" if isinstance(getattr(builtins, name, None), type) else "escapement.JobFailed"


def _time(text: str | None) -> datetime | None:
    return _local(datetime.fromisoformat(text).timestamp()) if text else None


def _local(seconds: float) -> datetime:
    aware = datetime.fromtimestamp(seconds, timezone.get_default_timezone())
    return aware if settings.USE_TZ else aware.replace(tzinfo=None)
