"""A declared task: its timers and manual starts."""

from __future__ import annotations

import asyncio
import functools
import inspect
import logging
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar

from . import models
from ._client import paginate
from ._context import Context
from ._encoding import Duration, duration_text
from ._errors import ApiError
from ._parameters import parameters_of
from ._sync import tasks_named

if TYPE_CHECKING:
    from ._app import App

P = ParamSpec("P")
Q = ParamSpec("Q")
R = TypeVar("R")
T = TypeVar("T")
TIMER_OPTIONS = {"key", "delay", "at", "max_delay", "idempotency_key"}


def in_thread(method: Callable[Concatenate[Any, Q], T]) -> Callable[Concatenate[Any, Q], Coroutine[Any, Any, T]]:
    """Derives an asyncio method. An app is global, so it cannot own connections that belong to one event loop."""

    @functools.wraps(method)
    async def call(self: Any, /, *args: Q.args, **kwargs: Q.kwargs) -> T:
        return await asyncio.to_thread(method, self, *args, **kwargs)

    return call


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


class Task(Generic[P, R]):
    """A function that `App.task` declared. Calling it runs the function directly, without the cluster."""

    def __init__(
        self, app: App, function: Callable[Concatenate[Context, P], R], definition: models.TaskDefinition
    ) -> None:
        functools.update_wrapper(self, function, updated=())
        self.app = app
        self.function = function
        self.name = definition["name"]
        self.parameters = parameters_of(function)
        self.definition = definition
        definition["parameters"] = {name: parameter.schema for name, parameter in self.parameters.items()}
        if definition["trigger"]["type"] == "timer" and (taken := TIMER_OPTIONS & self.parameters.keys()):
            raise TypeError(f"rename the parameter {min(taken)} of {self.name}: it is an option of set_timer")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{self.name} cannot be a generator")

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

    def run(self, /, *args: P.args, **kwargs: P.kwargs) -> models.Execution:
        """Queues an execution now, and returns it without waiting for a worker."""
        _, *parameters = inspect.signature(self.function).bind_partial(None, *args, **kwargs).arguments.items()
        client = self.app.client
        task = self._creating(lambda: client.get_task_by_name(self.name, consistency="linearizable"))
        return client.run_task(task["id"], {"parameters": dict(parameters)})

    async def run_async(self, /, *args: P.args, **kwargs: P.kwargs) -> models.Execution:
        """`run` for asyncio."""
        return await asyncio.to_thread(self.run, *args, **kwargs)

    set_timer_async = in_thread(set_timer)
    set_timers_async = in_thread(set_timers)
    cancel_timer_async = in_thread(cancel_timer)
    get_timer_async = in_thread(get_timer)

    def _creating(self, request: Callable[[], T]) -> T:
        """Creates a missing timer task, because new code can serve requests before its deployment calls `sync`."""
        try:
            return request()
        except ApiError as error:
            if error.code != "not_found":
                raise
            # Creating any other task would start its schedule as a side effect.
            if self.definition["trigger"]["type"] != "timer":
                error.add_note(f"Call app.sync() to create {self.name}.")
                raise
        if not tasks_named(self.app.client, self.name):
            self.app.client.apply_tasks({"tasks": [self.definition]})
            logging.getLogger("escapement").info("created the task %s", self.name)
        return request()
