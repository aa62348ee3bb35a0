"""Both pools against the cluster, with jobs that misbehave."""

import fcntl
import itertools
import os
import signal
import threading
from contextlib import suppress

import pydantic
import pytest

from escapement import App, JobFailed
from unruly import declare
from waiting import SECONDS_MAX, ended, logs, until

# Saves seconds of waiting for jobs that will never end.
SHORT_DEADLINES = "from escapement._worker import threads as t; t.HUNG_SECONDS = t.FORCED_EXIT_SECONDS = 0.1"


@pytest.fixture(scope="module")
def worker(python, tmp_path_factory):
    numbers = itertools.count()

    def start(pool, setup="", **options):
        name = f"pool-{next(numbers)}"
        tasks = declare(name)
        tasks.app.sync()
        tasks.directory = tmp_path_factory.mktemp(name)
        code = f"import unruly\napp = unruly.declare({name!r}).app\n{setup}\napp.work(pool={pool!r}, **{options})"
        tasks.process = python(code, tasks.directory)
        return tasks

    return start


@pytest.fixture(scope="module")
def hung(worker):
    """Started early, so that other tests run during their wait."""
    workers = {where: worker("threads", SHORT_DEADLINES, concurrency=1) for where in ("thread", "loop", "executor")}
    for where, tasks in workers.items():
        tasks.hang.run(where)
    return workers


@pytest.fixture(scope="module")
def pools(worker, hung):
    return {pool: worker(pool) for pool in ("processes", "threads")}


@pytest.fixture(params=["processes", "threads"])
def tasks(request, pools):
    return pools[request.param]


