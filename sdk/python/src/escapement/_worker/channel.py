"""Sends a batch of reports in one `exchange` call, or in single calls where that is refused."""

import hashlib
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from .._client import Client
from .._encoding import encode
from .._errors import ApiError, EscapementError
from ..models import Leased
from .direct import DirectExchange
from .upload import Upload

REPORTS_MAX = 1000
# How long to use single calls before trying `exchange` again, because the key may be replaced under a running worker.
FALLBACK_SECONDS = 60


class Receipt(NamedTuple):
    """The response to one report. `error` belongs to the first of its parts that has no response."""

    output: Any = None
    heartbeat: Any = None
    completed: bool = False
    error: EscapementError | None = None


def is_refusal(error: EscapementError) -> bool:
    """Whether repeating the request cannot help."""
    return isinstance(error, ApiError) and error.status < 500 and not error.retryable


class Channel:
    def __init__(self, client: Client, queue: str, concurrency: int) -> None:
        self.client = client
        self.direct = DirectExchange(client, queue)
        self.threads = ThreadPoolExecutor(concurrency)
        self.fallback_until = 0.0

    def exchange(self, request: Any, key: str | None = None) -> tuple[list[Receipt], list[Leased]]:
        """Returns a receipt for each report, and the leased executions. Raises an error that is worth a retry."""
        if time.monotonic() >= self.fallback_until:
            try:
                # `Context.execution` has all fields of a lease.
                body = request | {"with_execution": True}
                response = self.direct.call(body, key)
                jobs: list[Any] = response["items"]
                leased = [job.pop("execution") | job for job in jobs]
                return list(map(self.receipt, request["reports"], response["reports"])), leased
            except ApiError as error:
                if error.retryable:
                    raise
                # A key that is limited to other calls gets 403. Any other error can be the fault of
                # one report, such as a huge result, and single calls keep it from failing the others.
                if error.status == 403:
                    self.fallback_until = time.monotonic() + FALLBACK_SECONDS
        return list(self.threads.map(self.send_singly, request["reports"])), []

    def receipt(self, report: dict[str, Any], response: Any) -> Receipt:
        problem = response.get("error")
        # Only the single call names the invalid field, which the job's error should show.
        if problem and problem["status"] == 422:
            return self.send_singly(report)
        error = ApiError(problem["status"], problem) if problem else None
        return Receipt(response.get("output"), response.get("heartbeat"), response["completed"], error)

    def send_singly(self, report: dict[str, Any], files: Upload | None = None) -> Receipt:
        output = heartbeat = None
        try:
            if upload := report.get("output"):
                output = self.client.append_output(report["id"], upload)
                if output["stored"] < upload["from"] + len(upload["lines"]):
                    return Receipt(output)
            if "heartbeat" in report:
                heartbeat = self.client.extend_lease(report["id"], report["heartbeat"])
            if files:
                files.send(self.client, report["id"], report["completion"])
            elif completion := report.get("completion"):
                key = hashlib.sha256(encode([report["id"], completion])).hexdigest()
                self.client.complete_attempt(report["id"], completion, idempotency_key=key)
        except EscapementError as error:
            return Receipt(output, heartbeat, error=error)
        return Receipt(output, heartbeat, completed="completion" in report)
