"""Writes a `Decimal` to JSON: as a string, or as a number in a field that rejects the string.

The native writer does not expose the types of its fields, so the paths in its errors find them.
"""

import functools
import json
import re
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

from ottla import _ottla
from ottla._schema_values import DecimalText, ExactFloat, key, lower

_WRONG_TYPE = re.compile(r": (?:expected .*?, found|no alternative of `\w+` allows) the (string|number|integer) ")
"""The messages of `kind` and `union` in crates/schemas/src/json_schema/validate.rs."""
_PLAIN_NAME = re.compile(r"[\w$@*-]+")


@dataclass
class _Place:
    """The position of a `Decimal` in the copy of a value."""

    parent: Any
    step: object
    path: tuple[str | int, ...]
    string: object
    number: ExactFloat
    is_final: bool = False

    @property
    def is_number(self) -> bool:
        return self.parent[self.step] is self.number

    @functools.cached_property
    def text(self) -> str:
        return "".join(map(_printed, self.path))


def encode_with_numbers(value: object, writer: _ottla.SchemaWriter, error: _ottla.SchemaError, is_strict: bool) -> tuple[bytes, str | None]:
    """Encodes a value that the schema has rejected with `error`. Raises the last error if numbers do not help."""
    root: list[object] = [value]
    places: list[_Place] = []
    if _WRONG_TYPE.search(str(error)):
        _expand(root, 0, (), writer, places)
    is_declared = functools.cache(writer.mentions)

    def field(place: _Place) -> list[str | None]:
        return [it if isinstance(it, str) and is_declared(it) else None for it in place.path]

    while (rejected := _rejected(places, str(error))) is not None:
        if rejected.is_number:
            rejected.parent[rejected.step] = rejected.string
        else:
            # The items of an array or a map usually have one type, so they change in one attempt.
            shared = field(rejected)
            for it in places:
                if not it.is_final and field(it) == shared:
                    it.parent[it.step] = it.number
        rejected.is_final = True
        try:
            return writer.encode(_ottla.SchemaValue(root[0], writer), None, is_strict)
        except _ottla.SchemaError as another:
            error = another
    raise error


def _expand(parent: Any, step: object, path: tuple[str | int, ...], writer: _ottla.SchemaWriter, places: list[_Place]) -> None:
    """Replaces ``parent[step]`` with a copy of dicts and lists, and adds each finite `Decimal` in it to `places`."""
    value = parent[step]
    if isinstance(value, Decimal | DecimalText):
        if (number := Decimal(value)).is_finite():
            places.append(_Place(parent, step, path, value, ExactFloat(str(lower(number, writer)[1]))))
    elif type(value) is dict:
        parent[step] = dict(value)
        for name in value:
            _expand(parent[step], name, (*path, str.__str__(name) if isinstance(name, str) else key(name)), writer, places)
    elif isinstance(value, list) or type(value) is tuple:
        parent[step] = list(value)
        for index in range(len(value)):
            _expand(parent[step], index, (*path, index), writer, places)
    elif not (value is None or isinstance(value, str | int | float | bytes)):
        kind, content = lower(value, writer, marks_decimals=True)
        if kind == "plain":
            parent[step] = content
            _expand(parent, step, path, writer, places)


def _rejected(places: list[_Place], message: str) -> _Place | None:
    """The `Decimal` whose form an error rejects, if its other form is untried."""
    if (match := _WRONG_TYPE.search(message)) is None:
        return None
    # A path starts with the schema's title, if it has one.
    head = message[: match.start()]
    ends = head, *(f".{head[it.end():]}" for it in re.finditer("^|: ", head))
    found = [it for it in places if not it.is_final and it.is_number == (match[1] != "string") and any(end.endswith(it.text) for end in ends)]
    return max(found, key=lambda it: len(it.path), default=None)


def _printed(step: str | int) -> str:
    """A step as crates/schemas/src/path.rs prints it."""
    if isinstance(step, int):
        return f"[{step}]"
    if _PLAIN_NAME.fullmatch(step) and len(step.encode()) <= 100:
        return f".{step}"
    return f"[{json.dumps(step[:100], ensure_ascii=False)}{'...' if len(step) > 100 else ''}]"
