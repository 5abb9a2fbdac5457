"""Translates Ottla's errors to aiokafka's."""

import re

from aiokafka import errors

from ottla._ottla import KafkaError

_BY_CODE = {it.message: it for it in errors.kafka_errors.values()} | {
    "MESSAGE_TOO_LARGE": errors.MessageSizeTooLargeError,
    "INVALID_PRODUCER_EPOCH": errors.ProducerFenced,
    "PRODUCER_FENCED": errors.ProducerFenced,
    **dict.fromkeys(("ILLEGAL_GENERATION", "UNKNOWN_MEMBER_ID", "REBALANCE_IN_PROGRESS"), errors.CommitFailedError),
}
_BY_KIND = {
    "timed-out": errors.KafkaTimeoutError,
    "network": errors.KafkaConnectionError,
    "authentication": errors.AuthenticationFailedError,
    "invalid": errors.IllegalStateError,
    "broken": errors.CorruptRecordException,
}
_BY_TEXT = {
    "takes up to": errors.MessageSizeTooLargeError,
    "auto.offset.reset is none": errors.NoOffsetForPartitionError,
    r"topic \S+ does not exist": errors.UnknownTopicOrPartitionError,
    "is not a valid topic name": errors.InvalidTopicError,
}
"""For the errors that have no code of their own."""


def translate(error: KafkaError, stopped: type[Exception]) -> Exception:
    """`stopped` is the class for a closed client."""
    by_text = next((it for text, it in _BY_TEXT.items() if re.search(text, str(error))), None)
    kind = stopped if error.kind == "stopped" else _BY_CODE.get(error.code) or by_text or _BY_KIND.get(error.kind, errors.KafkaError)
    translated: Exception = kind(str(error))
    translated.__cause__ = error
    return translated


class Translating:
    """Surrounds calls of Ottla's client."""

    def __init__(self, stopped: type[Exception]) -> None:
        self._stopped = stopped

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, KafkaError):
            raise translate(error, self._stopped) from error
