"""Converts Python values to the API's JSON."""

import dataclasses
import json
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, TypeAlias
from uuid import UUID

Duration: TypeAlias = str | float | timedelta
"""Text such as "1h30m", a number of seconds, or a timedelta."""


def duration_text(duration: Duration) -> str:
    if isinstance(duration, str):
        return duration
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    return f"{round(seconds * 1000)}ms"


def truncate(text: str, bytes_max: int) -> str:
    return text.encode(errors="replace")[:bytes_max].decode(errors="ignore")


def encode(value: object) -> bytes:
    return json.dumps(value, default=_convert, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()


def to_json(value: object) -> Any:
    return json.loads(encode(value))


def _convert(value: object) -> object:
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError(f"the datetime {value} needs a time zone")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, timedelta):
        return duration_text(value)
    if isinstance(value, UUID | Decimal):
        return str(value)
    if isinstance(value, Enum):
        return value.value
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    raise TypeError(f"a value of type {type(value).__name__} cannot be sent as JSON")
