"""Requests of every client API, for the comparison of authorization errors with Apache Kafka.

The user's ACLs name the prefix "app-". Most requests name four resources: an existing and a missing
one with that prefix, and two such without it. A request that is allowed changes only what
`Fixtures.restore` puts back, or fails for a reason that is checked after authorization.
"""

import uuid
from collections.abc import Iterator
from typing import Any

from brokers import wait_until
from logins import SCRAM_256
from raw_members import KINDS, RawMember, subscription
from secured import Acl, Operation, Resource, scram_upsertion
from wire import TRANSACTIONAL, Connection, batch

PREFIX = "app-"
TOPICS = ("app-topic", "app-no-topic", "other-topic", "other-no-topic")
GROUPS = ("app-group", "app-no-group", "other-group", "other-no-group")
TRANSACTIONS = ("app-txn", "app-no-txn", "other-txn", "other-no-txn")
# Requests delete these.
SPARE_TOPICS, SPARE_GROUP = ("app-spare", "app-spare-by-id"), "app-spare-group"
# A share group without members. Requests alter and delete its offsets.
IDLE_SHARE_GROUP = "app-idle-share-group"
UNKNOWN_PRODUCER = {"producer_id": 987_654, "producer_epoch": 0}
TOPIC_CONFIG, BROKER_CONFIG, CLIENT_METRICS_CONFIG, GROUP_CONFIG = 2, 4, 16, 32
UNUSED_ACL = Acl("User:nobody", Operation.READ, Resource.TOPIC, "unused")

# A request is its API, a label, and its fields for all versions.
Request = tuple[str, str, dict[str, Any]]


