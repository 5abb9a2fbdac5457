"""An embedded cluster with third-party clients."""

from datetime import timedelta
from pathlib import Path

import confluent_kafka
import pytest

import ottla


def test_acknowledged_records_survive_isolated_leaders() -> None:
    with ottla.Broker(nodes=3, topics={"orders": 3}) as kafka:
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "acks": "all", "enable.idempotence": True})
        acknowledged: list[bytes | None] = []

        def note(error: confluent_kafka.KafkaError | None, message: confluent_kafka.Message) -> None:
            assert error is None, error
            acknowledged.append(message.value())

        for partition in range(3):
            for number in range(100):
                producer.produce("orders", f"{partition}-{number}", partition=partition, on_delivery=note)
            producer.poll(0)
            old = kafka.isolate_leader("orders", partition)
            # Writes to the isolated leader have to wait.
            producer.produce("orders", f"{partition} while {old} is cut off", partition=partition, on_delivery=note)
            assert kafka.leader("orders", partition) != old
            kafka.heal()
        assert producer.flush(60) == 0
        assert len(acknowledged) == 303
        assert sorted(record.value or b"" for record in kafka.records("orders")) == sorted(value or b"" for value in acknowledged)


def test_group_continues_when_a_node_stops() -> None:
    with ottla.Broker(nodes=3, topics=["orders"]) as kafka:
        settings = {"bootstrap.servers": kafka.bootstrap, "group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        consumer = confluent_kafka.Consumer(settings)
        consumer.subscribe(["orders"])
        for node in (1, 2, 3):
            kafka.produce("orders", f"before {node} stops")
            message = consumer.poll(60)
            assert message is not None and message.value() == f"before {node} stops".encode()
            kafka.stop(node)
            consumer.commit(asynchronous=False)
            (offset,) = kafka.groups()["readers"].offsets
            assert (offset.offset, offset.lag) == (node, 0)
            kafka.start(node)
        consumer.close()


def test_time_ends_transactions_and_commits_of_a_cluster() -> None:
    with ottla.Broker(nodes=3, topics={"orders": 3}) as kafka:
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap, "transactional.id": "till"})
        producer.init_transactions(60)
        producer.begin_transaction()
        for partition in range(3):
            producer.produce("orders", b"left open", partition=partition)
        assert producer.flush(60) == 0
        assert [record.state for record in kafka.records("orders")] == ["ongoing"] * 3
        consumer = confluent_kafka.Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "readers"})
        consumer.commit(offsets=[confluent_kafka.TopicPartition("orders", 0, 1)], asynchronous=False)
        consumer.close()
        kafka.advance(timedelta(minutes=2))
        assert [record.state for record in kafka.records("orders")] == ["aborted"] * 3
        assert list(kafka.groups()) == ["readers"]
        kafka.advance(timedelta(days=8))
        assert kafka.groups() == {}


def test_a_directory_keeps_a_cluster(tmp_path: Path) -> None:
    for count in (1, 2):
        with ottla.Broker(tmp_path, nodes=3) as kafka:
            kafka.produce("orders", f"letter {count}")
            assert len(kafka.records("orders")) == count
    with pytest.raises(ottla.KafkaError, match="holds the data of 3 nodes, not of 1"):
        ottla.Broker(tmp_path)
