"""Limited API keys and lost responses, played by a scripted server."""

import json

import pytest

from escapement import App
from escapement._worker.channel import Channel
from escapement._worker.sidecar import Sidecar, _batch

NOT_FOUND = (404, {"code": "not_found", "detail": "no such execution"})
FORBIDDEN = (403, {"code": "forbidden", "detail": "the API key is limited"})
INVALID = (422, {"code": "invalid", "detail": "unknown"})
SUCCEEDED = {"outcome": "succeeded", "result": 1}


def execution(status, result=None):
    return 200, {"id": "e", "status": status, "result": result, "error": None, "reason": None, "attempts": []}


def test_a_limited_key_gets_single_starts(server):
    task = App("limited", address=server.url, token="t").task(name="job")(lambda ctx: None)
    server.responses += [(200, {"id": "t"}), FORBIDDEN, execution("queued"), execution("queued")]
    first, _ = task.run_many([{}, {}])
    server.responses += [execution("running"), execution("succeeded", 3)]
    assert first.result() == 3


class Worker:
    """A sidecar with one lease, whose reports the test sends one request at a time."""

    def __init__(self, server, *, is_draining=False):
        self.server = server
        connection = {"address": server.url, "token": "t"}
        limits = {"concurrency": 1, "prefetch": 2, "lease": 30}
        self.sidecar = Sidecar({"queue": "q", "name": "w", "connection": connection} | limits)
        self.sidecar.slots = 1
        self.channel = Channel(self.sidecar.client, "q", 1)
        if is_draining:
            self.sidecar.draining.set()
        self.lease = self.accept("e")

    def accept(self, execution_id):
        with self.sidecar.lock:
            self.sidecar.accept([{"id": execution_id, "lease_token": "1", "lease_ms": 30_000}], 0)
        return self.sidecar.leases[max(self.sidecar.leases)]

    def report(self, *responses):
        self.server.responses += responses
        self.sidecar.deliver(self.channel, _batch([self.lease]), 1)
        assert not self.server.responses
        requests = [self.server.requests.get_nowait() for _ in responses]
        return [(headers["Idempotency-Key"], json.loads(body)) for headers, body in requests]

    def finish_with_file(self, completion):
        self.sidecar.receive("file", self.lease, ["artifact", "a.txt", "YQ=="])
        self.lease.finish(completion)

    def upload(self, response):
        self.server.responses.append(response)
        [(_, report)] = _batch([self.lease])
        self.sidecar.upload(self.channel, self.lease, report)
        headers, body = self.server.requests.get_nowait()
        return headers["Idempotency-Key"], body


def receipt(**fields):
    return 200, {"reports": [{"id": "e", "completed": False, **fields}], "items": []}


def test_an_exchange_is_repeated_unchanged_and_output_is_sent_again_to_a_node_that_lacks_it(server):
    worker = Worker(server)
    for text in "abc":
        worker.lease.output.append("stdout", text)
    worker.report(receipt(output={"stored": 3}))
    worker.lease.finish(SUCCEEDED)
    lost, repeated = worker.report(None, receipt(output={"stored": 0}))
    assert lost == repeated and not worker.lease.is_released
    [(_, request)] = worker.report(receipt(output={"stored": 3}, completed=True))
    assert [line["text"] for line in request["reports"][0]["output"]["lines"]] == ["a", "b", "c"]
    assert worker.lease.is_released


def test_a_limited_key_sends_output_and_then_the_completion(server):
    worker = Worker(server)
    worker.lease.output.append("stdout", "a")
    worker.report(FORBIDDEN, (200, {"stored": 1}))
    worker.lease.finish(SUCCEEDED)
    _, (_, completion) = worker.report((200, {"stored": 1}), (200, {}))
    assert completion == SUCCEEDED | {"lease_token": "1"} and worker.lease.is_released


def test_a_job_that_arrives_during_a_drain_is_handed_back(server):
    worker = Worker(server, is_draining=True)
    [(_, request)] = worker.report(receipt(completed=True))
    assert request["reports"][0]["completion"]["outcome"] == "not_started" and not worker.lease.has_started


def test_a_retry_that_is_leased_while_its_earlier_attempt_runs_is_handed_back(server):
    worker = Worker(server)
    worker.sidecar.slots = 2
    retry = worker.accept("e")
    assert (retry.has_started, retry.completion["outcome"]) == (False, "not_started")


def test_a_prefetched_job_takes_the_next_free_slot_or_is_handed_back(server, monkeypatch):
    monkeypatch.setattr("escapement._worker.sidecar.WAIT_SECONDS_MAX", 600)
    worker = Worker(server)
    second, third = map(worker.accept, "fg")
    third.leased_at -= 600
    assert not second.has_started
    with worker.sidecar.lock:
        worker.sidecar.receive("finish", worker.lease, SUCCEEDED)
    assert (second.has_started, third.has_started, third.completion) == (True, False, {"outcome": "not_started"})
    assert worker.sidecar.prefetch() == 0


def test_an_upload_is_repeated_unchanged(server):
    worker = Worker(server)
    worker.finish_with_file(SUCCEEDED)
    assert worker.upload(None) == worker.upload((200, {}))
    assert not worker.sidecar.leases


@pytest.mark.parametrize("refusal", [NOT_FOUND, (413, {}), INVALID])
def test_a_refused_upload_fails_the_job_without_a_retry(server, refusal):
    worker = Worker(server)
    worker.finish_with_file(SUCCEEDED)
    worker.upload(refusal)
    [(_, request)] = worker.report(receipt(completed=True))
    completion = request["reports"][0]["completion"]
    assert (completion["outcome"], completion["failure"]) == ("failed", {"class": "permanent"})
    assert "files were not stored" in completion["error"] and str(refusal[0]) in completion["error"]


def test_a_refused_upload_keeps_the_failure_of_the_job(server):
    worker = Worker(server)
    worker.finish_with_file({"outcome": "failed", "error": "x" * 4096, "failed_items": [1]})
    worker.upload(NOT_FOUND)
    [(_, request)] = worker.report(receipt(completed=True))
    completion = request["reports"][0]["completion"]
    assert completion["error"].startswith("xxx") and completion["error"].endswith("no such execution")
    assert (len(completion["error"]), completion["failed_items"]) == (4096, [1])
