"""A started execution, and waiting for its result."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Coroutine, Mapping
from typing import TYPE_CHECKING, Any, Generic, TypeVar, overload

from ._client import AsyncClient
from ._encoding import Duration, duration_text, to_timedelta
from ._errors import JobFailed
from .models import Execution

if TYPE_CHECKING:
    from ._task import Task

R = TypeVar("R", covariant=True)
T = TypeVar("T")
# Below the idle timeout of common load balancers.
WAIT_SECONDS_MAX = 20
POLL_SECONDS = 0.02
OPEN_STATUSES = ("queued", "running", "retrying")


class StartedJob(dict[str, Any], Generic[R]):
    """The fields of an execution when it was started, as in `models.Execution`, and access to its result."""

    def __init__(self, task: Task[..., R], execution: Mapping[str, Any]) -> None:
        super().__init__(execution)
        self._task = task

    def __reduce__(self) -> tuple[Any, ...]:
        # Programs pickle and copy executions, and a task holds connections.
        return dict, (dict(self),)

    @overload
    def result(self: StartedJob[Coroutine[Any, Any, T]], timeout: Duration | None = None) -> T: ...
    @overload
    def result(self, timeout: Duration | None = None) -> R: ...
    def result(self, timeout: Duration | None = None) -> Any:
        """Waits through all retries, and returns the result with the function's return type.

        Raises `JobFailed` unless the job succeeds, and `TimeoutError` after `timeout`, which does not stop the job.
        """
        waiting = _Waiting(self["id"], timeout)
        if fake := self._task.app._fake:
            return self._outcome(fake._finish(self["id"]))
        while True:
            execution = self._task.app.client.get_execution(self["id"], **waiting.query())
            if execution["status"] not in OPEN_STATUSES:
                return self._outcome(execution)
            time.sleep(waiting.delay())

    @overload
    async def result_async(self: StartedJob[Coroutine[Any, Any, T]], timeout: Duration | None = None) -> T: ...
    @overload
    async def result_async(self, timeout: Duration | None = None) -> R: ...
    async def result_async(self, timeout: Duration | None = None) -> Any:
        """`result` for asyncio. It occupies no thread, and cancelling it does not stop the job."""
        waiting = _Waiting(self["id"], timeout)
        if fake := self._task.app._fake:
            return self._outcome(await fake._in_thread(fake._finish, self["id"]))
        async with AsyncClient._like(self._task.app.client) as client:
            while True:
                execution = await client.get_execution(self["id"], **waiting.query())
                if execution["status"] not in OPEN_STATUSES:
                    # The result of a fan-in takes another request.
                    return await asyncio.to_thread(self._outcome, execution)
                await asyncio.sleep(waiting.delay())

    def _outcome(self, execution: Execution) -> Any:
        if execution["status"] != "succeeded":
            raise JobFailed(execution)
        return self._task._result(execution)


class _Waiting:
    """The timing of the requests for one result."""

    def __init__(self, execution_id: str, timeout: Duration | None) -> None:
        self.execution_id = execution_id
        self.seconds = math.inf if timeout is None else to_timedelta(timeout).total_seconds()
        self.deadline = time.monotonic() + self.seconds

    def query(self) -> dict[str, Any]:
        seconds = min(self.deadline - time.monotonic(), WAIT_SECONDS_MAX)
        # After a failover, a follower may not know the execution yet.
        query = {"consistency": "linearizable"}
        return query | {"wait": duration_text(seconds)} if seconds >= 0.001 else query

    def delay(self) -> float:
        remaining = self.deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError(f"execution {self.execution_id} has not ended after {self.seconds:g} s")
        return min(POLL_SECONDS, remaining)
