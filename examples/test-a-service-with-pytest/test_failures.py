"""How clients behave under injected faults."""

from datetime import timedelta

import confluent_kafka
import pytest

import ottla


def send(kafka: ottla.Broker, value: bytes, idempotent: bool = False) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "enable.idempotence": idempotent})
    producer.produce("orders", value)
    assert producer.flush(30) == 0


def worker(kafka: ottla.Broker, name: str) -> confluent_kafka.Consumer:
    consumer = confluent_kafka.Consumer({
        "bootstrap.servers": kafka.bootstrap, "client.id": name, "group.id": "billing",
        "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["orders"])
    return consumer


def receive(consumer: confluent_kafka.Consumer) -> bytes | None:
    message = consumer.poll(30)
    assert message is not None
    return message.value()


@pytest.mark.parametrize(("idempotent", "stored"), [(False, 2), (True, 1)])
def test_only_idempotence_prevents_a_duplicate_after_a_lost_response(kafka: ottla.Broker, idempotent: bool, stored: int) -> None:
    kafka.lose_answer("Produce", times=1)
    send(kafka, b"a letter", idempotent)
    assert len(kafka.records("orders")) == stored


@pytest.mark.kafka(topics=["orders"])
def test_uncommitted_work_is_redelivered_after_a_rebalance(kafka: ottla.Broker) -> None:
    kafka.produce("orders", "a letter")
    first = worker(kafka, "worker-1")
    assert receive(first) == b"a letter"
    second = worker(kafka, "worker-2")
    kafka.expire_member("billing", "worker-1")
    assert receive(second) == b"a letter"
    with pytest.raises(confluent_kafka.KafkaException):
        first.commit(asynchronous=False)


@pytest.mark.kafka(topics=["orders"])
def test_idle_group_expires(kafka: ottla.Broker) -> None:
    kafka.produce("orders", "a letter")
    consumer = worker(kafka, "worker-1")
    receive(consumer)
    consumer.commit(asynchronous=False)
    consumer.close()
    kafka.advance(timedelta(days=8))
    assert kafka.groups() == {}


def test_nothing_is_stored_while_the_disk_is_full(kafka: ottla.Broker) -> None:
    kafka.produce("orders", "a letter")
    kafka.disk_full()
    producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "message.timeout.ms": 1000})
    failures = []
    producer.produce("orders", b"another", on_delivery=lambda error, message: failures.append(error))
    producer.flush()
    assert failures[0] is not None
    kafka.heal()
    send(kafka, b"a third")
    assert [record.value for record in kafka.records("orders")] == [b"a letter", b"a third"]
