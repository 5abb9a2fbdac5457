"""Secured clusters: with Apache Kafka, migrating in both directions, and on the way from open to secured."""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from brokers import Apache, Broker, Ottla, wait_until
from certificates import Authority
from clients import Tools
from logins import SCRAM_512
from secured import (CLUSTER_AUTHORIZATION_FAILED, OTHER_ADDRESS, TOPIC_AUTHORIZATION_FAILED, Acl, Operation, Resource, add_scram_user, can_log_in,
                     create_token, full_access, grant, sasl_login, secure, set_user_quota)
from test_cluster import PARTITIONS, Cluster, Writer, hold
from wire import Connection, batch

pytestmark = pytest.mark.ottla_only

KAFKA, OTTLA = 1, 2
DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = 64
# A topic on each node that every user may write to.
PUBLIC = "public-{}"


class Tenant:
    """A user with SCRAM credentials, ACLs, a quota and a delegation token, all created through `node`."""

    def __init__(self, user: str, node: Broker, authority: Authority) -> None:
        self.user, self.login = user, sasl_login(authority, user, SCRAM_512)
        with node.connect() as admin:
            add_scram_user(admin, user)
            set_user_quota(admin, user, "producer_byte_rate", 1000)
            grant(admin, [*full_access(user), Acl(f"User:{user}", Operation.CREATE, Resource.TOPIC, f"remote-{user}", host=OTHER_ADDRESS),
                          *(Acl(f"User:{user}", Operation.WRITE, Resource.TOPIC, PUBLIC.format(it)) for it in (KAFKA, OTTLA))])
        with self.login.connect(node.address) as connection:
            self.token = create_token(connection, authority)

    def assert_enforced_by(self, node: Broker) -> None:
        topic = PUBLIC.format(node.settings["node.id"])
        with node.connect() as admin:
            admin.await_topic(topic)
        wait_until(lambda: can_log_in(self.token, node.address), f"the token of {self.user}")
        for login in (self.login, self.token):
            with login.connect(node.address) as connection:
                connection.may_be_throttled = True
                assert connection.topic("secret").error_code == TOPIC_AUTHORIZATION_FAILED
                response = connection.ask("Produce", 9, acks=1, timeout_ms=10_000, transactional_id=None, topic_data=[
                    {"name": topic, "partition_data": [{"index": 0, "records": batch([bytes(50_000)])}]}])
                assert response.responses[0].partition_responses[0].error_code == 0 and response.throttle_time_ms > 0

    def assert_forwarded_as_client_by(self, node: Broker) -> None:
        """The broker is a super user, so each denial shows that the controller saw the client."""
        with self.login.connect(node.address) as connection:
            assert [create_topic(connection, name) for name in (f"{self.user}-new", "forbidden", f"remote-{self.user}")] == [
                0, TOPIC_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED]
            acl = Acl(f"User:{self.user}", Operation.ALL, Resource.CLUSTER, "kafka-cluster")
            assert connection.ask("CreateAcls", 3, creations=[acl._asdict()]).results[0].error_code == CLUSTER_AUTHORIZATION_FAILED
        with self.login.connect(node.address, source=OTHER_ADDRESS) as connection:
            assert create_topic(connection, f"remote-{self.user}") == 0
        with self.token.connect(node.address) as connection:
            assert create_topic(connection, f"{self.user}-by-token") == 0
            assert connection.ask("CreateDelegationToken", 2, renewers=[], max_lifetime_ms=-1).error_code == DELEGATION_TOKEN_REQUEST_NOT_ALLOWED


def create_topic(connection: Connection, name: str, *replicas: int) -> int:
    count = -1 if replicas else 1
    return int(connection.ask("CreateTopics", 7, timeout_ms=30_000, validate_only=False, topics=[{
        "name": name, "num_partitions": count, "replication_factor": count, "configs": [],
        "assignments": [{"partition_index": 0, "broker_ids": replicas}] if replicas else []}]).topics[0].error_code)


@pytest.mark.nightly
def test_security_survives_migration_in_both_directions(own: Callable[..., Any], authority: Authority, tools: Tools, tmp_path: Path,
                                                        request: pytest.FixtureRequest) -> None:
    cluster = Cluster(tmp_path)
    # Neither of two voters can stop cleanly after the other.
    request.addfinalizer(cluster.kill)

    def add(node_id: int, kind: type[Broker]) -> Broker:
        settings = {"broker.heartbeat.interval.ms": "500", "broker.session.timeout.ms": "6000", "offsets.topic.replication.factor": "1"}
        node = cluster.add(node_id, settings=settings, kind=lambda _, **options: own(f"{kind.__name__}-{node_id}", kind, **options))
        return secure(node, authority)

    def quorum(*command: object) -> str:
        return str(tools("MetadataQuorumCommand", "--bootstrap-server", ottla.address, "--command-config", ottla.login.java(tmp_path), *command))

    def voters() -> dict[int, str]:
        return {int(node): directory for node, directory in re.findall(r"^(\d+)\s+(\S+).*(?:Leader|Follower)", quorum("describe", "--replication"), re.M)}

    def assert_replicates(topic: str) -> None:
        cluster.create_topic(topic, PARTITIONS, 2, {"min.insync.replicas": "2"})
        wait_until(cluster.fully_replicated, "full ISRs")
        assert {leader for leader, _ in cluster.partitions(topic).values()} == {KAFKA, OTTLA}
        writer = Writer(cluster, topic)
        writer.write(300)
        hold(cluster, writer)

    # Kafka is the controller.
    kafka, ottla = add(KAFKA, Apache), add(OTTLA, Ottla)
    cluster.configure({"controller.quorum.bootstrap.servers": ",".join(cluster.controllers.values())})
    kafka.start(pause=0.2)
    carol = Tenant("carol", kafka, authority)
    ottla.start()
    with ottla.connect() as admin:
        assert [create_topic(admin, PUBLIC.format(node), node) for node in (KAFKA, OTTLA)] == [0, 0]
    carol.assert_enforced_by(ottla)
    carol.assert_forwarded_as_client_by(ottla)
    assert_replicates("under-kafka")

    # Ottla is the controller.
    wait_until(lambda: OTTLA in voters(), "Ottla to become a voter")
    quorum("remove-controller", "--controller-id", KAFKA, "--controller-directory-id", voters()[KAFKA])
    wait_until(lambda: set(voters()) == {OTTLA}, "Ottla to lead")
    with kafka.connect(60) as admin:
        assert create_topic(admin, "secret") == 0
    dave = Tenant("dave", kafka, authority)
    dave.assert_enforced_by(kafka)
    dave.assert_forwarded_as_client_by(kafka)
    assert_replicates("under-ottla")

    # Ottla runs alone from its files, and then Kafka does from the same files.
    kafka.kill()
    assert ottla.stop() == ottla.CLEAN_EXIT
    ottla.settings["controller.quorum.bootstrap.servers"] = ottla.address_of("CONTROLLER")
    successor = own("successor", Apache, settings=ottla.settings)
    successor.data, successor.port, successor.login = ottla.data, ottla.port, ottla.login
    for node in (ottla, successor):
        node.start(pause=0.2)
        for tenant in (carol, dave):
            tenant.assert_enforced_by(node)
        node.kill()
