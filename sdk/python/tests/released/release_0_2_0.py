"""A program for release 0.2.0, without what the release notes list as broken. Type-checked, never run or edited."""

from collections.abc import Iterator
from datetime import datetime, timedelta

import escapement
from escapement import App, AsyncClient, Client, Context, Task, Timer, models

app = App("shop")


@app.task(cron="0 2 * * *", timezone="UTC", retry=3, timeout=timedelta(hours=1), labels={"team": "qa"})
async def report(ctx: Context, region: str = "eu") -> str:
    return f"{ctx.execution_id} {ctx.attempt + ctx.fencing_token} {region}"


@app.task(name="remind")
def remind(ctx: Context, order: int) -> None:
    ctx.log.info("order %d", order)
    ctx.progress(50, "half")
    try:
        ctx.sleep(1)
        ctx.raise_if_cancelled()
    except escapement.Cancelled as error:
        raise escapement.Failure("stopped") from error


def call_directly(leased: models.Leased) -> None:
    remind(Context(leased, print), order=7)


def deploy() -> escapement.SyncResult:
    result = app.sync(prune=True, force=False, dry_run=False)
    app.work(concurrency=2)
    return result


def set_timers(task: Task[..., None], at: datetime) -> tuple[models.Timer, models.TimersSet]:
    one = task.set_timer("a", delay="5s", max_delay="1m", idempotency_key="k", order=7)
    return one, task.set_timers([Timer("b", at=at, parameters={"order": 8})])


def pending() -> tuple[models.Timer | None, Iterator[models.Timer]]:
    return remind.get_timer("a"), remind.timers()


async def cancel() -> bool | str:
    try:
        return remind.cancel_timer("a") or await remind.cancel_timer_async("b")
    except escapement.TimerFired as error:
        return error.execution_id
    except escapement.ApiError as error:
        return error.status == 404 and error.code == "not_found"
    except (escapement.Unreachable, escapement.SyncError, escapement.VerificationError, escapement.EscapementError):
        return False


async def start() -> list[str]:
    return [remind.run(7)["id"], (await report.run_async(region="us"))["id"]]


def create(client: Client) -> models.Execution:
    action: models.HttpAction = {"type": "http", "url": "https://shop.example"}
    task = client.create_task({"name": "call", "trigger": {"type": "manual"}, "action": action})
    return client.run_task(task["id"], {"parameters": {}}, idempotency_key="k")


async def tasks(client: AsyncClient) -> list[models.Task]:
    first = next(escapement.paginate(app.client.list_tasks, label="team=qa"))
    return [first] + [task async for task in escapement.paginate_async(client.list_tasks)]


def inputs(client: Client) -> models.ListAgentInput:
    return client.list_agent_inputs("id")


no_inputs: models.ListAgentInput = {"items": []}


def verify(body: bytes, headers: dict[str, str]) -> escapement.IdTokenClaims:
    escapement.verify_notification(body, headers, "secret")
    verifier = escapement.IdTokenVerifier(issuer="https://scheduler.example", audience="shop", tenant="acme")
    return verifier.verify(headers.get("Authorization"))
