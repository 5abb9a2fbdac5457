"""What administrators change while the broker runs: configs of topics, brokers, groups and client metrics; more partitions.

Asked with raw bytes and by other people's clients. Proven against Apache Kafka 4.3.1 (OTTLA_TEST_BROKER=apache); where ours answers
otherwise on purpose, differences.py says so and why.
"""

from collections.abc import Callable
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import kafka.admin
import kafka.errors
import pytest

import brokers
from abilities import codecs_of, records_of, stored
from clients import kafkajs
from differences import answers
from wire import LOG_APPEND_TIME, Connection, Record, batch, batches, now_ms

Nodes = Callable[..., Any]
TOPIC, BROKER, METRICS, GROUP = 2, 4, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)


def alter(raw: Connection, kind: int, name: str, *configs: tuple[str, int, str | None], version: int = 1,
          validate_only: bool = False) -> tuple[int, str | None]:
    """IncrementalAlterConfigs of one resource: error code and message. Each config is (key, operation, value)."""
    said = raw.ask("IncrementalAlterConfigs", version, validate_only=validate_only, resources=[
        {"resource_type": kind, "resource_name": name, "configs": [
            {"name": key, "config_operation": operation, "value": value} for key, operation, value in configs]}]).responses
    assert [(r.resource_type, r.resource_name) for r in said] == [(kind, name)]
    return said[0].error_code, said[0].error_message


def replace(raw: Connection, kind: int, name: str, version: int = 2, validate_only: bool = False,
            **configs: str | None) -> tuple[int, str | None]:
    """AlterConfigs of one resource."""
    said = raw.ask("AlterConfigs", version, validate_only=validate_only, resources=[
        {"resource_type": kind, "resource_name": name, "configs": [
            {"name": key.replace("_", "."), "value": value} for key, value in configs.items()]}]).responses[0]
    return said.error_code, said.error_message


def described(raw: Connection, kind: int, name: str) -> dict[str, Any]:
    """{key: (value, source, [(synonym, value, source)])} of everything that is not a default."""
    got = raw.ask("DescribeConfigs", 4, include_synonyms=True, include_documentation=False, resources=[
        {"resource_type": kind, "resource_name": name, "configuration_keys": None}]).results[0]
    assert got.error_code == 0, got
    return {c.name: (c.value, c.config_source, [(s.name, s.value, s.source) for s in c.synonyms])
            for c in got.configs if c.config_source != 5}


def own_of(raw: Connection, topic: str) -> dict[str, str]:
    """What is set on the topic itself."""
    return {key: value for key, (value, source, _) in described(raw, TOPIC, topic).items() if source == 1}


# ---- Configs of topics


@pytest.mark.parametrize("version", range(2))
def test_set_and_delete(raw: Connection, topic: str, version: int) -> None:
    assert alter(raw, TOPIC, topic, ("retention.ms", SET, "5000"), ("segment.ms", SET, "6000"), version=version) == (0, None)
    brokers.wait_until(lambda: own_of(raw, topic) == {"retention.ms": "5000", "segment.ms": "6000"}, "the change")
    assert alter(raw, TOPIC, topic, ("retention.ms", DELETE, None), version=version) == (0, None)
    brokers.wait_until(lambda: own_of(raw, topic) == {"segment.ms": "6000"}, "the change")


def test_append_and_subtract(raw: Connection, topic: str) -> None:
    for operation, value, becomes in [(APPEND, "compact", "delete,compact"), (APPEND, "compact", "delete,compact"),
                                      (SUBTRACT, "delete", "compact"), (SUBTRACT, "compact", "")]:
        assert alter(raw, TOPIC, topic, ("cleanup.policy", operation, value)) == (0, None)
        brokers.wait_until(lambda: own_of(raw, topic) == {"cleanup.policy": becomes}, becomes)


