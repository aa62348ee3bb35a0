"""Workers against the cluster."""

import asyncio
import json
import os
import pickle
import sqlite3
import subprocess
import sys
from contextlib import closing
from datetime import timedelta

import pytest

import exactly_once
from escapement import ApiError, App, JobFailed
from jobs import SCREENSHOT, declare
from waiting import SECONDS_MAX, ended, logs, until


@pytest.fixture(scope="module")
def blocked(python):
    """Started early, so that other tests run during its long wait."""
    python("import jobs; jobs.declare('blocked').app.work(lease=6)")
    return declare("blocked").hold_gil.run(10)


@pytest.fixture(scope="module", params=["threads", "processes"])
def tasks(request, python, blocked):
    pool = request.param
    python(f"import jobs, opentelemetry.trace; jobs.declare({pool!r}).app.work(pool={pool!r}, concurrency=8)")
    tasks = declare(pool)
    tasks.app.sync()
    return tasks


def test_each_job_reports_its_own_output_progress_and_result(client, cluster, tasks):
    for word, started in [(word, tasks.talk.run(word)) for word in ("one", "zwölf")]:
        execution = ended(client, started["id"])
        assert execution["result"] == [2030, None]
        assert (execution["progress"]["percent"], execution["progress"]["message"]) == (50, word)
        assert logs(client, started["id"]) == [word, f"INFO library: logged {word}", "x" * 4000, "x"]
    command = [os.environ["ESCAPEMENT_BINARY"], "--address", cluster.addresses[2], "logs", started["id"]]
    assert "zwölf" in subprocess.check_output(command, encoding="utf-8")


def test_an_async_job_continues_the_trace(client, tasks):
    execution = ended(client, tasks.traced.run()["id"])
    trace_id, traceparent = execution["result"]
    assert trace_id == traceparent.split("-")[1]
    assert logs(client, execution["id"]) == ["from a thread"]


def test_a_retry_gets_the_failed_items(client, tasks):
    execution = ended(client, tasks.flaky.run()["id"])
    assert (execution["attempt"], execution["result"]) == (2, ["b"])


@pytest.mark.parametrize(("raises", "error"), [(False, "shop::pay"), (True, "the suite failed")])
def test_files_are_stored_and_failed_cases_are_retried(client, tasks, raises, error):
    execution = ended(client, tasks.suite.run(raises)["id"])
    assert (execution["status"], execution["result"]) == ("succeeded", ["shop::pay"])
    assert error in execution["attempts"][0]["error"]
    cases = client.list_execution_tests(execution["id"])["items"]
    assert {case["name"]: case["status"] for case in cases} == {"shop::pay": "flaky", "shop::browse": "passed"}
    for path, content in {"shots/größe 1;%20.png": SCREENSHOT, "empty": b""}.items():
        assert b"".join(client.download_artifact(execution["id"], path=path, attempt=1)) == content
    assert "testing" in logs(client, execution["id"])


def test_a_broken_job_fails_with_its_reason(client, tasks):
    errors = {"exits": "SystemExit", "raises": "ZeroDivisionError", "large": "/result", "opaque": "as JSON"}
    for error, started in [(error, tasks.broken.run(how)) for how, error in errors.items()]:
        execution = ended(client, started["id"])
        assert execution["status"] == "failed" and error in execution["error"]


def test_a_started_job_is_its_execution_and_gives_the_typed_result(tasks):
    started = tasks.spans.run(2)
    assert started == json.loads(json.dumps(started)) == pickle.loads(pickle.dumps(started))
    assert started.result(SECONDS_MAX) == asyncio.run(started.result_async(SECONDS_MAX)) == (timedelta(days=2), {2})


def test_jobs_that_are_started_together_each_get_their_result(tasks):
    started = tasks.spans.run_many({"days": days} for days in range(40))
    assert [job.result(SECONDS_MAX)[1] for job in started] == [{days} for days in range(40)]


def test_permanent_failures_and_unusable_results_are_not_retried(tasks):
    errors = {"permanent": "no such account", "large": "/result", "huge": "rejected", "opaque": "as JSON"}
    for error, started in zip(errors.values(), tasks.hopeless.run_many({"how": how} for how in errors), strict=True):
        with pytest.raises(JobFailed, match=error) as failed:
            started.result(SECONDS_MAX)
        assert (failed.value.status, failed.value.execution["attempt"]) == ("failed", 1)


