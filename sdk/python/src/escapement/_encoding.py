"""Converts Python values to the API's JSON."""

import base64
import dataclasses
import json
import re
import sys
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, TypeAlias
from uuid import UUID

Duration: TypeAlias = str | float | timedelta
"""Text such as "1h30m", a number of seconds, or a timedelta."""

UNIT_MILLISECONDS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
DURATION_PATTERN = r"^-?([0-9]+ *(ms|s|m|h|d) *)+$"


def to_timedelta(duration: Duration) -> timedelta:
    if not isinstance(duration, str):
        return duration if isinstance(duration, timedelta) else timedelta(seconds=duration)
    if not re.match(DURATION_PATTERN, duration):
        raise ValueError(f"expected a duration such as 1h30m, not {duration!r}")
    total = sum(int(count) * UNIT_MILLISECONDS[unit] for count, unit in re.findall(r"(\d+) *(ms|s|m|h|d)", duration))
    return timedelta(milliseconds=-total if duration.startswith("-") else total)


def is_pydantic_model(kind: object) -> bool:
    # A program that has a model has imported Pydantic, so the SDK never has to.
    model = getattr(sys.modules.get("pydantic"), "BaseModel", None)
    return hasattr(model, "model_dump") and model in getattr(kind, "__mro__", ())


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


def _is_lazy_text(value: object) -> bool:
    # The results of Django's `gettext_lazy` and `reverse_lazy`.
    return isinstance(value, getattr(sys.modules.get("django.utils.functional"), "Promise", ()))


def _convert(value: Any) -> object:
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise ValueError(f"the datetime {value} needs a time zone")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, timedelta):
        return duration_text(value)
    if isinstance(value, UUID | Decimal | PurePath) or _is_lazy_text(value):
        return str(value)
    if isinstance(value, bytes | bytearray):
        return base64.b64encode(value).decode()
    if isinstance(value, range):
        return list(value)
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, set | frozenset):
        # A set as a default must not change the task's definition from one process to the next.
        return sorted(value, key=encode)
    if is_pydantic_model(type(value)):
        return value.model_dump(mode="json", by_alias=False, round_trip=True)
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.init}
    raise TypeError(f"a value of type {type(value).__name__} cannot be sent as JSON")
