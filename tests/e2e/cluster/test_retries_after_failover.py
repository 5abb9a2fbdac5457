"""An idempotent producer retries batches that a lost leader has already replicated.

Java's producer limits its requests per connection. While it waits for the lost leader, it can send
more batches to the new leader than the five that Kafka keeps for duplicate detection.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import wait_until
from launcher import Cluster
from wire import Connection, batch

pytestmark = pytest.mark.ottla_only

VALUES = [b"letter %d" % number for number in range(11)]
IN_FLIGHT = 5


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster.static(tmp_path, settings={"min.insync.replicas": "2"})
    try:
        made.start()
        yield made
    finally:
        made.kill()


def leader(cluster: Cluster) -> int | None:
    """The running node that serves the partition, if any."""
    for number, node in cluster.nodes.items():
        if node.alive():
            with node.connect() as connection:
                if connection.list_offset("letters", -1).error_code == 0:
                    return number
    return None


def produce(connection: Connection, batches: list[bytes]) -> list[tuple[int, int]]:
    """Returns the error code and the base offset of each batch."""
    responses = [connection.produce("letters", it) for it in batches]
    return [(it.error_code, it.base_offset) for it in responses]


def test_retries_of_the_lost_leaders_batches_are_duplicates_after_six_newer_ones(cluster: Cluster) -> None:
    cluster.create_topic("letters", 1, 3)
    old = cluster.nodes[wait_until(lambda: leader(cluster), "a leader", pause=0.1)]
    wait_until(cluster.fully_replicated, "the replicas", pause=0.1)
    acknowledged = [(0, offset) for offset in range(len(VALUES))]
    with old.connect() as connection:
        producer = connection.producer_id()
        batches = [batch([value], producer=(*producer, sequence)) for sequence, value in enumerate(VALUES)]
        # These responses prove that the batches are replicated. The real producer never gets them.
        assert produce(connection, batches[:IN_FLIGHT]) == acknowledged[:IN_FLIGHT]
    old.kill()

    new = cluster.nodes[wait_until(lambda: leader(cluster), "a new leader", 60, pause=0.1)]
    with new.connect() as connection:
        assert produce(connection, batches[IN_FLIGHT:]) == acknowledged[IN_FLIGHT:]
        retried = produce(connection, batches[:IN_FLIGHT])
        assert [record.value for record in connection.records("letters")] == VALUES
        assert retried == acknowledged[:IN_FLIGHT], retried
