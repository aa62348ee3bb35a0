"""The API of a `TestCluster`."""

from __future__ import annotations

import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any, cast

from ._encoding import to_json, to_timedelta
from ._errors import ApiError, TimerFired, error_text
from ._validation import check_start, invalid, is_key
from .models import Execution

if TYPE_CHECKING:
    from .testing import TestCluster, TestJob

IDEMPOTENCY_WINDOW = timedelta(hours=1)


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


class FakeClient:
    """The operations that `Task` calls. A task's id is its name."""

    def __init__(self, cluster: TestCluster) -> None:
        self.cluster = cluster
        self.responses: dict[str, tuple[datetime, object, Any]] = {}

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"a TestCluster does not serve {name}")

    def once(self, request: list[Any], key: str | None, respond: Callable[[], Any]) -> Any:
        if key is None:
            return respond()
        if key not in self.responses or self.responses[key][0] < self.cluster.now:
            self.responses[key] = (self.cluster.now + IDEMPOTENCY_WINDOW, to_json(request), respond())
        _, first_request, response = self.responses[key]
        if first_request != to_json(request):
            raise ApiError(422, {"code": "idempotency_key_reused", "detail": f"{key} was used for another request"})
        return response

    def values(self, name: str, body: Any, prefix: str = "") -> dict[str, Any]:
        body = to_json(body)
        check_start(self.cluster._app.tasks[name].definition["parameters"], body, prefix)
        values: dict[str, Any] = body.get("parameters", {})
        return values

    def get_execution(self, id: str, *, consistency: str | None = None) -> Execution:
        if id not in self.cluster._jobs:
            raise ApiError(404, {"code": "not_found", "detail": f"no execution has the id {id}"})
        return execution_of(self.cluster._jobs[id])

    def cancel_execution(self, id: str) -> Execution:
        if self.get_execution(id)["status"] not in ("queued", "running"):
            raise ApiError(409, {"code": "wrong_status", "detail": f"the execution {id} has ended"})
        self.cluster._cancel(self.cluster._jobs[id])
        return self.get_execution(id)

    def find_start(self, *, idempotency_key: str, **period: str | None) -> Any:
        started = self.responses[idempotency_key][2] if idempotency_key in self.responses else {}
        return {"execution_id": started.get("id"), "certain": True, "next_cursor": None}

    def get_run(self, id: str, *, consistency: str | None = None) -> Any:
        return {"steps": [{"name": "then", "execution_id": id}]}

    def get_task_by_name(self, name: str, *, consistency: str | None = None) -> Any:
        return {**self.cluster._app.tasks[name].definition, "id": name}

    def run_task(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            [(job, is_joined)] = self.cluster._start(name, [body])
            return execution_of(job) | {"joined": is_joined}

        started = self.once(["run", name, body], idempotency_key, respond)
        if started["status"] == "skipped":
            detail = f"it will not run, because {started['reason']}"
            raise ApiError(409, {"code": "start_skipped", "detail": detail, "execution_id": started["id"]})
        return started

    def run_task_many(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        if self.cluster._app.tasks[name].definition.get("overlap") != "allow":
            raise invalid({"": "a bulk start needs a task with `overlap: allow`"})

        def respond() -> Any:
            started = self.cluster._start(name, body["runs"], is_bulk=True)
            has_options = any(run.keys() - {"parameters"} for run in body["runs"])
            return {"ids": [job.id for job, _ in started], "joined": [joined for _, joined in started if has_options]}

        return self.once(["runs", name, body], idempotency_key, respond)

    def new_timer(self, name: str, key: str, body: Any) -> TestTimer:
        if self.cluster._app.tasks[name].definition["trigger"]["type"] != "timer":
            raise ApiError(409, {"code": "wrong_trigger", "detail": f"{name} needs a trigger of type timer"})
        if not is_key(key):
            raise invalid({"/key": "expected one line of 1 to 256 bytes"})
        values = self.values(name, body)

        now, previous = self.cluster.now, self.cluster._timers.get((name, key))
        first_set_at = previous.first_set_at if previous else now
        at = now + to_timedelta(body["in"]) if "in" in body else datetime.fromisoformat(to_json(body["at"]))
        if "max_delay" in body:
            at = min(at, first_set_at + to_timedelta(body["max_delay"]))
        return TestTimer(key, name, max(at, now), values, str(uuid.uuid4()), first_set_at)

    def set_timer_by_name(self, name: str, key: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            timer = self.cluster._timers[name, key] = self.new_timer(name, key, body)
            return _timer(timer)

        return self.once(["timer", name, key, body], idempotency_key, respond)

    def set_timers_by_name(self, name: str, body: Any, *, idempotency_key: str | None = None) -> Any:
        def respond() -> Any:
            timers = {(name, one["key"]): self.new_timer(name, one["key"], one) for one in body}
            created = len(timers.keys() - self.cluster._timers.keys())
            self.cluster._timers |= timers
            return {"created": created, "replaced": len(body) - created}

        return self.once(["timers", name, body], idempotency_key, respond)

    def cancel_timer_by_name(self, name: str, key: str, *, idempotency_key: str | None = None) -> None:
        def respond() -> None:
            if self.cluster._timers.pop((name, key), None):
                return
            for job in reversed(self.cluster.jobs()):
                if (job.task_name, job.ctx.timer_key) == (name, key):
                    raise TimerFired(409, {"code": "timer_fired", "detail": f"{key} has fired", "execution_id": job.id})
            raise _no_such_timer(key)

        self.once(["cancel", name, key], idempotency_key, respond)

    def get_timer_by_name(self, name: str, key: str) -> Any:
        if (name, key) not in self.cluster._timers:
            raise _no_such_timer(key)
        return _timer(self.cluster._timers[name, key])

    def list_timers_by_name(self, name: str) -> Any:
        return {"items": [_timer(timer) for timer in self.cluster.timers(self.cluster._app.tasks[name])]}


def execution_of(job: TestJob) -> Execution:
    fields = {name: value for name, value in job.ctx.execution.items() if name in Execution.__annotations__}
    fields |= {"key": job.key, "delayed_until": to_json(job.delayed_until), "priority": job.priority}
    error = error_text(job.error) if job.error else None
    return cast(Execution, fields | {"status": job.status, "result": job.result, "error": error, "reason": job.reason})


def _timer(timer: TestTimer) -> Any:
    fields = to_json(timer)
    return fields | {"task_id": fields.pop("task_name"), "set_by": "test"}


def _no_such_timer(key: str) -> ApiError:
    return ApiError(404, {"code": "no_such_timer", "detail": f"no pending timer has the key {key}"})
