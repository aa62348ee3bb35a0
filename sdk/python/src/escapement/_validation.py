"""A node's checks of a start, for the test cluster and the outbox. An error is a JSON Pointer with a detail.

It covers the subset of JSON Schema that nodes accept. A library would add a compiled dependency to every application.
"""

import ipaddress
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import date, datetime, time, timedelta
from fractions import Fraction
from typing import Any, TypeAlias

from ._encoding import encode, to_timedelta
from ._errors import ApiError

Errors: TypeAlias = Iterator[tuple[str, str]]

VALUES_BYTES_MAX = 64 * 1024
VALUE_DEPTH_MAX = 32
KEY_BYTES_MAX = 256
DELAY_MAX = timedelta(days=366)
HEADERS_MAX = 32
HEADERS_BYTES_MAX = 4096
HEADER_NAME_BYTES_MAX = 128
TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}
DATE = r"\d{4}-\d\d-\d\d"
TIME = r"\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d)"
HOST = r"(?!-)[A-Z0-9-]{1,63}(?<!-)(\.(?!-)[A-Z0-9-]{1,63}(?<!-))*"
URI = r"([\w.~:/?#\[\]@!$&'()*+,;=-]|%[0-9A-F]{2})*"
# A pattern for the text in upper case, and a parser that raises `ValueError`.
FORMATS: dict[str, tuple[str, Callable[[str], object]]] = {
    "date": (DATE, date.fromisoformat),
    "time": (TIME, time.fromisoformat),
    "date-time": (f"{DATE}T{TIME}", datetime.fromisoformat),
    "duration": (r"P(?=.)(\d+[YMWD])*(T(\d+[HMS])+)?", str),
    "email": (rf'([^@\s]+|".+")@({HOST}|\[.+\])', str),
    "hostname": (HOST, str),
    "ipv4": (".+", ipaddress.IPv4Address),
    "ipv6": ("[^%]+", ipaddress.IPv6Address),
    "uri": (f"[A-Z][A-Z0-9+.-]*:{URI}", str),
    "uri-reference": (URI, str),
    "uuid": ("[0-9A-F]{8}(-[0-9A-F]{4}){3}-[0-9A-F]{12}", str),
    "json-pointer": ("(/([^~/]|~[01])*)*", str),
}


def invalid(details: Mapping[str, str]) -> ApiError:
    errors = [{"pointer": pointer, "detail": detail} for pointer, detail in sorted(details.items())]
    return ApiError(422, {"code": "invalid", "detail": "the request is not valid", "errors": errors})


def check_start(schemas: Mapping[str, Any], run: Mapping[str, Any], prefix: str = "") -> None:
    """Raises the error with which a node would refuse a start, whose body is plain JSON."""
    if errors := list(option_errors(run)) or list(value_errors(schemas, run.get("parameters", {}))):
        raise invalid({prefix + pointer: detail for pointer, detail in errors})


def option_errors(run: Mapping[str, Any]) -> Errors:
    if "key" in run and not is_key(run["key"]):
        yield "/key", f"expected one line of 1 to {KEY_BYTES_MAX} bytes"
    if "priority" in run and (isinstance(run["priority"], bool) or run["priority"] not in range(10)):
        yield "/priority", "expected an integer from 0 to 9"
    for name in run.keys() & {"delay", "in", "max_delay"}:
        try:
            if not timedelta() <= to_timedelta(run[name]) <= (DELAY_MAX if name == "delay" else timedelta.max):
                yield f"/{name}", "the duration is negative or too long"
        except ValueError as error:
            yield f"/{name}", str(error)

    headers = run.get("headers", {})
    if len(headers) > HEADERS_MAX or len(encode(headers)) > HEADERS_BYTES_MAX:
        yield "/headers", f"at most {HEADERS_MAX} headers with {HEADERS_BYTES_MAX} bytes of JSON are allowed"
    elif not all(1 <= len(name.encode()) <= HEADER_NAME_BYTES_MAX for name in headers):
        yield "/headers", f"a name must have 1 to {HEADER_NAME_BYTES_MAX} bytes"


def is_key(key: object) -> bool:
    if not isinstance(key, str) or not key.strip():
        return False
    return len(key.encode()) <= KEY_BYTES_MAX and not re.search("[\x00-\x1f\x7f-\x9f]", key)


def value_errors(schemas: Mapping[str, Any], values: Mapping[str, Any]) -> Errors:
    if sum(len(encode(value)) for value in values.values()) > VALUES_BYTES_MAX:
        yield "/parameters", f"the values exceed {VALUES_BYTES_MAX} bytes of JSON"
        return
    for name in schemas.keys() | values.keys():
        pointer = f"/parameters/{name}"
        if name not in schemas:
            yield pointer, "unknown parameter"
        elif name not in values:
            if not schemas[name].keys() & {"default", "from"}:
                yield pointer, "a value is required"
        elif _depth(values[name]) > VALUE_DEPTH_MAX:
            yield pointer, f"a value may be nested {VALUE_DEPTH_MAX} deep"
        else:
            yield from _errors(schemas[name], values[name], pointer)