@pytest.mark.parametrize("version", range(3))
def test_replace(raw: Connection, topic: str, version: int) -> None:
    assert replace(raw, TOPIC, topic, version, retention_ms="5000", segment_ms="6000") == (0, None)
    assert replace(raw, TOPIC, topic, version, retention_ms="7000") == (0, None)
    brokers.wait_until(lambda: own_of(raw, topic) == {"retention.ms": "7000"}, "the change")
    assert replace(raw, TOPIC, topic, version) == (0, None)
    brokers.wait_until(lambda: own_of(raw, topic) == {}, "the change")


def test_only_validated(raw: Connection, topic: str) -> None:
    assert alter(raw, TOPIC, topic, ("retention.ms", SET, "5000"), validate_only=True) == (0, None)
    assert replace(raw, TOPIC, topic, validate_only=True, retention_ms="5000") == (0, None)
    assert alter(raw, TOPIC, topic, ("retention.ms", SET, "x"), validate_only=True)[0] == 40
    assert own_of(raw, topic) == {}


# What is said of it begins as Kafka's own sentence.
REFUSED = {
    "no number": (("retention.ms", SET, "abc"), 40, "Invalid value abc for configuration retention.ms: "),
    "too small": (("segment.bytes", SET, "5"), 40, "Invalid value 5 for configuration segment.bytes: "),
    "unknown policy": (("cleanup.policy", SET, "shred"), 40, "Invalid value shred for configuration cleanup.policy: "),
    "a blank that is none": (("retention.ms", SET, "\u00a05"), 40, "Invalid value \u00a05 for configuration retention.ms: "),
    "unknown key": (("retention.sec", SET, "5"), 40, "Unknown topic config name: retention.sec"),
    "no value": (("retention.ms", SET, None), 42, "Null value not supported for : retention.ms"),
    "no list": (("retention.ms", APPEND, "5"), 40, "Can't APPEND to key retention.ms because its type is not LIST."),
    "conflict": (("min.compaction.lag.ms", SET, "9"), 40,
                 "conflict topic config setting min.compaction.lag.ms (9) > max.compaction.lag.ms (8)"),
    "tiered": (("remote.storage.enable", SET, "true"), 40, "Tiered Storage functionality is disabled in the broker."),
}


@pytest.mark.parametrize("what", REFUSED)
def test_refused_as_a_whole(raw: Connection, name: str, what: str) -> None:
    raw.create(name, max_compaction_lag_ms=8)
    bad, code, why = REFUSED[what]
    said = alter(raw, TOPIC, name, ("segment.ms", SET, "6000"), bad)
    assert said[0] == code and (said[1] or "").startswith(why), said
    assert own_of(raw, name) == {"max.compaction.lag.ms": "8"}


def test_refused_resources(raw: Connection, topic: str) -> None:
    change = ("retention.ms", SET, "5")
    assert alter(raw, TOPIC, "no-such-topic", change) == (3, "The topic 'no-such-topic' does not exist.")
    assert alter(raw, TOPIC, "a b", change)[0] == 17
    assert alter(raw, TOPIC, "", change) == (42, "Default topic resources are not allowed.")
    assert alter(raw, TOPIC, topic, change, change) == (42, "Error due to duplicate config keys")
    assert alter(raw, TOPIC, topic, ("retention.ms", 9, "5"))[0] in answers("an unknown operation on a config")
    for kind in (0, 1, 3, 99):
        assert alter(raw, kind, topic, change) == replace(raw, kind, topic, retention_ms="5") == (42, f"Unknown resource type {kind}")
    both = raw.ask("IncrementalAlterConfigs", 1, validate_only=False, resources=[
        {"resource_type": TOPIC, "resource_name": topic, "configs": []}] * 2).responses
    assert [(r.error_code, r.error_message) for r in both] == [(42, "Each resource must appear at most once.")] * 2


# ---- What they mean holds at once


