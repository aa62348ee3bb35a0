"""One attempt in the sidecar: its heartbeats, progress and completion."""

import threading
import time
import uuid
from collections.abc import Callable
from typing import Any

from .._client import Client
from .._encoding import truncate
from .._errors import ApiError, EscapementError
from ..models import Leased
from .output import Output

# Bounds how long a cancellation takes to reach the job.
HEARTBEAT_SECONDS_MAX = 2.0
REPORT_SECONDS = 1.0
RETRY_SECONDS = 0.25
# How long a completion waits for its output to be stored.
FLUSH_SECONDS_MAX = 15
# A new leader renews every lease, so a result is worth sending long after the lease seems to have expired.
COMPLETE_SECONDS_MAX = 600
ERROR_BYTES_MAX = 4096


def _is_stale(error: EscapementError) -> bool:
    return isinstance(error, ApiError) and error.code in ("stale_lease", "unknown_worker", "not_found")


class Lease:
    def __init__(
        self,
        execution: Leased,
        seconds: float,
        client: Client,
        heartbeat_client: Client,
        send: Callable[[str, object], None],
    ) -> None:
        self.id = execution["id"]
        self.token = execution["lease_token"]
        self.seconds = seconds
        self.client = client
        self.heartbeat_client = heartbeat_client
        self.send = send
        self.output = Output(client, self.id, self.token)
        self.progress: Any = None
        self.sent_progress: Any = None
        self.completion: Any = None
        self.finished = threading.Event()
        self.released = threading.Event()
        self.warnings: set[str] = set()
        self.extend(time.monotonic(), execution["lease_ms"])

    def extend(self, since: float, milliseconds: int) -> None:
        self.expires = since + milliseconds / 1000
        # The cluster shortens a lease only to end it at the attempt's timeout.
        self.ends_at_timeout = milliseconds < round(self.seconds * 1000)

    def receive(self, kind: str, value: Any) -> None:
        if kind == "line":
            self.output.append(*value)
        elif kind == "progress":
            self.progress = value
        else:
            self.completion = value
            self.finished.set()

    def warn(self, message: str) -> None:
        if message not in self.warnings:
            self.warnings.add(message)
            self.send("warning", f"execution {self.id}: {message}")

    def run(self) -> None:
        threading.Thread(target=self.send_heartbeats).start()
        threading.Thread(target=self.watch_expiry).start()
        while not self.finished.wait(REPORT_SECONDS):
            if not self.released.is_set():
                self.flush()
        self.complete()
        self.released.set()

    def lose(self) -> None:
        is_timeout = self.ends_at_timeout and time.monotonic() > self.expires - HEARTBEAT_SECONDS_MAX
        self.send("cancel", "timeout" if is_timeout else "lease_lost")

    def watch_expiry(self) -> None:
        """Stops the job on time, even while a heartbeat hangs."""
        while not self.finished.wait(max(0, self.expires - time.monotonic())):
            if time.monotonic() >= self.expires:
                self.lose()
                return

    def send_heartbeats(self) -> None:
        delay = interval = min(self.seconds / 5, HEARTBEAT_SECONDS_MAX)
        while not self.released.wait(delay):
            sent = time.monotonic()
            try:
                extension = self.heartbeat_client.extend_lease(self.id, {"lease_token": self.token})
            except EscapementError as error:
                if _is_stale(error):
                    self.lose()
                    self.released.set()
                else:
                    self.warn(f"heartbeat failed, retrying: {error}")
                delay = min(RETRY_SECONDS, interval) if error.retryable else interval
                continue
            self.extend(sent, extension["lease_ms"])
            delay = interval
            if extension["cancel"]:
                self.send("cancel", "cancelled")

    def send_progress(self) -> None:
        if self.progress is not self.sent_progress:
            progress = self.progress
            self.client.report_progress(self.id, progress | {"lease_token": self.token})
            self.sent_progress = progress

    def flush(self) -> bool:
        """Sends output and progress. Returns False if it should be tried again."""
        is_done = True
        for name, send in (("progress", self.send_progress), ("output", self.output.send)):
            try:
                send()
            except EscapementError as error:
                is_done = is_done and not error.retryable
                if not _is_stale(error):
                    self.warn(f"cannot send {name}: {error}")
        return is_done

    def complete(self) -> None:
        started, key = time.monotonic(), str(uuid.uuid4())
        while (elapsed := time.monotonic() - started) < COMPLETE_SECONDS_MAX:
            self.output.recheck()
            if self.flush() or elapsed > FLUSH_SECONDS_MAX:
                # Without a completion the lease expires, which requeues the execution and uses up no retry.
                if self.completion is None:
                    return
                try:
                    self.client.complete_attempt(
                        self.id, self.completion | {"lease_token": self.token}, idempotency_key=key
                    )
                    return
                except EscapementError as error:
                    self.warn(f"cannot report the outcome: {error}")
                    status = error.status if isinstance(error, ApiError) else 503
                    if status in (400, 413, 422) and self.completion.keys() != {"outcome", "error"}:
                        message = truncate(f"the job's outcome was rejected: {error}", ERROR_BYTES_MAX)
                        self.completion, key = {"outcome": "failed", "error": message}, str(uuid.uuid4())
                    elif status < 500 and not error.retryable:
                        return
            time.sleep(RETRY_SECONDS)
        self.warn("gave up reporting the outcome")
