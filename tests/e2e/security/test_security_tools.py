"""Kafka's tools manage ACLs, SCRAM users, quotas and delegation tokens, and the broker enforces the result.

`OTTLA_TEST_BROKER=apache` runs the same tests against Apache Kafka.
"""

import contextlib
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import secured_clients
from brokers import Broker, wait_until
from certificates import Authority, password_of
from clients import CONFLUENT, Tools
from logins import SCRAM_256, SCRAM_512, Login
from secured import OTHER_ADDRESS, TOPIC_AUTHORIZATION_FAILED, can_log_in, full_access, grant, sasl_login, secure
from secured_clients import VALUES, Target
from wire import Connection, Refused, batch

ACLS, CONFIGS, TOKENS = "AclCommand", "kafka.admin.ConfigCommand", "DelegationTokenCommand"
THROTTLING_QUOTA_EXCEEDED = 89
BYTE_RATE = 200_000
# Five seconds' worth. The quota window lets at most two seconds' worth pass immediately, and the
# client need not wait after the last response.
RECORDS, RECORD_BYTES, LEAST_SECONDS = 100, 10_000, 1.5

Tool = Callable[..., Any]


@pytest.fixture(scope="module")
def broker(shared: Callable[..., Broker], authority: Authority) -> Broker:
    node = secure(shared(settings={"quota.window.num": "2"}), authority, SASL_PLAINTEXT="SASL_PLAINTEXT").start()
    with node.connect() as admin:
        grant(admin, full_access("alice"))
        wait_until(lambda: admin.ask("FindCoordinator", 3, key="any", key_type=0).error_code == 0, "the group coordinator")
    return node


@pytest.fixture
def raw(broker: Broker) -> Iterator[Connection]:
    with broker.connect() as connection:
        yield connection


@pytest.fixture
def tool(broker: Broker, tools: Tools, tmp_path: Path) -> Tool:
    """Runs a tool on the broker, by default as the super user."""
    def run(main: str, *arguments: object, login: Login = broker.login, **options: Any) -> Any:
        return tools(main, "--bootstrap-server", broker.address, "--command-config", login.java(tmp_path), *arguments, **options)
    return run


def failure_of(result: dict[str, Any]) -> str:
    assert result["exit"] != 0, result
    return str(result["out"] + result["err"])


def test_acls_allow_and_deny(broker: Broker, authority: Authority, tools: Tools, tool: Tool, topic: str) -> None:
    def listed(*selection: str) -> set[tuple[str, ...]]:
        return set(re.findall(r"principal=User:bob, host=(\S+), operation=(\w+), permissionType=(\w+)", tool(ACLS, "--list", *selection)))

    bob = sasl_login(authority, "bob")
    with bob.connect(broker.address) as connection:
        def produce_error() -> int:
            return int(connection.produce(topic, [b"value"]).error_code)

        assert produce_error() == TOPIC_AUTHORIZATION_FAILED
        tool(ACLS, "--add", "--allow-principal", "User:bob", "--producer", "--topic", topic)
        tool(ACLS, "--add", "--allow-principal", "User:bob", "--consumer", "--topic", topic[:8], "--group", topic[:8],
             "--resource-pattern-type", "prefixed")
        literal = {("*", operation, "ALLOW") for operation in ("WRITE", "DESCRIBE", "CREATE")}
        wait_until(lambda: listed("--topic", topic, "--resource-pattern-type", "match") == literal | {("*", "READ", "ALLOW")}, "the ACLs")
        assert listed("--topic", topic) == literal
        assert secured_clients.java(Target(broker.address, bob, topic, tools)) == VALUES

        tool(ACLS, "--add", "--deny-principal", "User:bob", "--deny-host", OTHER_ADDRESS, "--operation", "Write", "--topic", topic)
        with bob.connect(broker.address, source=OTHER_ADDRESS) as elsewhere:
            wait_until(lambda: elsewhere.produce(topic, [b"value"]).error_code == TOPIC_AUTHORIZATION_FAILED, "the denial")
        assert produce_error() == 0

        tool(ACLS, "--remove", "--force", "--topic", topic)
        wait_until(lambda: produce_error() == TOPIC_AUTHORIZATION_FAILED, "the revocation")
        assert listed("--topic", topic) == set() and connection.fetch(topic).error_code == 0


