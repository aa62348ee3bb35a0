from asgiref.sync import sync_to_async
from django.db import connection, transaction

from . import app


@app.task()
def ship(ctx, order: str):
    return ctx.headers


@app.task(trigger={"type": "manual"}, overlap="skip")
def report(ctx): ...


@app.task(context=False)
def backend() -> int:
    with connection.cursor() as cursor:
        return cursor.execute("SELECT pg_backend_pid()").fetchone()[0]


@app.task(context=False)
async def backend_async() -> int:
    return await sync_to_async(backend)()


@app.task(timeout="2s", retry={"max_attempts": 2, "initial_delay": "100ms"})
def locking(ctx):
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(1), pg_sleep(%s)", [300 if ctx.attempt == 1 else 0])
    return ctx.attempt