def test_a_size_holds_for_the_next_record(raw: Connection, topic: str) -> None:
    large = [b"x" * 1000]
    assert raw.produce(topic, large).error_code == 0
    assert alter(raw, TOPIC, topic, ("max.message.bytes", SET, "500"))[0] == 0
    brokers.wait_until(lambda: raw.produce(topic, large).error_code == 10, "the new limit")
    assert alter(raw, TOPIC, topic, ("max.message.bytes", DELETE, None))[0] == 0
    brokers.wait_until(lambda: raw.produce(topic, large).error_code == 0, "the old limit")


def test_the_brokers_time_counts_from_now_on(raw: Connection, topic: str) -> None:
    old = batch([Record(b"v", timestamp=1_000_000)])
    assert raw.produce(topic, old).log_append_time_ms == -1
    assert alter(raw, TOPIC, topic, ("message.timestamp.type", SET, "LogAppendTime"))[0] == 0
    before = now_ms()
    brokers.wait_until(lambda: raw.produce(topic, old).log_append_time_ms >= before, "the broker's time")
    first, *_, last = batches(raw.fetch(topic).records)
    assert first.attributes & LOG_APPEND_TIME == 0 and last.attributes & LOG_APPEND_TIME


def test_a_shorter_retention_empties_the_topic(own: Nodes) -> None:
    # Kafka looks every five minutes, ours at once, too
    broker = own(settings={"log.retention.check.interval.ms": "500"} if brokers.APACHE else {}).start()
    with Connection(broker.address) as raw:
        raw.create("t")
        for _ in range(3):
            raw.produce("t", batch([Record(b"v", timestamp=now_ms() - 60_000)]))
        arrived = now_ms()
        brokers.wait_until(lambda: arrived + 1000 < now_ms(), "the records to be a second old")
        assert alter(raw, TOPIC, "t", ("retention.ms", SET, "1000"))[0] == 0
        brokers.wait_until(lambda: raw.list_offset("t", -2).offset == 3, "the records to go")
        assert raw.produce("t", [b"next"]).base_offset == 3
        # and it is remembered
        broker.stop()
        broker.start()
    with Connection(broker.address) as raw:
        assert described(raw, TOPIC, "t")["retention.ms"][:2] == ("1000", 1)


def test_a_topic_is_compacted_from_now_on(own: Nodes) -> None:
    with Connection(own(settings={"log.cleaner.backoff.ms": "100"}).start().address) as raw:
        raw.create("t", internal_segment_bytes=200)
        for i in range(20):
            assert raw.produce("t", batch([Record(b"%d" % i, b"key")])).error_code == 0
        assert len(records_of(stored(raw, "t"))) == 20
        assert alter(raw, TOPIC, "t", ("cleanup.policy", SET, "compact"), ("min.cleanable.dirty.ratio", SET, "0.01"))[0] == 0
        brokers.wait_until(lambda: len(records_of(stored(raw, "t"))) < 20, "older values to go")
        assert records_of(stored(raw, "t"))[-1][1] == b"19"


# ---- Brokers, groups, client metrics


def test_configs_of_brokers(own: Nodes) -> None:
    with Connection(own().start().address) as raw:
        raw.create("t")
        assert alter(raw, BROKER, "", ("log.retention.ms", SET, "5000"), ("message.max.bytes", SET, "500")) == (0, None)
        assert alter(raw, BROKER, "1", ("log.retention.ms", SET, "6000")) == (0, None)
        brokers.wait_until(lambda: raw.produce("t", [b"x" * 1000]).error_code == 10, "the new limit of all topics")
        chain = [("log.retention.ms", "6000", 2), ("log.retention.ms", "5000", 3), ("log.retention.hours", "168", 5)]
        brokers.wait_until(lambda: described(raw, BROKER, "1")["log.retention.ms"] == ("6000", 2, chain), "the change")
        assert described(raw, TOPIC, "t")["retention.ms"] == ("6000", 2, chain)
        assert described(raw, BROKER, "")["log.retention.ms"] == ("5000", 3, [("log.retention.ms", "5000", 3)])
        assert alter(raw, BROKER, "1", ("log.retention.ms", DELETE, None))[0] == 0
        brokers.wait_until(lambda: described(raw, TOPIC, "t")["retention.ms"] == ("5000", 3, chain[1:]), "the change")


