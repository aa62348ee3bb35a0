"""One table of starts, which a real cluster and a `TestCluster` must accept, skip and refuse alike."""

import uuid
from typing import Annotated, Any

import pytest

from escapement import ApiError, App
from escapement.testing import TestCluster

app = App("parity")
QUEUED, SKIPPED, CANCELLED = "queued", "409 start_skipped", "cancelled"


def task(schema=None, **options):
    def job(ctx, value: Annotated[Any, schema or {"default": 0}]): ...

    return app.task(name=str(len(app.tasks)), **options)(job)


def scheduled(**options):
    return task(every="300d", **options)


def run(*values, **options):
    return lambda task: task.with_options(**options).run(*values)


def check(schema, good, *bad):
    return task(schema), [run(value) for value in (good, *bad)], [QUEUED] + ["422 invalid /parameters/value"] * len(bad)


KEY = uuid.uuid4().hex
# The task, its starts in order, and the error or the eventual status of each.
TABLE = {
    "skip": (scheduled(), [run(), run(), run(key="a"), run(delay="1h")], [QUEUED, SKIPPED, QUEUED, QUEUED]),
    "behind a delay": (scheduled(), [run(delay="1h"), run(), run()], [QUEUED, QUEUED, SKIPPED]),
    "behind a key": (scheduled(), [run(key="a"), run(key="a"), run()], [QUEUED, QUEUED, SKIPPED]),
    "repeated skip": (scheduled(), [run()] + [run(idempotency_key=f"{KEY}-skip")] * 2, [QUEUED, SKIPPED, SKIPPED]),
    "manual": (task(trigger={"type": "manual"}), [run()] * 3, [QUEUED] * 3),
    "run_all": (scheduled(misfire={"policy": "run_all"}), [run()] * 3, [QUEUED] * 3),
    "queue_one": (scheduled(overlap="queue_one"), [run()] * 3, [QUEUED, QUEUED, SKIPPED]),
    "queue_all": (scheduled(overlap="queue_all"), [run()] * 3, [QUEUED] * 3),
    "cancel_running": (
        scheduled(overlap="cancel_running"),
        [run(delay="1h"), run(), run(key="a"), run()],
        [QUEUED, CANCELLED, CANCELLED, QUEUED],
    ),
    "key conflict": (task(), [run(1, key="a"), run(2, key="a")], [QUEUED, "409 key_conflict"]),
    "idempotency": (
        task(),
        [run(n, idempotency_key=KEY) for n in (1, 1, 2)],
        [QUEUED, QUEUED, "422 idempotency_key_reused"],
    ),
    "key": (task(), [run(key=key) for key in ("", " ", "a\n", "é" * 129, 7)], ["422 invalid /key"] * 5),
    "priority": (task(), [run(priority=n) for n in (-1, 10, True, "1")], ["422 invalid /priority"] * 4),
    "delay": (task(), [run(delay=delay) for delay in (-1, "367d", "soon")], ["422 invalid /delay"] * 3),
    "headers": (
        task(),
        [run(headers={"a": "x" * 4096}), run(headers={str(n): "" for n in range(33)})],
        ["422 invalid /headers"] * 2,
    ),
    "size": (task(), [run("x" * 65534), run("x" * 65535)], [QUEUED, "422 invalid /parameters"]),
    "missing": (task({"type": "string"}), [run()], ["422 invalid /parameters/value"]),
    "bulk value": (
        task({"type": "string"}),
        [lambda task: task.run_many([{"value": ""}, {}])],
        ["422 invalid /runs/1"],
    ),
    "bulk overlap": (scheduled(), [lambda task: task.run_many([{}])], ["422 invalid"]),
    "timer trigger": (scheduled(), [lambda task: task.set_timer("a", delay=1)], ["409 wrong_trigger"]),
    "timer delay": (task(), [lambda task: task.set_timer("a", delay=-1)], ["422 invalid /in"]),
    "timer key": (task(), [lambda task: task.set_timer("a" * 257, delay=1)], ["422 invalid /key"]),
    "timer value": (task(), [lambda task: task.set_timer("a", delay=1, other=1)], ["422 invalid /parameters/other"]),
    "integer": check({"type": "integer", "minimum": 1, "exclusiveMaximum": 9}, 1.0, "1", True, 1.5, None, 0, 9),
    "multiple": check({"multipleOf": 0.5}, 1.5, 1.2),
    "enum": check({"enum": [1, [2]]}, [2.0], True, 2),
    "text": check({"pattern": "^[a-zé]+$", "maxLength": 2}, "éé", "a\n", "abc", "1"),
    "date": check({"format": "date"}, "2030-01-02", "20300102", "2030-02-30"),
    "date-time": check({"format": "date-time"}, "2030-01-02t03:04:05z", "2030-01-02T03:04:05"),
    "uuid": check({"format": "uuid"}, str(uuid.UUID(KEY)), KEY),
    "email": check({"format": "email"}, "a+b@shop.example", "a", "a@"),
    "uri": check({"format": "uri"}, "urn:a:b%20c", "/a", "urn:a b"),
    "array": check(
        {"prefixItems": [{"const": 1}], "items": {"type": "null"}, "uniqueItems": True},
        [1, None],
        [2],
        [1, 2],
        [1, None, None],
    ),
    "contains": check({"contains": {"const": 1}, "maxContains": 1}, [1, 2], [], [1, 1]),
    "object": check(
        {"properties": {"a": {"const": 1}}, "required": ["a"], "additionalProperties": False},
        {"a": 1},
        {},
        {"a": 2},
        {"a": 1, "b": 1},
    ),
    "oneOf": check({"oneOf": [{"type": "integer"}, {"type": "number"}]}, 1.5, 1, ""),
    "if": check({"if": {"type": "string"}, "then": {"minLength": 1}, "else": {"not": {"const": 0}}}, 1, "", 0),
}


@pytest.fixture(scope="module")
def real(cluster):
    app.sync()


@pytest.fixture
def fake():
    with TestCluster(app):
        yield


@pytest.mark.parametrize("kind", ["real", "fake"])
@pytest.mark.parametrize("row", TABLE)
def test_both_clusters_treat_a_start_alike(request, kind, row):
    request.getfixturevalue(kind)
    task, starts, expected = TABLE[row]

    def attempt(start):
        try:
            return start(task)
        except ApiError as error:
            fields = {"/".join(one["pointer"].split("/")[:3]) for one in error.errors}
            return f"{error.status} {error.code} {' '.join(fields)}".strip()

    def status(job):
        return app.client.get_execution(job["id"], consistency="linearizable")["status"]

    outcomes = [attempt(start) for start in starts]
    assert [one if isinstance(one, str) else status(one) for one in outcomes] == expected
