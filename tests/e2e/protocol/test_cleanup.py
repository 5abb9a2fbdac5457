"""Cleanup meets its deadlines on idle partitions, and never removes a coordinator's or the registry's state."""

from collections.abc import Callable
from pathlib import Path

import pytest
from brokers import Ottla, wait_until
from commands import Cli
from launcher import Cluster
from wire import Record

pytestmark = pytest.mark.ottla_only

PROTECTION = "state.topic.protection.enable"
POLICY_VIOLATION = 44

Own = Callable[..., Ottla]


def is_stored(node: Ottla, text: bytes) -> bool:
    try:
        return any(text in it.read_bytes() for it in node.data.glob("t-0/*.log*"))
    except FileNotFoundError:  # a compaction is replacing the segment
        return True


def test_every_replica_of_an_idle_partition_erases_a_deleted_key(tmp_path: Path) -> None:
    cluster = Cluster.static(tmp_path, settings={"log.cleaner.backoff.ms": "200"})
    try:
        cluster.start()
        cli = Cli(tmp_path, cluster.nodes[1].address)
        configs = ["cleanup.policy=compact", "max.compaction.lag.ms=1000", "delete.retention.ms=1000"]
        cli("topic", "create", "t", "--partitions", 1, "--replication-factor", 3, *(f"-c{it}" for it in configs))
        leader = wait_until(lambda: max(0, cluster.partitions("t")[0][0]), "a leader")
        with cluster.nodes[leader].connect() as raw:
            raw.await_topic("t")
            for key, value in [(b"former-customer", b"secret"), (b"former-customer", None), (b"customer", b"retained")]:
                wait_until(lambda: raw.produce("t", [Record(key=key, value=value)]).error_code == 0, "the write")  # noqa: B023
        for node in cluster.nodes.values():
            wait_until(lambda: not is_stored(node, b"former-customer") and is_stored(node, b"retained"), "the erasure", 30)  # noqa: B023
    finally:
        cluster.stop()


def test_state_is_removed_only_while_the_protection_is_off(own: Own, tmp_path: Path) -> None:
    node = own().start()
    cli = Cli(tmp_path, node.address)
    cli("topic", "create", "__transaction_state", "_schemas", "--partitions", 1)
    cli("produce", "_schemas", "-k", "k", "-v", "v")
    assert PROTECTION in cli.error("topic", "delete", "_schemas", "--yes")
    assert "is internal" in cli.error("topic", "delete", "__transaction_state", "--yes", code=2)
    assert PROTECTION in cli.error("topic", "alter", "_schemas", "--yes", "-c", "cleanup.policy=delete")

    cli("cluster", "config", "--yes", "-c", f"{PROTECTION}=false")
    cli("topic", "alter", "_schemas", "--yes", "-c", "cleanup.policy=delete")
    cli("topic", "delete", "__transaction_state", "--yes")
    cli("cluster", "config", "--yes", "--unset", PROTECTION)
    with node.connect() as raw:
        topics = [{"name": "_schemas", "partitions": [{"partition_index": 0, "offset": -1}]}]
        response = raw.ask("DeleteRecords", 2, timeout_ms=10_000, topics=topics)
        assert response.topics[0].partitions[0].error_code == POLICY_VIOLATION


def test_node_with_a_minimum_compaction_lag_above_its_maximum_does_not_start(own: Own) -> None:
    node = own(settings={"log.cleaner.min.compaction.lag.ms": "2000", "log.cleaner.max.compaction.lag.ms": "1000"})
    node.launch()
    assert node.process.wait(20) == 2 and "log.cleaner.max.compaction.lag.ms" in node.log()