def test_configs_of_brokers_are_those_of_their_topics_at_once(own: Nodes) -> None:
    with Connection(own().start().address) as raw:
        raw.create("t")
        assert raw.produce("t", [b"x" * 1000]).log_append_time_ms == -1
        assert alter(raw, BROKER, "", ("compression.type", SET, "zstd"), ("log.message.timestamp.type", SET, "LogAppendTime")) == (0, None)
        brokers.wait_until(lambda: raw.produce("t", [b"x" * 1000]).log_append_time_ms > 0, "the broker's time")
        found = stored(raw, "t")
        assert codecs_of(found[:1]) == set() and codecs_of(found[-1:]) == {"zstd"}


REFUSED_OF_BROKERS = {
    "read only": ("", ("num.partitions", SET, "3"), 42, "Cannot update these configs dynamically: [num.partitions]"),
    "another broker": ("2", ("log.retention.ms", SET, "3"), 42, "Unexpected broker id, expected 1, but received 2"),
    "no number": ("x", ("log.retention.ms", SET, "3"), 42, "Node id must be an integer, but it is: x"),
    "a bad value": ("1", ("log.retention.ms", SET, "x"), 42, "Invalid value x for configuration log.retention.ms: "),
    "min.insync.replicas of one": ("1", ("min.insync.replicas", SET, "1"), 40,
                                   "Broker-level min.insync.replicas cannot be altered while ELR is enabled."),
    "min.insync.replicas of none": ("", ("min.insync.replicas", DELETE, None), 40,
                                    "Cluster-level min.insync.replicas cannot be removed while ELR is enabled."),
    "listeners of all": ("", ("listeners", SET, "PLAINTEXT://:1"), 42,
                         "Cannot update these configs at default cluster level, broker id must be specified: [listeners]"),
    "no listener": ("1", ("ssl.keystore.location", SET, "/x"), 42,
                    "These security configs can be dynamically updated only per-listener using the listener prefix: "),
}


@pytest.mark.parametrize("what", REFUSED_OF_BROKERS)
def test_refused_configs_of_brokers(raw: Connection, what: str) -> None:
    name, change, code, why = REFUSED_OF_BROKERS[what]
    said = alter(raw, BROKER, name, change)
    assert said[0] == code and (said[1] or "").startswith(why), said


def test_unknown_configs_of_brokers(raw: Connection) -> None:
    assert alter(raw, BROKER, "1", ("no.such.key", SET, "3"))[0] in answers("an unknown config of a broker")


def test_configs_of_groups(raw: Connection, name: str) -> None:
    session = "consumer.session.timeout.ms"
    assert alter(raw, GROUP, name, (session, SET, "50000")) == (0, None)
    brokers.wait_until(lambda: described(raw, GROUP, name) == {
        session: ("50000", 8, [(session, "50000", 8), (f"group.{session}", "45000", 5)])}, "the change")
    assert alter(raw, GROUP, name, (session, SET, "5")) == \
        (40, f"{session} must be greater than or equal to group.consumer.min.session.timeout.ms")
    assert alter(raw, GROUP, name, ("no.such.key", SET, "5"))[0] == 40
    assert alter(raw, GROUP, "", (session, SET, "50000")) == (42, "Default group resources are not allowed.")
    assert alter(raw, GROUP, name, (session, DELETE, None))[0] == 0
    brokers.wait_until(lambda: described(raw, GROUP, name) == {}, "the change")


