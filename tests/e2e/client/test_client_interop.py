"""Ottla's client together with other implementations: Apache Kafka as the broker, and Java's and librdkafka's clients as peers."""

import os
import subprocess
import sys
import threading
from itertools import islice

import ottla
import pytest
from brokers import ROOT, Apache, wait_until
from clients import murmur2_of
from confluent_kafka import Producer
from group_clients import Confluent, Verifiable
from groups import SECONDS, await_commits, await_owners, described, ends, places, write

SETTINGS = {"group.initial.rebalance.delay.ms": "0", "group.min.session.timeout.ms": "1000", "offsets.topic.num.partitions": "4",
            "offsets.topic.replication.factor": "1"}
KAFKA_4 = {"group.consumer.assignment.interval.ms": "0", "group.share.assignment.interval.ms": "0",
           "share.coordinator.state.topic.num.partitions": "1", "share.coordinator.state.topic.replication.factor": "1",
           "share.coordinator.state.topic.min.isr": "1"}
PARTITIONS = 6
JAVA_COOPERATIVE = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"


class Ours:
    """Our consumer on a thread, with the interface of the members in group_clients.py."""

    who = "ottla"

    def __init__(self, address, topic, group):
        self.consumer = ottla.Consumer(address, group=group, topics=[topic], group_protocol="classic", heartbeat_interval_ms=100,
                                       auto_commit_interval_ms=100)
        self.records = []
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def read(self):
        for record in self.consumer:
            self.records.append((record.partition, record.offset, record.value.decode()))

    @property
    def owns(self):
        return {partition for _, partition in self.consumer.assignment()}

    def alive(self):
        assert self.thread.is_alive()
        return True

    def leave(self):
        self.consumer.stop()
        self.thread.join(SECONDS)
        self.consumer.close()

    kill = leave


@pytest.mark.parametrize(("order", "protocol"), [
    (("ours", "cooperative", "ours"), "cooperative-sticky"),
    (("cooperative", "ours", "cooperative java"), "cooperative-sticky"),
    (("cooperative java", "ours"), "cooperative-sticky"),
    (("java", "ours", "librdkafka"), "range"),
    (("ours", "librdkafka", "ours"), "range"),
], ids=lambda it: it if isinstance(it, str) else "+".join(it))
def test_mixed_group_shares_partitions_and_offsets(broker, raw, tmp_path, name, order, protocol):
    """The first member is the leader, whose assignor the others have to understand."""
    raw.create(name, PARTITIONS)
    group, members = f"group-{name}", []
    kinds = {"ours": lambda who: Ours(broker.address, name, group),
             "java": lambda who: Verifiable(tmp_path, who, broker.address, name, group),
             "cooperative java": lambda who: Verifiable(tmp_path, who, broker.address, name, group, assignor=JAVA_COOPERATIVE),
             "librdkafka": lambda who: Confluent(tmp_path, who, broker.address, name, group),
             "cooperative": lambda who: Confluent(tmp_path, who, broker.address, name, group, strategy="cooperative-sticky")}

    def check(running, what):
        await_owners(running, PARTITIONS, what)
        write(raw, name, PARTITIONS, 5)
        await_commits(raw, group, name, PARTITIONS, what)

    try:
        for number, kind in enumerate(order):
            members.append(kinds[kind](f"member-{number}"))
            check(members, f"{kind} has joined")
        assert wait_until(lambda: described(raw, group).protocol_data, "a stable group") == protocol
        members[0].leave()
        check(members[1:], "the leader has left")
        assert {(partition, offset) for it in members for partition, offset, _ in it.records} == places({}, ends(raw, name, PARTITIONS))
    finally:
        for member in members:
            member.kill()


def test_partitioners_agree_with_java_and_librdkafka(broker, raw, name):
    raw.create(name, PARTITIONS)
    keys = [b"%d" % number * (number % 7 + 1) for number in range(200)]
    theirs = {}
    librdkafka = Producer({"bootstrap.servers": broker.address})
    for key in keys:
        librdkafka.produce(name, b"", key, on_delivery=lambda _, message: theirs.update({message.key(): message.partition()}))
    assert librdkafka.flush(SECONDS) == 0
    del librdkafka
    for partitioner, expected in (("consistent_random", theirs), ("murmur2_random", {key: murmur2_of(key, PARTITIONS) for key in keys})):
        with ottla.Producer(broker.address, partitioner=partitioner) as producer:
            deliveries = {key: producer.send(name, b"", key=key) for key in keys}
            assert {key: it.result().partition for key, it in deliveries.items()} == expected


