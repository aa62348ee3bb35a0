"""Derives parameter schemas from type annotations, and converts JSON values back to the annotated types."""

import base64
import dataclasses
import functools
import inspect
import json
from collections.abc import Callable, Mapping, Sequence, Set
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from types import NoneType, SimpleNamespace, UnionType
from typing import (
    Annotated,
    Any,
    Literal,
    NamedTuple,
    NotRequired,
    Required,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)
from uuid import UUID

from ._encoding import DURATION_PATTERN, is_pydantic_model, to_json, to_timedelta


def _unchanged(value: Any) -> Any:
    return value


def _unless_none(decode: Callable[[Any], Any], value: Any) -> Any:
    return None if value is None else decode(value)


class UnresolvedAnnotation(TypeError):
    """An annotation names something that may only exist once all modules are imported."""


class Parameter(NamedTuple):
    schema: dict[str, Any]
    decode: Callable[[Any], Any] = _unchanged


BASE64_PATTERN = "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$"
SCALARS: dict[object, Parameter] = {
    Any: Parameter({}),
    NoneType: Parameter({"type": "null"}),
    str: Parameter({"type": "string"}),
    bool: Parameter({"type": "boolean"}),
    # JSON Schema accepts 1.0 as an integer.
    int: Parameter({"type": "integer"}, int),
    float: Parameter({"type": "number"}, float),
    datetime: Parameter({"type": "string", "format": "date-time"}, datetime.fromisoformat),
    date: Parameter({"type": "string", "format": "date"}, date.fromisoformat),
    timedelta: Parameter({"type": "string", "pattern": DURATION_PATTERN}, to_timedelta),
    UUID: Parameter({"type": "string", "format": "uuid"}, UUID),
    Decimal: Parameter({"type": "string", "pattern": r"^-?[0-9]+(\.[0-9]+)?([eE][-+]?[0-9]+)?$"}, Decimal),
    bytes: Parameter({"type": "string", "pattern": BASE64_PATTERN}, base64.b64decode),
}
COLLECTIONS: dict[object, Callable[[Any], Any]] = {
    list: list,
    Sequence: list,
    tuple: tuple,
    set: set,
    Set: set,
    frozenset: frozenset,
}


def parameters_of(function: Callable[..., object]) -> dict[str, Parameter]:
    """Describes every argument after the context. Raises `TypeError` for one that JSON cannot carry."""
    arguments = list(inspect.signature(function).parameters.values())
    if not arguments or arguments[0].kind > inspect.Parameter.POSITIONAL_OR_KEYWORD:
        raise TypeError(f"{function.__name__} must take the context as its first argument, or have context=False")
    parameters = {}
    for argument in arguments[1:]:
        try:
            if argument.kind not in (argument.POSITIONAL_OR_KEYWORD, argument.KEYWORD_ONLY):
                raise TypeError("it must be a named argument, so that the cluster can check it")
            written = Any if argument.annotation is argument.empty else argument.annotation
            schema, decode = _describe(_resolve(written, function), ())
            if argument.default is None and "null" not in schema.get("type", "null"):
                # `names: list[str] = None` is common, and the cluster refuses a default that its schema rejects.
                notes = {keyword: schema[keyword] for keyword in ("description", "from") if keyword in schema}
                rules = {keyword: value for keyword, value in schema.items() if keyword not in notes}
                schema = notes | {"anyOf": [rules, {"type": "null"}]}
                decode = functools.partial(_unless_none, decode)
            default = {} if argument.default is argument.empty else {"default": to_json(argument.default)}
        except (NameError, AttributeError) as error:
            raise UnresolvedAnnotation(f"parameter {argument.name} of {function.__name__}: {error}") from None
        except (TypeError, ValueError) as error:
            raise TypeError(f"parameter {argument.name} of {function.__name__}: {error}") from None
        parameters[argument.name] = Parameter(schema | default, decode)
    return parameters


