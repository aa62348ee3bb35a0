"""`escapement.django` on PostgreSQL."""

import contextlib
import signal
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import django
import pytest
from asgiref.sync import async_to_sync
from django.core.management import CommandError, call_command
from django.db import connection, connections, transaction
from django.utils import timezone
from django.utils.functional import lazystr

import nodes
import postgres
from escapement import ApiError, Client, JobNotFound, OutboxJob, PermanentError, Unreachable, paginate
from escapement.testing import TestCluster
from shop import app, mail
from shop.tasks import backend, backend_async, locking, report, ship
from waiting import until

HOUR = 3600


@pytest.fixture(scope="module")
def project(cluster):
    with postgres.start() as directory, pytest.MonkeyPatch.context() as patch:
        patch.setenv("SHOP_DATABASE", directory)
        patch.setenv("DJANGO_SETTINGS_MODULE", "shop.settings")
        django.setup()
        for database in ("default", "other"):
            call_command("migrate", database=database)
        call_command("escapement", "sync")
        yield
        connections.close_all()


@pytest.fixture(autouse=True)
def rows(project):
    from escapement.django import _outbox, models

    _outbox._paused_until.clear()
    _outbox._warn_once.cache_clear()
    models.OutboxRow.objects.all().delete()
    return models.OutboxRow.objects


@pytest.fixture
def order():
    return uuid.uuid4().hex


def jobs(order):
    executions = paginate(app.client.list_executions, task_id=ship._id(), limit=1000, consistency="linearizable")
    return [one for one in executions if one["parameters"]["order"].startswith(order)]


def relay(rows):
    """One round, without waiting for claims and back-offs. Returns the states of the remaining rows."""
    rows.update(due_at=0)
    with contextlib.suppress(CommandError):
        call_command("escapement", "relay", "--once")
    return [row.state for row in rows.order_by("id")]


def outbox(*arguments):
    call_command("escapement", "outbox", "--database=default", *map(str, arguments))


@contextlib.contextmanager
def outage():
    with (
        pytest.MonkeyPatch.context() as patch,
        Client(address=f"http://{nodes.free_addresses(1)[0]}", retry_for=0) as down,
    ):
        patch.setattr("escapement.django._outbox._client", lambda *_: down)
        yield


@contextlib.contextmanager
def failing(operation, error, *, takes_effect=False):
    real = getattr(app.client, operation)

    def fail(self, *args, **kwargs):
        if takes_effect:
            real(*args, **kwargs)
        raise error

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Client, operation, fail)
        yield


def expire_keys(monkeypatch):
    """Plays a cluster two hours later, which would start a repeated request again."""
    from escapement.django._delivery import Delivery

    probe = Delivery.probe
    monkeypatch.setattr(Delivery, "probe", lambda self: (probe(self)[0], time.time() + 2 * HOUR))
    for operation in ("run_task", "run_task_many"):
        real = getattr(app.client, operation)
        monkeypatch.setattr(Client, operation, lambda _, task, body, idempotency_key, real=real: real(task, body))


def test_the_migration_matches_the_model():
    call_command("makemigrations", "escapement", check=True, dry_run=True)


@pytest.mark.parametrize("using", ["default", "other"])
def test_only_what_commits_is_started(rows, order, using):
    start = ship.run_on_commit
    with contextlib.suppress(KeyError), transaction.atomic(using):
        start(f"{order} rolled back")
        raise KeyError
    with transaction.atomic(using):
        with contextlib.suppress(KeyError), transaction.atomic(using):
            start(f"{order} in a savepoint")
            raise KeyError
        savepoint = transaction.savepoint(using)
        start(f"{order} in a manual savepoint, whose on_commit callback still runs")
        transaction.savepoint_rollback(savepoint, using)
        start(lazystr(f"{order}\0"))
        assert jobs(order) == []

    assert [job["parameters"] for job in jobs(order)] == [{"order": f"{order}\0"}]
    assert not rows.using(using).exists()


@pytest.mark.parametrize(("outer", "inner"), [("default", "other"), ("other", "default"), ("plain", "default")])
def test_a_start_needs_the_commits_of_all_open_transactions(order, outer, inner):
    with transaction.atomic(outer), contextlib.suppress(KeyError), transaction.atomic(inner):
        ship.run_on_commit(f"{order} inner rollback")
        ship.with_options(using="default").run_on_commit(f"{order} chosen")
        raise KeyError
    with contextlib.suppress(KeyError), transaction.atomic(outer):
        with transaction.atomic(inner):
            ship.run_on_commit(f"{order} outer rollback")
        raise KeyError
    with transaction.atomic(outer), transaction.atomic(inner):
        ship.run_on_commit(f"{order} committed")
    started = {job["parameters"]["order"].removeprefix(f"{order} ") for job in jobs(order)}
    assert started == ({"committed", "chosen"} if outer == "default" else {"committed"})


