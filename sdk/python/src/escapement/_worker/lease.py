"""One attempt in the sidecar: which heartbeats, output and completion are due, and what their responses mean.

The sidecar's lock guards every method except `send_progress`.
"""

import math
import time
from collections.abc import Callable
from typing import Any

from .._client import Client
from .._encoding import encode, truncate
from .._errors import PERMANENT_FAILURE, ApiError, EscapementError
from ..models import Leased
from .channel import Receipt, is_refusal
from .output import Output
from .upload import Upload

# Bounds how long a cancellation takes to reach the job.
HEARTBEAT_SECONDS_MAX = 2.0
REPORT_SECONDS = 1.0
RETRY_SECONDS = 0.25
# How long a completion waits for its output to be stored.
FLUSH_SECONDS_MAX = 15
# A new leader renews every lease, so a result is worth sending long after the lease seems to have expired.
COMPLETE_SECONDS_MAX = 600
# How long a failed upload of files is repeated. The rest of the time above is for reporting that it failed.
UPLOAD_SECONDS_MAX = 300
# A load balancer that alternates between nodes could rewind an upload forever.
REWINDS_MAX = 10
ERROR_BYTES_MAX = 4096
# Tells the cluster that the attempt has stopped, so that its retry can start.
TIMED_OUT = {"outcome": "failed", "error": "the job timed out", "failure": {"class": "timeout"}}


def heartbeat_interval(lease_seconds: float) -> float:
    return min(lease_seconds / 5, HEARTBEAT_SECONDS_MAX)


def _is_stale(error: EscapementError) -> bool:
    return isinstance(error, ApiError) and error.code in ("stale_lease", "unknown_worker", "not_found")