def result_decoder(function: Callable[..., object]) -> Callable[[Any], Any]:
    """Converts a result to the function's return type. It stays JSON if that type is missing or not supported."""
    try:
        return _describe(_resolve(inspect.signature(function).return_annotation, function), ()).decode
    except (TypeError, NameError, ValueError):
        return _unchanged


def _resolve(written: object, function: Callable[..., object]) -> Any:
    # One by one, because the context's and the result's types may exist only for type checkers.
    namespace = getattr(inspect.unwrap(function), "__globals__", {})
    return get_type_hints(SimpleNamespace(__annotations__={"it": written}), namespace, include_extras=True)["it"]


def _describe(annotation: Any, parents: tuple[type, ...]) -> Parameter:
    origin, arguments = get_origin(annotation) or annotation, get_args(annotation)
    if origin in (Annotated, Required, NotRequired):
        schema, decode = _describe(arguments[0], parents)
        for extra in arguments[1:]:
            if not isinstance(extra, str | dict):
                raise TypeError(f"Annotated takes a description or a dict of JSON Schema keywords, not {extra!r}")
            schema = schema | ({"description": extra} if isinstance(extra, str) else extra)
        return Parameter(schema, decode)
    if origin in SCALARS:
        return SCALARS[origin]
    if isinstance(origin, type) and issubclass(origin, PurePath):
        return Parameter({"type": "string"}, origin)
    if origin is Literal:
        return _choice(arguments)
    if isinstance(origin, type) and issubclass(origin, Enum):
        return Parameter(_choice([member.value for member in origin]).schema, origin)
    if origin in (Union, UnionType):
        return _union([_describe(member, parents) for member in arguments])
    if origin is tuple and hasattr(annotation, "__args__") and ... not in arguments:
        return _tuple([_describe(member, parents) for member in arguments])
    if origin in COLLECTIONS:
        schema, decode = _describe(arguments[0] if arguments else Any, parents)
        return Parameter({"type": "array", "items": schema}, lambda items: COLLECTIONS[origin](map(decode, items)))
    if origin in (dict, Mapping) and (not arguments or arguments[0] in (str, int)):
        key_type = arguments[0] if arguments else str
        keys = {"propertyNames": {"pattern": "^(0|-?[1-9][0-9]*)$"}} if key_type is int else {}
        schema, decode = _describe(arguments[1] if arguments else Any, parents)
        return Parameter(
            {"type": "object", "additionalProperties": schema, **keys},
            lambda entries: {key_type(key): decode(value) for key, value in entries.items()},
        )
    if is_pydantic_model(origin):
        if _has_source(origin, set()):
            example = f'Annotated[{origin.__name__}, {{"from": "/event/payload"}}]'
            raise TypeError(f"from applies only to a whole parameter, as in {example}")
        schema = origin.model_json_schema(by_alias=False, mode="serialization")
        return Parameter(
            _shape(schema, schema.get("$defs", {})),
            # From JSON text, because a strict model accepts a date as a string only there.
            lambda value: origin.model_validate_json(json.dumps(value), by_alias=False, by_name=True),
        )
    if dataclasses.is_dataclass(origin) or is_typeddict(origin):
        return _record(origin, parents)
    # A NewType, or an alias from a `type` statement.
    if underlying := getattr(annotation, "__supertype__", None) or getattr(annotation, "__value__", None):
        return _describe(underlying, parents)
    raise TypeError(f"the type {annotation!r} is not supported")


def _has_source(annotation: Any, models: set[type]) -> bool:
    """Whether a model has a `from` at any depth, which its shape would omit. `models` have been searched."""
    if isinstance(annotation, dict):
        return "from" in annotation
    parts = [*get_args(annotation), getattr(annotation, "json_schema_extra", None)]
    if is_pydantic_model(annotation) and annotation not in models:
        models.add(annotation)
        parts.append(annotation.model_config.get("json_schema_extra"))
        for field in annotation.model_fields.values():
            parts += [field, field.annotation, *field.metadata]
    return any(_has_source(part, models) for part in parts if part is not None)


