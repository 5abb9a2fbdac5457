"""`ottla cluster drain`, `undrain` and `log-level` against running nodes."""

import select
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest
from certificates import Authority
from commands import Cli
from secured import Acl, Operation, Resource, grant, sasl_login, secure
from test_cli_moves import Growing, eventually

pytestmark = pytest.mark.ottla_only

BROKER, BROKER_LOGGER = 4, 8
FETCH = 1
SET, DELETE, APPEND = 0, 1, 2
INVALID_CONFIG, INVALID_REQUEST = 40, 42


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Growing]:
    """Three voters whose controller elects the preferred leaders every second."""
    cluster = Growing.static(tmp_path, settings={"leader.imbalance.check.interval.seconds": "1", "offsets.topic.num.partitions": "1"})
    try:
        cluster.start()
        cluster.cli.env["OTTLA_BOOTSTRAP"] = cluster.address
        eventually(lambda: all(len(cluster.metadata(node).brokers) == 3 for node in cluster.nodes))
        yield cluster
    finally:
        cluster.kill()
    assert not any("panicked" in node.log(10_000) for node in cluster.nodes.values())


def create(cluster: Growing, topic: str, *replicas: list[int]) -> None:
    assignments = [{"partition_index": index, "broker_ids": it} for index, it in enumerate(replicas)]
    with cluster.nodes[1].connect(60) as raw:
        response = raw.ask("CreateTopics", 7, timeout_ms=60_000, validate_only=False, topics=[
            {"name": topic, "num_partitions": -1, "replication_factor": -1, "assignments": assignments, "configs": []}])
    assert response.topics[0].error_code == 0
    eventually(lambda: (topic, 0) in cluster.replicas())


def reassign(cluster: Growing, topic: str, replicas: list[int]) -> None:
    with cluster.nodes[1].connect(60) as raw:
        response = raw.ask("AlterPartitionReassignments", 0, timeout_ms=60_000,
                           topics=[{"name": topic, "partitions": [{"partition_index": 0, "replicas": replicas}]}])
    assert response.responses[0].partitions[0].error_code == 0


def leaders(cluster: Growing) -> dict[tuple[str, int], int]:
    return {partition: leader for partition, (_, leader, _) in cluster.view(1).items()}


def test_drain_outlasts_the_automatic_rebalance_and_ends_exactly(cluster: Growing) -> None:
    cli = cluster.cli
    create(cluster, "orders", [3, 1, 2], [3, 2, 1], [1, 3, 2], [2, 1, 3], [2, 3, 1])
    create(cluster, "control", [1, 2])
    with cluster.producing(3):
        before = cluster.replicas()
        assert "3,1,2 -> 1,2,3" in cli("cluster", "drain", 3, "--dry-run")
        assert "no record of a drain" in cli.error("cluster", "undrain", 3)
        assert "no broker 7" in cli.error("cluster", "drain", 3, 7)
        assert cluster.replicas() == before
        assert cli.json("cluster", "drain", 3)[0]["moved"] == sum(it[0] == 3 for it in before.values())
        assert all(it[-1] == 3 for it in cluster.replicas().values() if 3 in it)
        assert cli.json("cluster", "drain", 3)[0]["moved"] == 0
        # Only the controller's own election can give this partition its new preferred leader.
        reassign(cluster, "control", [2, 1])
        eventually(lambda: leaders(cluster)["control", 0] == 2)
        assert 3 not in leaders(cluster).values()
        assert "a broker is drained" in cli.run("cluster", "rebalance", "--max-disk-usage", 100).stderr
        reassign(cluster, "control", [1, 2])
        eventually(lambda: cluster.replicas()["control", 0] == [1, 2])

        cli("cluster", "drain", 2)
        eventually(lambda: set(leaders(cluster).values()) == {1})
        cli("cluster", "undrain", 3)
        eventually(lambda: set(leaders(cluster).values()) == {1, 3})
        for _ in range(2):
            cli("cluster", "undrain", 2)
        assert cluster.replicas() == before
        assert leaders(cluster) == {partition: replicas[0] for partition, replicas in before.items()}


def test_undrain_leaves_the_partitions_of_other_brokers_alone(cluster: Growing) -> None:
    create(cluster, "pair", [3, 1])
    cluster.cli("cluster", "drain", 2, 3)
    cluster.cli("cluster", "undrain", 3)
    assert cluster.replicas() == {("pair", 0): [3, 1]}
    reassign(cluster, "pair", [1, 3])
    eventually(lambda: cluster.replicas() == {("pair", 0): [1, 3]})
    cluster.cli("cluster", "undrain", 2)
    assert cluster.replicas() == {("pair", 0): [1, 3]}


