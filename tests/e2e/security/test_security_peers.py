"""Logins between a dedicated controller and two brokers, and their warnings when a login fails.

Each node has a SCRAM user of its own, so the audit logs show which node connected to which.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from brokers import Broker, Ottla, free_port, wait_until
from certificates import Authority, IdentityProvider, password_of
from launcher import Cluster
from logins import OAUTHBEARER, PLAIN, SCRAM_256, jaas
from secured import listen, metrics_page, sasl_login, sasl_settings, tls_settings

pytestmark = pytest.mark.ottla_only

CONTROLLER, BROKERS = 0, (1, 2)
PROTOCOLS = {"OLD": "PLAINTEXT", "INTERNAL": "SASL_SSL", "CONTROLLER": "SASL_PLAINTEXT"}
TOPIC = "orders"
UNFENCED_BROKERS = "kafka_controller_kafkacontroller_activebrokercount"


@pytest.fixture
def cluster(own: Callable[..., Any], authority: Authority, tmp_path: Path) -> Iterator[Cluster]:
    """Nodes that are not started yet. The brokers have only the listener INTERNAL."""
    cluster = Cluster(tmp_path)
    for node_id in (CONTROLLER, *BROKERS):
        node = cluster.add(node_id, "broker" if node_id in BROKERS else "controller", arguments=["--metrics", "127.0.0.1:0"],
                           kind=lambda directory, **options: own(directory.name, Ottla, **options))
        use_listeners(node, "INTERNAL" if node_id in BROKERS else "CONTROLLER")
        write_jaas_file(node, password_of(f"node-{node_id}"))
        node.login = sasl_login(authority, "node")
    cluster.configure({
        **tls_settings(authority), "controller.quorum.voters": cluster.static_voters,
        "sasl.enabled.mechanisms": f"{PLAIN},{SCRAM_256}", "sasl.mechanism.controller.protocol": PLAIN,
        "inter.broker.listener.name": "INTERNAL", "sasl.mechanism.inter.broker.protocol": SCRAM_256,
        "sasl.scram.initial.users": ";".join(f"{SCRAM_256}=[name=node-{it},password={password_of(f'node-{it}')}]" for it in cluster.nodes),
        # No broker session expires during a test, so only fast failover can fence a dead broker.
        "broker.session.timeout.ms": "3600000", "broker.heartbeat.interval.ms": "200"})
    yield cluster
    cluster.kill()


def use_listeners(node: Broker, *names: str) -> None:
    controller_port = node.controller_port
    listen(node, {name: PROTOCOLS[name] for name in names})
    node.controller_port = controller_port
    # A node also needs the protocols of the listeners that it only connects to.
    node.settings["listener.security.protocol.map"] = ",".join(map(":".join, PROTOCOLS.items()))


def advertise_closed_port(node: Broker, listener: str) -> None:
    """Makes replication fail if a follower uses this listener."""
    node.settings["advertised.listeners"] = node.settings["listeners"].replace(node.address_of(listener), f"{node.host}:{free_port()}")


def write_jaas_file(node: Broker, scram_password: str) -> None:
    plain = jaas(PLAIN, username="node", password=password_of("node"), user_node=password_of("node"))
    scram = jaas(SCRAM_256, username=f"node-{node.settings['node.id']}", password=scram_password)
    file = node.directory / "jaas.conf"
    file.write_text(f"KafkaServer {{ {plain} {scram} }};")
    node.environment["KAFKA_OPTS"] = f"-Djava.security.auth.login.config={file}"


def lines_with(node: Broker, *parts: str) -> list[str]:
    return [line for line in node.stderr().splitlines() if all(part in line for part in parts)]


def await_lines(node: Broker, *parts: str) -> None:
    wait_until(lambda: lines_with(node, *parts), f"{node.directory.name} to log {parts}", seconds=60, pause=0.05)


def assert_logged_once(node: Broker, *parts: str) -> None:
    """A slow run may also see the summary that the rate limit allows once a minute."""
    assert len([line for line in lines_with(node, *parts) if "similar messages suppressed" not in line]) == 1


def metric(node: Broker, name: str, label: str = "") -> float:
    return sum(float(line.split()[-1]) for line in metrics_page(node).splitlines() if line.startswith(name) and label in line)


def await_increase(node: Broker, amount: int, name: str, label: str = "") -> None:
    expected = metric(node, name, label) + amount
    wait_until(lambda: metric(node, name, label) >= expected, f"{name} to reach {expected}", seconds=60, pause=0.05)


def create_topic(node: Broker) -> None:
    """Broker 1 leads partition 0, and broker 2 leads partition 1."""
    with node.connect() as connection:
        [result] = connection.ask("CreateTopics", 7, timeout_ms=30_000, validate_only=False, topics=[{
            "name": TOPIC, "num_partitions": -1, "replication_factor": -1, "configs": [{"name": "min.insync.replicas", "value": "1"}],
            "assignments": [{"partition_index": 0, "broker_ids": [1, 2]}, {"partition_index": 1, "broker_ids": [2, 1]}]}]).topics
    assert result.error_code == 0, result


def await_isrs(node: Broker, expected: set[int]) -> None:
    def isrs() -> list[set[int]]:
        with node.connect() as connection:
            return [set(it.isr_nodes) for it in connection.topic(TOPIC).partitions]
    wait_until(lambda: isrs() == [expected] * 2, f"the ISRs to be {expected}", seconds=60, pause=0.05)


def test_new_cluster_replicates_as_initial_scram_users_and_renews_its_sessions(cluster: Cluster) -> None:
    controller, *brokers = cluster.nodes.values()
    controller.settings["connections.max.reauth.ms"] = "2000"
    for node in brokers:
        node.settings["listener.name.internal.scram-sha-256.connections.max.reauth.ms"] = "2000"
        use_listeners(node, "OLD", "INTERNAL")
        advertise_closed_port(node, "OLD")
        node.login = None
    cluster.start()
    create_topic(brokers[0])
    for node, user in zip(cluster.nodes.values(), ("node", "node-2", "node-1")):
        await_lines(node, f'"User:{user}"', "reauthentication")
    for partition, node in enumerate(brokers):
        with node.connect() as connection:
            assert connection.produce(TOPIC, [b"paid"], partition).error_code == 0
            assert [(len(it.isr_nodes), it.leader_epoch) for it in connection.topic(TOPIC).partitions] == [(2, 0)] * 2
        assert "\nkafka_server_replicamanager_isrshrinks_total 0\n" in metrics_page(node)
    for node in cluster.nodes.values():
        problems = lines_with(node, "WARN") + lines_with(node, "ERROR")
        # On a busy machine, a request can be in flight for longer than the rest of its session.
        assert not [line for line in problems if "its session has expired" not in line]


def test_dead_broker_with_only_secured_listeners_is_fenced_before_its_session_ends(cluster: Cluster) -> None:
    controller, _, victim = cluster.nodes.values()
    cluster.start()
    # The controller trusts a refused connection only where a probe has succeeded before.
    wait_until(lambda: metric(victim, "ottla_requests_total", '"DescribeConfigs"'), "the controller's probe", pause=0.05)
    # After another round trip, the broker has sent its response to the probe.
    victim.connect().close()
    victim.kill()
    await_lines(controller, "broker 2", "is gone")
    wait_until(lambda: metric(controller, UNFENCED_BROKERS) == 1, "only broker 1 to be unfenced", pause=0.05)


def test_rejected_login_is_logged_once_and_fences_no_broker(cluster: Cluster) -> None:
    controller, _, broker = cluster.nodes.values()
    cluster.start()
    # A controller suspects all brokers when it takes over.
    write_jaas_file(controller, "wrong-password")
    controller.kill().start()
    await_increase(broker, 3, "ottla_authentications_total", '"failed"')
    assert_logged_once(controller, "cannot connect", "listener INTERNAL", f"{SCRAM_256} login failed")
    assert metric(controller, UNFENCED_BROKERS) == 2 and not lines_with(controller, "is gone")
    for password in ("wrong-password", password_of("node"), password_of("node-0")):
        assert not lines_with(controller, password)


def test_broker_with_the_wrong_transport_logs_why_it_cannot_join(cluster: Cluster) -> None:
    controller, broker, _ = cluster.nodes.values()
    broker.settings["listener.security.protocol.map"] = "INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL"
    cluster.start(CONTROLLER)
    broker.launch()
    warning = (f"cannot connect to {controller.address}", "TLS failed")
    await_lines(broker, *warning)
    await_increase(controller, 3, "ottla_connections_accepted_total")
    assert_logged_once(broker, *warning)
    assert not broker.serves()


def test_brokers_move_to_the_secured_listener_one_at_a_time(cluster: Cluster) -> None:
    _, first, second = cluster.nodes.values()
    cluster.configure({"inter.broker.listener.name": "OLD", "auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "6000"})
    for node in (first, second):
        use_listeners(node, "OLD")
        node.login = None
    cluster.start()
    create_topic(first)
    await_isrs(second, {1, 2})

    # Broker 2 leads both partitions after this, and does not have the listener yet.
    assert first.stop() == first.CLEAN_EXIT
    use_listeners(first, "OLD", "INTERNAL")
    first.settings["inter.broker.listener.name"] = "INTERNAL"
    first.start()
    warning = ("broker 2", "no listener INTERNAL")
    await_lines(first, *warning)
    await_isrs(first, {2})

    second.kill()
    use_listeners(second, "OLD", "INTERNAL")
    advertise_closed_port(second, "OLD")
    second.start()
    await_isrs(first, {1, 2})
    await_lines(second, "event=login ", '"User:node-1"', "INTERNAL")
    assert_logged_once(first, *warning)
    assert not lines_with(first, '"User:node-2"')


def test_broker_joins_once_the_provider_issues_its_oauth_token(cluster: Cluster, provider: IdentityProvider) -> None:
    controller, broker, _ = cluster.nodes.values()
    cluster.configure({
        **sasl_settings("CONTROLLER", provider), "listener.name.controller.sasl.enabled.mechanisms": OAUTHBEARER,
        "listener.name.controller.oauthbearer.sasl.jaas.config": jaas(OAUTHBEARER, clientId="oauth-node", clientSecret=password_of("oauth-node")),
        "sasl.mechanism.controller.protocol": OAUTHBEARER, "sasl.oauthbearer.token.endpoint.url": provider.token_url,
        "sasl.login.retry.backoff.max.ms": "200"})
    cluster.start(CONTROLLER)
    provider.issues_tokens = False
    broker.launch()
    await_lines(broker, "no OAuth token yet")
    assert not broker.serves()
    provider.issues_tokens = True
    broker.await_ready()
    assert_logged_once(broker, "no OAuth token yet")
    await_lines(controller, "event=login ", '"User:oauth-node"')
