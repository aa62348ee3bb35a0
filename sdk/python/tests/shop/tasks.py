from asgiref.sync import sync_to_async
from django.db import connection

from . import app


@app.task()
def ship(ctx, order: str):
    return ctx.headers


@app.task(trigger={"type": "manual"})
def report(ctx): ...


@app.task(context=False)
def backend() -> int:
    with connection.cursor() as cursor:
        return cursor.execute("SELECT pg_backend_pid()").fetchone()[0]


@app.task(context=False)
async def backend_async() -> int:
    return await sync_to_async(backend)()
