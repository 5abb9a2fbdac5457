"""Drop-in replacements for other Kafka clients. docs/client/drop-in.md lists what they support."""

import sys
from typing import Literal

from ottla.values import ClientSettings


def install(library: Literal["aiokafka"], settings: ClientSettings | None = None) -> None:
    """Replaces the library's producer and consumer classes. Call it before anything imports them by name.

    :param settings: Ottla's settings for every client, such as the files for mutual TLS. They take precedence.
    """
    if library != "aiokafka":
        raise ValueError(f"there is no drop-in module for {library!r}: only 'aiokafka' has one")
    from ottla.compat import _instrumentation, _settings, aiokafka

    _settings.overrides = dict(settings or {})
    for name, modules in ("AIOKafkaProducer", ("producer", "producer.producer")), ("AIOKafkaConsumer", ("consumer", "consumer.consumer")):
        _instrumentation.follow(getattr(aiokafka, name))
        for module in ("aiokafka", *(f"aiokafka.{it}" for it in modules)):
            setattr(sys.modules[module], name, getattr(aiokafka, name))
