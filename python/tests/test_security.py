"""The embedded broker with TLS, users and ACLs."""

import asyncio
from typing import Any

import aiokafka
import confluent_kafka
import kafka as kafka_python
import ottla
import pytest

USERS = {"alice": "secret", "b ob": ' "\\${env:HOME};, '.strip()}
MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]


@pytest.mark.kafka(tls=True, users=USERS, topics=["orders"])
@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_each_library_logs_in_with_its_settings(kafka: ottla.Broker, mechanism: str) -> None:
    with ottla.Producer(kafka.client_settings("b ob", mechanism=mechanism)) as own:
        own.send("orders", "ottla")

    confluent = confluent_kafka.Producer(kafka.client_settings("b ob", mechanism=mechanism))
    confluent.produce("orders", b"confluent-kafka")
    assert confluent.flush(30) == 0

    pure = kafka_python.KafkaProducer(**kafka.client_settings(mechanism=mechanism, client="kafka-python"))
    pure.send("orders", b"kafka-python").get(30)
    pure.close()

    async def send() -> None:
        async with aiokafka.AIOKafkaProducer(**kafka.client_settings(mechanism=mechanism, client="aiokafka")) as producer:
            await producer.send_and_wait("orders", b"aiokafka")

    asyncio.run(send())
    assert [it.value for it in kafka.records("orders")] == [b"ottla", b"confluent-kafka", b"kafka-python", b"aiokafka"]


@pytest.mark.parametrize(("options", "error", "words"), [
    ({"users": {"alice": b"hunter2"}}, TypeError, "users must be a mapping"),
    ({"users": ["alice", "hunter2"]}, TypeError, "users must be a mapping"),
    ({"super_users": "alice"}, TypeError, "not one string"),
    ({"tls": "yes"}, TypeError, "tls must be a bool"),
    ({"users": {"alice": "hunter2"}, "super_users": ["bob"]}, ottla.KafkaError, "cannot make \"bob\" a super user"),
    ({"settings": {"ssl.key.password": "hunter2"}}, ottla.KafkaError, 'authorizer.class.name="" in the settings'),
])
def test_invalid_options_are_reported_without_the_password(options: dict[str, Any], error: type[Exception], words: str) -> None:
    with pytest.raises(error, match=words) as raised:
        ottla.Broker(**options)
    assert "hunter2" not in str(raised.value)


def test_empty_authorizer_ignores_unused_settings() -> None:
    ottla.Broker(settings={"super.users": "User:admin", "authorizer.class.name": ""}).close()
