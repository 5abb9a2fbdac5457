"""Each third-party client produces to a secured broker, and consumes from it as a member of a group.

Each function in `CLIENTS` returns the values that it consumed. If the login fails, it raises an
exception that contains the client's own error.
"""

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple

import aiokafka
import aiokafka.abc
import clients
import confluent_kafka
import kafka
from brokers import wait_until
from kafka.net.sasl.oauth import AbstractTokenProvider
from logins import Login

VALUES = [f"value {number}" for number in range(20)]


class Target(NamedTuple):
    """`topic` is also the group id."""

    address: str
    login: Login
    topic: str
    # Only for the Java client.
    tools: clients.Tools | None = None
    # Only for kafka-python, which repeats a rejected login for this long.
    bootstrap_timeout_ms: int = 30_000


def java(target: Target, **settings: object) -> list[str]:
    tools, provider = target.tools, target.login.provider
    assert tools
    options = {"properties": provider and provider.java_properties}
    at = ["--bootstrap-server", target.address, "--topic", target.topic,
          "--command-config", target.login.java(tools.errors.parent, **settings)]
    tools("ConsoleProducer", *at, "--request-timeout-ms", 30_000, "--sync", "--timeout", 0, stdin="\n".join(VALUES), **options)
    return list(tools("consumer.ConsoleConsumer", *at, "--group", target.topic, "--from-beginning", "--max-messages", len(VALUES),
                      "--command-property", "fetch.max.wait.ms=20", **options).splitlines())


def has_metadata(producer: confluent_kafka.Producer) -> bool:
    try:
        return bool(producer.list_topics(timeout=0.2).brokers)
    except confluent_kafka.KafkaException as error:
        if error.args[0].code() not in (confluent_kafka.KafkaError._TRANSPORT, confluent_kafka.KafkaError._TIMED_OUT):
            raise
        return False


def confluent(target: Target) -> list[str]:
    def fail(error: confluent_kafka.KafkaError) -> None:
        raise confluent_kafka.KafkaException(error)

    settings: dict[str, Any] = {"bootstrap.servers": target.address, "log_level": 0, **target.login.librdkafka()}
    producer = confluent_kafka.Producer({**settings, "error_cb": fail})
    # With records in its queue, a producer that cannot log in takes long to close.
    wait_until(lambda: producer.poll(0) >= 0 and has_metadata(producer), "the login")
    for value in VALUES:
        producer.produce(target.topic, value)
    assert producer.flush(30) == 0
    consumer = confluent_kafka.Consumer({**settings, "group.id": target.topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20})
    consumer.subscribe([target.topic])
    messages: list[Any] = []

    def consumed() -> bool:
        messages.extend(consumer.consume(len(VALUES), 0.05))
        return len(messages) >= len(VALUES)
    wait_until(consumed, "the records")
    consumer.close()
    return [message.value().decode() for message in messages]


def kcat(target: Target, **settings: str) -> list[str]:
    flags = [word for item in (settings or target.login.librdkafka()).items() for word in ("-X", "=".join(item))]
    clients.kcat(target, *flags, "-P", "-t", target.topic, stdin="\n".join(VALUES).encode())
    return list(clients.kcat(target, *flags, "-X", "auto.offset.reset=earliest", "-X", "fetch.wait.max.ms=20", "-q", "-c", len(VALUES),
                             "-G", target.topic, target.topic).decode().splitlines())


def kafka_python(target: Target) -> list[str]:
    class Tokens(AbstractTokenProvider):
        def token(self) -> str:
            return target.login.token()

    settings = {"bootstrap_servers": target.address, **target.login.python(Tokens())}
    producer = kafka.KafkaProducer(**settings, bootstrap_timeout_ms=target.bootstrap_timeout_ms)
    for future in [producer.send(target.topic, value.encode()) for value in VALUES]:
        future.get(30)
    producer.close()
    consumer = kafka.KafkaConsumer(target.topic, group_id=target.topic, auto_offset_reset="earliest", consumer_timeout_ms=30_000,
                                   fetch_max_wait_ms=20, **settings)
    values = [next(consumer).value.decode() for _ in VALUES]
    consumer.close()
    return values


def aio(target: Target) -> list[str]:
    class Tokens(aiokafka.abc.AbstractTokenProvider):
        async def token(self) -> str:
            return target.login.token()

    async def round_trip() -> list[str]:
        settings = {"bootstrap_servers": target.address, **target.login.python(Tokens())}
        producer = aiokafka.AIOKafkaProducer(**settings)
        try:
            await producer.start()
            await asyncio.gather(*[await producer.send(target.topic, value.encode()) for value in VALUES])
        finally:
            await producer.stop()
        async with aiokafka.AIOKafkaConsumer(target.topic, group_id=target.topic, auto_offset_reset="earliest",
                                             fetch_max_wait_ms=20, **settings) as consumer:
            return [(await consumer.getone()).value.decode() for _ in VALUES]

    return asyncio.run(asyncio.wait_for(round_trip(), 60))


def kafkajs(target: Target) -> list[str]:
    return list(clients.kafkajs(target, "roundTrip", topic=target.topic, group=target.topic, values=VALUES, security=target.login.kafkajs()))


CLIENTS: dict[str, Callable[[Target], list[str]]] = {
    "java": java, "confluent-kafka": confluent, "kcat": kcat, "kafka-python": kafka_python, "aiokafka": aio, "kafkajs": kafkajs}
