"""One call with its retries, without network I/O, so that both clients follow the same rules.

Invariant: a write that may have taken effect is repeated only under its idempotency key.
"""

import random
import re
import time
import uuid
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

import httpx

from ._call import Call
from ._connection import Connection
from ._context import current
from ._encoding import encode
from ._errors import ApiError, EscapementError, TimerFired, Unreachable
from ._release import MEMBERS_HEADER

RETRY_SECONDS_MIN = 0.05
RETRY_SECONDS_MAX = 1.0
STREAM_SILENCE_SECONDS_MAX = 60
# The node stores and parses uploaded files before it responds.
UPLOAD_SILENCE_SECONDS_MAX = 60
CODES_WITHOUT_EFFECT = {"no_leader", "busy", "not_ready", "not_member", "too_often"}
UNIT_SECONDS = {"ms": 0.001, "s": 1, "m": 60}


class Exchange:
    def __init__(self, connection: Connection, call: Call[Any], *, stream: bool = False) -> None:
        self.connection = connection
        self.call = call
        self.stream = stream
        self.path = call.path.format_map({name: _segment(name, value) for name, value in call.segments.items()})
        if query := httpx.QueryParams({name: value for name, value in call.query.items() if value is not None}):
            self.path += f"{'&' if '?' in self.path else '?'}{query}"
        self.headers = httpx.Headers({name: str(value) for name, value in call.headers.items() if value is not None})
        self.headers.setdefault("Accept", call.accept)
        self.headers[MEMBERS_HEADER] = "?"
        if "Idempotency-Key" in call.headers:
            self.headers.setdefault("Idempotency-Key", str(uuid.uuid4()))
        if (context := current.get()) is not None:
            self.headers.setdefault("traceparent", context.traceparent)
        self.content = call.body if isinstance(call.body, bytes | None) else encode(call.body)
        if call.body is not None:
            kind = "octet-stream" if isinstance(call.body, bytes) else "json"
            self.headers.setdefault("Content-Type", f"application/{kind}")
        self.address = connection.address
        self.deadline = time.monotonic() + connection.retry_for
        self.backoff = RETRY_SECONDS_MIN
        self.partial_event = b""

    def request(self) -> httpx.Request:
        self.address = self.connection.address
        if token := self.connection.token():
            self.headers["Authorization"] = f"Bearer {token}"
        silence = STREAM_SILENCE_SECONDS_MAX if self.stream else _poll_seconds(self.call)
        if self.headers.get("Content-Type", "").startswith(("multipart/", "application/octet-stream")):
            silence = UPLOAD_SILENCE_SECONDS_MAX
        timeout = httpx.Timeout(self.connection.timeout, read=self.connection.timeout + silence)
        return httpx.Request(
            self.call.method,
            self.address + self.path,
            headers=self.headers,
            content=self.content,
            extensions={"timeout": timeout.as_dict()},
        )

    def retry_delay(self, failure: httpx.Response | httpx.RequestError) -> float:
        """Returns the seconds until the next try, or raises the error if there is none."""
        delay = self.backoff * random.uniform(0.5, 1)
        self.backoff = min(2 * self.backoff, RETRY_SECONDS_MAX)
        error: EscapementError
        if isinstance(failure, httpx.Response):
            error = _api_error(failure)
            had_no_effect = error.code in CODES_WITHOUT_EFFECT
            if (retry_after := failure.headers.get("Retry-After", "")).isdecimal():
                delay = max(delay, int(retry_after))
        else:
            error = self.unreachable(failure)
            had_no_effect = isinstance(failure, httpx.ConnectError | httpx.ConnectTimeout)
        if error.retryable:
            self.connection.fail_over(self.address)
            is_safe = had_no_effect or self.call.method == "GET" or "Idempotency-Key" in self.headers
            if is_safe and time.monotonic() + delay < self.deadline:
                return delay
        raise error

    def unreachable(self, cause: httpx.RequestError) -> Unreachable:
        return Unreachable(f"no response from {self.address}: {cause!r}")

    def result(self, response: httpx.Response) -> Any:
        if self.call.accept == "application/octet-stream":
            return response.content
        if self.call.accept != "application/json":
            return response.text
        try:
            return response.json() if response.content else None
        except ValueError:
            raise EscapementError(f"the response from {self.address} is not JSON: check the address") from None

    def items(self, chunk: bytes) -> Iterator[Any]:
        """Yields the server-sent events that the chunk completes, or the chunk itself for a download."""
        if self.call.accept != "text/event-stream":
            yield chunk
            return
        *blocks, self.partial_event = (self.partial_event + chunk).split(b"\n\n")
        for block in blocks:
            fields = [line.partition(":")[::2] for line in block.decode().split("\n")]
            event = {name: value.removeprefix(" ") for name, value in fields if name in ("id", "event")}
            if data := [value.removeprefix(" ") for name, value in fields if name == "data"]:
                yield event | {"data": "\n".join(data)}


def _segment(name: str, value: object) -> str:
    # URL normalization would turn these into a request for the parent resource.
    if value in ("", ".", "..", None):
        raise ValueError(f"{name} cannot be {value!r}")
    return quote(str(value), safe="")


def _poll_seconds(call: Call[Any]) -> float:
    """How long the node may hold a long poll before it responds."""
    wait = str(call.query.get("wait") or (call.body.get("wait") if isinstance(call.body, dict) else ""))
    return sum(int(count) * UNIT_SECONDS[unit] for count, unit in re.findall(r"(\d+)\s*(ms|s|m)", wait))


def _api_error(response: httpx.Response) -> ApiError:
    try:
        problem = response.json()
    except ValueError:
        problem = None
    if not isinstance(problem, dict) or not {"code", "detail"} <= problem.keys():
        problem = {"detail": response.text[:200] or response.reason_phrase}
    return (TimerFired if problem.get("code") == "timer_fired" else ApiError)(response.status_code, problem)