def test_tools_report_denials(authority: Authority, tool: Tool) -> None:
    def denial(*command: str) -> str:
        return failure_of(tool(*command, login=sasl_login(authority, "bob"), ok=False))

    assert "ClusterAuthorizationException" in denial(ACLS, "--add", "--allow-principal", "User:bob", "--operation", "All", "--cluster")
    assert "ClusterAuthorizationException" in denial(CONFIGS, "--alter", "--user", "bob", "--add-config", "SCRAM-SHA-256=[password=other]")
    assert "Authorization failed" in denial("TopicCommand", "--create", "--topic", "forbidden")


def test_scram_users_are_created_changed_and_deleted(broker: Broker, authority: Authority, tool: Tool) -> None:
    def await_logins(*expected: bool) -> None:
        wait_until(lambda: tuple(can_log_in(login, broker.address) for login in (sha256, sha512, changed)) == expected, f"logins {expected}")

    sha256, sha512 = (sasl_login(authority, "carol", mechanism) for mechanism in (SCRAM_256, SCRAM_512))
    changed, alter = replace(sha256, password="changed"), (CONFIGS, "--alter", "--user", "carol")
    tool(*alter, "--add-config", f"{SCRAM_256}=[iterations=8192,password={password_of('carol')}]")
    await_logins(True, False, False)
    tool(*alter, "--add-config", f"{SCRAM_512}=[password={password_of('carol')}]")
    await_logins(True, True, False)
    described = tool(CONFIGS, "--describe", "--user", "carol")
    assert f"{SCRAM_256}=iterations=8192" in described and f"{SCRAM_512}=iterations=4096" in described
    tool(*alter, "--add-config", f"{SCRAM_256}=[password=changed]")
    await_logins(False, True, True)
    tool(*alter, "--delete-config", SCRAM_512)
    await_logins(False, False, True)
    assert "ResourceNotFoundException" in failure_of(tool(*alter, "--delete-config", SCRAM_512, ok=False))
    assert "UnacceptableCredentialException" in failure_of(tool(*alter, "--add-config", f"{SCRAM_512}=[iterations=100000,password=x]", ok=False))


def test_delegation_token_logs_in_as_its_owner(broker: Broker, raw: Connection, authority: Authority, tools: Tools, tool: Tool) -> None:
    alice, bob = sasl_login(authority, "alice"), sasl_login(authority, "bob")
    created = tool(TOKENS, "--create", "--max-life-time-period", -1, "--renewer-principal", "User:bob", login=alice)
    [(token_id, hmac)] = re.findall(r"^(\S+)\s+(\S+)\s+User:alice\s+User:alice\s+\[User:bob\]", created, re.M)
    token = Login(authority.certificate, mechanism=SCRAM_512, user=token_id, password=hmac, is_delegation_token=True)
    wait_until(lambda: can_log_in(token, broker.address), "the token")
    assert can_log_in(replace(token, mechanism=SCRAM_256), broker.address)
    assert not can_log_in(replace(token, is_delegation_token=False), broker.address)
    raw.create("alice-token")
    assert secured_clients.java(Target(broker.address, token, "alice-token", tools)) == VALUES

    assert "UnsupportedByAuthenticationException" in failure_of(tool(TOKENS, "--create", "--max-life-time-period", -1, login=token, ok=False))
    assert all(token_id in tool(TOKENS, "--describe", "--owner-principal", "User:alice", login=login) for login in (alice, bob))
    renew = (TOKENS, "--renew", "--hmac", hmac, "--renew-time-period", 3_600_000)
    assert "Completed renew operation" in tool(*renew, login=bob)
    assert "DelegationTokenOwnerMismatchException" in failure_of(tool(*renew, ok=False))
    tool(TOKENS, "--expire", "--hmac", hmac, "--expiry-time-period", -1, login=alice)
    wait_until(lambda: not can_log_in(token, broker.address), "the token to expire")


@contextlib.contextmanager
def quota(tool: Tool, entity: str, key: str, value: float) -> Iterator[None]:
    """Sets a quota for the duration of the block."""
    def is_described() -> bool:
        return f"{key}={float(value)}" in tool(CONFIGS, "--describe", *entity.split())

    tool(CONFIGS, "--alter", *entity.split(), "--add-config", f"{key}={value}")
    try:
        wait_until(is_described, "the quota")
        yield
    finally:
        tool(CONFIGS, "--alter", *entity.split(), "--delete-config", key)
    wait_until(lambda: not is_described(), "the quota to be removed")


@pytest.mark.parametrize("entity", ["--user alice", "--user-defaults", "--client loud", "--client-defaults", "--user alice --client loud",
                                    "--user-defaults --client-defaults"])
