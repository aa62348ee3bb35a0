"""Middleware around enqueueing."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

if TYPE_CHECKING:
    from ._task import Task

T = TypeVar("T")


@dataclass
class Enqueue:
    """One call that starts jobs. `parameters` has the values of each job, and `headers` go to all of them."""

    task: Task[..., Any]
    parameters: Sequence[Mapping[str, Any]]
    headers: dict[str, str] = field(default_factory=dict)


EnqueueMiddleware: TypeAlias = Callable[[Enqueue, Callable[[], Any]], object]


def through_middleware(task: Task[..., Any], runs: list[Any], send: Callable[[list[Any]], T]) -> T:
    """Calls `send` inside the app's middleware, with its headers added to the runs."""
    middleware = task.app._enqueue_middleware
    if not middleware:
        return send(runs)
    enqueue = Enqueue(task, tuple(MappingProxyType(run["parameters"]) for run in runs))

    def call_layer(depth: int) -> T:
        if depth == len(middleware):
            shared = checked_headers(enqueue.headers)
            return send([run | {"headers": shared | run.get("headers", {})} for run in runs] if shared else runs)

        results: list[T] = []
        middleware[depth](enqueue, functools.partial(call_next, depth + 1, results))
        if not results:
            name = getattr(middleware[depth], "__name__", middleware[depth])
            raise RuntimeError(f"the middleware {name} must run call_next() and pass on its exception, or raise one")
        return results[0]

    def call_next(depth: int, results: list[T]) -> T:
        if results:
            raise RuntimeError("call_next() has already started the jobs")
        results.append(call_layer(depth))
        return results[0]

    return call_layer(0)


def checked_headers(headers: Mapping[str, str]) -> dict[str, str]:
    for name, value in headers.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"the name and the value of the header {name!r} must be strings")
    return dict(headers)
