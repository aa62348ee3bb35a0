"""Makes `exchange` calls with `http.client`, in a fifth of the CPU time of httpx. Slots are idle during each call."""

import http.client
import json
import time
import urllib.request
from typing import Any
from urllib.parse import urlsplit

import httpx

from .._client import Client
from .._encoding import encode
from .._errors import EscapementError, Unreachable
from .._exchange import _api_error

# Only a busy worker gains, and the other side may have closed a connection that was idle for longer.
IDLE_SECONDS_MAX = 0.5


class DirectExchange:
    """For one thread. Like a client with `retry_for=0`, it tries once, and moves to the next node after a failure."""

    def __init__(self, client: Client, queue: str) -> None:
        self.client = client
        self.nodes = client._connection
        self.queue = queue
        self.connections: dict[str, http.client.HTTPConnection] = {}
        self.busy_until = 0.0
        has_proxy = not self.nodes.is_local and urllib.request.getproxies().keys() & {"http", "https", "all"}
        self.needs_httpx = bool(has_proxy) or any("@" in one or not one.isascii() for one in self.nodes.addresses)

    def call(self, body: Any, key: str | None) -> Any:
        address = self.nodes.address
        is_busy = time.monotonic() < self.busy_until
        # After any error httpx makes the next call, because it can read a refusal that precedes the end of the body.
        self.busy_until = 0.0

        if key and is_busy and not self.needs_httpx:
            try:
                response = self.post(address, encode(body), key)
            except EscapementError as error:
                if error.retryable:
                    self.nodes.fail_over(address)
                raise
        else:
            self.close()
            response = self.client.exchange_work(self.queue, body, idempotency_key=key)
        self.busy_until = time.monotonic() + IDLE_SECONDS_MAX
        return response

    def post(self, address: str, body: bytes, key: str) -> Any:
        headers = {"Accept": "application/json", "Content-Type": "application/json", "Idempotency-Key": key}
        if token := self.nodes.token():
            headers["Authorization"] = f"Bearer {token}"

        try:
            connection = self.connect(address)
            connection.request("POST", f"{urlsplit(address).path}/api/workers/{self.queue}/exchange", body, headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise Unreachable(f"no response from {address}: {error!r}") from error

        if response.status != http.client.OK:
            raise _api_error(httpx.Response(response.status, content=content))
        try:
            return json.loads(content)
        except ValueError:
            raise EscapementError(f"the response from {address} is not JSON: check the address") from None

    def connect(self, address: str) -> http.client.HTTPConnection:
        if address not in self.connections:
            self.close()
            url = urlsplit(address)
            self.connections[address] = (
                http.client.HTTPSConnection(url.netloc, timeout=self.nodes.timeout, context=self.nodes.tls)
                if url.scheme == "https"
                else http.client.HTTPConnection(url.netloc, timeout=self.nodes.timeout)
            )
        return self.connections[address]

    def close(self) -> None:
        while self.connections:
            self.connections.popitem()[1].close()
