"""One task for each item, then another with the results: a workflow with a matrix of calls."""

from __future__ import annotations

import inspect
from typing import Any, TypeVar

from . import models
from ._context import Context
from ._parameters import Parameter
from ._task import Task

R = TypeVar("R")
MAX_PARALLEL_MAX = 10_000


class FanIn(Task[..., R]):
    """The result of `App.fan_in`. It is started like any task, with `items` and the shared parameters."""

    def __init__(
        self, definition: models.TaskDefinition, each: Task[..., Any], then: Task[..., R], max_parallel: int | None
    ) -> None:
        def fan_in(ctx: Context) -> R:
            raise TypeError(f"{self.name} is a fan-in, which has no function: start it with run")

        super().__init__(each.app, fan_in, definition)
        if max_parallel is not None and not (isinstance(max_parallel, int) and 1 <= max_parallel <= MAX_PARALLEL_MAX):
            raise ValueError(f"max_parallel must be from 1 to {MAX_PARALLEL_MAX}, not {max_parallel!r}")
        self.each = each
        self.then = then

        item = _first_parameter(each, "the item")
        if _first_parameter(then, "the results").schema.get("type") in ("string", "integer", "number", "object"):
            raise TypeError(f"the first parameter of {then.name} receives the results, so it must be a list")
        item_schema = {keyword: value for keyword, value in item.schema.items() if keyword not in ("default", "from")}
        self.parameters = {"items": Parameter({"type": "array", "items": item_schema})}
        for task in (each, then):
            for name, parameter in list(task.parameters.items())[1:]:
                if self.parameters.setdefault(name, parameter).schema != parameter.schema:
                    raise TypeError(f"the parameter {name} of {task.name} has another type or default in {self.name}")

        self._signature = inspect.Signature(
            [
                inspect.Parameter("_ctx", inspect.Parameter.POSITIONAL_ONLY),
                inspect.Parameter("items", inspect.Parameter.POSITIONAL_OR_KEYWORD),
                *(inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in list(self.parameters)[1:]),
            ]
        )
        matrix = {"matrix": {"item": "{{parameters.items}}"}, "max_parallel": max_parallel}
        steps: Any = {
            "each": matrix | {"call": _call(each, "{{matrix.item}}")},
            "then": {"needs": ["each"], "call": _call(then, "{{steps.each.result}}")},
        }
        definition["action"] = {"type": "workflow", "steps": steps}

    def _result(self, execution: models.Execution) -> Any:
        client = self.app.client
        steps = client.get_run(execution["id"], consistency="linearizable")["steps"]
        [last] = (step["execution_id"] for step in steps if step["name"] == "then")
        return self.then._result(client.get_execution(str(last), consistency="linearizable"))

    def _needed_tasks(self) -> list[Task[..., Any]]:
        return list(dict.fromkeys([self.each, self.then, self]))


def _first_parameter(task: Task[..., Any], purpose: str) -> Parameter:
    if not task.parameters:
        raise TypeError(f"{task.name} needs a parameter for {purpose}")
    return next(iter(task.parameters.values()))


def _call(task: Task[..., Any], reference: str) -> dict[str, Any]:
    first, *shared = task.parameters
    values = {first: reference} | {name: f"{{{{parameters.{name}}}}}" for name in shared}
    return {"task": task.name, "parameters": values}
