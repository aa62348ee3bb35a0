"""The blocking and the asyncio client."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from typing import Any, Generic, NotRequired, ParamSpec, Self, TypedDict, TypeVar, Unpack

import httpx

from ._call import Call, Operation
from ._connection import Connection, ConnectionOptions
from ._exchange import Exchange
from ._operations import Operations

P = ParamSpec("P")
T = TypeVar("T")
# A heartbeat must never wait for a free connection.
LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=32)


class _BaseClient(Operations):
    @Operation
    def request(
        self, method: str, path: str, body: object = None, *, headers: Mapping[str, str] | None = None
    ) -> Call[str]:
        """Sends any request, and returns the text of the response. A body is sent as JSON unless it is bytes."""
        if not path.startswith("/"):
            raise ValueError("path must start with /")
        return Call(method.upper(), path, headers=headers or {}, body=body, accept="*/*")


class Client(_BaseClient):
    """A thread-safe client with one method for each operation of the API.

    >>> Client(address="https://node-1:7070", token=token).get_task_by_name("nightly")["state"]

    Methods retry on the next node where that is safe, and then raise `ApiError` or `Unreachable`.
    """

    def __init__(self, **options: Unpack[ConnectionOptions]) -> None:
        self._connection = connection = Connection(options)
        self._http = httpx.Client(verify=connection.tls, limits=LIMITS, trust_env=not connection.is_local)

    def close(self) -> None:
        self._http.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def _open(self, exchange: Exchange) -> httpx.Response:
        while True:
            try:
                response = self._http.send(exchange.request(), stream=exchange.stream)
                self._check_release(exchange.address, response)
                if response.is_success:
                    return response
                response.read()
                delay = exchange.retry_delay(response)
            except httpx.RequestError as error:
                delay = exchange.retry_delay(error)
            time.sleep(delay)

    def _check_release(self, address: str, response: httpx.Response) -> None:
        if request := self._connection.releases.request(address, response):
            try:
                self._connection.releases.check(address, self._http.send(request))
            except BaseException:
                response.close()
                raise

    def _send(self, call: Call[Any]) -> Any:
        exchange = Exchange(self._connection, call)
        return exchange.result(self._open(exchange))

    def _stream(self, call: Call[Any]) -> Iterator[Any]:
        exchange = Exchange(self._connection, call, stream=True)
        response = self._open(exchange)
        try:
            for chunk in response.iter_bytes():
                yield from exchange.items(chunk)
        except httpx.RequestError as error:
            raise exchange.unreachable(error) from error
        finally:
            response.close()


class AsyncClient(_BaseClient):
    """`Client` for asyncio. Use an instance in one event loop only."""

    def __init__(self, **options: Unpack[ConnectionOptions]) -> None:
        self._connect(Connection(options))

    def _connect(self, connection: Connection) -> None:
        self._connection = connection
        self._http = httpx.AsyncClient(verify=connection.tls, limits=LIMITS, trust_env=not connection.is_local)

    @classmethod
    def _like(cls, client: Client) -> Self:
        """Shares the client's current node and its certificates, whose loading would block the event loop."""
        created = cls.__new__(cls)
        created._connect(client._connection)
        return created

    async def aclose(self) -> None:
        await self._http.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def _open(self, exchange: Exchange) -> httpx.Response:
        while True:
            try:
                response = await self._http.send(exchange.request(), stream=exchange.stream)
                await self._check_release(exchange.address, response)
                if response.is_success:
                    return response
                await response.aread()
                delay = exchange.retry_delay(response)
            except httpx.RequestError as error:
                delay = exchange.retry_delay(error)
            await asyncio.sleep(delay)

    async def _check_release(self, address: str, response: httpx.Response) -> None:
        if request := self._connection.releases.request(address, response):
            try:
                self._connection.releases.check(address, await self._http.send(request))
            except BaseException:
                await response.aclose()
                raise

    async def _send(self, call: Call[Any]) -> Any:
        exchange = Exchange(self._connection, call)
        return exchange.result(await self._open(exchange))

    async def _stream(self, call: Call[Any]) -> AsyncIterator[Any]:
        exchange = Exchange(self._connection, call, stream=True)
        response = await self._open(exchange)
        try:
            async for chunk in response.aiter_bytes():
                for item in exchange.items(chunk):
                    yield item
        except httpx.RequestError as error:
            raise exchange.unreachable(error) from error
        finally:
            await response.aclose()


class Page(TypedDict, Generic[T]):
    items: list[T]
    next_cursor: NotRequired[str | None]


def paginate(method: Callable[P, Page[T]], /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
    """Yields the items of all pages: `paginate(client.list_tasks, label="team=qa")`."""
    while True:
        page = method(*args, **kwargs)
        yield from page["items"]
        if not page.get("next_cursor"):
            return
        kwargs["cursor"] = page["next_cursor"]


async def paginate_async(
    method: Callable[P, Awaitable[Page[T]]], /, *args: P.args, **kwargs: P.kwargs
) -> AsyncIterator[T]:
    """`paginate` for the methods of an `AsyncClient`."""
    while True:
        page = await method(*args, **kwargs)
        for item in page["items"]:
            yield item
        if not page.get("next_cursor"):
            return
        kwargs["cursor"] = page["next_cursor"]
