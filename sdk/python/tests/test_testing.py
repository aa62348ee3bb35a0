"""`escapement.testing`, without a server."""

import asyncio
from datetime import UTC, date, datetime, timedelta

import pytest

from escapement import ApiError, App, Cancelled, Job, JobFailed, Timer, TimerFired
from escapement._errors import error_text
from escapement.testing import TestCluster, TestContext

START = datetime(2030, 1, 1, tzinfo=UTC)
app = App("shop")


@app.task()
def remind(ctx, order: int, left: int = 1):
    ctx.progress(50, "sending")
    ctx.raise_if_cancelled()
    send.run(ctx.scheduled_at.date())
    if left:
        remind.set_timer(ctx.timer_key, delay="1d", order=order, left=left - 1)


@app.task()
async def send(ctx, day: date) -> date:
    return day + timedelta(days=1)


@pytest.fixture
def fake():
    with TestCluster(app, now=START) as fake:
        yield fake


def test_a_handler_is_called_with_a_test_context(fake):
    ctx = TestContext(scheduled_at=START)
    remind(ctx, 7, left=0)
    assert ctx.progress_reports == [(50, "sending")]
    assert [(job.parameters, job.status) for job in fake.jobs(send)] == [({"day": "2030-01-01"}, "queued")]
    ctx.cancel()
    with pytest.raises(Cancelled):
        remind(ctx, 7)


def test_files_are_read_at_once_and_checked(tmp_path):
    ctx, path = TestContext(), tmp_path / "report.xml"
    path.write_text("<testsuite/>")
    ctx.add_report(str(path))
    path.unlink()
    ctx.add_artifact(b"a", "logs/a")
    for name in ("", "/a", "a//b", "./a", "a/..", 'a"', "a\\b", "a\n", "\x85", "\udc80", ".escapement/a", "é" * 513):
        with pytest.raises(ValueError, match="the file name"):
            ctx.add_artifact(b"", name)
    for name in ("report.xml", "logs", "logs/a/b"):
        with pytest.raises(ValueError, match="already has"):
            ctx.add_artifact(b"", name)
    with pytest.raises(ValueError, match="name is required"):
        ctx.add_report(b"")
    with pytest.raises(FileNotFoundError):
        ctx.add_artifact(path, "missing")
    with pytest.raises(ValueError, match="63 MiB"):
        ctx.add_artifact(bytes(63 * 1024 * 1024), "large")
    assert (ctx.reports, ctx.artifacts) == ({"report.xml": b"<testsuite/>"}, {"logs/a": b"a"})
    for number in range(497):
        ctx.add_artifact(b"", str(number))
    with pytest.raises(ValueError, match="499 files"):
        ctx.add_artifact(b"", "last")


def test_fewer_files_fit_if_their_names_are_long():
    ctx = TestContext()
    with pytest.raises(ValueError, match="long names"):
        for number in range(499):
            ctx.add_artifact(b"", f"{number:066}")
    assert len(ctx.artifacts) == 494


def test_the_clock_stops_at_each_timer(fake):
    remind.set_timer("order-7", delay="30m", order=7)
    fake.advance("29m")
    assert [(timer.key, timer.at) for timer in fake.timers(remind)] == [("order-7", START + timedelta(minutes=30))]
    assert fake.jobs() == []
    fake.advance("7d")
    assert [job.result for job in fake.jobs(send)] == ["2030-01-02", "2030-01-03"]
    assert (fake.timers(), fake.now) == ([], START + timedelta(days=7, minutes=29))
    with pytest.raises(TimerFired):
        remind.cancel_timer("order-7")


def test_timers_are_debounced_cancelled_and_checked(fake):
    for _ in range(2):
        remind.set_timer("a", delay="10m", max_delay="15m", order=1)
        fake.advance("7m")
    assert remind.get_timer("a")["at"] == "2030-01-01T00:15:00+00:00"
    assert remind.set_timers([Timer("b", at=START, parameters={"order": 2})]) == {"created": 1, "replaced": 0}
    assert [timer["key"] for timer in remind.timers()] == ["b", "a"]
    assert (remind.cancel_timer("a"), remind.cancel_timer("a"), remind.get_timer("a")) == (True, False, None)
    with pytest.raises(ApiError, match="/parameters/order"):
        remind.set_timer("c", delay=1)


def test_waiting_for_a_result_runs_the_job_and_failures_are_raised(fake):
    good, bad, _ = send.run_many([{"day": date(2030, 1, 1)}, {"day": date.max}, {"day": date.max}])
    assert good.result() == asyncio.run(good.result_async()) == date(2030, 1, 2)
    with pytest.raises(JobFailed, match="OverflowError"):
        bad.result()
    with pytest.raises(OverflowError):
        asyncio.run(fake.run_due_async())


def test_jobs_run_by_their_delay_and_priority():
    shelves, ran = App("shelves"), []

    @shelves.task()
    def refresh(ctx, n: int):
        ran.append(n)

    with TestCluster(shelves) as fake:
        refresh.run_many([Job({"n": 1}, key="a", delay="1m"), {"n": 2}, Job({"n": 3}, priority=9)])
        fake.advance("59s")
        assert ran == [3, 2]
        fake.advance("1s")
        assert ran == [3, 2, 1]
        assert not refresh.with_options(key="a").run(4)["joined"]


def test_the_error_of_an_exception_group_names_its_first_member():
    group = ExceptionGroup("outer", [ExceptionGroup("inner", [KeyError("cents")])])
    assert error_text(group) == "ExceptionGroup: outer (1 sub-exception): KeyError: 'cents'"