def test_only_plans_that_undo_a_drain_get_a_warning(cluster: Growing) -> None:
    create(cluster, "single", [1])
    cluster.replicas()
    cluster.cli("cluster", "drain", 2, 3)
    assert "a broker is drained" in cluster.cli.run("cluster", "decommission", 1, "--max-disk-usage", 100).stderr
    assert "a broker is drained" not in cluster.cli.run("cluster", "rebalance", "--max-disk-usage", 100).stderr


def test_drain_reports_the_partitions_that_cannot_move(cluster: Growing) -> None:
    cli = cluster.cli
    for topic, replicas in {"single": [1], "lagging": [1, 3], "moving": [1, 2], "skipping": [1, 3, 2]}.items():
        create(cluster, topic, replicas)
    cluster.nodes[3].stop()
    cli.env["OTTLA_BOOTSTRAP"] = cluster.nodes[1].address
    eventually(lambda: all(cluster.view(node)["lagging", 0][2] == {1} for node in (1, 2)))
    reassign(cluster, "moving", [1, 3])
    assert {it["topic"]: it["problem"] for it in cli.json("cluster", "drain", 1, code=1)} == {
        "single": "it has no replica on another broker", "lagging": "no replica on another broker is in sync", "moving": "it is being reassigned"}
    eventually(lambda: leaders(cluster)["skipping", 0] == 2)

    cluster.start(3)
    eventually(lambda: cluster.replicas()["moving", 0] == [1, 3])
    assert [it["topic"] for it in cli.json("cluster", "drain", 1, code=1)] == ["single"]
    cli("cluster", "undrain", 1)
    assert cluster.replicas() == {("single", 0): [1], ("lagging", 0): [1, 3], ("moving", 0): [1, 3], ("skipping", 0): [1, 3, 2]}
    assert set(leaders(cluster).values()) == {1}


@contextmanager
def relay(port: int, is_held: threading.Event) -> Iterator[int]:
    """Yields a port that leads to `port`. While `is_held` is set, the responses to fetches are dropped."""
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)) as server:
                is_fetch = False
                while True:
                    if self.request in select.select([self.request, server], [], [])[0]:
                        if not (size := self.request.recv(4, socket.MSG_WAITALL)):
                            return
                        request = self.request.recv(int.from_bytes(size), socket.MSG_WAITALL)
                        is_fetch = int.from_bytes(request[:2]) == FETCH
                        server.sendall(size + request)
                    elif not (response := server.recv(65536)):
                        return
                    elif not (is_fetch and is_held.is_set()):
                        self.request.sendall(response)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever, daemon=True).start()
        try:
            yield listener.server_address[1]
        finally:
            listener.shutdown()


def test_stale_metadata_does_not_revert_a_reassignment(tmp_path: Path) -> None:
    cluster, is_held = Growing(tmp_path), threading.Event()
    for node, roles in {1: "", 2: "broker"}.items():
        cluster.add(node, roles, {"broker.session.timeout.ms": "600000"})
    # Broker 2 has to keep forwarding requests to the controller while its fetches fail.
    cluster.nodes[2].settings["controller.quorum.fetch.timeout.ms"] = "600000"
    with relay(cluster.nodes[1].controller_port, is_held) as port:
        cluster.configure({"controller.quorum.voters": f"1@127.0.0.1:{port}"})
        cluster.nodes[1].settings["advertised.listeners"] = f"PLAINTEXT://{cluster.nodes[1].address},CONTROLLER://127.0.0.1:{port}"
        try:
            cluster.start()
            eventually(lambda: all(len(cluster.metadata(node).brokers) == 2 for node in cluster.nodes))
            create(cluster, "moved", [2, 1])
            is_held.set()
            reassign(cluster, "moved", [1])
            eventually(lambda: cluster.view(1)["moved", 0][0] == [1])
            assert cluster.view(2)["moved", 0][0] == [2, 1]
            # Each run takes its metadata from a random broker.
            for _ in range(12):
                done = cluster.cli.run("cluster", "drain", 2, "-b", cluster.nodes[1].address, code=None)
                assert cluster.view(1)["moved", 0][0] == [1]
                assert done.returncode == 0 or "it is being reassigned" in done.stdout, done
        finally:
            cluster.kill()