def test_configs_of_client_metrics(raw: Connection, name: str) -> None:
    assert alter(raw, METRICS, name, ("interval.ms", SET, "5000"), ("match", SET, "client_id=app.*")) == (0, None)
    brokers.wait_until(lambda: described(raw, METRICS, name).get("interval.ms") ==
                       ("5000", 7, [("interval.ms", "5000", 7)]), "the change")
    assert alter(raw, METRICS, name, ("interval.ms", SET, "5"))[0] == 42
    assert alter(raw, METRICS, name, ("match", SET, "x=y"))[0] == 40
    assert alter(raw, METRICS, "", ("interval.ms", SET, "5000")) == (42, "Subscription name can't be empty")


# ---- More partitions


def add(raw: Connection, name: str, count: int, assignments: list[list[int]] | None = None, version: int = 3,
        validate_only: bool = False) -> tuple[int, str | None]:
    placed = None if assignments is None else [{"broker_ids": ids} for ids in assignments]
    said = raw.ask("CreatePartitions", version, timeout_ms=10_000, validate_only=validate_only, topics=[
        {"name": name, "count": count, "assignments": placed}]).results
    assert [r.name for r in said] == [name]
    return said[0].error_code, said[0].error_message


@pytest.mark.parametrize("version", range(4))
def test_more_partitions(raw: Connection, topic: str, version: int) -> None:
    raw.produce(topic, [b"first"])
    assert add(raw, topic, 3, version=version, validate_only=True) == (0, None)
    assert len(raw.topic(topic).partitions) == 1
    assert add(raw, topic, 3, version=version) == (0, None)
    raw.await_topic(topic, 3)
    assert add(raw, topic, 4, [[1]], version=version) == (0, None)
    raw.await_topic(topic, 4)
    assert raw.produce(topic, [b"last"], partition=3).base_offset == 0
    assert [r.value for r in raw.records(topic)] == [b"first"]


def test_refused_numbers_of_partitions(raw: Connection, name: str) -> None:
    raw.create(name, 2)
    refused: list[tuple[int, list[list[int]] | None, int, str | None]] = [
            (2, None, 37, "Topic already has 2 partition(s)."),
            (1, None, 37, f"The topic {name} currently has 2 partition(s); 1 would not be an increase."),
            (3, [[1], [1]], 39, "Attempted to add 1 additional partition(s), but only 2 assignment(s) were specified."),
            (3, [[7]], 39, None), (3, [[]], 39, None), (3, [[1, 1]], 39, None)]
    for count, assignments, code, why in refused:
        said = add(raw, name, count, assignments)
        assert said[0] == code and said[1] and why in (None, said[1]), said
    assert add(raw, "no-such-topic", 3)[0] == 3
    twice = raw.ask("CreatePartitions", 3, timeout_ms=10_000, validate_only=False, topics=[
        {"name": name, "count": count, "assignments": None} for count in (3, 4)]).results
    assert [(r.name, r.error_code, r.error_message) for r in twice] == [(name, 42, "Duplicate topic name.")]
    assert len(raw.topic(name).partitions) == 2


def test_partitions_of_internal_topics(own: Nodes) -> None:
    with Connection(own().start().address) as raw:
        raw.create("__consumer_offsets", 2)
        assert add(raw, "__consumer_offsets", 3)[0] in answers("more partitions for __consumer_offsets")


# ---- By other people's clients


def test_confluent_changes(broker: brokers.Broker, raw: Connection, topic: str) -> None:
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker.address})
    of = confluent_kafka.admin
    entry = of.ConfigEntry("retention.ms", "5000", incremental_operation=of.AlterConfigOpType.SET)
    [done] = admin.incremental_alter_configs([of.ConfigResource("topic", topic, incremental_configs=[entry])]).values()
    done.result(30)
    brokers.wait_until(lambda: own_of(raw, topic) == {"retention.ms": "5000"}, "the change")
    [done] = admin.alter_configs([of.ConfigResource("topic", topic, set_config={"segment.ms": "6000"})]).values()
    done.result(30)
    brokers.wait_until(lambda: own_of(raw, topic) == {"segment.ms": "6000"}, "the change")
    [done] = admin.create_partitions([of.NewPartitions(topic, 3)]).values()
    done.result(30)
    raw.await_topic(topic, 3)