class Lease:
    def __init__(self, execution: Leased, seconds: float, send: Callable[[str, object], None]) -> None:
        now = time.monotonic()
        self.execution = execution
        self.id = execution["id"]
        self.token = {"lease_token": execution["lease_token"]}
        self.seconds = seconds
        self.send = send
        self.output = Output()
        self.lines_to_upload = 0
        self.rewinds = 0
        self.skips_output = False
        self.progress: Any = None
        self.sent_progress: Any = None
        self.completion: Any = None
        self.files: Upload | None = None
        self.completions_sent = 0
        self.finished_at: float | None = None
        self.heartbeat_due = now + heartbeat_interval(seconds)
        self.report_due = now + REPORT_SECONDS
        self.has_started = False
        self.leased_at = now
        self.is_lost = False
        self.is_cancelled = False
        self.is_timed_out = False
        self.is_released = False
        self.warnings: set[str] = set()
        self.extend(now, execution["lease_ms"])

    def start(self) -> None:
        self.has_started = True
        self.send("start", self.execution)

    def finish(self, completion: Any) -> None:
        """Without a completion the lease expires, which requeues the execution and uses up no retry."""
        self.completion = completion
        self.finished_at = self.report_due = time.monotonic()

    def on_job_ended(self, completion: Any) -> None:
        if self.is_timed_out:
            self.files = None
        self.finish(TIMED_OUT if self.is_timed_out else completion)

    def finished_for(self, seconds: float) -> bool:
        return self.finished_at is not None and time.monotonic() - self.finished_at >= seconds

    def warn(self, message: str) -> None:
        if message not in self.warnings:
            self.warnings.add(message)
            self.send("warning", f"execution {self.id}: {message}")

    def extend(self, since: float, milliseconds: int) -> None:
        self.expires = since + milliseconds / 1000
        # The cluster shortens a lease only to end it at the attempt's timeout.
        self.ends_at_timeout = milliseconds < round(self.seconds * 1000)

    def lose(self) -> None:
        if self.finished_at is None and not self.is_lost:
            self.is_lost = True
            self.is_timed_out = self.ends_at_timeout and time.monotonic() > self.expires - HEARTBEAT_SECONDS_MAX
            self.send("cancel", "timeout" if self.is_timed_out else "lease_lost")

    def on_heartbeat(self, sent: float, receipt: Receipt) -> None:
        delay = heartbeat_interval(self.seconds)
        if receipt.error is None:
            # After the timeout, heartbeats hold back the retry, and their `cancel` is not a user's.
            if self.ends_at_timeout and time.monotonic() >= self.expires:
                self.lose()
            self.extend(sent, receipt.heartbeat["lease_ms"])
            if receipt.heartbeat["cancel"]:
                self.is_cancelled = True
                self.send("cancel", "cancelled")
        elif _is_stale(receipt.error):
            self.lose()
            delay = math.inf
        else:
            self.warn(f"heartbeat failed, retrying: {receipt.error}")
            delay = min(RETRY_SECONDS, delay) if receipt.error.retryable else delay
        self.heartbeat_due = time.monotonic() + delay

    @property
    def has_progress(self) -> bool:
        return self.progress is not self.sent_progress

    def send_progress(self, client: Client) -> None:
        progress = self.progress
        try:
            client.report_progress(self.id, progress | self.token)
        except EscapementError as error:
            if not _is_stale(error):
                self.warn(f"cannot send progress: {error}")
            if error.retryable:
                return
        self.sent_progress = progress

    def report(self, bytes_max: int) -> tuple[dict[str, Any], int]:
        """Returns the parts of the next report, which may be none, and their size."""
        is_finished = self.finished_at is not None
        self.report_due = time.monotonic() + (RETRY_SECONDS if is_finished else REPORT_SECONDS)
        if self.finished_for(COMPLETE_SECONDS_MAX):
            self.warn("gave up reporting the outcome")
            self.is_released = True
            return {}, 0
        if is_finished:
            self.output.recheck()
        # Lines that arrive during the upload wait for the next interval, or each would cause a request.
        self.lines_to_upload = len(self.output.lines)
        lines, size = ([], 0) if self.skips_output else self.output.batch(bytes_max)
        parts = {"output": self.token | {"from": self.output.stored, "lines": lines}} if lines else {}
        is_last = self.skips_output or self.output.stored + len(lines) == len(self.output.lines)
        # The cluster refuses progress and output after the completion.
        if is_finished and is_last and (not self.has_progress or self.finished_for(FLUSH_SECONDS_MAX)):
            if self.completion is not None:
                parts["completion"] = self.completion | self.token
                size += len(encode(self.completion))
                self.completions_sent += 1
            elif not lines:
                self.is_released = True
        self.skips_output = False
        return parts, size

    def on_report(self, report: dict[str, Any], receipt: Receipt, *, is_repeated: bool) -> None:
        if receipt.completed:
            self.is_released = True
        elif "output" in report and receipt.output is None and receipt.error:
            self.on_output_error(receipt.error)
        elif "completion" in report and receipt.error and self.files:
            self.on_upload_error(receipt.error, is_repeated=is_repeated)
        elif "completion" in report and receipt.error:
            self.on_completion_error(receipt.error, is_repeated=is_repeated)
        elif receipt.output:
            self.on_output(report["output"], receipt.output["stored"])

    def on_output(self, upload: dict[str, Any], stored: int) -> None:
        self.output.stored = stored
        self.rewinds += stored <= upload["from"]
        if self.rewinds > REWINDS_MAX:
            self.rewinds = 0
            self.on_output_error(EscapementError("no progress: a load balancer must keep a worker on one node"))
        elif stored < self.lines_to_upload or (self.finished_at is not None and stored < len(self.output.lines)):
            self.report_due = 0
        else:
            self.rewinds = 0
            self.is_released = self.finished_at is not None and self.completion is None

    def on_output_error(self, error: EscapementError) -> None:
        if not _is_stale(error):
            self.warn(f"cannot send output: {error}")
        if self.finished_for(FLUSH_SECONDS_MAX if error.retryable else 0):
            self.skips_output, self.report_due = True, 0

    def on_upload_error(self, error: EscapementError, *, is_repeated: bool) -> None:
        if isinstance(error, ApiError) and error.status == 409:
            self.on_completion_error(error, is_repeated=is_repeated)
        elif is_refusal(error) or self.finished_for(UPLOAD_SECONDS_MAX):
            self.fail_without_files(error)
        else:
            self.warn(f"cannot upload the job's files, retrying: {error}")

    def fail_without_files(self, error: EscapementError) -> None:
        message = truncate(f"the job's files were not stored: {error}", ERROR_BYTES_MAX // 4)
        self.warn(message)
        self.files = None
        if self.completion["outcome"] == "succeeded":
            # The job has done its work, and must not run again.
            self.finish({"outcome": "failed", "error": message, "failure": PERMANENT_FAILURE})
        else:
            own_error = truncate(self.completion["error"], ERROR_BYTES_MAX - len(f"; {message}".encode()))
            self.finish(self.completion | {"error": f"{own_error}; {message}"})

    def on_completion_error(self, error: EscapementError, *, is_repeated: bool) -> None:
        is_invalid = isinstance(error, ApiError) and error.status in (400, 413, 422)
        outcome = self.completion["outcome"]
        fields = {name for name, value in self.completion.items() if value is not None}
        if is_invalid and fields - {"outcome", "error", "failure"}:
            self.warn(f"cannot report the outcome: {error}")
            message = truncate(f"the job's outcome was rejected: {error}", ERROR_BYTES_MAX)
            # A job whose result is too large has done its work, and must not run again.
            failure = PERMANENT_FAILURE if outcome == "succeeded" else self.completion.get("failure")
            self.finish({"outcome": "failed", "error": message, "failure": failure})
        else:
            # A repeated completion is stale if the first one arrived. The cluster may have recorded a timeout itself.
            if not (_is_stale(error) and (is_repeated or self.completions_sent > 1 or self.is_timed_out)):
                self.warn(f"cannot report the outcome: {error}")
            self.is_released = is_refusal(error)
