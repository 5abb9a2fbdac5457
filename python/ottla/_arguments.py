"""Validates arguments and converts them to what the native module takes.

A wrong type raises `TypeError` and a number out of range raises `ValueError`. Each message names the
argument and what it must be.
"""

import math
import operator
import os
import reprlib
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from enum import Enum
from numbers import Real
from typing import NoReturn, SupportsIndex

from ottla.values import Timestamp

INT32_MAX = 2**31 - 1
INT64_MAX = 2**63 - 1

Pairs = list[tuple[str, str]]
NewTopic = tuple[str, int, Pairs]


def reject(name: str, expected: str, value: object) -> NoReturn:
    shown = "None" if value is None else f"{type(value).__name__} {reprlib.repr(value)}"
    raise TypeError(f"{name} must be {expected}, not {shown}")


def string(name: str, value: object) -> str:
    return value if isinstance(value, str) else reject(name, "a str", value)


def optional_string(name: str, value: object) -> str | None:
    return None if value is None else string(name, value)


def _milliseconds(moment: datetime) -> int:
    return round(moment.timestamp() * 1000)


def integer(name: str, value: object, least: int = -INT32_MAX - 1, most: int = INT32_MAX) -> int:
    # The native `send` passes every timestamp that is not an `int` to this function.
    if name == "timestamp" and isinstance(value, datetime):
        value = _milliseconds(value)
    if isinstance(value, bool) or not isinstance(value, SupportsIndex):
        reject(name, "an int or a datetime" if name == "timestamp" else "an int", value)
    number = operator.index(value)
    if not least <= number <= most:
        raise ValueError(f"{name} must be between {least} and {most}, not {number}")
    return number


def optional_integer(name: str, value: object, least: int = -INT32_MAX - 1, most: int = INT32_MAX) -> int | None:
    return None if value is None else integer(name, value, least, most)


def seconds(name: str, value: object) -> float:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, bool) or not isinstance(value, Real):
        reject(name, "a number of seconds or a timedelta", value)
    return float(value)


def timeout(value: object) -> float:
    number = seconds("timeout", value)
    if not number >= 0:
        raise ValueError(f"timeout must be at least 0 seconds, not {number}")
    return number


def path(name: str, value: object) -> str | None:
    if value is None:
        return None
    return os.fsdecode(value) if isinstance(value, str | os.PathLike) else reject(name, "a str or a path", value)


def data(name: str, value: object) -> bytes | None:
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytearray | memoryview):
        return bytes(value)
    reject(name, "a str, bytes or None", value)


def headers(value: object) -> list[tuple[str, bytes | None]]:
    if value is None:
        return []
    expected = "a mapping or a list of (name, value) pairs"
    if isinstance(value, str | bytes) or not isinstance(value, Iterable):
        reject("headers", expected, value)
    converted = []
    for pair in value.items() if isinstance(value, Mapping) else value:
        if not isinstance(pair, tuple | list) or len(pair) != 2:
            reject("headers", expected, value)
        converted.append((string("each name in headers", pair[0]), data(f"headers[{pair[0]!r}]", pair[1])))
    return converted


def settings(value: object, name: str = "settings") -> Pairs:
    if value is None:
        return []
    if not isinstance(value, Mapping):
        reject(name, "a mapping of keys to values", value)
    return [(string(f"each key in {name}", key), setting(f"{name}[{key!r}]", it)) for key, it in value.items()]


def setting(name: str, value: object) -> str:
    if isinstance(value, Enum):
        value = value.value
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    return str(value) if isinstance(value, str | Real) else reject(name, "a str, a number or a bool", value)


def security(tls: object, users: object, super_users: object) -> tuple[bool, Pairs, list[str]]:
    """The messages never show a password."""
    if users is not None and not (isinstance(users, Mapping) and all(isinstance(it, str) for pair in users.items() for it in pair)):
        raise TypeError("users must be a mapping of names to passwords, each a str")
    return boolean("tls", tls), list((users or {}).items()), strings("super_users", super_users)