def _tuple(members: list[Parameter]) -> Parameter:
    schema: dict[str, Any] = {"type": "array", "minItems": len(members), "maxItems": len(members)}
    if members:
        schema["prefixItems"] = [member.schema for member in members]
    return Parameter(schema, lambda items: tuple(one.decode(item) for one, item in zip(members, items, strict=True)))


def _shape(schema: Any, definitions: dict[str, Any]) -> dict[str, Any]:
    """Reduces Pydantic's schema to types and required fields, so that the cluster accepts every valid model.

    The cluster refuses `$ref`, and its formats and patterns differ from Pydantic's. The worker validates the rest.
    """
    if not isinstance(schema, dict):
        return {}
    if schema.get("writeOnly"):
        raise TypeError("Pydantic masks a secret field in JSON, and parameters are not secret")
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        # A recursive model accepts anything where it refers to itself.
        return _shape(definitions.get(name), {other: one for other, one in definitions.items() if other != name})
    shape = {keyword: schema[keyword] for keyword in ("type", "enum", "const") if keyword in schema}
    for keyword in ("items", "additionalProperties"):
        if isinstance(schema.get(keyword), dict):
            shape[keyword] = _shape(schema[keyword], definitions)
    for keyword, renamed in (("prefixItems", "prefixItems"), ("anyOf", "anyOf"), ("oneOf", "anyOf")):
        if keyword in schema:
            shape[renamed] = [_shape(member, definitions) for member in schema[keyword]]
    if "properties" in schema:
        # Computed fields are not sent.
        fields = {name: field for name, field in schema["properties"].items() if not field.get("readOnly")}
        shape["properties"] = {name: _shape(field, definitions) for name, field in fields.items()}
        shape["required"] = [name for name in schema.get("required", []) if name in fields]
    return shape


def _choice(values: Sequence[object]) -> Parameter:
    # The command line and the dashboard need `type` to convert text.
    kinds = {type(value) for value in values}
    if not kinds <= {str, int, float, bool, NoneType}:
        raise TypeError("choices must be strings, numbers, booleans or None")
    return Parameter((SCALARS[kinds.pop()].schema if len(kinds) == 1 else {}) | {"enum": list(values)})


def _union(members: list[Parameter]) -> Parameter:
    kinds = [member.schema.get("type") for member in members]
    for member, kind in zip(members, kinds, strict=True):
        if member.decode is not _unchanged and (kind is None or kinds.count(kind) > 1):
            raise TypeError("the members of the union cannot be distinguished in JSON")
    decoders = {str(kind): member.decode for member, kind in zip(members, kinds, strict=True)}
    names = {str: "string", int: "integer", float: "number", list: "array", dict: "object"}
    schemas = [member.schema for member in members]
    return Parameter(
        {"type": kinds} if all(schema.keys() == {"type"} for schema in schemas) else {"anyOf": schemas},
        lambda value: decoders.get(names.get(type(value), ""), _unchanged)(value),
    )


def _record(record: Any, parents: tuple[type, ...]) -> Parameter:
    if record in parents:
        raise TypeError(f"the type {record.__name__} is recursive")
    hints = get_type_hints(record, include_extras=True)
    if is_typeddict(record):
        # `__required_keys__` misses the markers in annotations that are strings.
        markers: dict[object, bool] = {Required: True, NotRequired: False}
        required = {
            name: markers.get(get_origin(hint), name in record.__required_keys__) for name, hint in hints.items()
        }
    else:
        required = {name: one.default is one.empty for name, one in inspect.signature(record).parameters.items()}
    fields = {name: _describe(hints[name], (*parents, record)) for name in required}
    schema = {
        "type": "object",
        "properties": {name: field.schema for name, field in fields.items()},
        "required": [name for name in fields if required[name]],
        "additionalProperties": False,
    }
    return Parameter(schema, lambda entries: record(**{name: fields[name].decode(entries[name]) for name in entries}))
