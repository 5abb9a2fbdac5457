"""The log stores only a classic group's selected assignor, so a new coordinator does not know the members' others."""

from contextlib import closing

import pytest
from brokers import wait_until
from confluent_kafka import Consumer, KafkaError

pytestmark = pytest.mark.ottla_only


def member(node, assignors):
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": "g", "partition.assignment.strategy": assignors,
                         "heartbeat.interval.ms": 200, "reconnect.backoff.max.ms": 200, "log_level": 0})
    consumer.subscribe(["t"])
    return closing(consumer)


def outcome(newest, *others):
    for consumer in others:
        consumer.poll(0.05)
    message = newest.poll(0.05)
    return message.error().code() if message is not None else newest.assignment() and "assigned"


@pytest.mark.parametrize(("assignors", "expected"), [("roundrobin,range", "assigned"), ("roundrobin", KafkaError.INCONSISTENT_GROUP_PROTOCOL)])
def test_new_member_joins_only_if_the_loaded_one_supports_its_assignor(own, assignors, expected):
    node = own(settings={"group.initial.rebalance.delay.ms": "0", "offsets.topic.num.partitions": "1"}).start()
    with node.connect() as raw:
        raw.create("t", 2)
    with member(node, assignors) as first:
        assert wait_until(lambda: outcome(first), "the first member to join", 60) == "assigned"
        node.stop()
        node.start()
        with member(node, "range") as second:
            assert wait_until(lambda: outcome(second, first), "a response to the second member", 60) == expected
