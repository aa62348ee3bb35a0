"""Makes the cluster's tasks match an app's declarations, in one atomic change."""

import logging
from dataclasses import dataclass
from typing import Any

from . import models
from ._client import Client, paginate
from ._errors import ApiError, SyncError

# Marks a workflow as an app's, as the queue does for its other tasks.
FAN_IN_LABEL = "fan-in"
# Deleting a task cancels these executions, and leaves the failed ones without a retry.
OPEN: list[models.Status] = ["retrying", "queued", "running"]
FAILED: list[models.Status] = ["failed", "timed_out", "lost"]


@dataclass(frozen=True)
class SyncResult:
    """The names of the tasks that `App.sync` changed, and its warnings, which are also logged."""

    created: list[str]
    updated: list[str]
    deleted: list[str]
    warnings: list[str]


def tasks_named(client: Client, name: str) -> list[models.Task]:
    return list(paginate(client.list_tasks, name=name, consistency="linearizable"))


def sync(
    client: Client, app: str, definitions: list[models.TaskDefinition], *, prune: bool, force: bool, dry_run: bool
) -> SyncResult:
    wanted = {definition["name"]: definition for definition in definitions}
    labelled = paginate(client.list_tasks, label=f"app={app}", consistency="linearizable")
    owned = [task for task in labelled if _belongs_to(app, task)]
    created = sorted(wanted.keys() - {task["name"] for task in owned})
    for name in created:
        if not all(_belongs_to(app, task) for task in tasks_named(client, name)):
            raise SyncError(f"the task {name} exists and does not belong to the app {app}: rename one of them")
    obsolete = [task for task in owned if prune and task["name"] not in wanted]

    risks = ["the app declares no tasks, so all of its tasks are deleted"] if obsolete and not wanted else []
    risks += [
        f"{task['name']} is no longer declared, but has pending timers"
        for task in obsolete
        if _has_timers(client, task)
    ]
    risks += [
        f"{task['name']} is no longer declared, but has unfinished executions"
        for task in obsolete
        if _has_executions(client, task, OPEN)
    ]
    for task in owned:
        narrowed = _narrowed(task, wanted[task["name"]]) if task["name"] in wanted else []
        if narrowed and _has_timers(client, task):
            risks.append(f"the pending timers of {task['name']} may have no valid value for {', '.join(narrowed)}")
    if risks and not force:
        raise _refusal(risks)

    losses = [
        f"{task['name']} is no longer declared, so its failed jobs can no longer be retried"
        for task in obsolete
        if _has_executions(client, task, FAILED)
    ]
    losses += [
        f"if {task['name']} was renamed to {name}, its jobs and history do not follow; keep the old name with name="
        for task in obsolete
        for name in created
        if _is_alike(task, wanted[name])
    ]

    changes: models.TaskChanges = {"tasks": definitions, "delete": [task["id"] for task in obsolete]}
    # A node of 0.5.0 refuses the field.
    if force:
        changes["force"] = True
    try:
        applied = client.apply_tasks(changes, dry_run=dry_run)
    except ApiError as error:
        if error.code == "force_required":
            names = {f"/tasks/{index}": name for index, name in enumerate(wanted)}
            names |= {f"/delete/{index}": task["name"] for index, task in enumerate(obsolete)}
            raise _refusal([f"{names[loss['pointer']]}: {loss['detail']}" for loss in error.errors]) from error
        for index, name in enumerate(wanted):
            if any(f"{field['pointer']}/".startswith(f"/tasks/{index}/") for field in error.errors):
                error.add_note(f"/tasks/{index} is {name}")
        raise
    warnings = risks + losses + applied["warnings"]
    for warning in warnings:
        logging.getLogger("escapement").warning("%s", warning)
    updated = sorted(task["name"] for task in owned if task["id"] in applied["changed"])
    return SyncResult(created, updated, sorted(task["name"] for task in obsolete), warnings)


def _refusal(risks: list[str]) -> SyncError:
    return SyncError(f"nothing was changed: {'; '.join(risks)}. Restore the declarations, or pass force=True")


def _belongs_to(app: str, task: models.Task) -> bool:
    # The label alone is not enough: `app` is also common on tasks from files and from Kubernetes.
    is_from_code = task["action"].get("queue") == app or task["labels"].get(FAN_IN_LABEL) == app
    return task["labels"].get("app") == app and task["name"].startswith(f"{app}.") and is_from_code


def _has_timers(client: Client, task: models.Task) -> bool:
    if task["trigger"]["type"] != "timer":
        return False
    return bool(client.list_timers(task["id"], limit=1, consistency="linearizable")["items"])


def _has_executions(client: Client, task: models.Task, statuses: list[models.Status]) -> bool:
    return any(
        client.list_executions(task_id=task["id"], status=status, limit=1, consistency="linearizable")["items"]
        for status in statuses
    )


def _is_alike(task: models.Task, definition: models.TaskDefinition) -> bool:
    has_same_parameters = (task.get("parameters") or {}).keys() == definition["parameters"].keys()
    return has_same_parameters and task["trigger"]["type"] == definition["trigger"]["type"]


def _narrowed(task: models.Task, definition: models.TaskDefinition) -> list[str]:
    """The parameters whose new schema may reject a timer that the old one accepted."""
    old = task.get("parameters") or {}
    return [name for name, schema in definition["parameters"].items() if not _accepts(schema, old.get(name))]


def _accepts(new: dict[str, Any], old: dict[str, Any] | None) -> bool:
    if not new.keys() & {"default", "from"} and (old is None or old.keys() & {"default", "from"}):
        return False
    if old is None:
        return True
    for keyword in new.keys() - {"default", "from", "description", "title"}:
        if keyword not in old:
            return False
        before, after = (one if isinstance(one, list) else [one] for one in (old[keyword], new[keyword]))
        is_wider = keyword in ("type", "enum", "anyOf") and all(choice in after for choice in before)
        if before != after and not is_wider:
            return False
    return True
