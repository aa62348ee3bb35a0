"""Declarations, `sync` and timers."""

import asyncio
import contextlib
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import Path
from typing import Annotated, Literal, NotRequired, TypedDict
from uuid import UUID

import pydantic
import pytest

from escapement import ApiError, App, Job, SyncError, SyncResult, Timer, TimerFired
from escapement.testing import TestCluster
from waiting import until


def app_with(name, **functions):
    app = App(name)
    for task, function in functions.items():
        app.task(name=task)(function)
    return app


def nothing(ctx): ...


def test_a_timer_can_be_set_before_the_first_sync(client):
    app = App("shop")

    @app.task(cron="0 2 * * *", retry=3)
    def report(ctx, region: str = "eu"): ...

    @app.task()
    def remind(ctx, order: int): ...

    remind.set_timer(key="order-7", delay="30m", order=7)
    assert app.sync(dry_run=True) == app.sync() == SyncResult(["shop.report"], [], [], [])
    assert app.sync() == SyncResult([], [], [], [])
    task = client.get_task_by_name("shop.report")
    assert (task["labels"], task["action"]["queue"], task["retry"]["max_attempts"]) == ({"app": "shop"}, "shop", 3)
    assert task["parameters"] == {"region": {"type": "string", "default": "eu"}}
    assert remind.get_timer("order-7")["parameters"] == {"order": 7}
    with pytest.raises(ApiError, match="/parameters/order"):
        remind.set_timer("order-8", delay=1, order="eight")


def test_timers_are_replaced_listed_and_cancelled(cluster):
    task, key = App("timers").task()(nothing), "a/b ü?%2F#{x}"
    asyncio.run(task.set_timer_async(key, delay=timedelta(hours=1), max_delay="3h"))
    timers = [Timer(key, delay="2h"), Timer("sooner", at=datetime.now(UTC) + timedelta(minutes=90))]
    assert task.set_timers(timers) == {"created": 1, "replaced": 1}
    assert [timer["key"] for timer in task.timers()] == ["sooner", key]
    assert (task.cancel_timer(key), task.cancel_timer(key)) == (True, False)
    timer = task.set_timer("now", delay=0)
    until(lambda: task.get_timer("now") is None)
    with pytest.raises(TimerFired) as fired:
        task.cancel_timer("now")
    assert fired.value.execution_id == timer["execution_id"]
    assert task.cancel_timer("sooner")
    with pytest.raises(SyncError, match="unfinished executions"):
        app_with("timers", renamed=nothing).sync()
    with pytest.raises(ValueError, match="time zone"):
        task.set_timer("naive", at=datetime(2040, 1, 1))
    with pytest.raises(ValueError, match="key cannot be"):
        task.cancel_timer("..")


def test_sync_changes_only_the_tasks_of_its_app(client):
    foreign = {"trigger": {"type": "manual"}, "action": {"type": "queue", "queue": "other"}}
    client.create_task({"name": "mine.imported", "labels": {"app": "mine"}, **foreign})
    app_with("mine2", old=nothing).sync()
    app_with("mine", old=nothing, kept=nothing).sync()
    assert app_with("mine", kept=nothing).sync(prune=False).deleted == []
    assert app_with("mine", kept=lambda ctx, n=1: n).sync() == SyncResult([], ["mine.kept"], ["mine.old"], [])
    with pytest.raises(SyncError, match="does not belong"):
        app_with("mine", imported=nothing).sync(force=True)
    with pytest.raises(SyncError, match="declares no tasks"):
        App("mine").sync()
    names = {task["name"] for task in client.list_tasks(search="mine")["items"]}
    assert names == {"mine.imported", "mine.kept", "mine2.old"}


def test_sync_does_not_lose_pending_timers_unless_forced(cluster):
    def original(ctx, n: int): ...
    def retyped(ctx, n: str): ...
    def widened(ctx, n: int | None, extra: int = 1): ...

    task = App("pending").task(name="job")(original)
    task.set_timer("key", delay="1h", n=1)
    for functions in ({"renamed": original}, {"job": retyped}, {"job": lambda ctx, n, required: n}):
        with pytest.raises(SyncError, match="pending timers"):
            app_with("pending", **functions).sync()
    scheduled = App("pending")
    scheduled.task(name="job", every="1h")(lambda ctx, n=0: None)
    with pytest.raises(ApiError, match="timers_pending"):
        scheduled.sync()
    assert app_with("pending", job=widened).sync().updated == ["pending.job"]
    assert task.get_timer("key")
    forced = app_with("pending", renamed=original).sync(force=True)
    assert forced.deleted == ["pending.job"] and "pending timers" in forced.warnings[0]