def test_a_start_follows_a_database_without_an_outbox(order, caplog):
    with contextlib.suppress(KeyError), transaction.atomic("plain"):
        ship.run_on_commit(f"{order} rolled back")
        raise KeyError
    with transaction.atomic("plain"):
        ship.run_on_commit(order)
        assert jobs(order) == []
    assert len(jobs(order)) == 1
    assert "add plain to ESCAPEMENT_DATABASES" in caplog.text


def test_a_stored_job_is_found_by_its_id(rows, order):
    with contextlib.suppress(KeyError), transaction.atomic():
        rolled_back = ship.run_on_commit(order)
        raise KeyError
    with outage():
        stored = OutboxJob(ship, ship.run_on_commit(order).id)
    with failing("run_task", ApiError(422, {"code": "invalid"})):
        assert (stored.find(), relay(rows)) == (None, ["refused"])
    for job, reason in [(rolled_back, "rolled back"), (stored, "is refused"), (OutboxJob(ship, "7"), "not an id")]:
        with pytest.raises(JobNotFound, match=reason):
            job.find()

    rows.all().delete()
    with outage():
        stored = ship.run_on_commit(order)
    assert relay(rows) == []
    assert [OutboxJob(ship, stored.id).find()["id"]] == [job["id"] for job in jobs(order)]


def test_the_async_form_joins_the_transaction_of_its_caller(order):
    with contextlib.suppress(KeyError), transaction.atomic():
        async_to_sync(ship.run_on_commit_async)(f"{order} rolled back")
        async_to_sync(ship.run_many_on_commit_async)([{"order": f"{order} rolled back"}])
        raise KeyError
    stored = async_to_sync(ship.with_options(priority=3).run_on_commit_async)(order)
    assert [async_to_sync(stored.find_async)()["id"]] == [job["id"] for job in jobs(order)]


def test_the_command_takes_the_options_of_django_after_its_own(python):
    arguments = ["manage.py", "escapement", "sync", "--dry-run", "--settings=shop.settings", "-v", "2"]
    code = f"from django.core.management import execute_from_command_line as run; run({arguments})"
    assert python(code, DJANGO_SETTINGS_MODULE="missing").wait() == 0


def test_two_relays_start_each_job_of_an_outage_once(rows, order, monkeypatch):
    with outage():
        for n in range(20):
            ship.run_on_commit(f"{order} {n}")
        ship.run_many_on_commit({"order": f"{order} {n}"} for n in range(20, 25))
        assert relay(rows) == ["pending"] * 21
    assert not rows.exclude(first_sent_at=0).exists()
    rows.update(due_at=0)
    expire_keys(monkeypatch)
    barrier = threading.Barrier(2)

    def run(_):
        barrier.wait()
        with contextlib.closing(connection), contextlib.suppress(CommandError):
            call_command("escapement", "relay", "--once")

    with ThreadPoolExecutor() as pool:
        list(pool.map(run, range(2)))
    assert sorted(int(job["parameters"]["order"].split()[1]) for job in jobs(order)) == list(range(25))
    assert not rows.exists()


@pytest.mark.parametrize("point", ["commit", "probe", "send", "settle"])
def test_a_process_that_is_killed_starts_one_job_if_it_has_committed(rows, order, python, monkeypatch, point):
    code = f"""
import django, os
django.setup()
from django.db import connection, transaction
from escapement.django._delivery import Delivery
from shop import app
setattr({"connection" if point == "commit" else "Delivery"}, "{point}", lambda *_: os.kill(os.getpid(), 9))
with transaction.atomic():
    app.tasks["django.ship"].run_on_commit("{order}")
"""
    assert python(code).wait() == -signal.SIGKILL
    assert len(jobs(order)) == (point == "settle")
    expire_keys(monkeypatch)
    assert (relay(rows), len(jobs(order))) == ([], point != "commit")


def test_a_bulk_start_whose_response_was_lost_is_looked_up(rows, order, monkeypatch):
    with failing("run_task_many", Unreachable(), takes_effect=True):
        ship.run_many_on_commit([{"order": order}] * 3)
    expire_keys(monkeypatch)
    assert (rows.count(), relay(rows), len(jobs(order))) == (1, [], 3)


def test_without_a_lookup_the_key_protects_a_recent_row(rows, order):
    with failing("run_task", Unreachable(), takes_effect=True):
        ship.run_on_commit(order)
    with failing("find_start", ApiError(404, {"code": "not_found"})):
        assert (rows.count(), relay(rows), len(jobs(order))) == (1, [], 1)


