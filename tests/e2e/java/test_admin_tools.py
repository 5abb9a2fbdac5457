"""Apache Kafka's own tools for administrators, unmodified, on the running broker: what they change, and what they say of what is not served."""

import json
import re

import pytest

import brokers
from clients import Tools
from raw_members import RawMember
from wire import Connection


SETTINGS = {"group.streams.initial.rebalance.delay.ms": "0"}
CONFIGS = "kafka.admin.ConfigCommand"


def changed(tools: Tools, at: list[str], entity: str, name: str | None, *what: str) -> str:
    """kafka-configs --alter of one entity."""
    which = ["--entity-default"] if name is None else ["--entity-name", name]
    return tools(CONFIGS, *at, "--alter", "--entity-type", entity, *which, *what)


def described(tools: Tools, at: list[str], entity: str, name: str | None) -> dict[str, str]:
    """{key: value} of what kafka-configs shows as set there."""
    which = ["--entity-default"] if name is None else ["--entity-name", name]
    said = tools(CONFIGS, *at, "--describe", "--entity-type", entity, *which)
    return dict(re.findall(r"^\s+(\S+?)=(.*?) sensitive=", said, re.M))


@pytest.mark.ottla_only
def test_configs_of_broker_loggers(tools: Tools, at: list[str]) -> None:
    assert described(tools, at, "broker-loggers", "1") == {"root": "WARN", "audit": "INFO"}
    changed(tools, at, "broker-loggers", "1", "--add-config", "root=FATAL", "--delete-config", "audit")
    assert described(tools, at, "broker-loggers", "1") == {"root": "FATAL", "audit": "FATAL"}
    changed(tools, at, "broker-loggers", "1", "--add-config", "root=WARN,audit=INFO")


def test_configs_of_topics(tools: Tools, at: list[str], topic: str) -> None:
    said = changed(tools, at, "topics", topic, "--add-config", "retention.ms=5000,cleanup.policy=[compact,delete]")
    assert f"Completed updating config for topic {topic}." in said
    assert described(tools, at, "topics", topic) == {"retention.ms": "5000", "cleanup.policy": "compact,delete"}
    assert "retention.ms=5000" in tools("TopicCommand", *at, "--describe", "--topic", topic)
    changed(tools, at, "topics", topic, "--delete-config", "retention.ms")
    assert described(tools, at, "topics", topic) == {"cleanup.policy": "compact,delete"}
    refused = tools(CONFIGS, *at, "--alter", "--entity-type", "topics", "--entity-name", topic, "--add-config", "retention.ms=x", ok=False)
    assert refused["exit"] == 1 and "Invalid value x for configuration retention.ms" in refused["out"] + refused["err"]


def test_configs_of_brokers(tools: Tools, at: list[str]) -> None:
    changed(tools, at, "brokers", None, "--add-config", "log.retention.ms=86400000")
    changed(tools, at, "brokers", "1", "--add-config", "log.cleaner.backoff.ms=14000")
    assert described(tools, at, "brokers", None)["log.retention.ms"] == "86400000"
    assert described(tools, at, "brokers", "1")["log.cleaner.backoff.ms"] == "14000"
    changed(tools, at, "brokers", None, "--delete-config", "log.retention.ms")
    changed(tools, at, "brokers", "1", "--delete-config", "log.cleaner.backoff.ms")
    assert "log.cleaner.backoff.ms" not in described(tools, at, "brokers", "1")


def test_configs_of_groups_and_client_metrics(tools: Tools, at: list[str], name: str) -> None:
    changed(tools, at, "groups", name, "--add-config", "consumer.session.timeout.ms=50000")
    assert described(tools, at, "groups", name)["consumer.session.timeout.ms"] == "50000"
    tools("ClientMetricsCommand", *at, "--alter", "--name", name, "--metrics", "org.apache.kafka.producer.", "--interval", 5000)
    assert name in tools("ClientMetricsCommand", *at, "--list").split()
    assert "interval.ms=5000" in tools("ClientMetricsCommand", *at, "--describe", "--name", name)
    tools("ClientMetricsCommand", *at, "--delete", "--name", name)
    assert name not in tools("ClientMetricsCommand", *at, "--list").split()