def test_quota_applies_to_its_entity(broker: Broker, raw: Connection, authority: Authority, tool: Tool, name: str, entity: str) -> None:
    def throttle_time_ms(login: Login, client_id: str) -> int:
        with login.connect(broker.address) as connection:
            connection.may_be_throttled = True
            return int(connection.ask("Produce", 9, client_id, acks=1, timeout_ms=10_000, transactional_id=None, topic_data=[
                {"name": f"alice-{name}", "partition_data": [{"index": 0, "records": batch([bytes(3 * BYTE_RATE)])}]}]).throttle_time_ms)

    raw.create(f"alice-{name}")
    alice = sasl_login(authority, "alice")
    with quota(tool, entity, "producer_byte_rate", BYTE_RATE):
        assert throttle_time_ms(alice, "loud") > 0
        assert (throttle_time_ms(broker.login, "quiet") > 0) == ("defaults" in entity)
    assert throttle_time_ms(alice, "loud") == 0


def test_java_producer_is_throttled(raw: Connection, authority: Authority, tool: Tool) -> None:
    raw.create("alice-produced")
    with quota(tool, "--client producer", "producer_byte_rate", BYTE_RATE):
        output = tool("ProducerPerformance", "--topic", "alice-produced", "--num-records", RECORDS, "--record-size", RECORD_BYTES,
                      "--throughput", -1, "--print-metrics", "--command-property", "client.id=producer", login=sasl_login(authority, "alice"))
    [throttle_time_ms] = re.findall(r"^producer-metrics:produce-throttle-time-max:\S+\s*: (\S+)$", output, re.M)
    [records_per_second] = re.findall(rf"^{RECORDS} records sent, (\S+) records/sec", output, re.M)
    assert float(throttle_time_ms) > 0 and RECORDS / float(records_per_second) > LEAST_SECONDS
    assert raw.list_offset("alice-produced", -1).offset == RECORDS


def test_librdkafka_consumer_is_throttled(broker: Broker, raw: Connection, authority: Authority, tool: Tool) -> None:
    raw.create("alice-consumed")
    assert not any(raw.produce("alice-consumed", [bytes(RECORD_BYTES)]).error_code for _ in range(RECORDS))
    throttles: list[Any] = []
    settings = {"group.id": "alice", "client.id": "consumer", "throttle_cb": throttles.append, "max.partition.fetch.bytes": 5 * RECORD_BYTES}
    with quota(tool, "--client consumer", "consumer_byte_rate", BYTE_RATE):
        start = time.monotonic()
        consumed = CONFLUENT.read(broker, "alice-consumed", {0: RECORDS}, **settings, **sasl_login(authority, "alice").librdkafka())
        assert time.monotonic() - start > LEAST_SECONDS
    assert len(consumed[0]) == RECORDS and any(event.throttle_time > 0 for event in throttles)


def test_request_quota_throttles(raw: Connection, tool: Tool) -> None:
    raw.may_be_throttled = True
    with quota(tool, "--client busy", "request_percentage", 0.01):
        wait_until(lambda: raw.ask("Metadata", 12, "busy", topics=None).throttle_time_ms > 0, "a throttled response", pause=0)


def test_controller_mutation_quota_rejects_topics(broker: Broker, tool: Tool) -> None:
    def create(name: str) -> Any:
        # A throttled connection is muted, so each request gets its own.
        with broker.connect() as admin:
            admin.may_be_throttled = True
            return admin.ask("CreateTopics", 7, "creator", timeout_ms=10_000, validate_only=False, topics=[
                {"name": name, "num_partitions": 3, "replication_factor": 1, "assignments": [], "configs": []}])

    with quota(tool, "--client creator", "controller_mutation_rate", 0.01):
        # The first request may overdraw the quota.
        assert create("first").topics[0].error_code == 0
        response = create("second")
    assert response.topics[0].error_code == THROTTLING_QUOTA_EXCEEDED and response.throttle_time_ms > 0


def test_connection_rate_of_an_address_is_limited(broker: Broker, tool: Tool) -> None:
    def served(source: str | None) -> int:
        """How many of 20 simultaneous connections get a response."""
        count = 0
        for connection in [Connection(broker.address_of("SASL_PLAINTEXT"), source=source) for _ in range(20)]:
            with connection, contextlib.suppress(Refused, ConnectionError):
                count += connection.ask("ApiVersions", 2).error_code == 0
        return count

    with quota(tool, f"--ip {OTHER_ADDRESS}", "connection_creation_rate", 2):
        wait_until(lambda: served(OTHER_ADDRESS) < 20, "a connection to be dropped")
        assert served(None) == 20
    wait_until(lambda: served(OTHER_ADDRESS) == 20, "all connections to be served")