def test_kafka_python_changes(broker: brokers.Broker, raw: Connection, topic: str) -> None:
    admin = kafka.admin.KafkaAdminClient(bootstrap_servers=broker.address)
    try:
        of = kafka.admin
        admin.alter_configs([of.ConfigResource(of.ConfigResourceType.TOPIC, topic, configs={"retention.ms": "5000"})])
        brokers.wait_until(lambda: own_of(raw, topic) == {"retention.ms": "5000"}, "the change")
        admin.create_partitions({topic: of.NewPartitions(3)})
        raw.await_topic(topic, 3)
    finally:
        admin.close()


def test_kafkajs_changes(broker: brokers.Broker, raw: Connection, topic: str) -> None:
    assert kafkajs(broker, "change", topic=topic, partitions=3) is True
    raw.await_topic(topic, 3)
    brokers.wait_until(lambda: own_of(raw, topic) == {"retention.ms": "5000"}, "the change")


@pytest.mark.ottla_only
def test_security_apis_respond_without_security_settings(broker: brokers.Broker) -> None:
    of = confluent_kafka.admin
    admin = of.AdminClient({"bootstrap.servers": broker.address})
    every = of.AclBindingFilter(of.ResourceType.ANY, "t", of.ResourcePatternType.ANY, "User:a", "*", of.AclOperation.ANY,
                                of.AclPermissionType.ANY)
    [deleted] = admin.delete_acls([every]).values()
    [user] = admin.alter_user_scram_credentials([of.UserScramCredentialDeletion("a", of.ScramMechanism.SCRAM_SHA_256)]).values()
    error = confluent_kafka.KafkaError
    for asked, code in ((deleted, error.SECURITY_DISABLED), (user, error.RESOURCE_NOT_FOUND)):
        with pytest.raises(confluent_kafka.KafkaException) as refused:
            asked.result(30)
        assert refused.value.args[0].code() == code


def test_kafka_python_moves(broker: brokers.Broker, topic: str) -> None:
    admin = kafka.admin.KafkaAdminClient(bootstrap_servers=broker.address)
    try:
        assert not admin.list_partition_reassignments()
        for path, error in ((broker.data, kafka.errors.NoError), ("/elsewhere", kafka.errors.LogDirNotFoundError)):
            assert list(admin.alter_replica_log_dirs({(topic, 0, 1): str(path)}).values()) == [error]
    finally:
        admin.close()


def test_a_producer_and_a_consumer_see_new_partitions(broker: brokers.Broker, raw: Connection, topic: str) -> None:
    """Those that are there already: their next metadata tells them."""
    options = {"bootstrap.servers": broker.address, "topic.metadata.refresh.interval.ms": 100}
    producer = confluent_kafka.Producer(options)
    consumer = confluent_kafka.Consumer({**options, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    producer.produce(topic, b"before", partition=0)
    assert producer.flush(30) == 0
    found: list[confluent_kafka.Message] = []

    def read(count: int) -> bool:
        found.extend(m for m in consumer.consume(10, 0.1) if not m.error())
        return len(found) == count

    brokers.wait_until(lambda: read(1), "the first record")
    assert add(raw, topic, 2) == (0, None)

    def sent() -> bool:
        try:
            producer.produce(topic, b"after", partition=1)
        except confluent_kafka.KafkaException:
            return False
        return producer.flush(30) == 0

    brokers.wait_until(sent, "the producer to know the new partition", pause=0.1)
    brokers.wait_until(lambda: read(2), "the record of the new partition")
    assert [(m.partition(), m.value()) for m in found] == [(0, b"before"), (1, b"after")]
    consumer.close()
