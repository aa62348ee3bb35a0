"""Compares the `sql` step with psycopg, PyMySQL and Python's sqlite3, on generated values of every common type.

The driver fills a table. The step must read the same values from it, and write them into other tables from which the
driver reads them back. The variable SEED chooses other values.
"""

import csv
import json
import math
import os
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from random import Random
from typing import Any
from uuid import UUID

from .databases import Database, databases
from .harness import HOSTILE, Terminal

SEED = int(os.environ.get("SEED", 1))
ROWS = 300
# The first rows have the edge cases. These limits keep a result and a task's definition small.
ROWS_IN_RESULTS = 10
ROWS_AS_PARAMETERS = 12
PARAMETERS_PER_TASK = 60

Row = Sequence[Any]


@dataclass
class Type:
    sql: str
    generate: Callable[[Random], Any]
    # Turns the step's text into the driver's value.
    parse: Callable[[str], Any] = str
    # A number with a fraction is read as `Decimal`, so that no digit is lost.
    in_json: tuple[type, ...] = (str,)
    edges: Sequence[Any] = field(default_factory=list)


def integer(sql: str, least: int, most: int) -> Type:
    return Type(sql, lambda random: random.randint(least, most) // 10 ** random.randrange(len(str(most))), int, (int,),
                [least, most, 0])


def decimal(digits: int, places: int) -> Type:
    def generate(random: Random) -> Decimal:
        bound = 10 ** random.randint(1, digits)
        return Decimal(f"{random.randrange(1 - bound, bound)}e-{places}")

    edges = [Decimal(f"{whole}e-{places}") for whole in ("9" * digits, "-1", "0", "1234", "12050")]
    return Type(f"decimal({digits}, {places})", generate, Decimal, (Decimal,), edges)


def double(sql: str) -> Type:
    def generate(random: Random) -> float:
        (value,) = struct.unpack("d", random.randbytes(8))
        return float(value) if math.isfinite(value) and random.random() < 0.5 else round(random.uniform(-1e4, 1e4), 3)

    return Type(sql, generate, float, (Decimal, int), [19.99, 0.1 + 0.2, 1e22, 1.7976931348623157e308, 5e-324, 1.0])


def text(sql: str) -> Type:
    alphabet = "ab01 ,;\t\r\n\"'\\%_@:?$-äß€中😀\u2028\ufffd"
    return Type(sql, lambda random: "".join(random.choices(alphabet, k=random.randrange(20))),
                edges=["", "NULL", "01234", "120.50", "true", " a ", "\\N", "=1+1", HOSTILE])


def binary(sql: str) -> Type:
    return Type(sql, lambda random: random.randbytes(random.randrange(20)),
                lambda text: bytes.fromhex(text.removeprefix("\\x")), edges=[b"", b"\0\xff'\\", b"text"])


def moment(random: Random) -> datetime:
    return datetime(1971, 1, 1) + timedelta(seconds=random.randrange(2 * 10**9), microseconds=random.randrange(10**6))


def duration(text: str) -> timedelta:
    hours, minutes, seconds = map(int, text.removeprefix("-").split(":"))
    return timedelta(hours=hours, minutes=minutes, seconds=seconds) * (-1 if text.startswith("-") else 1)


def document(random: Random) -> str:
    return json.dumps({"a": [random.randrange(10**18), None, "é\n"]}, ensure_ascii=False)


SIGNED = [integer(name, -(2 ** (bits - 1)), 2 ** (bits - 1) - 1)
          for name, bits in [("smallint", 16), ("integer", 32), ("bigint", 64)]]
# MySQL prints only six digits of such a number.
SINGLE = Type("float4", lambda random: random.randint(-99_999, 99_999) / 100, float, (Decimal, int), [19.99])
DATE = Type("date", lambda random: moment(random).date(), date.fromisoformat, edges=[date(1000, 1, 1), date.max])
SERVERS = [*SIGNED, decimal(12, 2), decimal(9, 3), decimal(60, 25), SINGLE, double("double precision"), text("text"),
           text("varchar(80)"), DATE]
