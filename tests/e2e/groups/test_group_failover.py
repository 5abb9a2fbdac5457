"""Unmodified clients in consumer groups (KIP-848) and share groups (KIP-932), while coordinators die.

With OTTLA_TEST_BROKER=apache, the same tests run against three nodes of Apache Kafka.
"""

import base64
import collections
import re
import urllib.request

import brokers
import confluent_kafka
import launcher
import pytest
from brokers import wait_until
from confluent_kafka import admin
from group_clients import Confluent, ConfluentShare, Verifiable, VerifiableShare
from groups import SECONDS, await_owners, await_records
from wire import Connection

TOPIC, GROUP, PARTITIONS, RECORDS = "orders", "workers", 6, 20
SETTINGS = {
    "group.initial.rebalance.delay.ms": "0",
    **{f"group.{kind}.{bound}heartbeat.interval.ms": "200" for kind in ("consumer", "share") for bound in ("", "min.")},
    **{f"{topic}.{name}": value
       for topic in ("offsets.topic", "share.coordinator.state.topic")
       for name, value in (("num.partitions", "1"), ("replication.factor", "3"))}}


class Cluster(launcher.Cluster):
    written = 0

    def write(self):
        """Adds records to every partition, and returns their partitions and offsets."""
        producer = confluent_kafka.Producer({**self.servers, "enable.idempotence": True})
        places = [(p, offset) for p in range(PARTITIONS) for offset in range(self.written, self.written + RECORDS)]
        errors = []
        for partition, offset in places:
            producer.produce(TOPIC, f"{partition}:{offset}", partition=partition, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(SECONDS) == 0 and not any(errors), errors
        self.written += RECORDS
        return set(places)

    def coordinator(self, key_type=launcher.GROUP, key=GROUP):
        """The running node that coordinates `key`."""
        def running():
            node = self.nodes.get(self.coordinators(key_type, [key]).get(key))
            return node and node.alive() and node

        return wait_until(running, f"a coordinator of {key}", SECONDS, pause=0.05)

    def ask_about_group(self, api, version, **fields):
        with Connection(self.coordinator().address) as raw:
            return raw.ask(api, version, **fields).groups[0]

    def await_group(self, api, version, is_expected, what, **fields):
        def described():
            group = self.ask_about_group(api, version, **fields)
            return group.error_code == 0 and is_expected(group) and group

        return wait_until(described, what, SECONDS, pause=0.05)

    def await_members(self, api, count):
        """Waits until the group is stable, and returns the epoch of each member."""
        group = self.await_group(
            api, 1, lambda it: it.group_state == "Stable" and len(it.members) == count and all(
                member.assignment.topic_partitions and member.member_epoch == it.group_epoch for member in it.members),
            f"{count} members", group_ids=[GROUP], include_authorized_operations=False)
        return {member.member_id: member.member_epoch for member in group.members}

    def await_commits(self):
        self.await_group(
            "OffsetFetch", 8, lambda it: [p.committed_offset for t in it.topics for p in t.partitions] == [self.written] * PARTITIONS,
            "all records to be committed", groups=[{"group_id": GROUP, "topics": None}], require_stable=False)

    def await_no_lag(self):
        self.await_group(
            "DescribeShareGroupOffsets", 1, lambda it: [p.lag for t in it.topics for p in t.partitions] == [0] * PARTITIONS,
            "all records to be acknowledged", groups=[{"group_id": GROUP, "topics": None}])

    def metrics(self, name):
        """The lines of one metric, from all running nodes."""
        pages = [re.search(r"^metrics on (\S+)$", node.stdout(), re.M)[1] for node in self.nodes.values() if node.alive()]
        texts = [urllib.request.urlopen(page, timeout=SECONDS).read().decode() for page in pages]
        return sorted(line.removeprefix(name) for text in texts for line in text.splitlines() if line.startswith(name + "{"))

    def restart(self, node):
        node.start()
        wait_until(self.fully_replicated, "all replicas to be in sync", SECONDS, pause=0.05)


@pytest.fixture
def cluster(tmp_path):
    nodes = Cluster.static(tmp_path, kind=brokers.Apache if brokers.APACHE else brokers.Ottla, settings=SETTINGS)
    for node in nodes.nodes.values():
        node.arguments += ["--metrics", "127.0.0.1:0"]
    try:
        nodes.start()
        nodes.create_topic(TOPIC, PARTITIONS, 3)
        wait_until(nodes.fully_replicated, "the topic", SECONDS, pause=0.05)
        yield nodes
        nodes.stop()
    finally:
        nodes.kill()


@pytest.fixture
def member(cluster, tmp_path):
    made = []

    def make(kind, **options):
        made.append(kind(tmp_path, f"member-{len(made)}", cluster.address, TOPIC, GROUP, **options))
        return made[-1]

    yield make
    for one in made:
        one.kill()


def deliveries(members):
    return collections.Counter((partition, offset) for one in members for partition, offset, _ in one.records)


def test_a_consumer_group_migrates_and_survives_its_coordinator(cluster, member):
    classic = member(Confluent, strategy="cooperative-sticky", session_ms=45_000, beat_ms=200)
    await_owners([classic], PARTITIONS, "a classic group")
    members = [classic, member(Verifiable, group_protocol="consumer"), member(Confluent, group_protocol="consumer")]
    epochs = cluster.await_members("ConsumerGroupDescribe", 3)
    await_owners(members, PARTITIONS, "after the upgrade")
    await_records(members, cluster.write(), "before the failover")
    cluster.await_commits()

    cluster.coordinator().kill()
    await_records(members, cluster.write(), "after the failover")
    cluster.await_commits()
    assert cluster.await_members("ConsumerGroupDescribe", 3) == epochs, "the failover caused a rebalance"

    for one in members[1:]:
        one.leave()
    await_owners([classic], PARTITIONS, "after the downgrade")
    await_records([classic], cluster.write(), "after the downgrade")
    cluster.await_group("DescribeGroups", 5, lambda it: it.group_state == "Stable" and len(it.members) == 1,
                        "a classic group", groups=[GROUP], include_authorized_operations=False)
    assert set(deliveries(members).values()) == {1}


def test_a_share_group_survives_both_of_its_coordinators(cluster, member):
    client = admin.AdminClient(cluster.servers)
    earliest = admin.ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=admin.AlterConfigOpType.SET)
    for change in client.incremental_alter_configs([admin.ConfigResource("group", GROUP, incremental_configs=[earliest])]).values():
        change.result(SECONDS)
    with Connection(cluster.nodes[1].address) as raw:
        topic_id = base64.urlsafe_b64encode(raw.topic(TOPIC).topic_id.bytes).decode().rstrip("=")
    members = [member(VerifiableShare), member(ConfluentShare)]
    cluster.await_members("ShareGroupDescribe", 2)
    await_records(members, cluster.write(), "before the failover")
    assert all(one.records for one in members)

    for key_type, key in ((launcher.GROUP, GROUP), (launcher.SHARE, f"{GROUP}:{topic_id}:0")):
        cluster.await_no_lag()
        acknowledged = deliveries(members)
        killed = cluster.coordinator(key_type, key).kill()
        await_records(members, cluster.write(), "after the failover")
        cluster.await_no_lag()
        delivered = deliveries(members)
        assert {place: delivered[place] for place in acknowledged} == acknowledged, "an acknowledged record was delivered again"
        cluster.restart(killed)

    for one in members:
        one.leave()
    cluster.write()
    if not brokers.APACHE:
        lags = [f'{{group="{GROUP}",topic="{TOPIC}",partition="{index}"}} {RECORDS}' for index in range(PARTITIONS)]
        wait_until(lambda: cluster.metrics("ottla_sharegroup_lag") == lags, "the lag in the metrics", SECONDS, pause=0.05)
        cluster.await_group("ShareGroupDescribe", 1, lambda it: not it.members, "an empty group",
                            group_ids=[GROUP], include_authorized_operations=False)
        assert cluster.metrics("ottla_group_state") == [f'{{consumergroup="{GROUP}",type="share",state="Empty"}} 1']
