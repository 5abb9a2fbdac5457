"""A producer outlives a network partition in a cluster of three nodes."""

import confluent_kafka
import pytest

import ottla


@pytest.mark.kafka(nodes=3, topics=["orders"])
def test_acknowledged_records_survive_a_leader_change(kafka: ottla.Broker) -> None:
    acknowledged = []

    def note(error: confluent_kafka.KafkaError | None, message: confluent_kafka.Message) -> None:
        if error is None:
            acknowledged.append(message.value())

    producer = confluent_kafka.Producer({
        "bootstrap.servers": kafka.bootstrap, "acks": "all", "enable.idempotence": True, "socket.timeout.ms": 1000})
    producer.produce("orders", b"a letter", on_delivery=note)
    producer.flush()
    old = kafka.isolate_leader("orders")
    kafka.cut_clients(old)
    producer.produce("orders", b"another", on_delivery=note)
    producer.flush()
    assert kafka.leader("orders") != old
    assert [record.value for record in kafka.records("orders")] == acknowledged == [b"a letter", b"another"]
