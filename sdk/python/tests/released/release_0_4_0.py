"""A program that uses what release 0.4.0 added. Type-checked, never run or edited."""

from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from typing import Any, assert_type

from django.db import transaction

import escapement.django
from escapement import App, Client, Context, Enqueue, FanIn, Job, PlainTask, StartedJob, Task, TaskWithOptions, models
from escapement.testing import TestCluster, TestContext

INSTALLED_APPS = [escapement.django.__name__]
app = App("shop")


@app.task(retry=3, retry_on=[ConnectionError, TimeoutError])
def resize(ctx: Context, photo: str, width: int = 800) -> str:
    return f"{ctx.headers['tenant']}/{photo}"


@app.task(context=False, retry=2, retry_on=OSError)
def publish(urls: list[str]) -> int:
    return len(urls)


plain: PlainTask[[list[str]], int] = publish
album: FanIn[int] = app.fan_in("album", each=resize, then=publish, max_parallel=4, labels={"team": "web"}, priority=7)
startable: list[Task[..., int]] = [plain, album]


@app.enqueue_middleware
def send_tenant(enqueue: Enqueue, call_next: Callable[[], Any]) -> None:
    print(enqueue.task.name, enqueue.parameters[0]["photo"])
    enqueue.headers["tenant"] = "acme"
    call_next()


@app.run_middleware
def trace(ctx: Context, call_next: Callable[[], Any]) -> Any:
    print(ctx.task_name.upper(), ctx.parameters["photo"])
    return call_next()


@app.run_middleware
async def trace_async(ctx: Context, call_next: Callable[[], Awaitable[Any]]) -> Any:
    return await call_next()


@app.on_process_start
def connect() -> None: ...


@app.on_process_stop
def disconnect() -> None: ...


async def work() -> None:
    app.work(pool="processes", max_jobs_per_process=100, max_memory_mib=512, prefetch=2)
    await app.work_async(pool="threads")


async def start() -> None:
    assert_type(publish(["a.jpg"]), int)
    assert_type(publish.run(["a.jpg"]).result(), int)
    assert_type(album.run(["a.jpg"], width=400).result(), int)

    keyed: TaskWithOptions[..., str] = resize.with_options(key="a", delay="30s", priority=9, headers={"tenant": "acme"})
    assert_type(keyed.run("a.jpg"), StartedJob[str])
    urgent = resize.with_options(override_calendar="hotfix", idempotency_key="k")
    assert_type(await urgent.run_async("a.jpg", width=400), StartedJob[str])

    job = Job({"photo": "a.jpg"}, key="a", delay=timedelta(seconds=30), priority=9, headers={"tenant": "acme"})
    assert_type(resize.run_many([job, {"photo": "b.jpg"}]), list[StartedJob[str]])
    assert_type(await resize.run_many_async([job]), list[StartedJob[str]])


def start_in_transaction() -> None:
    with transaction.atomic():
        resize.run_on_commit("a.jpg", width=400)
        resize.with_options(key="a", using="orders").run_on_commit("a.jpg")
        resize.run_many_on_commit([Job({"photo": "a.jpg"}), {"photo": "b.jpg"}], using="orders")


def simulate() -> tuple[str | None, datetime | None, int | None, dict[str, str], str | None]:
    resize(TestContext(headers={"tenant": "acme"}), "a.jpg")
    with TestCluster(app) as cluster:
        [job] = cluster.jobs(album)
        return job.key, job.delayed_until, job.priority, job.headers, job.reason


def start_by_name(client: Client) -> models.FoundStart:
    request: models.RunRequest = {"key": "a", "delay": "30s", "priority": 9, "headers": {}, "on": ["web-1"]}
    execution = client.run_task_by_name("shop.resize", request, idempotency_key="k")
    print(execution.get("joined"), client.run_task_many_by_name("shop.resize", {"runs": [request]}).get("joined"))
    client.override_calendar(execution["id"], {"reason": "hotfix"})
    client.retry_execution(execution["id"], {"override_calendar": "hotfix"})
    return client.find_start(idempotency_key="k", from_="2027-01-01T00:00:00Z")


def retry_in_bulk(client: Client) -> tuple[models.FailureGroups, models.ExecutionCount, list[models.BulkOperation]]:
    operation = client.start_bulk_operation(action="retry", task_id="id", error="timeout")
    print(client.get_bulk_operation(operation["id"])["left"], client.get_bulk_outcomes(operation["id"])["done"])
    client.stop_bulk_operation(operation["id"])
    count = client.count_matching_executions(param=["photo=a.jpg"])
    return client.get_task_errors("id"), count, client.list_bulk_operations()["items"]


def quarantine(client: Client) -> tuple[list[models.TestExemption], models.TestSummary]:
    client.set_test_exemption("id", {"case": "test_pay", "until": "2099-01-01T00:00:00Z", "reason": "flaky"})
    client.end_test_exemption("id", case="test_pay")
    return client.list_test_exemptions("id")["items"], client.get_test_summary("id", causes=True)


def operate(client: Client) -> models.MemoryStatus:
    client.pause_task("id", {"hold": True})
    client.drain_agent("web-1", {"until": "2099-01-01T00:00:00Z", "reason": "new disk"})
    client.put_memory({"enforced": True, "tenant_bytes": 2**30})
    return client.get_memory()