MYSQL = [*SERVERS, integer("tinyint", -128, 127), integer("bigint unsigned", 0, 2**64 - 1), binary("blob"),
         binary("varbinary(20)"), Type("boolean", lambda random: random.randrange(2), int, (int,)),
         Type("year", lambda random: random.randint(1901, 2155), int, (int,)),
         Type("datetime(6)", moment, datetime.fromisoformat), Type("timestamp(6) null", moment, datetime.fromisoformat),
         Type("time", lambda random: timedelta(seconds=random.randint(-3_000_000, 3_000_000)), duration),
         Type("enum('1', 'b')", lambda random: random.choice("1b")), Type("json", document)]
TYPES = {
    "postgresql": [
        *SERVERS, binary("bytea"), Type("timestamp", moment, datetime.fromisoformat),
        Type("boolean", lambda random: random.random() < 0.5, lambda text: text in ("t", "True"), (bool,)),
        Type("timestamptz", lambda random: moment(random).replace(tzinfo=UTC), datetime.fromisoformat),
        Type("time", lambda random: moment(random).time(), time.fromisoformat),
        Type("interval", lambda random: timedelta(seconds=random.randrange(86_400)), duration),
        Type("uuid", lambda random: UUID(bytes=random.randbytes(16)), UUID), Type("jsonb", document, json.loads),
        Type("int[]", lambda random: [random.randrange(99), 7], lambda text: json.loads(f"[{text[1:-1]}]"))],
    "mariadb": MYSQL,
    "mysql": MYSQL,
    "sqlite": [*SIGNED, double("real"), text("text"), text("varchar(80)"), binary("blob"),
               Type("date", lambda random: str(moment(random).date())),
               Type("datetime", lambda random: str(moment(random)))],
}


def as_text(value: object) -> str:
    """Writes a value as the manual says, without the step's help."""
    match value:
        case bytes():
            return "\\x" + value.hex()
        case Decimal():
            return f"{value:f}"
        case dict():
            return json.dumps(value)
        case list():
            return "{" + ",".join(map(str, value)) + "}"
        case timedelta():
            minutes, seconds = divmod(abs(int(value.total_seconds())), 60)
            return f"{'-' * (value < timedelta())}{minutes // 60}:{minutes % 60:02}:{seconds:02}"
    return str(value)


