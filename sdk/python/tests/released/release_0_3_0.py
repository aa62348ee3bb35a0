"""A program that uses what release 0.3.0 added. Type-checked, never run or edited."""

from datetime import datetime
from pathlib import Path
from typing import Any, assert_type, cast

from escapement import App, Client, Context, JobFailed, PermanentError, StartedJob, Task, models
from escapement.testing import TestCluster, TestContext, TestJob, TestTimer

app = App("shop")


@app.task(retry=3)
def total(ctx: Context, order: int) -> int:
    ctx.add_report(Path("junit.xml"))
    ctx.add_artifact(b"", name="last.png")
    if order < 0:
        raise PermanentError("no such order")
    return order


@app.task()
async def greet(ctx: Context) -> str:
    return "hello"


async def results() -> None:
    try:
        assert_type(total.run(7).result(timeout="30s"), int)
        assert_type(await (await greet.run_async()).result_async(), str)
    except JobFailed as failed:
        print(failed.status, failed.error, failed.execution["id"], failed.started)


async def start_many(task: Task[..., int]) -> list[StartedJob[int]]:
    return task.run_many([{"order": 7}], idempotency_key="k") + await task.run_many_async([])


def fields() -> tuple[dict[str, Any], models.Execution]:
    return total.run(7), cast(models.Execution, total.run(7))


class ContextDouble(Context):
    def add_report(self, path_or_bytes: object, name: str | None = None) -> None: ...


def files() -> dict[str, bytes]:
    ctx = TestContext(attempt=2)
    total(ctx, order=7)
    ctx.cancel("timeout")
    return ctx.reports | ctx.artifacts


def simulate(now: datetime) -> tuple[list[TestJob], list[TestTimer]]:
    with TestCluster(app, now=now) as cluster:
        cluster.run_due()
        cluster.advance("30m")
        return cluster.jobs(total), cluster.timers()


def inputs(client: Client) -> tuple[dict[str, str], str | None]:
    page: models.AgentInputs = client.list_agent_inputs("id")
    return page["links"], page["next_cursor"]