def test_sync_breaks_waiting_jobs_only_if_forced(cluster, caplog):
    def release(**functions):
        app = App("waiting")
        for name, function in functions.items():
            app.task(name=name, trigger={"type": "manual"})(function)
        return app

    old = release(refund=lambda ctx, cents=0: None, pruned=nothing)
    old.sync()
    old.tasks["waiting.refund"].run(cents=100)
    old.tasks["waiting.pruned"].run()
    for dry_run in (True, False):
        with pytest.raises(SyncError, match=r"waiting\.refund: the parameter `cents`"):
            release(refund=lambda ctx, amount=0: None, pruned=nothing).sync(dry_run=dry_run)
        caplog.clear()
        warnings = release(refund=lambda ctx, amount=0: None).sync(dry_run=dry_run, force=True).warnings
        assert "cents" in str(warnings) and "waiting.pruned" in str(warnings)
        assert set(warnings) <= set(caplog.messages)


def test_sync_keeps_the_jobs_of_a_periodic_task_and_warns_of_what_a_rename_loses(client):
    def release(name):
        app = App("periodic")
        app.task(name=name, cron="0 2 1 1 *")(nothing)
        return app

    old = release("report")
    old.sync()
    old.tasks["periodic.report"].run()
    with pytest.raises(SyncError, match="report is no longer declared, but has unfinished executions"):
        release("summary").sync()

    [job] = client.lease_executions("periodic", {"worker": "test"})["items"]
    client.complete_attempt(job["id"], {"lease_token": job["lease_token"], "outcome": "failed", "error": "broken"})
    failed, renamed = release("summary").sync().warnings
    assert "failed jobs" in failed and "renamed to periodic.summary" in renamed


def test_a_rejected_definition_is_named(cluster):
    app = App("invalid")
    app.task(cron="at night")(nothing)
    with pytest.raises(ApiError, match=r"/tasks/0 is invalid\.nothing"):
        app.sync()


class Size(Enum):
    LARGE = "l"


class Address(TypedDict):
    city: str
    since: "NotRequired[date]"


@dataclass
class Item:
    price: Decimal
    size: Size | None = None


class Part(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True, extra="forbid")
    part_name: str = pydantic.Field(alias="partName", pattern="(?i)^[a-z]+$")
    made: datetime
    parts: "list[Part]" = []

    @pydantic.computed_field
    def count(self) -> int:
        return len(self.parts)


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


def test_annotated_values_are_validated_by_the_cluster_and_keep_their_types(cluster):
    @App("typed").task()
    def job(
        ctx,
        items: "list[Item]",
        to: Address,
        ids: dict[str, UUID],
        when: datetime | None,
        mode: Literal["a"],
        n: Annotated[int, "How many", {"minimum": 1}],
        pair: tuple[int, date],
        days: tuple[date, ...],
        sizes: frozenset[Size],
        pause: timedelta,
        part: Part | None,
        path: Path,
        data: bytes,
        stock: dict[int, date],
        names: list[str] = None,  # noqa: RUF013
    ): ...

    values = {
        "items": [Item(Decimal("1.10"), Size.LARGE), Item(Decimal(2))],
        "to": {"city": "Ulm"},
        "ids": {"a": UUID(int=1)},
        "when": datetime.now(UTC),
        "mode": "a",
        "n": 1,
        "path": Path("/srv/a b"),
        "data": bytes(range(256)),
        "stock": {-1: date(2030, 1, 2)},
        "names": None,
        "pair": (1, date(2030, 1, 2)),
        "days": (date(2030, 1, 2),),
        "sizes": frozenset([Size.LARGE]),
        "pause": timedelta(hours=-1, milliseconds=5),
        "part": Part(partName="Gear", made=datetime(2030, 1, 2), parts=[Part(partName="pin", made=datetime.now(UTC))]),
    }
    stored = job.run(**values)["parameters"]
    assert {name: job.parameters[name].decode(value) for name, value in stored.items()} == values
    invalid = {"pair": [1], "days": [1], "sizes": ["s"], "pause": "long", "part": {"part_name": 1}}
    invalid |= {"path": 1, "data": "a", "stock": {"x": "2030-01-02"}, "names": [1]}
    with pytest.raises(ApiError) as rejected:
        job.run(items=[{"price": "free"}], to={}, ids={"a": "b"}, when="soon", mode="b", n=0, **invalid)
    assert {error["pointer"].split("/")[2] for error in rejected.value.errors} == values.keys()


def test_a_bulk_start_is_split_into_requests_and_can_be_resumed(client):
    @App("bulk").task()
    def job(ctx, n: int): ...

    values = [{"n": n} for n in range(1001)]
    with pytest.raises(ApiError, match="/runs/1/parameters/n") as rejected:
        job.run_many([*values, {"n": "x"}], idempotency_key="import")
    started = job.run_many(values, idempotency_key="import")
    assert started[:1000] == rejected.value.started
    assert client.get_execution(started[1000]["id"], consistency="linearizable")["parameters"] == {"n": 1000}
    assert client.get_queue("bulk", consistency="linearizable")["waiting"] == 1001


