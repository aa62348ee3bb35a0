"""Finds fields inside arguments that this worker would drop. A lease names only the arguments themselves."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .._errors import ApiError
from .._task import Task


def newer_field(task: Task[..., Any], values: Mapping[str, Any]) -> str | None:
    """The path of a field that the task's current definition declares, and this worker's function does not."""
    own = {name: task.parameters[name].schema for name in values}
    unknown = {path for path, is_declared in _fields([{"properties": own}], values) if not is_declared}
    if not unknown:
        return None

    # A removed or surplus field must not make the job wait. A cached definition would miss a deployment.
    try:
        current = task.app.client.get_task_by_name(task.name, consistency="linearizable").get("parameters")
    except ApiError as error:
        if error.status in (403, 404):
            return None
        raise
    declared = {path for path, is_declared in _fields([{"properties": current or {}}], values) if is_declared}
    return min(unknown & declared, default=None)


def _fields(schemas: Iterable[Any], value: Any, prefix: str = "") -> Iterator[tuple[str, bool]]:
    """Yields the path of each field of a record, and whether one of the schemas declares it."""
    if not isinstance(value, list | dict) or not (options := list(_alternatives(schemas))):
        return
    if isinstance(value, list):
        for index, item in enumerate(value):
            members = (one.get("prefixItems", [])[index:] or [one.get("items")] for one in options)
            yield from _fields((rest[0] for rest in members), item, f"{prefix}{index}.")
        return

    is_record = any("properties" in one for one in options)
    for name, item in value.items():
        matches = [one.get("properties", {}).get(name, one.get("additionalProperties", False)) for one in options]
        if is_record:
            yield prefix + name, any(match is not False for match in matches)
        yield from _fields(matches, item, f"{prefix}{name}.")


def _alternatives(schemas: Iterable[Any]) -> Iterator[dict[str, Any]]:
    for schema in schemas:
        if isinstance(schema, dict):
            yield schema
            yield from _alternatives(schema.get("anyOf", ()))
