"""Writes an `IntEnum` to Protobuf: by its name in an enum field that has the name, and otherwise by its number.

The native writer does not expose the types of its fields, so trial encodings find them.
"""

import contextlib
import enum
import functools
from collections.abc import Callable
from typing import Any

from ottla import _ottla
from ottla._schema_classes import data_error
from ottla._schema_values import lower

_Path = tuple[Any, ...]

_MAX_DEPTH = 100
"""`VALUE_DEPTH` in crates/schemas/src/limits.rs."""
_MAX_CACHED = 10_000
_NOT_A_SYMBOL = "0000"
"""Every field that takes a name takes this too, except an enum."""


def resolve(value: object, writer: _ottla.SchemaWriter, cache: dict[object, int | str]) -> object:
    """Returns a copy of a value that has a name or a number in place of each `IntEnum`."""
    members: list[tuple[_Path, Any]] = []
    root = [_with_numbers(value, writer, (0,), members)]
    for path, member in members:
        key = (writer.id, type(member), repr(_alone(root, path, int(member))))
        form = cache.get(key)
        if form is None:
            form = _form(member, [functools.partial(_encoded, writer, it, root, path) for it in (_alone, _replaced)])
            if form is None:
                continue
            if len(cache) >= _MAX_CACHED:
                cache.clear()
            cache[key] = form
        functools.reduce(lambda parent, step: parent[step], path[:-1], root)[path[-1]] = form
    return root[0]


def _with_numbers(value: Any, writer: _ottla.SchemaWriter, path: _Path, members: list[tuple[_Path, Any]]) -> Any:
    """Copies a value into dicts and lists, and adds each `IntEnum` in it to `members`."""
    if len(path) > _MAX_DEPTH + 1:
        raise data_error(f"the value has more than {_MAX_DEPTH} levels of nesting: check it for a cycle")
    if value is None or type(value) in (str, int, float, bool) or isinstance(value, bytes):
        return value
    if isinstance(value, enum.Enum) and isinstance(value, int):
        members.append((path, value))
        return int(value)
    if type(value) is dict:
        return {key: _with_numbers(it, writer, (*path, key), members) for key, it in value.items()}
    if isinstance(value, list) or type(value) is tuple:
        return [_with_numbers(it, writer, (*path, index), members) for index, it in enumerate(value)]
    kind, content = lower(value, writer)
    return _with_numbers(content, writer, path, members) if kind == "plain" else value


def _form(member: Any, trials: list[Callable[[object], bytes | None]]) -> int | str | None:
    """Returns ``None`` if the schema rejects the value in either form."""
    for encode in trials:
        if member.name and encode(member.name) is not None:
            return member.name if encode(_NOT_A_SYMBOL) is None else int(member)
        if (by_number := encode(int(member))) is not None:
            kind = type(member)
            if other := next((name for name, it in kind.__members__.items() if it is not member and encode(name) == by_number), None):
                raise data_error(f"{kind.__name__}.{member.name} would be read as {other}: add {member.name} to the Protobuf enum")
            return int(member)
    return None


def _encoded(writer: _ottla.SchemaWriter, build: Callable[[Any, _Path, object], Any], root: Any, path: _Path, leaf: object) -> bytes | None:
    with contextlib.suppress(_ottla.SchemaError):
        return writer.encode(_ottla.SchemaValue(build(root, path, leaf)[0], writer), None, False)[0]
    return None


def _alone(parent: Any, path: _Path, leaf: object) -> Any:
    """The smallest value that has `leaf` in this field. An ``Any`` message keeps its type."""
    if not path:
        return leaf
    inner = _alone(parent[path[0]], path[1:], leaf)
    if isinstance(parent, list):
        return [inner]
    return {"@type": parent["@type"], path[0]: inner} if "@type" in parent else {path[0]: inner}


def _replaced(parent: Any, path: _Path, leaf: object) -> Any:
    """The whole value with `leaf` in this field, for messages that have required fields."""
    if not path:
        return leaf
    copy = parent.copy()
    copy[path[0]] = _replaced(parent[path[0]], path[1:], leaf)
    return copy