@pytest.mark.nightly
def test_killed_runs_can_be_continued_or_reversed(cluster: Growing) -> None:
    cli = cluster.cli
    create(cluster, "orders", [3, 1, 2], [3, 2, 1], [1, 3, 2], [2, 1, 3])
    before, started = cluster.replicas(), time.monotonic()
    cli("cluster", "drain", 3)
    seconds = time.monotonic() - started
    for step in range(12):
        # The kills are spread over the duration of a run. The result must not depend on where they hit.
        with cli.start("cluster", ("undrain", "drain")[step % 2], 3) as process:
            time.sleep(seconds * (12 - step) / 12)
            process.kill()
        cluster.replicas()
    cli("cluster", "undrain", 3)
    assert cluster.replicas() == before
    assert leaders(cluster) == {partition: replicas[0] for partition, replicas in before.items()}


def levels(cli: Cli, *arguments: object) -> dict[tuple[int, str], str]:
    return {(it["broker"], it["logger"]): it["level"] for it in cli.json("cluster", "log-level", *arguments)}


def test_log_level_changes_on_one_node_even_without_a_controller(cluster: Growing) -> None:
    cli, node = cluster.cli, cluster.nodes[2]
    assert levels(cli, "debug", "--broker", 2) == {(2, "root"): "DEBUG"}
    assert levels(cli, "--logger", "root") == {(1, "root"): "WARN", (2, "root"): "DEBUG", (3, "root"): "WARN"}
    eventually(lambda: "the log levels are now" in node.stderr())
    create(cluster, "logged", [2, 1, 3], [1, 2, 3])
    eventually(lambda: any("DEBUG" in line and "logged" in line for line in node.stderr().splitlines()))
    assert "DEBUG" not in cluster.nodes[1].stderr()

    for other in (1, 3):
        cluster.nodes[other].kill()
    cli.env["OTTLA_BOOTSTRAP"] = node.address
    assert levels(cli, "info", "--broker", 2) == {(2, "root"): "INFO"}
    controller = ("--bootstrap-controller", cluster.controllers[2])
    cli("cluster", "log-level", "error", "--broker", 2, *controller)
    assert levels(cli, "--broker", 2, *controller) == {(2, "root"): "ERROR", (2, "audit"): "INFO"}
    assert "expected 2" in cli.error("cluster", "log-level", "info", "--broker", 1, *controller)


def test_invalid_changes_of_loggers_change_nothing(raw: Any, broker: Any, tmp_path: Path) -> None:
    def resource(*changes: tuple[str, int, str | None], kind: int = BROKER_LOGGER, name: str = "1") -> dict[str, Any]:
        return {"resource_type": kind, "resource_name": name, "configs": [{"name": it[0], "config_operation": it[1], "value": it[2]} for it in changes]}

    def alter(*resources: dict[str, Any], validate_only: bool = False) -> list[int]:
        return [it.error_code for it in raw.ask("IncrementalAlterConfigs", 1, validate_only=validate_only, resources=resources).responses]

    cli, valid = Cli(tmp_path, broker.address), ("audit", SET, "TRACE")
    for change, code in ((("other", SET, "INFO"), INVALID_CONFIG), (("root", SET, "LOUD"), INVALID_CONFIG), (("root", SET, None), INVALID_REQUEST),
                         (("root", DELETE, None), INVALID_REQUEST), (("root", APPEND, "INFO"), INVALID_REQUEST)):
        assert alter(resource(valid, change)) == [code]
    assert alter(resource(valid, name="2"), resource(valid, name="")) == [INVALID_REQUEST] * 2
    assert alter(resource(valid), resource(kind=BROKER)) == [INVALID_REQUEST, 0]
    assert alter(resource(valid), validate_only=True) == [0]
    assert levels(cli) == {(1, "root"): "WARN", (1, "audit"): "INFO"}
    assert "has no logger" in cli.error("cluster", "log-level", "--logger", "other")
    assert "No loggers" not in cli.error("cluster", "log-level", "info", "--broker", 7)
    assert len(cli.json("cluster", "log-level", "--broker", "1,1", "--logger", "root")) == 1


def test_log_level_needs_acls_and_is_audited(own: Callable[..., Any], authority: Authority, tmp_path: Path) -> None:
    node = secure(own(), authority).start()
    alice = Cli(tmp_path, node.address, {"OTTLA_COMMAND_CONFIG": str(sasl_login(authority, "alice").java(tmp_path))})
    for arguments, operation in (((), Operation.DESCRIBE_CONFIGS), (("off", "--logger", "audit"), Operation.ALTER_CONFIGS)):
        assert "CLUSTER_AUTHORIZATION_FAILED" in alice.error("cluster", "log-level", *arguments)
        with node.connect() as admin:
            grant(admin, [Acl("User:alice", operation, Resource.CLUSTER, "kafka-cluster")])
        alice("cluster", "log-level", *arguments)
    eventually(lambda: any("audit: " in line and "User:alice" in line and "logger audit set to OFF" in line for line in node.stderr().splitlines()))