@pytest.mark.parametrize("release", ["4.3.1", pytest.param("3.9.1", id="transaction-version-1")])
def test_shared_scenarios_pass_against_apache_kafka(own, release):
    kind = type("Release", (Apache,), {"jars": ROOT / ".cache" / f"kafka-{release}"})
    kafka = own(kind=kind, settings={**SETTINGS, "transaction.state.log.num.partitions": "2", "log.message.timestamp.after.max.ms": "3600000",
                                     **(KAFKA_4 if release.startswith("4") else {})})
    kafka.start()
    command = [sys.executable, "-m", "pytest", "--quiet", "--tb=short", ROOT / "python" / "tests" / "test_client_scenarios.py", "-k", "blocking"]
    done = subprocess.run(command, env={**os.environ, "OTTLA_TEST_KAFKA": kafka.address}, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout[-6000:]
    with ottla.Admin(kafka.address) as admin:
        admin.create_topic("jobs", 1)
        admin.create_topic("events", 2)
        with ottla.Producer(kafka.address) as producer:
            for number in range(4):
                producer.send("jobs", b"%d" % number)
                producer.send("events", b"", partition=number % 2)
        if release.startswith("4"):
            check_consumer_protocol(kafka.address, admin)
            check_share_consumer(kafka.address, admin)
        else:
            check_fallback(kafka.address, admin)
        for protocol in ("assigned", "classic", "consumer") if release.startswith("4") else ("assigned", "classic"):
            for pauses in False, True:
                check_recreation(kafka.address, admin, protocol, pauses)


def check_recreation(address: str, admin: ottla.Admin, protocol: str, pauses: bool) -> None:
    topic = group = f"recreated-{protocol}-{pauses}"

    def write_all(values: list[bytes]) -> None:
        with ottla.Producer(address) as producer:
            for value in values:
                producer.send(topic, value)

    def read(count: int) -> list[bytes | None]:
        values: list[bytes | None] = []
        wait_until(lambda: values.extend(it.value for it in consumer.poll(0.1)) or count <= len(values), f"the records of {topic}")
        return values

    admin.create_topic(topic, 1)
    member = {} if protocol == "assigned" else {"topics": [topic], "group_protocol": protocol, "heartbeat_interval_ms": 100}
    with ottla.Consumer(address, group=group, auto_offset_reset="latest", **member) as consumer:
        if not member:
            consumer.assign([(topic, 0)])
        consumer.ready(SECONDS)
        write_all([b"old"] * 3)
        read(3)
        if pauses:
            consumer.pause([(topic, 0)])
        admin.delete_topic(topic)
        admin.create_topic(topic, 1)
        new = [b"%d" % number for number in range(5)]
        write_all(new)
        consumer.commit()
        assert all(it.offset == 0 for it in admin.list_group_offsets(group))
        consumer.resume([(topic, 0)])
        assert read(5) == new
        consumer.ready(SECONDS)
        write_all([b"last"])
        assert read(1) == [b"last"]


def check_consumer_protocol(address, admin):
    def join(**settings):
        return ottla.Consumer(address, group="modern", pattern="event.", group_protocol="consumer", heartbeat_interval_ms=100, **settings)

    with join(group_instance_id="one") as first:
        assert len(list(islice(first, 4))) == 4 and not first.poll(0)
        with join() as second:
            second.ready(SECONDS)
            (moved,), kept = second.assignment(), first.assignment()
            assert second.position(moved) == 2
            first.commit()
            with join(group_instance_id="one") as successor:
                successor.ready(SECONDS)
                assert successor.assignment() == kept
                with pytest.raises(ottla.KafkaError, match="FENCED_INSTANCE_ID"):
                    first.poll(SECONDS)
                group = admin.describe_group("modern")
                assert (group.group_type, sorted(it.partitions for it in group.members)) == ("consumer", [[("events", 0)], [("events", 1)]])
    assert [it.lag for it in admin.list_group_lag("modern")] == [0, 0]
    # Kafka cannot convert a group whose assignments have user data.
    with ottla.Consumer(address, group="mixed", topics=["events"], heartbeat_interval_ms=100) as classic:
        classic.ready(SECONDS)
        with ottla.Consumer(address, group="mixed", topics=["events"]) as second:
            wait_until(lambda: classic.poll(0) is not None and second.assignment(), "a partition for the second member")
            assert admin.describe_group("mixed").group_type == "classic"


def check_share_consumer(address, admin):
    def join():
        return ottla.ShareConsumer(address, group="queue", topics=["jobs"], fetch_max_wait_ms=100)

    admin.alter_configs({"share.auto.offset.reset": "earliest"}, group="queue")
    wait_until(lambda: any(it.source == "group" for it in admin.describe_configs(group="queue")), "the group's config")
    with join() as queue:
        accepted, rejected, released, unfinished = queue.poll(SECONDS)
        queue.renew(unfinished)
        queue.accept(accepted)
        queue.reject(rejected)
        queue.release(released)
        assert admin.describe_group("queue").members[0].partitions == [("jobs", 0)]
    with join() as queue:
        assert sorted((it.offset, it.delivery_count) for it in islice(queue, 2)) == [(2, 2), (3, 2)]
        assert queue.commit() == {}
    wait_until(lambda: [it.lag for it in admin.list_group_lag("queue")] == [0], "the rejected record to be finished")
    admin.alter_share_group_offsets("queue", {("jobs", 0): 1})
    assert admin.list_group_offsets("queue") == [("jobs", 0, 1)]
    admin.delete_share_group_offsets("queue", ["jobs"])
    assert admin.list_group_offsets("queue") == []
    assert [it.group_type for it in admin.list_groups() if it.group == "queue"] == ["share"]


def check_fallback(address, admin):
    with ottla.Consumer(address, group="old", topics=["jobs"]) as consumer:
        assert next(consumer).value == b"0" and admin.describe_group("old").group_type == "classic"
    with ottla.ShareConsumer(address, group="queue", topics=["jobs"]) as queue, pytest.raises(ottla.KafkaError, match="Kafka 4.1"):
        queue.poll(SECONDS)
    with pytest.raises(ottla.KafkaError, match="GROUP_ID_NOT_FOUND"):
        admin.describe_group("queue")
    assert admin.list_group_lag("queue") == []
