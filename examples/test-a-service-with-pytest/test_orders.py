"""A producer outlives a crash of the broker."""

import confluent_kafka
import pytest

import ottla


@pytest.mark.kafka(topics={"orders": 3})
def test_orders_survive_a_crash(kafka: ottla.Broker) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})
    producer.produce("orders", b"a letter")
    producer.flush()
    kafka.crash()
    producer.produce("orders", b"another")
    kafka.start()
    producer.flush()
    assert sorted(record.value or b"" for record in kafka.records("orders")) == [b"a letter", b"another"]
