"""One database of each engine, with an independent driver. The servers start once, and stop when the tests end."""

import atexit
import contextlib
import functools
import sqlite3
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import psycopg

from .harness import Outcome, Terminal, postgresql_server, try_task
from .mysql_servers import mariadb_server, mysql_server


@dataclass
class Database:
    name: str
    url: str
    # Of Python's database API. It commits each statement.
    connection: Any
    # The step's placeholder, as a format.
    placeholder: str

    def query(self, statement: str, *values: object) -> list[tuple[Any, ...]]:
        """Runs a statement through the driver. Each `?` stands for a value."""
        with contextlib.closing(self.connection.cursor()) as cursor:
            cursor.execute(statement if self.name == "sqlite" else statement.replace("?", "%s"), values)
            return list(cursor.fetchall()) if cursor.description else []

    def step(self, terminal: Terminal, inputs: Mapping[str, object], options: Sequence[str] = ()) -> Outcome:
        return try_task(terminal, {"uses": "sql", "with": {"url": self.url, **inputs}}, *options)


@functools.cache
def databases() -> list[Database]:
    with contextlib.ExitStack() as stack:
        url = stack.enter_context(postgresql_server())
        found = [Database("postgresql", url, stack.enter_context(psycopg.connect(url, autocommit=True)), ":'{}'")]
        for name, start in [("mariadb", mariadb_server), ("mysql", mysql_server)]:
            server = stack.enter_context(start())
            found.append(Database(name, server.url, stack.enter_context(server.connect()), "@{}"))
        path = stack.enter_context(tempfile.TemporaryDirectory()) + "/shop.db"
        found.append(Database("sqlite", f"sqlite:{path}", sqlite3.connect(path, isolation_level=None), ":{}"))
        atexit.register(stack.pop_all().close)
    return found
