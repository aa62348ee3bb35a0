"""An app's code around jobs and processes. The worker and the test cluster both call jobs through it."""

from __future__ import annotations

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, TypeAlias

from ._context import Context
from ._errors import Failure, PermanentError

if TYPE_CHECKING:
    from ._task import Task

RunMiddleware: TypeAlias = Callable[[Context, Callable[[], Any]], Any]
"""Takes `ctx` and `call_next`, and returns the job's result. An `async def` awaits `call_next()`."""
ProcessHook: TypeAlias = Callable[[], object]


class Hooks:
    def __init__(self) -> None:
        self.middleware: list[RunMiddleware] = []
        self.process_start: list[ProcessHook] = []
        self.process_stop: list[ProcessHook] = []
        self.before_fork: list[ProcessHook] = []

    def call(
        self,
        task: Task[..., Any],
        context: Context,
        arguments: Mapping[str, Any],
        wait: Callable[[Awaitable[Any]], Any],
        in_thread: Callable[[Callable[[], Any]], Awaitable[Any]] = asyncio.to_thread,
    ) -> Any:
        """Calls the task's function inside the middleware, and blocks until it has a result.

        `wait` leads from the job's thread into the event loop, and `in_thread` leads back.
        """
        deepest = 0

        def call_layer(depth: int) -> Any:
            nonlocal deepest
            deepest = max(deepest, depth)
            if depth == len(self.middleware):
                result = task.function(context, **arguments)
            else:
                result = self.middleware[depth](context, functools.partial(call_next, depth + 1))
            return wait(result) if inspect.isawaitable(result) else result

        def call_next(depth: int) -> Any:
            # The caller's thread shows whether it awaits, which also covers an `async def` behind a plain decorator.
            if asyncio._get_running_loop() in (None, callers_loop):
                return call_layer(depth)
            return in_thread(functools.partial(call_layer, depth))

        # An async test may call a test cluster's blocking methods.
        callers_loop = asyncio._get_running_loop()
        result = call_layer(0)

        # A forgotten call would let every job succeed without its work. A deliberate skip returns a result.
        if deepest < len(self.middleware) and result is None:
            name = getattr(self.middleware[deepest], "__name__", self.middleware[deepest])
            raise RuntimeError(f"the middleware {name} neither ran call_next() nor returned a result")
        return result


def is_permanent(task: Task[..., Any], error: BaseException) -> bool:
    """Whether this exception ends the execution without a retry."""
    if isinstance(error, Failure):
        return isinstance(error, PermanentError)
    if task.retry_on is None or isinstance(error, task.retry_on):
        return False
    # A task group wraps the exceptions of its tasks.
    return not isinstance(error, BaseExceptionGroup) or any(is_permanent(task, one) for one in error.exceptions)
