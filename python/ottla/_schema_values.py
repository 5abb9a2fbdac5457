"""Converts the values that the native serializers do not know: dates, decimals, UUIDs and the application's classes."""

import copy
import dataclasses
import enum
import ipaddress
import math
import numbers
import pathlib
from collections.abc import Mapping, Sequence, Set
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, Self
from uuid import UUID

from ottla import _arguments as check
from ottla import _ottla
from ottla._schema_classes import Record, Symbol, aliases, computed_fields, forbids_own_fields, has_json_fields, may_be_masked
from ottla._schema_interrupt import HasIntEnum

_EPOCH = datetime(1970, 1, 1)
_MICROSECOND = timedelta(microseconds=1)
_TEXTUAL = (pathlib.PurePath, ipaddress.IPv4Address, ipaddress.IPv6Address, ipaddress.IPv4Network, ipaddress.IPv6Network)


class ExactFloat(float):
    """A JSON number with more digits than a float has. Printing it or writing it again gives all of them."""

    text: str

    def __new__(cls, text: str) -> Self:
        self = super().__new__(cls, text)
        self.text = str(text)
        return self

    def __repr__(self) -> str:
        return self.text


class DecimalText(str):
    """A `Decimal` in the JSON form of a model."""


@dataclasses.dataclass(frozen=True)
class _Named:
    """A value and the name of its type, which selects the branch of an Avro union."""

    name: str
    value: object


def lower(value: Any, writer: _ottla.SchemaWriter | None, marks_decimals: bool = False) -> tuple[str, object]:
    """Returns a logical type and its number or text, ``"named"`` and a name with its value, or ``"plain"`` and an object of a built-in type."""
    if isinstance(value, ExactFloat):
        return "number", value.text
    if isinstance(value, datetime):
        offset = value.utcoffset()
        elapsed = datetime.combine(value.date(), value.time()) - _EPOCH - (offset or timedelta())
        # pandas.Timestamp has nanoseconds.
        return "local_timestamp" if offset is None else "timestamp", elapsed // _MICROSECOND * 1000 + getattr(value, "nanosecond", 0)
    if isinstance(value, date):
        return "date", (value - _EPOCH.date()).days
    if isinstance(value, time) and value.tzinfo is None:
        return "time", (datetime.combine(_EPOCH, value) - _EPOCH) // _MICROSECOND
    if isinstance(value, Decimal):
        # A huge exponent must not be written out.
        return "decimal", format(value, "f") if value.is_finite() and abs(value.adjusted()) < 10_000 else str(value)
    if isinstance(value, UUID):
        return "uuid", value.int
    if _is_model(value):
        return "plain", None if writer is None else _dump(value, writer, marks_decimals=marks_decimals)
    if isinstance(value, enum.Enum) and isinstance(value, int) and writer is not None and writer.format == "PROTOBUF":
        raise HasIntEnum
    name, plain = _name(value), _plain(value)
    if name is None or writer is None or writer.format != "AVRO":
        return "plain", plain
    # An enum takes an `IntEnum` by its name, and an integer field takes its value.
    return "named", (name, _Named(value.name, plain) if isinstance(value, enum.Enum) and isinstance(value, int) and value.name else plain)


def snapshot(value: object) -> object:
    """Copies a value whose schema is still unknown, so that later changes do not affect it."""
    # This rejects unknown types and cycles.
    _ottla.SchemaValue(value, None)
    return _copied(value)


def _copied(value: Any) -> object:
    if value is None or isinstance(value, (str, bytes, int, float, enum.Enum, date, time, Decimal, UUID)):
        return value
    if _is_model(value):
        return _detached(value)
    name, plain = _name(value), _plain(value)
    if isinstance(plain, dict):
        plain = {key: _copied(it) for key, it in plain.items()}
    elif isinstance(plain, list):
        plain = [_copied(it) for it in plain]
    return plain if name is None else _Named(name, plain)


def _detached(value: Any) -> object:
    """A deep copy that shares what cannot be copied, such as a lock in a model's private attribute."""
    try:
        return copy.deepcopy(value)
    except Exception:
        if type(value) is dict:
            return {key: _detached(it) for key, it in value.items()}
        if type(value) in (list, tuple):
            return type(value)(map(_detached, value))
        if _is_model(value):
            value = copy.copy(value)
            vars(value).update({name: _detached(it) for name, it in vars(value).items()})
        return value


def _is_model(value: object) -> bool:
    return hasattr(value, "model_dump") and not isinstance(value, type) and not dataclasses.is_dataclass(value)


def _name(value: object) -> str | None:
    if isinstance(value, _Named):
        return value.name
    if isinstance(value, Record | Symbol):
        return value.branch or None
    is_typed = isinstance(value, enum.Enum) or dataclasses.is_dataclass(value) or hasattr(value, "_fields") or _is_model(value)
    return type(value).__name__ if is_typed else None


def _plain(value: Any) -> object:
    if isinstance(value, _Named):
        return value.value
    if isinstance(value, str):
        return str.__str__(value)
    if isinstance(value, numbers.Integral):
        return int(value)
    # A fraction that a float would round is rejected below.
    if isinstance(value, numbers.Real) and (not isinstance(value, numbers.Rational) or float(value) == value):
        return float(value)
    if isinstance(value, enum.Enum):
        return value.value if isinstance(value.value, str) else value.name
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        return dict(zip(value._fields, value))
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, Sequence | Set):
        return list(value)
    # Pydantic's URLs have this method.
    if isinstance(value, _TEXTUAL) or hasattr(value, "unicode_string"):
        return str(value)
    check.reject("a value for a schema", "a dict, a dataclass, a list, a scalar, a Decimal, a date, a time without a zone or a UUID", value)


