"""Adds constructors to the native classes, so that a test needs no broker. `_ottla.pyi` documents them."""

from collections.abc import Generator, Iterable
from datetime import datetime
from typing import Any

from ottla import _arguments as check
from ottla._ottla import Batch, ConsumerRecord, Delivery, KafkaError, SchemaError
from ottla.values import Duration, Headers, Position, TopicPartition

_ERROR_DEFAULTS = {"kind": "kafka", "code": None, "recovery": "fatal", "outcome": "not-written", "partition": None}
_SCHEMA_ERROR_DEFAULTS = {"kind": "schema", "reason": "data", "registry_code": None}
_CHOICES = {"recovery": ("retry", "abort", "fatal"), "outcome": ("not-written", "unknown")}


def _init_error(self: KafkaError, *args: object, **fields: object) -> None:
    known = _ERROR_DEFAULTS | _SCHEMA_ERROR_DEFAULTS if isinstance(self, SchemaError) else _ERROR_DEFAULTS
    for name, value in fields.items():
        if name not in known:
            raise TypeError(f"{type(self).__name__} takes {', '.join(known)}, not {name}")
        if name in _CHOICES and value not in _CHOICES[name]:
            raise ValueError(f"{name} must be one of {', '.join(_CHOICES[name])}, not {value!r}")
        setattr(self, name, TopicPartition(*check.partition(name, value)) if name == "partition" and value is not None else value)
    super(KafkaError, self).__init__(*args)


def _raw(name: str, value: object, raw: object) -> bytes | None:
    if raw is not None or value is None or isinstance(value, str | bytes | bytearray | memoryview):
        return check.data(f"raw_{name}", value if raw is None else raw)
    # `None` would make the record a tombstone.
    return b""


def _new_record(
    cls: Any,
    topic: str,
    value: object,
    *,
    key: object = None,
    headers: Headers | None = None,
    timestamp: int | datetime = 0,
    partition: int = 0,
    offset: int = 0,
    delivery_count: int = 0,
    raw_key: bytes | None = None,
    raw_value: bytes | None = None,
) -> object:
    place = (
        check.string("topic", topic),
        check.integer("partition", partition, 0),
        check.integer("offset", offset, 0, check.INT64_MAX),
        check.integer("timestamp", timestamp, -1, check.INT64_MAX),
        check.integer("delivery_count", delivery_count, 0, 2**15 - 1),
    )
    pairs = [(name.encode(), it) for name, it in check.headers(headers)]
    return cls._restore(place, (_raw("key", key, raw_key), _raw("value", value, raw_value), pairs), (key, value))


def _new_batch(cls: Any, records: Iterable[ConsumerRecord[Any, Any]] = ()) -> object:
    items = check.items("records", records, "a list of ConsumerRecord objects")
    return cls._restore([it if isinstance(it, ConsumerRecord) else check.reject("each item in records", "a ConsumerRecord", it) for it in items])


class _FinishedDelivery:
    """A native `Delivery` belongs to a producer and cannot be subclassed, so this stands in for it."""

    def __init__(self, result: Position | KafkaError) -> None:
        self._result = result

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """Makes `isinstance` accept it, as `process` requires of a handler's result."""
        return Delivery

    def done(self) -> bool:
        return True

    def result(self, timeout: Duration | None = None) -> Position:
        check.optional_timeout(timeout)
        if isinstance(self._result, KafkaError):
            raise self._result
        return self._result

    def __await__(self) -> Generator[Any, None, Position]:
        yield from ()
        return self.result()

    def __repr__(self) -> str:
        return "<ottla.Delivery done>"


def _new_delivery(cls: type, result: object = (0, 0)) -> object:
    if isinstance(result, KafkaError):
        return _FinishedDelivery(result)
    if not isinstance(result, tuple) or len(result) != 2:
        check.reject("result", "a Position or a KafkaError", result)
    return _FinishedDelivery(Position(check.integer("the partition of result", result[0], 0), check.integer("the offset of result", result[1], -1, check.INT64_MAX)))


def install() -> None:
    additions: dict[type, dict[str, Any]] = {
        KafkaError: {**_ERROR_DEFAULTS, "__init__": _init_error},
        SchemaError: _SCHEMA_ERROR_DEFAULTS,
        ConsumerRecord: {"__new__": staticmethod(_new_record)},
        Batch: {"__new__": staticmethod(_new_batch)},
        Delivery: {"__new__": staticmethod(_new_delivery)},
    }
    for cls, attributes in additions.items():
        for name, value in attributes.items():
            setattr(cls, name, value)