class Fixtures:
    """The resources that exist on one broker."""

    def __init__(self, admin: Connection) -> None:
        self.admin = admin
        self.ids = {name: admin.create(name) if "-no-" not in name else uuid.uuid5(uuid.NAMESPACE_DNS, name) for name in TOPICS}
        for key_type in (0, 1):
            wait_until(lambda: admin.ask("FindCoordinator", 3, key="any", key_type=key_type).error_code == 0, "a coordinator")
        for name in GROUPS[::2]:
            self.commit(name)
        for name in TRANSACTIONS[::2]:
            wait_until(lambda: admin.ask("InitProducerId", 4, transactional_id=name, transaction_timeout_ms=60_000).error_code == 0, name)
        admin.ask("CreateDelegationToken", 3, owner_principal_type="User", owner_principal_name="bob", renewers=[], max_lifetime_ms=-1)
        admin.ask("IncrementalAlterConfigs", 1, validate_only=False, resources=[{
            "resource_type": CLIENT_METRICS_CONFIG, "resource_name": "app-metrics",
            "configs": [{"name": "interval.ms", "config_operation": 0, "value": "60000"}]}])
        self.members = {kind: RawMember(kind, f"app-{kind}", TOPICS[0]).join(admin) for kind in KINDS}
        self.restore([*SPARE_TOPICS])

    def commit(self, group: str) -> None:
        def committed() -> bool:
            topics = [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]} for name in TOPICS[::2]]
            response = self.admin.ask("OffsetCommit", 8, group_id=group, generation_id_or_member_epoch=-1, topics=topics)
            return not any(topic.partitions[0].error_code for topic in response.topics)
        wait_until(committed, f"a commit of {group}")

    def restore(self, deleted_topics: list[str]) -> None:
        for name in deleted_topics:
            self.ids[name] = self.admin.create(name)
        self.commit(SPARE_GROUP)
        offsets = [{"topic_name": name, "partitions": [{"partition_index": 0, "start_offset": 0}]} for name in TOPICS[::2]]
        assert self.admin.ask("AlterShareGroupOffsets", 0, group_id=IDLE_SHARE_GROUP, topics=offsets).error_code == 0

    def topics(self, name_field: str, with_id: bool = False, **fields: Any) -> list[dict[str, Any]]:
        return [{name_field: name, **({"topic_id": self.ids[name]} if with_id else {}), **fields} for name in TOPICS]

    def requests(self, unique: int) -> Iterator[Request]:
        """`unique` goes into the names of resources that a request may create."""
        for part in (self.records(), self.topic_administration(unique), self.groups(), self.newer_groups(), self.share_groups(),
                     self.transactions(), self.configs(), self.cluster(), self.security()):
            yield from part

    def records(self) -> Iterator[Request]:
        produce = {"acks": 1, "timeout_ms": 10_000, "transactional_id": None}
        yield "Produce", "", {**produce, "topic_data": self.topics("name", True, partition_data=[{"index": 0, "records": batch([b"v"])}])}
        records = batch([b"v"], attributes=TRANSACTIONAL, producer=(UNKNOWN_PRODUCER["producer_id"], 0, 0))
        for name in TRANSACTIONS[::2]:
            yield "Produce", name, {**produce, "transactional_id": name,
                                    "topic_data": self.topics("name", True, partition_data=[{"index": 0, "records": records}])}
        fetch = {"max_wait_ms": 0, "min_bytes": 0, "max_bytes": 1, "session_epoch": -1, "forgotten_topics_data": [],
                 "topics": self.topics("topic", True, partitions=[{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1}])}
        yield "Fetch", "", {**fetch, "replica_id": -1}
        yield "Fetch", "replica", {**fetch, "replica_id": 7, "replica_state": {"replica_id": 7, "replica_epoch": 1}}
        yield "ListOffsets", "", {"replica_id": -1, "topics": self.topics("name", partitions=[{"partition_index": 0, "timestamp": -1}])}
        yield "OffsetForLeaderEpoch", "", {"replica_id": -1, "topics": self.topics("topic", partitions=[{"partition": 0, "leader_epoch": 0}])}
        yield "DescribeProducers", "", {"topics": self.topics("name", partition_indexes=[0])}
        yield "DeleteRecords", "", {"timeout_ms": 10_000, "topics": self.topics("name", partitions=[{"partition_index": 0, "offset": 0}])}

    def topic_administration(self, unique: int) -> Iterator[Request]:
        metadata = {"allow_auto_topic_creation": False, "include_topic_authorized_operations": True, "include_cluster_authorized_operations": True}
        yield "Metadata", "", {**metadata, "topics": self.topics("name")}
        yield "Metadata", "by id", {**metadata, "topics": [{"name": None, "topic_id": self.ids[name]} for name in TOPICS]}
        yield "Metadata", "all", {**metadata, "topics": None}
        yield "Metadata", "creating", {"allow_auto_topic_creation": True, "topics": [{"name": f"{it}-auto-{unique}"} for it in ("app", "other")]}
        for label, topics in (("", self.topics("name")), ("all", [])):
            yield "DescribeTopicPartitions", label, {"topics": topics, "response_partition_limit": 2000, "cursor": None}
        change = {"timeout_ms": 10_000, "validate_only": True}
        yield "CreateTopics", "", {**change, "topics": self.topics("name", num_partitions=1, replication_factor=1, assignments=[], configs=[])}
        yield "CreatePartitions", "", {**change, "topics": self.topics("name", count=2, assignments=None)}
        # Delete on the cluster covers every topic, so these name none that other requests need.
        names = [SPARE_TOPICS[0], *TOPICS[1::2]]
        yield "DeleteTopics", "", {"timeout_ms": 10_000, "topics": [{"name": name} for name in names]}
        yield "DeleteTopics", "old", {"timeout_ms": 10_000, "topic_names": TOPICS[1::2]}
        yield "DeleteTopics", "by id", {"timeout_ms": 10_000, "topics": [{"name": None, "topic_id": self.ids[it]} for it in (SPARE_TOPICS[1], TOPICS[1])]}

    def groups(self) -> Iterator[Request]:
        for key_type, keys in enumerate((GROUPS, TRANSACTIONS)):
            yield "FindCoordinator", keys[0], {"key_type": key_type, "key": keys[0], "coordinator_keys": keys}
        yield "DescribeGroups", "", {"groups": GROUPS, "include_authorized_operations": True}
        yield "ListGroups", "", {"states_filter": [], "types_filter": []}
        yield "StreamsGroupDescribe", "", {"group_ids": GROUPS, "include_authorized_operations": True}
        for group, topic in zip(GROUPS + GROUPS[:1], TOPICS + TOPICS[2:3]):
            # Only a joining member may send a topology, which is checked after authorization.
            subtopology = {"subtopology_id": "0", "source_topics": [topic]}
            yield "StreamsGroupHeartbeat", f"{group} {topic}", {"group_id": group, "member_id": "stranger", "member_epoch": 1,
                                                                "topology": {"epoch": 0, "subtopologies": [subtopology]}}
        offsets = self.topics("name", True, partitions=[{"partition_index": 0, "committed_offset": 0}])
        for group in GROUPS:
            member = {"group_id": group, "member_id": "stranger"}
            yield "JoinGroup", group, {**member, "session_timeout_ms": 10_000, "rebalance_timeout_ms": 10_000, "protocol_type": "consumer",
                                       "protocols": [{"name": "range", "metadata": b""}]}
            yield "SyncGroup", group, {**member, "generation_id": 1, "assignments": [], "protocol_type": "consumer", "protocol_name": "range"}
            yield "Heartbeat", group, {**member, "generation_id": 1}
            yield "LeaveGroup", group, {**member, "members": [{"member_id": "stranger"}]}
            # Without a generation, a commit would create the group.
            generation = 1 if "-no-" in group else -1
            yield "OffsetCommit", group, {"group_id": group, "generation_id_or_member_epoch": generation, "topics": offsets}
            for label, with_topics in ((group, True), (f"all of {group}", False)):
                yield "OffsetFetch", label, {
                    "group_id": group, "topics": self.topics("name", partition_indexes=[0]) if with_topics else None,
                    "groups": [{"group_id": group, "topics": self.topics("name", True, partition_indexes=[0]) if with_topics else None}]}
        for group in (SPARE_GROUP, *GROUPS[1::2]):
            yield "OffsetDelete", group, {"group_id": group, "topics": self.topics("name", partitions=[{"partition_index": 0}])}
        yield "DeleteGroups", "", {"groups_names": [SPARE_GROUP, *GROUPS[1:2], *GROUPS[3:]]}

    def newer_groups(self) -> Iterator[Request]:
        for kind, member in self.members.items():
            yield f"{kind}GroupDescribe", "", {"group_ids": [*GROUPS, member.group], "include_authorized_operations": True}
            for group in GROUPS[1::2]:
                for topics in (TOPICS[:2], TOPICS):
                    # Only epoch 0 would create the group.
                    yield f"{kind}GroupHeartbeat", f"{len(topics)} topics in {group}", {
                        "group_id": group, "member_id": "stranger", "member_epoch": 1, **subscription(kind, list(topics))}

    def share_groups(self) -> Iterator[Request]:
        def by_id(**partition: Any) -> list[dict[str, Any]]:
            # Kafka fails a ShareFetch with an unknown topic id with UNKNOWN_SERVER_ERROR.
            return [{"topic_id": self.ids[name], "partitions": [partition]} for name in TOPICS[::2]]

        accepted = [{"first_offset": 0, "last_offset": 0, "acknowledge_types": [1]}]
        # These requests name a missing partition, so that they acquire and change nothing.
        for group in (IDLE_SHARE_GROUP, GROUPS[3]):
            member = {"group_id": group, "member_id": "stranger"}
            yield "ShareFetch", group, {**member, "share_session_epoch": 0, "max_records": 1, "batch_size": 1, "topics": by_id(partition_index=7)}
            yield "ShareAcknowledge", group, {**member, "share_session_epoch": 1, "topics": by_id(partition_index=7, acknowledgement_batches=accepted)}
            for label, topics in ((group, self.topics("topic_name", partitions=[0])), (f"every topic of {group}", None)):
                yield "DescribeShareGroupOffsets", label, {"groups": [{"group_id": group, "topics": topics}]}
            yield "AlterShareGroupOffsets", group, {
                "group_id": group, "topics": self.topics("topic_name", partitions=[{"partition_index": 0, "start_offset": 0}])}
            yield "DeleteShareGroupOffsets", group, {"group_id": group, "topics": self.topics("topic_name")}
        yield "FindCoordinator", "share", {"key_type": 2, "coordinator_keys": [f"{GROUPS[0]}:AAAAAAAAAAAAAAAAAAAAAQ:0"]}
        for api in ("InitializeShareGroupState", "ReadShareGroupState", "WriteShareGroupState", "DeleteShareGroupState", "ReadShareGroupStateSummary"):
            yield api, "", {"group_id": GROUPS[0], "topics": by_id(partition=7)}

    def transactions(self) -> Iterator[Request]:
        for name in (None, *TRANSACTIONS[::2]):
            yield "InitProducerId", name or "", {"transactional_id": name, "transaction_timeout_ms": 60_000}
        yield "DescribeTransactions", "", {"transactional_ids": TRANSACTIONS}
        yield "ListTransactions", "", {"state_filters": [], "producer_id_filters": []}
        for name in TRANSACTIONS:
            producer = {"transactional_id": name, **UNKNOWN_PRODUCER}
            yield "EndTxn", name, {**producer, "committed": True}
            for label, topics in ((name, self.topics("name", partitions=[0])), (f"one topic in {name}", [{"name": TOPICS[0], "partitions": [0]}])):
                fields = {**producer, "topics": topics}
                yield "AddPartitionsToTxn", label, {"transactions": [fields], **{f"v3_and_below_{key}": value for key, value in fields.items()}}
            for group in GROUPS[::2]:
                yield "AddOffsetsToTxn", f"{name} {group}", {**producer, "group_id": group}
                yield "TxnOffsetCommit", f"{name} {group}", {
                    **producer, "group_id": group, "topics": self.topics("name", partitions=[{"partition_index": 0, "committed_offset": 0}])}
        yield "WriteTxnMarkers", "", {"markers": [{**UNKNOWN_PRODUCER, "transaction_result": False, "coordinator_epoch": 0,
                                                   "topics": [{"name": name, "partition_indexes": [0]} for name in TOPICS[1::2]]}]}

    def configs(self) -> Iterator[Request]:
        resources = [*((TOPIC_CONFIG, name, "retention.ms") for name in TOPICS), (BROKER_CONFIG, "1", "log.retention.ms"),
                     (BROKER_CONFIG, "", "log.retention.ms"), (CLIENT_METRICS_CONFIG, "app-metrics", "interval.ms"),
                     *((GROUP_CONFIG, name, "consumer.session.timeout.ms") for name in GROUPS)]
        yield "DescribeConfigs", "", {"resources": [
            {"resource_type": kind, "resource_name": name, "configuration_keys": [key]} for kind, name, key in resources]}
        for api, operation in (("AlterConfigs", {}), ("IncrementalAlterConfigs", {"config_operation": 0})):
            yield api, "", {"validate_only": True, "resources": [
                {"resource_type": kind, "resource_name": name, "configs": [{"name": key, "value": "50000", **operation}]}
                for kind, name, key in resources]}
        yield "ListConfigResources", "", {"resource_types": [TOPIC_CONFIG]}

    def cluster(self) -> Iterator[Request]:
        yield "DescribeCluster", "", {"include_cluster_authorized_operations": True}
        yield "DescribeLogDirs", "", {"topics": self.topics("topic", partitions=[0])}
        yield "AlterReplicaLogDirs", "", {"dirs": [{"path": "/no-such-directory", "topics": [{"name": TOPICS[0], "partitions": [0]}]}]}
        yield "ElectLeaders", "", {"election_type": 0, "timeout_ms": 10_000, "topic_partitions": self.topics("topic", partitions=[0])}
        yield "AlterPartitionReassignments", "", {"timeout_ms": 10_000, "topics": self.topics("name", partitions=[{"partition_index": 0, "replicas": None}])}
        yield "ListPartitionReassignments", "", {"timeout_ms": 10_000, "topics": None}
        yield "DescribeQuorum", "", {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}
        yield "UpdateFeatures", "", {"timeout_ms": 10_000, "feature_updates": [{"feature": "no.such.feature", "max_version_level": 1}]}
        yield "UnregisterBroker", "", {"broker_id": 7}
        voter = {"cluster_id": "another-cluster", "voter_id": 7, "voter_directory_id": uuid.UUID(int=7)}
        yield "AddRaftVoter", "", {**voter, "timeout_ms": 10_000, "listeners": []}
        yield "RemoveRaftVoter", "", voter

    def security(self) -> Iterator[Request]:
        yield "CreateAcls", "", {"creations": [UNUSED_ACL._asdict()]}
        yield "DescribeAcls", "", UNUSED_ACL._replace(principal="User:unknown").filter()
        yield "DeleteAcls", "", {"filters": [UNUSED_ACL._replace(principal="User:unknown").filter()]}
        yield "DescribeClientQuotas", "", {"components": [], "strict": False}
        yield "AlterClientQuotas", "", {"validate_only": True, "entries": [
            {"entity": [{"entity_type": "user", "entity_name": "bob"}], "ops": [{"key": "producer_byte_rate", "value": 1000.0, "remove": False}]}]}
        yield "DescribeUserScramCredentials", "", {"users": [{"name": "unknown"}]}
        yield "AlterUserScramCredentials", "", {"deletions": [{"name": "unknown", "mechanism": 1}], "upsertions": [scram_upsertion("carol", SCRAM_256)]}
        yield "CreateDelegationToken", "", {"owner_principal_type": None, "owner_principal_name": None, "renewers": [], "max_lifetime_ms": -1}
        yield "CreateDelegationToken", "for another user", {
            "owner_principal_type": "User", "owner_principal_name": "carol", "renewers": [], "max_lifetime_ms": -1}
        yield "DescribeDelegationToken", "", {"owners": [{"principal_type": "User", "principal_name": "bob"}]}
        yield "RenewDelegationToken", "", {"hmac": bytes(64), "renew_period_ms": -1}
        yield "ExpireDelegationToken", "", {"hmac": bytes(64), "expiry_time_period_ms": -1}
