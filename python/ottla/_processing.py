"""Runs the handlers of `Consumer.process`. The native processor decides which record each gets, and what is committed."""

import inspect
import json
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Literal

from ottla import _arguments as check
from ottla import _ottla, _runtime
from ottla._ottla import ConsumerRecord, Delivery, KafkaError

if TYPE_CHECKING:
    from ottla._ottla import _Job
    from ottla._settings import Settings

Order = Literal["key", "partition", "none"]
Handler = Callable[[ConsumerRecord[Any, Any]], object]
DeadLetter = str | Callable[[ConsumerRecord[Any, Any], Exception], object]
"""A topic, or a function of the record and its last exception."""

_HEADER = "__dlq.errors."
"""The prefix that brokers use for the dead letters of share groups (KIP-1191)."""


def settings(concurrency: object, order: object, retries: object, backoff: object, drain_timeout: object) -> str:
    def milliseconds(name: str, value: object) -> int:
        if not (seconds := check.seconds(name, value)) >= 0:
            raise ValueError(f"{name} must be at least 0 seconds, not {seconds}")
        return round(min(seconds * 1000, check.INT32_MAX))

    if order not in ("key", "partition", "none"):
        raise ValueError(f"order must be 'key', 'partition' or 'none', not {order!r}")
    return json.dumps({
        "concurrency": check.integer("concurrency", concurrency, 1),
        "order": order,
        "retries": check.integer("retries", retries, 0),
        "backoff_ms": milliseconds("backoff", backoff),
        "drain_ms": milliseconds("drain_timeout", drain_timeout),
    })


def check_functions(handler: object, dead_letter: object) -> None:
    if not callable(handler):
        check.reject("handler", "a function", handler)
    if not (dead_letter is None or isinstance(dead_letter, str) or callable(dead_letter)):
        check.reject("dead_letter", "a topic or a function", dead_letter)
    for name, function in ("handler", handler), ("dead_letter", dead_letter):
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{name} is a generator function, so calling it would not process the record")


def letter_settings(consumer: "Settings") -> dict[str, Any]:
    """A record is committed once its dead letter is acknowledged, so that must be durable."""
    given = {name: it for name, it in consumer.mapping().items() if name.replace("_", ".") not in ("acks", "request.required.acks", "transactional.id")}
    return {**given, "acks": "all"}


def letter_headers(job: "_Job", error: Exception, group: str | None) -> list[tuple[str, bytes | None]]:
    _, record, attempt = job
    message = f"{type(error).__name__}: {error}"[:1000]
    fields = {"topic": record.topic, "partition": record.partition, "offset": record.offset, "group": group or "", "delivery.count": attempt, "message": message}
    own = [(name, it) for name, it in record.headers if not name.startswith(_HEADER)]
    return [*own, *((_HEADER + name, str(it).encode(errors="replace")) for name, it in fields.items())]


class Run:
    """The state that the dispatching loop shares with the handlers."""

    def __init__(self, consumer: _ottla.Consumer[Any, Any], settings: str) -> None:
        self.processor = _ottla.Processor(consumer, settings)
        self.error: BaseException | None = None
        """The reason the processing has stopped early."""
        self._has_consumer_failed = False

    def next(self) -> "tuple[str, _Job | None]":
        try:
            return self.processor.next()
        except KafkaError as error:
            self.stop(error)
            # A consumer that is closed or fenced repeats its error instead of draining.
            is_repeated, self._has_consumer_failed = self._has_consumer_failed, True
            return "drained" if is_repeated else "wait", None

    def stop(self, error: BaseException) -> None:
        if self.error is None:
            self.error = error
        elif isinstance(error, Exception) and not isinstance(error, KafkaError):
            _runtime.logger().error("another error while the processing stops", exc_info=error)
        self.processor.stop()

    def abandon(self, job: "_Job", error: BaseException) -> None:
        number, record, _ = job
        error.add_note(f"while processing {record.topic}-{record.partition} at offset {record.offset}")
        self.stop(error)
        self.processor.abandon(number)

    def is_retried(self, job: "_Job", error: Exception) -> bool:
        number, record, attempt = job
        _runtime.logger().warning("attempt %d to process %s-%d at offset %d has failed: %r", attempt, record.topic, record.partition, record.offset, error)
        return self.processor.fail(number)

    def raise_error(self) -> None:
        if self.error is not None:
            raise self.error


def delivered(result: object) -> object:
    """A function that returns a `Delivery` has succeeded only when that record is acknowledged."""
    return result.result() if isinstance(result, Delivery) else result


def reject_coroutine(name: str, result: object) -> None:
    """A coroutine that is never awaited has not processed its record."""
    if isinstance(result, Coroutine):
        result.close()
        raise TypeError(f"{name} is a coroutine function: use ottla.aio.Consumer")