@pytest.mark.parametrize("is_expired", [True, False])
def test_a_row_whose_fate_is_unknown_is_reported_and_not_sent(rows, order, monkeypatch, caplog, is_expired):
    with failing("run_task", Unreachable()):
        ship.run_on_commit(order)
    pruned = {"execution_id": None, "certain": False, "next_cursor": None}
    monkeypatch.setattr(Client, "find_start", lambda *_, **query: pruned)
    if is_expired:
        expire_keys(monkeypatch)
    with contextlib.nullcontext() if is_expired else failing("run_task", ApiError(422, {"code": "invalid"})):
        assert relay(rows) == ["unknown"]
    assert "may have started" in caplog.text

    outbox("--retry-refused")
    assert (relay(rows), jobs(order)) == (["unknown"], [])
    outbox("--retry", rows.get().id)
    assert (relay(rows), len(jobs(order))) == ([], 1)


def test_refused_and_skipped_starts_stay_and_block_nothing(rows, order, capsys):
    blockers = [report.run(), ship.with_options(key=order).run("other values")]
    with transaction.atomic(), pytest.MonkeyPatch.context() as patch:
        # As if this process were newer than the deployed task.
        patch.setitem(ship.definition, "parameters", {"order": {"type": "integer"}})
        ship.run_on_commit(7)
        patch.undo()
        report.run_on_commit()
        ship.with_options(key=order).run_on_commit(order)
        ship.run_on_commit(order)
    assert (relay(rows), len(jobs(order))) == (["refused"] * 3, 1)
    with pytest.raises(CommandError, match="attention: 3"):
        outbox()
    assert "/parameters/order" in capsys.readouterr().out

    for job in blockers:
        app.client.cancel_execution(job["id"])
    outbox("--retry-refused")
    assert (relay(rows), len(jobs(order))) == (["refused"], 2)
    outbox("--discard", rows.get().id)
    outbox()


@pytest.mark.parametrize(
    ("start", "pointer"),
    [
        (lambda: ship.run_on_commit(7), "/parameters/order"),
        (lambda: ship.run_on_commit("x" * 70_000), "/parameters"),
        (lambda: ship.with_options(priority=10).run_on_commit("a"), "/priority"),
        (lambda: ship.run_many_on_commit([{"order": "a"}, {}]), "/runs/1/parameters/order"),
    ],
)
def test_a_start_that_can_never_run_fails_its_transaction(rows, order, start, pointer):
    with pytest.raises(ApiError) as refused, transaction.atomic():
        ship.run_on_commit(order)
        start()
    assert [error["pointer"] for error in refused.value.errors] == [pointer]
    assert (rows.count(), jobs(order)) == (0, [])


def test_a_row_waits_for_a_full_quota(rows, order):
    with failing("run_task", ApiError(422, {"code": "quota_reached"})):
        ship.run_on_commit(order)
    assert (rows.get().first_sent_at, relay(rows), len(jobs(order))) == (0, [], 1)


def test_a_test_cluster_gets_committed_jobs_and_keeps_the_connection():
    with TestCluster(app) as fake:
        with transaction.atomic():
            stored = ship.run_on_commit("a")
            assert backend.run().result() == backend() and not fake.jobs(ship)
        assert [job.id for job in fake.jobs(ship)] == [stored.find()["id"]]


@pytest.mark.parametrize("pool", ["processes", "threads"])
def test_a_worker_relays_and_holds_one_connection_for_each_slot(rows, order, python, pool):
    with outage():
        ship.with_options(headers={"tenant": "a"}).run_on_commit(order)
    rows.update(due_at=time.time() + 24 * HOUR)  # as set by a host with a wrong clock
    worker = python(f"""
import django.core.management, django.db
django.setup()
django.db.connection.ensure_connection()
django.core.management.call_command("escapement", "work", "--app=django", "--pool={pool}")
""")
    backends = {job.result(60) for job in backend.run_many([{}] * 40)}
    assert len(backends) <= 4
    assert until(lambda: jobs(order) and jobs(order)[0]["result"]) == {"tenant": "a"}

    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_terminate_backend(pid, 60000) FROM unnest(%s::int[]) pid", [list(backends)])
        assert backend.run().result(60) not in backends
        temporary = [job.result(60) for job in backend_async.run_many([{}] * 4)]
        until(lambda: not cursor.execute("SELECT 1 FROM pg_stat_activity WHERE pid = ANY(%s)", [temporary]).fetchall())

    # The retry needs the lock of the statement that timed out. A thread cannot be interrupted in the driver.
    if pool == "processes":
        assert locking.run().result(60) == 2
    worker.terminate()
    assert worker.wait() == 0