def test_more_partitions(tools: Tools, at: list[str], topic: str) -> None:
    tools("TopicCommand", *at, "--alter", "--topic", topic, "--partitions", 3)
    said = tools("TopicCommand", *at, "--describe", "--topic", topic)
    assert "PartitionCount: 3" in said and len(re.findall(r"Leader: 1\s+Replicas: 1\s+Isr: 1", said)) == 3
    fewer = tools("TopicCommand", *at, "--alter", "--topic", topic, "--partitions", 2, ok=False)
    assert fewer["exit"] == 1 and "would not be an increase" in fewer["out"] + fewer["err"]


def test_log_dirs(tools: Tools, broker: brokers.Broker, at: list[str], raw: Connection, topic: str) -> None:
    raw.produce(topic, [b"x" * 1000])
    said = tools("LogDirsCommand", *at, "--describe", "--topic-list", topic)
    [node] = json.loads(said.splitlines()[-1])["brokers"]
    [place] = node["logDirs"]
    assert (node["broker"], place["logDir"], place["error"]) == (1, str(broker.data), None)
    [partition] = place["partitions"]
    assert partition["partition"] == f"{topic}-0" and partition["size"] > 1000 and partition["offsetLag"] == 0


def test_features(tools: Tools, at: list[str]) -> None:
    said = tools("FeatureCommand", *at, "describe")
    levels = dict(re.findall(r"^Feature: (\S+)\s.*FinalizedVersionLevel: (\S+)", said, re.M))
    assert levels["eligible.leader.replicas.version"] == "1" and levels["metadata.version"]
    assert [levels[f"{kind}.version"] for kind in ("group", "share", "streams")] == ["1", "1", "1"]
    for way, level in (("downgrade", 0), ("upgrade", 1)):
        feature = f"eligible.leader.replicas.version={level}"
        assert f"was {way}d to {level}." in tools("FeatureCommand", *at, way, "--feature", feature)
    refused = tools("FeatureCommand", *at, "upgrade", "--feature", "eligible.leader.replicas.version=9", ok=False)
    assert refused["exit"] == 1 and "only supports versions 0-1" in refused["out"] + refused["err"]


def test_elections(tools: Tools, at: list[str], topic: str) -> None:
    every = tools("LeaderElectionCommand", *at, "--election-type", "preferred", "--all-topic-partitions")
    assert every.strip() == "", "every leader is the preferred one"
    one = [*at, "--topic", topic, "--partition", 0]
    for election in ("preferred", "unclean"):
        said = tools("LeaderElectionCommand", *one, "--election-type", election)
        assert f"Valid replica already elected for partitions {topic}-0" in said


# As Apache Kafka has it without an authorizer.
ACLS = {
    "listed": ["--list"],
    "added": ["--add", "--allow-principal", "User:a", "--operation", "read", "--topic", "t"],
    "removed": ["--remove", "--force", "--topic", "t"],
}


@pytest.mark.parametrize("what", ACLS)
def test_acls_are_switched_off(tools: Tools, at: list[str], what: str) -> None:
    said = tools("AclCommand", *at, *ACLS[what], ok=False, seconds=30)
    assert "SecurityDisabledException: No Authorizer is configured" in said["out"] + said["err"]


def test_console_consumer_uses_the_consumer_protocol(tools: Tools, at: list[str], raw: Connection, topic: str) -> None:
    assert raw.produce(topic, [b"one", b"two"]).error_code == 0
    consumed = tools("consumer.ConsoleConsumer", *at, "--topic", topic, "--group", topic, "--from-beginning", "--max-messages", 2,
                     "--command-property", "group.protocol=consumer")
    assert consumed.split() == ["one", "two"]
    state = tools("consumer.group.ConsumerGroupCommand", *at, "--describe", "--group", topic, "--state")
    assert state.split()[-3:] == ["uniform", "Empty", "0"], state


def test_streams_group_is_described(tools: Tools, at: list[str], raw: Connection, topic: str) -> None:
    RawMember("Streams", topic, topic).join(raw)
    state = tools("streams.StreamsGroupCommand", *at, "--describe", "--group", topic, "--state")
    assert state.split()[-2:] == ["Stable", "1"], state
