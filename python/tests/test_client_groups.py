"""The consumer in a group whose other members are librdkafka's."""

import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

import confluent_kafka
import pytest

import ottla

pytestmark = pytest.mark.kafka(topics={"a": 4, "b": 4})


@contextmanager
def other_member(kafka: ottla.Broker, assignors: str) -> Iterator[None]:
    settings = {"bootstrap.servers": kafka.bootstrap, "group.id": "g", "heartbeat.interval.ms": 50, "partition.assignment.strategy": assignors}
    is_done = threading.Event()

    def run() -> None:
        with closing(confluent_kafka.Consumer(settings)) as consumer:
            consumer.subscribe(["a", "b"])
            while not is_done.is_set():
                consumer.poll(0.02)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        kafka.wait_for_assignment("g")
        yield
    finally:
        is_done.set()
        thread.join()


@pytest.mark.parametrize(("protocol", "assignor"), [("auto", "range"), ("auto", "roundrobin"), ("classic", "roundrobin")])
def test_joining_keeps_the_protocol_and_the_assignor(kafka: ottla.Broker, protocol: str, assignor: str) -> None:
    with other_member(kafka, assignor), ottla.Consumer(kafka, group="g", topics=["a", "b"], group_protocol=protocol), ottla.Admin(kafka) as admin:
        kafka.wait_for_assignment("g", members=2)
        group = admin.describe_group("g")
    assert (group.group_type, group.protocol) == ("classic", assignor)
