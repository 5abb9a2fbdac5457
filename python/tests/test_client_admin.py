"""The admin operations that the scenario table does not cover, with their typed results."""

import re

import pytest

import ottla
from ottla import _ottla, _runtime

T0 = ("t", 0)


def test_both_classes_have_every_operation_of_the_native_client() -> None:
    with pytest.raises(ottla.KafkaError, match="use one of") as raised:
        _ottla.Admin(_runtime.current(), ([("bootstrap.servers", "127.0.0.1:1")], None)).run("unknown", "{}")
    names = set(re.findall(r"\w+", str(raised.value).split("use one of")[1]))
    for admin in ottla.Admin, ottla.aio.Admin:
        assert {name for name in vars(admin) if not name.startswith("_")} == {*names, "close"}


@pytest.mark.kafka(topics={"t": {"settings": {"retention.ms": -1}}})
def test_configs_and_offsets(kafka: ottla.Broker) -> None:
    kafka.produce("t", "a", timestamp=1000)
    kafka.produce("t", "b", timestamp=2000)
    with ottla.Admin(kafka) as admin:
        for value, source in (1234567, "topic"), (None, "default"):
            admin.alter_configs({"max.message.bytes": value}, topic="t")
            assert [it.source for it in admin.describe_configs(topic="t") if it.name == "max.message.bytes"] == [source]
        assert admin.describe_configs(broker=admin.describe_cluster().brokers[0].id)
        assert {it.source for it in admin.describe_configs(cluster=True)} <= {"cluster"}
        assert admin.list_offsets("t", ottla.Timestamp(1500)) == [("t", 0, 1)]
        with pytest.raises(TypeError, match="name one resource"):
            admin.describe_configs()
        with pytest.raises(ValueError, match="at must be 'earliest'"):
            admin.list_offsets("t", 3)


@pytest.mark.kafka(topics=["t"])
def test_groups(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka) as admin:
        with ottla.Consumer(kafka, group="g", topics=["t"], group_instance_id="one") as consumer:
            consumer.ready()
            (member,) = admin.describe_group("g").members
        assert (member.instance_id, member.partitions[0].topic) == ("one", "t")
        admin.remove_member("g", "one")
        admin.delete_group("g")
        assert admin.list_groups() == []


@pytest.mark.kafka(topics=["t"])
def test_transactions(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka) as admin, ottla.Producer(kafka, transactional_id="x") as producer:
        transaction = producer.transaction().begin()
        producer.send("t", "v").result()
        assert [(it.transactional_id, it.state) for it in admin.list_transactions() if it.transactional_id == "x"] == [("x", "Ongoing")]
        assert admin.describe_transaction("x").partitions == [T0]
        (it,) = admin.describe_producers(T0)
        assert it.transaction_start_offset == 0
        admin.abort_transaction(T0, producer_id=it.producer_id, producer_epoch=it.producer_epoch, coordinator_epoch=it.coordinator_epoch)
        assert admin.describe_producers(T0)[0].transaction_start_offset is None
        admin.fence_producer("x")
        with pytest.raises(ottla.KafkaError) as raised:
            transaction.commit()
        assert raised.value.recovery == "fatal"


@pytest.mark.kafka(nodes=3)
def test_reassignment_and_election(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka) as admin:
        a, b, c = (it.id for it in admin.describe_cluster().brokers)
        admin.create_topic("t", assignment=[[a, b]])
        assert admin.describe_topic("t").partitions[0][:3] == (0, a, [a, b])
        admin.reassign_partition(T0, [b, a])
        assert admin.elect_leaders([T0]) == [T0]
        with pytest.raises(ottla.KafkaError) as raised:
            admin.reassign_partition(T0, None)
        assert raised.value.code == "NO_REASSIGNMENT_IN_PROGRESS"
