"""Treats the connections of a job as Django treats those of a request, so that a slot holds at most one."""

import inspect
import logging
from collections.abc import Callable
from typing import Any

from asgiref.sync import ThreadSensitiveContext, sync_to_async
from django.core.cache import close_caches
from django.db import close_old_connections, connections, reset_queries

from .._app import App
from .._context import Context
from .._errors import Cancelled


def around_job(app: App, ctx: Context, call_next: Callable[[], Any]) -> Any:
    # A test's job shares the connection and the transaction of the test.
    if app._fake:
        return call_next()
    if inspect.iscoroutinefunction(inspect.unwrap(app.tasks[ctx.task_name].function, stop=inspect.iscoroutinefunction)):
        return _around_async_job(call_next)

    reset_queries()
    close_old_connections()
    try:
        return call_next()
    finally:
        for connection in connections.all(initialized_only=True):
            # A job that was interrupted inside `atomic` must not pass its transaction on to the next job.
            if connection.in_atomic_block:
                connection.close()
                del connections[connection.alias]
        close_old_connections()
        close_caches()


async def _around_async_job(call_next: Callable[[], Any]) -> Any:
    # As under ASGI, the job's queries get a thread of their own, which ends with the job.
    async with ThreadSensitiveContext():
        try:
            return await call_next()
        finally:
            await sync_to_async(connections.close_all)()


def on_connection_created(connection: Any, **_: object) -> None:
    # First, because `execute_wrapper` removes the last wrapper when its block ends.
    if connection.vendor == "postgresql" and _cancel_if_interrupted not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _cancel_if_interrupted)


def _cancel_if_interrupted(execute: Callable[..., Any], sql: str, params: Any, many: bool, context: Any) -> Any:
    try:
        return execute(sql, params, many, context)
    except Cancelled:
        # PostgreSQL finishes a statement whose client has gone, so it would run beside the retry, and could commit.
        connection = context["connection"]
        try:
            # Unlike `cancel`, the newer method lets other threads run while it waits.
            getattr(connection.connection, "cancel_safe", connection.connection.cancel)()
        except connection.Database.Error as error:
            logging.getLogger("escapement").warning("cannot cancel the SQL statement of a stopped job: %s", error)
        raise


def close_all() -> None:
    """A forked process must not inherit a socket, or a pool whose threads it lacks."""
    connections.close_all()
    for connection in connections.all(initialized_only=True):
        if connection.settings_dict["OPTIONS"].get("pool") and hasattr(connection, "close_pool"):
            connection.close_pool()
    close_caches()