def is_unlocked(path):
    with path.open() as lock, suppress(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


def marks(tasks, kind):
    return {int(path.name.split("-")[1]) for path in tasks.directory.glob(f"{kind}-*")}


def test_middleware_surrounds_both_kinds_of_job_in_reused_threads(tasks):
    for task in (tasks.place, tasks.place_async):
        assert task.with_options(headers={"tenant": "acme"}).run().result(SECONDS_MAX)["tenant"] == "acme"

    places = [job.result(SECONDS_MAX) for job in tasks.place.run_many([{}] * 12)]
    assert all(place["tenant"] is None and place["thread"] == place["middleware_thread"] for place in places)
    assert len({place["thread"] for place in places}) <= 4
    assert {place["pid"] for place in places} <= marks(tasks, "started")


def test_middleware_that_forgets_the_job_fails_it(tasks):
    with pytest.raises(JobFailed, match="set_tenant neither ran"):
        tasks.place.with_options(headers={"forget": "yes"}).run().result(SECONDS_MAX)


def test_only_listed_exceptions_are_retried(client, tasks):
    assert [ended(client, tasks.picky.run(is_listed)["id"])["attempt"] for is_listed in (True, False)] == [2, 1]


def test_a_crash_fails_only_its_attempt_and_leaves_no_subprocess(client, pools):
    tasks = pools["processes"]
    healthy = tasks.gated.run("gate")
    until((tasks.directory / "gate").exists)

    crashed = ended(client, tasks.hog.run("crashes")["id"])
    assert (crashed["status"], crashed["attempts"][0]["failure"]) == ("succeeded", {"class": "signal", "code": 9})
    assert "last words" in logs(client, crashed["id"], attempt=1)

    (tasks.directory / "gate").unlink()
    execution = ended(client, healthy["id"])
    assert (execution["status"], execution["attempt"]) == ("succeeded", 1)


def test_nothing_of_an_attempt_outlives_its_timeout_or_cancellation(client, pools):
    tasks = pools["processes"]
    timed_out = [tasks.limited.run("reads"), tasks.limited.run("holds"), pools["threads"].limited.run("loops")]
    cancelled = tasks.hog.run("ignores")
    until((tasks.directory / "ignores").exists)
    client.cancel_execution(cancelled["id"])

    for started in timed_out:
        execution = ended(client, started["id"])
        assert [attempt["outcome"] for attempt in execution["attempts"]] == ["timed_out", "succeeded"]
    assert ended(client, cancelled["id"])["status"] == "cancelled"
    assert is_unlocked(tasks.directory / "ignores.lock")


def test_an_unknown_argument_is_handed_back_only_if_it_was_given(client, pools):
    newer = App(pools["processes"].app.name)
    place = newer.task(name="place_async")(lambda ctx, cents=0: None)
    newer.sync(prune=False)
    assert ended(client, place.run()["id"])["status"] == "succeeded"

    started = place.run(cents=100)
    assert "`cents`" in until(lambda: client.get_execution(started["id"], consistency="linearizable")["error"])
    client.cancel_execution(started["id"])
    assert ended(client, started["id"])["status"] == "cancelled"


def test_an_unknown_field_is_handed_back_while_the_task_declares_it(client):
    def version(**fields):
        line = pydantic.create_model("Line", order=int, **fields)

        @App("nested-fields").task()
        def refund(ctx, lines: dict[str, list[line | None]]):
            return "everything"

        return refund

    older = version()
    newer = version(cents=(int, 0))
    newer.app.sync()
    stop = threading.Event()
    thread = threading.Thread(target=older.app.work, kwargs={"stop": stop})
    thread.start()
    try:
        started = newer.run({"eu": [None, {"order": 7, "cents": 100}]})
        error = until(lambda: client.get_execution(started["id"], consistency="linearizable")["error"])
        assert "`lines.eu.1.cents`" in error
        assert newer.run({"eu": [{"order": 7, "surplus": 1}]}).result(SECONDS_MAX) == "everything"
    finally:
        stop.set()
        thread.join()


def test_a_process_is_replaced_after_its_jobs_or_memory_and_runs_its_hooks(worker):
    tasks = worker("processes", concurrency=1, max_jobs_per_process=2, max_memory_mib=100)
    pids = [tasks.place.run(mib).result(SECONDS_MAX)["pid"] for mib in (0, 0, 100, 0)]
    assert [pids.count(pid) for pid in pids] == [2, 2, 1, 1]

    # As a service manager does.
    os.kill(pids[-1], signal.SIGTERM)
    tasks.process.terminate()
    assert tasks.process.wait(SECONDS_MAX) == 0
    assert marks(tasks, "started") == marks(tasks, "stopped") == set(pids)


def test_a_killed_worker_leaves_no_orphans(worker):
    tasks = worker("processes", concurrency=1)
    tasks.hog.run("holds")
    until((tasks.directory / "holds").exists)
    tasks.process.kill()
    until(lambda: is_unlocked(tasks.directory / "holds.lock"))


def test_a_worker_whose_start_hook_fails_exits_and_leases_nothing(client, worker):
    hooks = [("threads", "1 / 0"), ("processes", "1 / 0"), ("processes", "unruly.os._exit(3)")]
    workers = [worker(pool, f"app.on_process_start(lambda: {hook})", concurrency=1) for pool, hook in hooks]
    for tasks, started in [(tasks, tasks.place.run()) for tasks in workers]:
        assert tasks.process.wait(SECONDS_MAX) == 1
        assert client.get_execution(started["id"], consistency="linearizable")["attempts"] == []


def test_a_worker_whose_threads_all_hang_exits_with_an_error(hung):
    for tasks in hung.values():
        assert tasks.process.wait(SECONDS_MAX) == 1
        assert marks(tasks, "stopped") == {tasks.process.pid}


@pytest.mark.parametrize(
    ("name", "value"), [("pool", "prefork"), ("max_memory_mib", 512), ("max_jobs_per_process", 0), ("prefetch", -1)]
)
def test_an_invalid_option_is_named(server, name, value):
    app = App("invalid", address=server.url)
    app.task(name="job")(lambda ctx: None)
    with pytest.raises(ValueError, match=name):
        app.work(**{name: value})