def topics(value: object) -> list[NewTopic]:
    if isinstance(value, str):
        raise TypeError(f"topics must be a list or a mapping, not one name: write [{value!r}]")
    if isinstance(value, bytes) or not isinstance(value, Iterable):
        reject("topics", "a list of names or a mapping", value)
    described = value.items() if isinstance(value, Mapping) else ((name, 1) for name in value)
    return [_topic(string("each name in topics", name), it) for name, it in described]


def _topic(name: str, value: object) -> NewTopic:
    label = f"topics[{name!r}]"
    if isinstance(value, SupportsIndex):
        return name, integer(label, value), []
    if not isinstance(value, Mapping):
        reject(label, "a partition count or a mapping with 'partitions' and 'settings'", value)
    for key in value:
        if key not in ("partitions", "settings"):
            raise TypeError(f"{label} has the unknown key {key!r}: expected 'partitions' or 'settings'")
    partitions = integer(f"{label}['partitions']", value.get("partitions", 1))
    return name, partitions, settings(value.get("settings"), f"{label}['settings']")


def optional_timeout(value: object) -> float:
    return math.inf if value is None else timeout(value)


def boolean(name: str, value: object) -> bool:
    return value if isinstance(value, bool) else reject(name, "a bool", value)


def optional_function(name: str, value: object) -> None:
    if value is not None and not callable(value):
        reject(name, "a function", value)


def items(name: str, value: object, expected: str) -> list[object]:
    if isinstance(value, str):
        raise TypeError(f"{name} must be {expected}, not one string: write [{value!r}]")
    return list(value) if isinstance(value, Iterable) and not isinstance(value, bytes) else reject(name, expected, value)


def strings(name: str, value: object) -> list[str]:
    return [string(f"each item in {name}", it) for it in items(name, value, "a list of strings")]


def integers(name: str, value: object) -> list[int]:
    return [integer(f"each item in {name}", it) for it in items(name, value, "a list of integers")]


def partition(name: str, value: object) -> tuple[str, int]:
    if not isinstance(value, tuple | list) or len(value) != 2:
        reject(name, "a (topic, partition) pair", value)
    return string(f"the topic of {name}", value[0]), integer(f"the index of {name}", value[1], 0)


def partitions(name: str, value: object) -> list[tuple[str, int]]:
    return [partition(f"each item in {name}", it) for it in items(name, value, "a list of (topic, partition) pairs")]


def offsets(name: str, value: object, least: int = 0) -> list[tuple[tuple[str, int], int]]:
    if not isinstance(value, Mapping):
        reject(name, "a mapping of (topic, partition) pairs to offsets", value)
    return [(partition(f"each key in {name}", key), integer(f"{name}[{key!r}]", it, least, INT64_MAX)) for key, it in value.items()]


def commits(name: str, value: object) -> list[tuple[tuple[str, int], int, str]]:
    if not isinstance(value, Mapping):
        reject(name, "a mapping of (topic, partition) pairs to offsets", value)
    pairs = {key: it if isinstance(it, tuple) and len(it) == 2 else (it, "") for key, it in value.items()}
    checked = offsets(name, {key: it[0] for key, it in pairs.items()})
    return [(*at, string(f"the metadata in {name}", metadata)) for at, (_, metadata) in zip(checked, pairs.values())]


def start(name: str, value: object) -> tuple[str, int]:
    if isinstance(value, str):
        if value not in ("committed", "earliest", "latest"):
            raise ValueError(f"{name} must be 'committed', 'earliest', 'latest', an offset or a time, not {value!r}")
        return value, 0
    if isinstance(value, datetime):
        value = Timestamp(_milliseconds(value))
    if isinstance(value, Timestamp):
        return "timestamp", integer(name, value.ms, 0, INT64_MAX)
    if not isinstance(value, SupportsIndex):
        reject(name, "a str, an offset, a Timestamp or a datetime", value)
    return "offset", integer(name, value, 0, INT64_MAX)


def assignment(name: str, value: object) -> list[tuple[tuple[str, int], tuple[str, int]]]:
    if isinstance(value, Mapping):
        return [(partition(f"each key in {name}", key), start(f"{name}[{key!r}]", it)) for key, it in value.items()]
    return [(it, ("committed", 0)) for it in partitions(name, value)]
