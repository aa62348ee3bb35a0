"""Descriptors that turn one description of a request into a blocking and an asyncio method."""

from __future__ import annotations

import functools
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, TypeVar, overload

if TYPE_CHECKING:
    from ._client import AsyncClient, Client

P = ParamSpec("P")
T = TypeVar("T")


@dataclass
class Call(Generic[T]):
    """A request whose response is a `T`. A header `Idempotency-Key` of None gets a random value."""

    method: str
    path: str
    segments: Mapping[str, object] = field(default_factory=dict)
    query: Mapping[str, Any] = field(default_factory=dict)
    headers: Mapping[str, object] = field(default_factory=dict)
    body: object = None
    accept: str = "application/json"


class _Method(Generic[P, T]):
    def __init__(self, describe: Callable[Concatenate[Any, P], Call[T]]) -> None:
        self.describe = describe

    def bind(self, client: object, send: Callable[[Call[T]], object]) -> Any:
        describe = self.describe.__get__(client)
        return functools.wraps(describe)(lambda *args, **kwargs: send(describe(*args, **kwargs)))


class Operation(_Method[P, T]):
    @overload
    def __get__(self, client: Client, owner: type) -> Callable[P, T]: ...
    @overload
    def __get__(self, client: AsyncClient, owner: type) -> Callable[P, Coroutine[Any, Any, T]]: ...
    def __get__(self, client: Any, owner: type) -> Any:
        return self.describe if client is None else self.bind(client, client._send)


class Stream(_Method[P, T]):
    @overload
    def __get__(self, client: Client, owner: type) -> Callable[P, Generator[T, None, None]]: ...
    @overload
    def __get__(self, client: AsyncClient, owner: type) -> Callable[P, AsyncGenerator[T, None]]: ...
    def __get__(self, client: Any, owner: type) -> Any:
        return self.describe if client is None else self.bind(client, client._stream)