def without_computed_fields(value: object, writer: _ottla.SchemaWriter) -> object | None:
    """Another form for a model that was rejected: its own JSON schema may forbid the fields that it computes."""
    kind: type = type(value)
    applies = writer.format == "JSON" and _is_model(value) and forbids_own_fields(kind) and not any(map(writer.mentions, computed_fields(kind)))
    return _dump(value, writer, round_trip=True, marks_decimals=True) if applies else None


def _dump(model: Any, writer: _ottla.SchemaWriter, round_trip: bool = False, marks_decimals: bool = False) -> object:
    """A model's own JSON schema describes its JSON form, with aliases. A schema that spells the fields the other way gets that spelling."""
    is_json = writer.format == "JSON" and hasattr(model, "model_dump_json")
    options: dict[str, object] = {"mode": "json", "by_alias": True} if is_json else {}
    kind: type = type(model)
    # The schema declares a `Json` field as text. Only `round_trip` gives that, and it leaves out computed fields.
    if round_trip or (is_json and has_json_fields(kind) and writer.mentions("contentSchema") and not any(map(writer.mentions, computed_fields(kind)))):
        options["round_trip"] = True
    if pairs := aliases(kind):
        has_names, has_aliases = (any(map(writer.mentions, it)) for it in zip(*pairs))
        if has_names != has_aliases and writer.format != "PROTOBUF":
            options["by_alias"] = has_aliases
        elif not has_aliases:
            # The schema prefers neither, so the model's configuration decides.
            options.pop("by_alias", None)
    dumped = model.model_dump(**options)
    if not is_json:
        return _with_names(model, dumped)
    if not (marks_decimals or may_be_masked(kind)):
        return dumped
    try:
        original = model.model_dump(**options | {"mode": "python", "warnings": False})
    except TypeError:
        # A set of models has only a JSON form.
        return dumped
    return _unmasked(original, dumped)


def _unmasked(original: Any, dumped: object) -> object:
    """Compares a model's two dumps. It restores NaN and the infinities, marks decimals, and rejects a secret that became asterisks."""
    if isinstance(dumped, dict) and isinstance(original, dict) and len(dumped) == len(original):
        return {key: _unmasked(original.get(key, it), dumped[key]) for key, it in zip(dumped, original.values())}
    if isinstance(dumped, list) and isinstance(original, list | tuple) and len(dumped) == len(original):
        return [_unmasked(*it) for it in zip(original, dumped)]
    if isinstance(dumped, list) and isinstance(original, Set):
        decimals = {str(it) for it in original if isinstance(it, Decimal)}
        return [DecimalText(it) if isinstance(it, str) and it in decimals else it for it in dumped]
    if isinstance(original, Decimal) and dumped == str(original):
        return DecimalText(dumped)
    if hasattr(original, "get_secret_value") and dumped == "*" * 10:
        raise TypeError(f"a {type(original).__name__} would be written as asterisks: exclude its field, or give it a field_serializer")
    return original if dumped is None and isinstance(original, float) and not math.isfinite(original) else dumped


def _with_names(original: Any, dumped: object) -> object:
    """Restores what a model's dump drops: the names of classes, and the fields of named tuples."""
    if getattr(original, "__pydantic_root_model__", False):
        return _with_names(original.root, dumped)
    if isinstance(dumped, list | tuple) and isinstance(original, list | tuple) and len(dumped) == len(original):
        items = [_with_names(*it) for it in zip(original, dumped)]
        return _Named(type(original).__name__, dict(zip(original._fields, items))) if hasattr(original, "_fields") else items
    # The items of two sets cannot be paired.
    if isinstance(dumped, Set) and isinstance(original, Set) and any(hasattr(it, "_fields") for it in original):
        return original
    if not isinstance(dumped, dict):
        return dumped
    if isinstance(original, Mapping):
        return {key: _with_names(original.get(key), it) for key, it in dumped.items()}
    if (name := _name(original)) is None:
        return dumped
    fields = {it.serialization_alias: field for field, it in getattr(type(original), "model_fields", {}).items() if field not in dumped}
    return _Named(name, {key: _with_names(getattr(original, str(fields.get(key, key)), None), it) if isinstance(it, dict | list | tuple | Set) else it for key, it in dumped.items()})


def key(value: object) -> str:
    """Protobuf's maps may have integers and booleans as keys."""
    if isinstance(value, bool):
        return str(value).lower()
    return str(int(value)) if isinstance(value, int) else check.reject("each key in a value for a schema", "a str, an int or a bool", value)


def to_decimal(text: str) -> Decimal:
    return Decimal(text)


def to_uuid(data: bytes) -> UUID:
    return UUID(bytes=data)


def to_local_timestamp(nanoseconds: int) -> datetime | None:
    try:
        return _EPOCH + nanoseconds // 1000 * _MICROSECOND
    except OverflowError:
        return None


def to_timestamp(nanoseconds: int) -> datetime | None:
    local = to_local_timestamp(nanoseconds)
    return None if local is None else local.replace(tzinfo=UTC)


def to_date(days: int) -> date | None:
    midnight = to_local_timestamp(days * 86_400 * 10**9)
    return None if midnight is None else midnight.date()


def to_time(microseconds: int) -> time:
    return (_EPOCH + microseconds * _MICROSECOND).time()


def to_named(branch: str, value: object) -> object:
    """Only records and symbols need to remember their branch: the types of other values tell it."""
    if not isinstance(value, dict | str):
        return value
    named = Record(value) if isinstance(value, dict) else Symbol(value)
    named.branch = branch
    return named


def to_wrapper(branch: str, value: object) -> dict[str, object]:
    return {branch: value}