def test_run_and_run_many_with_one_idempotency_key_start_one_job(client):
    @App("once").task()
    def job(ctx, n: int): ...

    first = job.with_options(idempotency_key="once").run(n=1)
    assert [started["id"] for started in job.run_many([{"n": 1}], idempotency_key="once")] == [first["id"]]
    with pytest.raises(ApiError, match="idempotency_key_reused"):
        job.run_many([{"n": 1}, {"n": 2}], idempotency_key="once")
    assert client.get_queue("once", consistency="linearizable")["waiting"] == 1


def test_large_bulk_starts_are_split_and_a_large_task_gets_single_starts():
    app = App("bulky")

    def job(ctx, text: str): ...

    small = app.task(name="small")(job)
    large = app.task(name="large", labels={f"label-{n}": "x" * 200 for n in range(25)})(job)
    app.sync()
    assert len(small.run_many([{"text": "x" * 4000}] * 100)) == 100
    assert [started["status"] for started in large.run_many([{"text": ""}] * 2)] == ["queued"] * 2


def test_an_annotation_can_name_a_type_that_is_defined_later(monkeypatch):
    @App("late").task()
    def job(ctx, value: "Later"): ...  # noqa: F821

    with pytest.raises(TypeError, match="parameter value of job"):
        job.app.work()
    monkeypatch.setitem(globals(), "Later", int)
    assert job.definition["parameters"] == {"value": {"type": "integer"}}


SOURCE = {"from": "/event/payload/n"}


class WithExtra(pydantic.BaseModel):
    n: str = pydantic.Field("", json_schema_extra=SOURCE)


class WithAnnotation(pydantic.BaseModel):
    n: Annotated[str, SOURCE] = ""


def from_in_extra(ctx, value: WithExtra): ...
def from_in_model(ctx, value: WithAnnotation): ...
def secret(ctx, value: Login): ...
def unsupported(ctx, value: complex): ...
def ambiguous(ctx, value: date | str): ...


@pytest.mark.parametrize(
    ("options", "function", "message"),
    [
        ({"retries": 3}, nothing, "unknown options: retries"),
        ({"cron": "@daily", "every": 5}, nothing, "only one of"),
        ({"timezone": "UTC"}, nothing, "timezone needs cron"),
        ({"labels": {"app": "other"}}, nothing, "cannot contain app"),
        ({"name": "taken"}, nothing, "declared twice"),
        ({}, lambda: None, "must take the context"),
        ({}, lambda ctx, **rest: None, "parameter rest"),
        ({"retry_on": OSError}, nothing, "retry_on needs retry"),
        ({"retry": 2, "retry_on": ["timeout"]}, nothing, "exception classes"),
        ({}, unsupported, "parameter value of unsupported"),
        ({}, secret, "masks a secret"),
        ({"inputs": {"/n": "/event/payload/n"}}, nothing, "inputs do not reach"),
        ({}, from_in_extra, "whole parameter"),
        ({}, from_in_model, "whole parameter"),
        ({}, ambiguous, "cannot be distinguished"),
    ],
)
def test_a_wrong_declaration_is_rejected(options, function, message):
    with pytest.raises((TypeError, ValueError), match=message):
        app_with("wrong", taken=nothing).task(**options)(function)


@pytest.mark.parametrize("is_real", [True, False])
def test_options_take_no_names_from_parameters(cluster, is_real):
    app = App("options")

    @app.task()
    def refresh(ctx, key: int, priority: str = "low"): ...

    app.sync()
    with contextlib.nullcontext() if is_real else TestCluster(app):
        with pytest.raises(TypeError, match="use set_timers"):
            refresh.set_timer("a", delay="1h")
        assert refresh.set_timers([Timer("a", delay="1h", parameters={"key": 1})])["created"] == 1
        first = refresh.with_options(key="a", delay=timedelta(hours=1), priority=0).run(key=7)
        assert (first["key"], first["priority"], first["joined"], first["parameters"]["key"]) == ("a", 0, False, 7)
        with pytest.raises(ApiError, match="key_conflict"):
            refresh.run_many([Job({"key": 1}, key="b"), Job({"key": 8}, key="a")])
        jobs = refresh.run_many([Job({"key": 7, "priority": "low"}, key="a"), Job({"key": 2}, key="b"), {"key": 3}])
        assert (jobs[0]["id"], [job["joined"] for job in jobs]) == (first["id"], [True, False, False])