class Comparison:
    def __init__(self, terminal: Terminal, database: Database) -> None:
        self.terminal = terminal
        self.database = database
        self.types = [integer("integer", 0, ROWS), *TYPES[database.name]]
        self.names = [f"c{index}" for index in range(len(self.types))]

        random = Random(SEED)
        self.create("original")
        for number in range(ROWS):
            row = [kind.edges[number] if number < len(kind.edges) else
                   None if random.random() < 0.1 else kind.generate(random) for kind in self.types[1:]]
            database.query(f"insert into original values (?{', ?' * len(row)})", number, *row)
        self.expected = database.query("select * from original order by c0")

    def create(self, table: str) -> None:
        columns = ", ".join(f"{name} {kind.sql}" for name, kind in zip(self.names, self.types, strict=True))
        self.database.query(f"drop table if exists {table}")
        self.database.query(f"create table {table} ({columns})")

    def step(self, **inputs: object) -> Any:
        return self.database.step(self.terminal, inputs).result

    def compare(self, way: str, found: Sequence[Row], expected: Sequence[Row]) -> None:
        for found_row, expected_row in zip(found, expected, strict=True):
            for kind, value, wanted in zip(self.types, found_row, expected_row, strict=True):
                # Equal decimals can differ in their places.
                is_same = value == wanted and (not isinstance(wanted, Decimal) or str(value) == str(wanted))
                assert is_same, f"{self.database.name}, {way}, {kind.sql}, seed {SEED}: {value!r} is not {wanted!r}"

    def from_json(self, row: dict[str, Any]) -> Row:
        values = []
        for name, kind in zip(self.names, self.types, strict=True):
            value = row[name]
            assert value is None or type(value) in kind.in_json, f"{self.database.name}, {kind.sql}: {value!r}"
            values.append(None if value is None else kind.parse(str(value)))
        return values

    def check_reading(self) -> None:
        first_rows = f"select * from original where c0 < {ROWS_IN_RESULTS} order by c0"
        outcome = self.database.step(self.terminal, {"query": first_rows})
        assert outcome.result["count"] == ROWS_IN_RESULTS
        rows = json.loads(outcome.execution_json, parse_float=Decimal)["result"]["rows"]
        self.compare("result", [self.from_json(row) for row in rows], self.expected[:ROWS_IN_RESULTS])

        self.step(query="select * from original order by c0", json="rows.json")
        rows = json.loads((self.terminal.directory / "rows.json").read_text(), parse_float=Decimal)["rows"]
        self.compare("json", [self.from_json(row) for row in rows], self.expected)

        self.step(query="select * from original order by c0", csv="rows.csv")
        with (self.terminal.directory / "rows.csv").open(newline="") as file:
            header, *texts = csv.reader(file)
        assert header == self.names
        # Python's reader does not distinguish NULL from empty text. Loading the file does.
        found = [[kind.parse(text) if text else None for kind, text in zip(self.types, row, strict=True)]
                 for row in texts]
        self.compare("csv", found, [[None if value == "" else value for value in row] for row in self.expected])
        self.check_loading("rows.csv")

    def check_loading(self, file: str, **inputs: str) -> None:
        self.create("loaded")
        assert self.step(load=file, table="loaded", **inputs)["changed"] == ROWS
        self.compare(f"load of {file}", self.database.query("select * from loaded order by c0"), self.expected)

    def check_spreadsheet(self) -> None:
        def cell(value: object) -> str:
            if isinstance(value, int | float | Decimal) and not isinstance(value, bool):
                return format(value, ",f" if isinstance(value, Decimal) else ",").translate(str.maketrans(".,", ",."))
            if isinstance(value, date) and not getattr(value, "tzinfo", None):
                return f"{value:%d.%m.%Y}{str(value)[10:]}"
            return "" if value is None else '"' + as_text(value).replace('"', '""') + '"'

        lines = [";".join(map(cell, row)) + "\r\n" for row in [self.names, *self.expected]]
        (self.terminal.directory / "sheet.csv").write_bytes("".join(lines).encode("utf-8-sig"))
        self.check_loading("sheet.csv", decimal=",", date_format="%d.%m.%Y")

    def check_parameters(self) -> None:
        self.create("bound")
        expected = self.expected[:ROWS_AS_PARAMETERS]
        rows_per_task = PARAMETERS_PER_TASK // len(self.types)
        for first in range(0, len(expected), rows_per_task):
            parameters: dict[str, object] = {}
            statements = []
            for row in expected[first:first + rows_per_task]:
                values = [self.bind(value, parameters) for value in row]
                statements.append(f"insert into bound values ({', '.join(values)});")
            assert self.step(query="\n".join(statements), parameters=parameters)["changed"] == len(statements)
        self.compare("parameters", self.database.query("select * from bound order by c0"), expected)

    def bind(self, value: object, parameters: dict[str, object]) -> str:
        """Adds a parameter, and returns the expression that reads it."""
        name = f"p{len(parameters)}"
        placeholder = self.database.placeholder.format(name)
        # JSON has no bytes, so the database decodes them.
        if isinstance(value, bytes) and self.database.name != "postgresql":
            parameters[name] = value.hex()
            return f"unhex(cast({placeholder} as char))"
        parameters[name] = value if value is None or isinstance(value, int | float) else as_text(value)
        return placeholder


def drivers_agree(terminal: Terminal) -> None:
    for database in databases():
        comparison = Comparison(terminal, database)
        comparison.check_reading()
        comparison.check_spreadsheet()
        comparison.check_parameters()


CHECKS = [drivers_agree]
