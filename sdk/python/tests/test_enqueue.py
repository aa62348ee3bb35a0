"""Middleware and fan-ins, with a real worker of one slot and in a `TestCluster`."""

import asyncio
from contextvars import ContextVar
from decimal import Decimal

import pytest

from escapement import ApiError, App, Job, JobFailed, SyncResult
from escapement.testing import TestCluster

app = App("enqueue")
tenant = ContextVar("tenant", default="acme")


@app.enqueue_middleware
def send_tenant(enqueue, call_next):
    enqueue.headers["tenant"] = tenant.get()
    call_next()


@app.run_middleware
def restore_tenant(ctx, call_next):
    token = tenant.set(ctx.headers["tenant"])
    try:
        return call_next()
    finally:
        tenant.reset(token)


@app.task(context=False)
def whose(times: int = 1):
    return tenant.get() * times


@app.task()
def price(ctx, text: str, factor: int = 1) -> Decimal | None:
    return Decimal(text) * factor if text else None


@app.task()
def total(ctx, prices: list[Decimal | None], note: str) -> tuple[list[Decimal | None], str, str]:
    return prices, note, tenant.get()


basket = app.fan_in("basket", each=price, then=total, max_parallel=2)


@pytest.fixture(scope="module", params=["real", "fake"])
def worker(request):
    if request.param == "real":
        yield request.getfixturevalue("python")("from test_enqueue import app; app.work(concurrency=1)")
    else:
        with TestCluster(app):
            yield


def test_headers_travel_with_each_job(worker):
    async def in_request():
        tenant.set("async")
        return await whose.run_async()

    jobs = [whose.run(), asyncio.run(in_request()), *whose.run_many([{}, Job(headers={"tenant": "own"})])]
    assert [job.result(60) for job in jobs] == ["acme", "async", "acme", "own"]
    with pytest.raises(JobFailed, match="result"):
        whose.run(5000).result(60)


def test_a_fan_in_needs_no_slot_and_returns_the_last_result(worker):
    job = basket.with_options(headers={"tenant": "b"}).run(["3", "", "1.5"], factor=2, note="{{secrets.a}}")
    assert job.result(60) == ([Decimal(6), None, Decimal(3)], "{{secrets.a}}", "b")
    assert asyncio.run(basket.run([], note="").result_async(60)) == ([], "", "acme")
    with pytest.raises(JobFailed, match="InvalidOperation"):
        basket.run(["1", "free"], note="").result(60)
    with pytest.raises(ApiError, match="/parameters/items"):
        basket.run([1], note="")


def test_a_fan_in_is_synced_and_pruned_with_its_tasks(cluster):
    old, new = App("fan"), App("fan")
    old.fan_in("all", each=old.task()(price.function), then=old.task()(total.function))
    assert old.sync() == SyncResult(["fan.all", "fan.price", "fan.total"], [], [], [])
    assert old.sync() == SyncResult([], [], [], [])
    new.task()(price.function)
    assert new.sync().deleted == ["fan.all", "fan.total"]


def test_a_fan_in_that_cannot_work_is_refused():
    for options, message in [
        ({"then": price}, "must be a list"),
        ({"each": basket}, "each must be"),
        ({"retry": 3}, "give retry to"),
        ({"max_parallel": 0}, "max_parallel"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            app.fan_in("wrong", **{"each": price, "then": total, **options})


@pytest.mark.parametrize(
    ("middleware", "message", "started"),
    [
        (lambda enqueue: None, "takes enqueue and call_next", 0),
        (lambda enqueue, call_next: None, "must run call_next", 0),
        (lambda enqueue, call_next: (call_next(), call_next()), "already started", 1),
        (lambda enqueue, call_next: enqueue.headers.update(user=7) or call_next(), "header 'user'", 0),
    ],
)
def test_a_wrong_middleware_neither_drops_nor_doubles_a_job(middleware, message, started):
    wrong = App("wrong")
    with TestCluster(wrong) as fake, pytest.raises((TypeError, RuntimeError), match=message):
        wrong.enqueue_middleware(middleware)
        wrong.task()(price.function).run("1")
    assert len(fake.jobs()) == started