def _depth(value: Any) -> int:
    if not isinstance(value, list | dict):
        return 0
    return 1 + max(map(_depth, value.values() if isinstance(value, dict) else value), default=0)


def _errors(schema: Any, value: Any, pointer: str) -> Errors:
    if isinstance(schema, bool):
        schema = {} if schema else {"not": {}}
    rules = RULES | RULES_BY_TYPE.get(_type(value), {})
    for keyword, expected in schema.items():
        if keyword in rules and not rules[keyword](value, expected):
            yield pointer, f"{value!r:.80} does not satisfy {keyword}: {encode(expected).decode()}"
    if "if" in schema:
        yield from _errors(schema.get("then" if _is_valid(value, schema["if"]) else "else", {}), value, pointer)

    if isinstance(value, list):
        prefix = schema.get("prefixItems", [])
        for index, item in enumerate(value):
            item_schema = prefix[index] if index < len(prefix) else schema.get("items", {})
            yield from _errors(item_schema, item, f"{pointer}/{index}")
        if "contains" in schema:
            count = sum(_is_valid(item, schema["contains"]) for item in value)
            if not schema.get("minContains", 1) <= count <= schema.get("maxContains", count):
                yield pointer, f"{count} items satisfy contains"
    if isinstance(value, dict):
        for name, item in value.items():
            matches = [one for pattern, one in schema.get("patternProperties", {}).items() if _matches(name, pattern)]
            if name in schema.get("properties", {}):
                matches.append(schema["properties"][name])
            if not matches and schema.get("additionalProperties") is False:
                yield pointer, f"unknown field {name}"
                continue
            for one in matches or [schema.get("additionalProperties", {})]:
                yield from _errors(one, item, f"{pointer}/{name.replace('~', '~0').replace('/', '~1')}")


def _is_valid(value: Any, schema: Any) -> bool:
    return not any(_errors(schema, value, ""))


def _type(value: Any) -> str:
    return TYPES.get(type(value), "null")


def _has_type(value: Any, names: str | list[str]) -> bool:
    return _type(value) in names or ("integer" in names and _type(value) == "number" and value % 1 == 0)


def _identity(value: Any) -> object:
    """A hashable form in which, as in JSON, 1 equals 1.0 but not True."""
    if isinstance(value, dict):
        return frozenset((name, _identity(item)) for name, item in value.items())
    return _type(value), tuple(map(_identity, value)) if isinstance(value, list) else value


def _matches(text: str, pattern: str) -> bool:
    try:
        # Python's `$` also matches before a final newline.
        return bool(re.search(re.sub(r"(?<!\\)\$$", r"\\Z", pattern), text, re.ASCII))
    except re.error:
        # Python lacks some of the nodes' syntax, such as `\p{L}`.
        return True


def _has_format(text: str, name: str) -> bool:
    pattern, parse = FORMATS[name]
    try:
        parse(text.upper())
    except ValueError:
        return False
    return bool(re.fullmatch(pattern, text.upper(), re.ASCII))


Rules: TypeAlias = dict[str, Callable[[Any, Any], bool]]


def _size_rules(noun: str) -> Rules:
    return {f"min{noun}": lambda value, size: len(value) >= size, f"max{noun}": lambda value, size: len(value) <= size}


RULES: Rules = {
    "type": _has_type,
    "const": lambda value, only: _identity(value) == _identity(only),
    "enum": lambda value, choices: _identity(value) in map(_identity, choices),
    "allOf": lambda value, schemas: all(_is_valid(value, schema) for schema in schemas),
    "anyOf": lambda value, schemas: any(_is_valid(value, schema) for schema in schemas),
    "oneOf": lambda value, schemas: sum(_is_valid(value, schema) for schema in schemas) == 1,
    "not": lambda value, schema: not _is_valid(value, schema),
}
RULES_BY_TYPE: dict[str, Rules] = {
    "number": {
        "minimum": operator.ge,
        "maximum": operator.le,
        "exclusiveMinimum": operator.gt,
        "exclusiveMaximum": operator.lt,
        "multipleOf": lambda value, step: Fraction(str(value)) % Fraction(str(step)) == 0,
    },
    "string": {**_size_rules("Length"), "pattern": _matches, "format": _has_format},
    "array": {
        **_size_rules("Items"),
        "uniqueItems": lambda items, is_set: not is_set or len(set(map(_identity, items))) == len(items),
    },
    "object": {
        **_size_rules("Properties"),
        "required": lambda value, names: value.keys() >= set(names),
        "propertyNames": lambda value, schema: all(_is_valid(name, schema) for name in value),
        "dependentRequired": lambda value, needs: all(value.keys() >= set(needs.get(name, ())) for name in value),
        "dependentSchemas": lambda value, schemas: all(_is_valid(value, schemas.get(name, {})) for name in value),
    },
}