def test_a_job_without_a_handler_is_handed_back(client, tasks):
    newer = App(tasks.app.name).task(name="newer", delivery="at_most_once")(lambda ctx: None)
    started = newer.run()

    def handed_back():
        execution = client.get_execution(started["id"], consistency="linearizable")
        return execution["attempts"] and execution["status"] != "running" and execution

    assert until(handed_back)["finished_at"] is None
    with pytest.raises(TimeoutError):
        started.result(timeout=0.05)
    client.cancel_execution(started["id"])
    with pytest.raises(JobFailed, match="cancelled"):
        started.result(SECONDS_MAX)


def test_cancellations_and_timeouts_stop_jobs(client, tasks, tmp_path):
    limited = tasks.limited.run("cooperates", str(tmp_path / "limited"))
    ids = {how: tasks.endless.run(how, str(tmp_path / how))["id"] for how in ("ignores", "cooperates", "awaits")}
    for how, execution_id in ids.items():
        until((tmp_path / how).exists)
        client.cancel_execution(execution_id)
    for how, execution_id in ids.items():
        assert until((tmp_path / how).read_text) == "cancelled"
        assert ended(client, execution_id)["status"] == "cancelled"
    assert until((tmp_path / "limited").read_text) == "timeout"
    assert ended(client, limited["id"])["status"] == "timed_out"


@pytest.mark.parametrize("pool", ["threads", "processes"])
def test_sigterm_hands_a_job_back_after_the_grace_period(client, python, tmp_path, pool):
    worker = python(f"import jobs; jobs.declare('stopping-{pool}').app.work(pool={pool!r}, concurrency=1, grace=0.2)")
    started = declare(f"stopping-{pool}").endless.run("cooperates", str(tmp_path / "job"))
    until((tmp_path / "job").exists)
    worker.terminate()
    assert worker.wait(SECONDS_MAX) == 0
    assert (tmp_path / "job").read_text() == "shutdown"
    assert client.get_execution(started["id"], consistency="linearizable")["status"] == "queued"


def test_a_cancelled_async_worker_finishes_its_job_and_leases_no_more(client, caplog):
    caplog.set_level("INFO", "escapement")
    app, stdout = App("embedded"), sys.stdout

    async def main():
        @app.task()
        async def job(ctx):
            assert asyncio.get_running_loop() is worker.get_loop()
            worker.cancel()
            await asyncio.to_thread(until, lambda: "shutting down" in caplog.text)

        executions = [await job.run_async(), await job.run_async()]
        worker = asyncio.create_task(app.work_async(concurrency=1))
        await asyncio.wait([worker], timeout=SECONDS_MAX)
        assert worker.cancelled()
        return [client.get_execution(one["id"], consistency="linearizable")["status"] for one in executions]

    assert asyncio.run(main()) == ["succeeded", "queued"]
    assert sys.stdout is stdout


def test_a_worker_with_a_wrong_token_raises(cluster):
    app = App("refused", token="wrong")
    app.task(name="job")(lambda ctx: None)
    with pytest.raises(ApiError, match="401 unauthenticated"):
        app.work()


def test_the_example_writes_once_although_its_worker_dies_after_the_commit(client, python, tmp_path):
    crashing = """
import os
from exactly_once import app, credit
write = credit.function
credit.function = lambda ctx, **values: (write(ctx, **values), os._exit(9))
app.work(lease=3, concurrency=1)
"""
    with closing(sqlite3.connect(tmp_path / "bank.db")) as db:
        db.executescript(exactly_once.SCHEMA)
        started = exactly_once.credit.run("ada", 500)
        assert python(crashing, tmp_path).wait(SECONDS_MAX) == 9
        python("import runpy; runpy.run_module('exactly_once', run_name='__main__')", tmp_path)
        assert ended(client, started["id"])["result"] == "already credited"
        assert db.execute("SELECT * FROM credits").fetchall() == [("ada", 500)]


def test_heartbeats_continue_while_a_job_blocks_the_event_loop_and_holds_the_gil(client, blocked):
    execution = ended(client, blocked["id"])
    assert (execution["status"], execution["attempt"], execution["result"]) == ("succeeded", 1, 0)
