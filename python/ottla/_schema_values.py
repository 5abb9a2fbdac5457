"""Converts the values that the native serializers do not know: dates, decimals, UUIDs and the application's classes."""

import dataclasses
import enum
import functools
import numbers
import types
import typing
from collections.abc import Callable, Mapping, Sequence, Set
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from ottla import _arguments as check

_EPOCH = datetime(1970, 1, 1)
_MICROSECOND = timedelta(microseconds=1)


def lower(value: Any) -> tuple[str, object]:
    """Returns a logical type and its number or text, or ``"plain"`` and an object of a built-in type."""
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
    return "plain", _plain(value)


def _plain(value: Any) -> object:
    if isinstance(value, enum.Enum):
        return _symbol(value)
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
    if isinstance(value, numbers.Real):
        return int(value) if isinstance(value, numbers.Integral) else float(value)
    if hasattr(value, "model_dump") and not isinstance(value, type):
        return dict(value.model_dump())
    check.reject("a value for a schema", "a dict, a dataclass, a list, a scalar, a Decimal, a date, a time without a zone or a UUID", value)


def _symbol(member: enum.Enum) -> str:
    return member.value if isinstance(member.value, str) else member.name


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


def converter(into: Any) -> Callable[[Any], object]:
    """Returns the function that makes the application's object from a decoded value."""
    if isinstance(into, type) and dataclasses.is_dataclass(into):
        _field_types(into)
        return functools.partial(_build, into)
    function: Callable[[Any], object] = getattr(into, "model_validate", into)
    return function


@functools.cache
def _field_types(kind: type) -> dict[str, Any]:
    hints = typing.get_type_hints(kind)
    return {field.name: hints[field.name] for field in dataclasses.fields(kind) if field.init}


def _build(kind: Any, value: Any) -> object:
    """Follows the annotations. A dataclass ignores fields that it does not have, as a reader's schema does."""
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (typing.Union, types.UnionType):
        choices = [it for it in arguments if it is not type(None)]
        return _build(choices[0], value) if len(choices) == 1 else value
    if isinstance(value, list) and origin in (list, Sequence):
        return [_build(arguments[0], it) for it in value] if arguments else value
    if isinstance(value, dict) and origin in (dict, Mapping):
        return {int(name) if arguments[0] is int else name: _build(arguments[1], it) for name, it in value.items()} if arguments else value
    if isinstance(kind, type) and isinstance(value, dict) and dataclasses.is_dataclass(kind):
        return kind(**{name: _build(hint, value[name]) for name, hint in _field_types(kind).items() if name in value})
    if isinstance(kind, type) and issubclass(kind, enum.Enum) and value is not None:
        return kind[value] if value in kind.__members__ else kind(value)
    return value
