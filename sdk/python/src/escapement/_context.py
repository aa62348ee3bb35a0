"""The first argument of every job."""

import logging
import threading
from collections.abc import Callable
from contextvars import ContextVar
from datetime import datetime
from typing import Any, Literal, TypeAlias, cast

from ._encoding import truncate
from ._errors import Cancelled
from ._files import Files, FileSource
from .models import Leased

PROGRESS_BYTES_MAX = 1024
CancelReason: TypeAlias = Literal["cancelled", "timeout", "lease_lost", "shutdown"]

_job_log = logging.getLogger("escapement.job")
if _job_log.level == logging.NOTSET:
    _job_log.setLevel(logging.INFO)


class Context:
    """One attempt. `execution_id` is the same in every attempt, and `fencing_token` grows with each."""

    def __init__(self, execution: Leased, report_progress: Callable[[dict[str, Any]], None]) -> None:
        self.execution = execution
        self.execution_id = execution["id"]
        self.task_name = execution["task_name"] or ""
        self.headers = dict(cast("dict[str, str]", execution.get("headers") or {}))
        self.attempt = execution["attempt"]
        self.fencing_token = int(execution["lease_token"])
        self.scheduled_at = datetime.fromisoformat(execution["scheduled_at"])
        self.timer_key = execution.get("timer_key")
        self.retry_items = execution["retry_items"]
        self.traceparent = execution["traceparent"]
        self.log = _job_log
        self.cancel_reason: CancelReason | None = None
        self._cancelled = threading.Event()
        self._report_progress = report_progress
        self._files = Files()

    @property
    def parameters(self) -> dict[str, Any]:
        """The job's values as JSON, for middleware."""
        return self.execution["parameters"] or {}

    @property
    def cancelled(self) -> bool:
        """Whether the job must stop. `cancel_reason` says why."""
        return self._cancelled.is_set()

    def raise_if_cancelled(self) -> None:
        """Raises `Cancelled` if the job must stop."""
        if self.cancelled:
            raise Cancelled(self.cancel_reason)

    def sleep(self, seconds: float) -> None:
        """Blocks like `time.sleep`, but raises `Cancelled` as soon as the job must stop."""
        if self._cancelled.wait(seconds):
            raise Cancelled(self.cancel_reason)

    def progress(self, percent: float | None = None, message: str | None = None) -> None:
        """Reports progress in the background. Of several reports within a second, the last is sent."""
        if percent is None and message is None:
            raise ValueError("percent or message is required")
        if percent is not None and not 0 <= percent <= 100:
            raise ValueError(f"percent must be from 0 to 100, not {percent}")
        whole = None if percent is None else int(percent)
        self._report_progress({"percent": whole, "message": message and truncate(message, PROGRESS_BYTES_MAX)})

    def add_report(self, path_or_bytes: FileSource, name: str | None = None) -> None:
        """Like `add_artifact`, for a JUnit XML report. A failed case fails the attempt, even if the job returns."""
        self._files.add("junit", path_or_bytes, name)

    def add_artifact(self, path_or_bytes: FileSource, name: str | None = None) -> None:
        """Reads a file now, and sends it when the job returns or raises.

        >>> ctx.add_artifact("/tmp/run/checkout.png", "screenshots/checkout.png")

        `name` is a relative path, by default the file's own name. Raises `ValueError` if it is invalid or taken, or
        beyond 499 files or 63 MiB, `OSError` if the file cannot be read, and `RuntimeError` if the job has ended.
        """
        self._files.add("artifact", path_or_bytes, name)

    def _cancel(self, reason: CancelReason) -> None:
        self.cancel_reason = reason
        self._cancelled.set()


current: ContextVar[Context | None] = ContextVar("escapement.context", default=None)