@pytest.fixture
def portable():
    pytest.importorskip("django.tasks", reason="needs Django 6")
    from shop import portable

    return portable


def finished(result):
    until(lambda: result.refresh() or result.is_finished)
    return result


def test_a_worker_runs_the_tasks_of_django(portable, python):
    from django.tasks.exceptions import TaskResultDoesNotExist

    with contextlib.suppress(KeyError), transaction.atomic():
        rolled_back = portable.add.enqueue(1)
        raise KeyError
    with pytest.raises(TaskResultDoesNotExist):
        rolled_back.refresh()
    with outage():
        added = portable.add.enqueue("{{task.name}}", b="!")
    assert (portable.add.get_result(added.id).status, added.attempts) == ("READY", 0)
    cured, failed = (async_to_sync(portable.flaky.aenqueue)(failures) for failures in (1, 2))

    python(
        "import django.core.management as m; m.execute_from_command_line(['', 'escapement', 'work', '--app=django'])"
    )
    assert finished(added).return_value == "{{task.name}}!"
    assert added.enqueued_at <= added.started_at <= added.finished_at
    assert (finished(cured).return_value, cured.attempts, len(cured.errors)) == (cured.id, 2, 1)
    assert (finished(failed).status, [error.exception_class for error in failed.errors]) == ("FAILED", [KeyError] * 2)


def test_using_sets_the_queue_the_priority_and_the_time(portable):
    run_after = timezone.now() + timedelta(hours=1)
    with TestCluster(mail) as fake:
        results = [portable.add.using(queue_name="mail", priority=one).enqueue(1) for one in (-100, -1, 0, 1, 100)]
        assert [job.priority for job in fake.jobs()] == [0, 4, None, 6, 9]
        later = portable.add.using(queue_name="mail", run_after=run_after).enqueue(2)

        fake.advance("59m")
        assert [portable.add.get_result(one.id).status for one in (results[0], later)] == ["SUCCESSFUL", "READY"]
        fake.advance("2m")
        found = portable.add.get_result(later.id)
        assert (found.return_value, found.task.queue_name) == (2, "mail")


def test_returned_bytes_become_text_as_in_django(portable):
    with TestCluster(mail) as fake:
        text = portable.encoded.using(queue_name="mail").enqueue("ü", "utf-8")
        fake.advance("1m")
        expected = portable.encoded.using(backend="immediate").enqueue("ü", "utf-8").return_value
        assert portable.encoded.get_result(text.id).return_value == expected == {"texts": ["ü", [97]]}

        portable.encoded.using(queue_name="mail").enqueue("ü", "latin-1")
        with pytest.raises(PermanentError):
            fake.advance("1m")


def test_only_its_own_queue_schedules_a_task_of_django(portable):
    triggers = [app.client.get_task_by_name(f"{name}.shop.portable.nightly")["trigger"] for name in ("django", "mail")]
    assert [trigger["type"] for trigger in triggers] == ["timer", "cron"]
    with TestCluster(mail):
        assert mail.tasks["mail.shop.portable.nightly"].run().result() == "2030-01-02"


def test_the_signals_of_django_follow_a_job(portable):
    from django.tasks import signals

    seen = []

    def receive(task_result, **_):
        seen.append((task_result.id, task_result.status))

    for signal_of_task in (signals.task_enqueued, signals.task_started, signals.task_finished):
        signal_of_task.connect(receive)
    with TestCluster(app) as fake:
        result = portable.add.enqueue(1)
        fake.run_due()
    assert seen == [(result.id, status) for status in ("READY", "RUNNING", "SUCCESSFUL")]


def test_work_that_no_worker_could_run_is_refused(portable, rows):
    from django.tasks.exceptions import InvalidTask

    from escapement.django.backends import EscapementBackend

    with pytest.raises(InvalidTask, match="instead of `using`"):
        portable.elsewhere.using(backend="default").enqueue()
    from shop.stray import stray

    with pytest.raises(InvalidTask, match="add it to ESCAPEMENT_IMPORTS"):
        stray.enqueue()
    with TestCluster(app), pytest.raises(InvalidTask, match="TestCluster for the queue mail"):
        portable.nightly.enqueue()
    with pytest.raises(InvalidTask, match="366 days"):
        portable.add.using(run_after=timezone.now() + timedelta(days=400)).enqueue(1)
    with pytest.raises(TypeError):
        portable.add.enqueue(object())
    assert not rows.exists()

    misspelled = EscapementBackend("default", {"OPTIONS": {"tasks": {"shop.portable.ad": {}, "shop.portable.add": {}}}})
    assert ["shop.portable.ad," in error.msg for error in misspelled.check()] == [True]
