"""The share coordinator's log, last attempts and dead letters (KIP-1191) on a cluster."""

import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from brokers import wait_until
from confluent_kafka import AcknowledgeType
from queues import GROUP, PARTITIONS, SECONDS, SETTINGS, STATE, TOPIC, Cluster, Place
from wire import Connection

pytestmark = pytest.mark.ottla_only

REASONS = {AcknowledgeType.REJECT: (b"1", b"Offset rejected by client."),
           AcknowledgeType.RELEASE: (b"2", b"Offset delivery count exceeded the threshold.")}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    nodes = Cluster.static(tmp_path, settings={**SETTINGS, "errors.deadletterqueue.auto.create.topics.enable": "true"})
    try:
        nodes.start()
        nodes.create_topic(TOPIC, PARTITIONS, 3)
        yield nodes
        nodes.stop()
    finally:
        nodes.kill()


def test_state_survives_pruning_and_the_loss_of_each_node(cluster: Cluster) -> None:
    cluster.drain(cluster.write(10))
    cluster.await_pruning()
    wait_until(cluster.fully_replicated, "all replicas to be in sync", SECONDS, pause=0.05)
    assert cluster.partitions(STATE)[0][1] == {1, 2, 3}
    cluster.leader(STATE).kill().start()
    # The partitions' leaders have to read the state from the new coordinator.
    for node in cluster.nodes.values():
        assert node.stop() == node.CLEAN_EXIT
        node.start()
        wait_until(cluster.fully_replicated, "all replicas to be in sync", SECONDS, pause=0.05)
    cluster.drain(cluster.write(10))


@pytest.mark.parametrize(("configs", "topic"), [
    ({}, f"ottla-dlq.{TOPIC}.{GROUP}"),
    ({"errors.deadletterqueue.topic.name": "dlq.jobs", "errors.deadletterqueue.copy.record.enable": "true"}, "dlq.jobs")])
def test_rejected_and_exhausted_records_become_dead_letters(cluster: Cluster, configs: dict[str, str], topic: str) -> None:
    cluster.configure_group({**configs, "share.delivery.count.limit": "2"})

    def verdict(offset: int) -> AcknowledgeType:
        return (AcknowledgeType.ACCEPT, AcknowledgeType.REJECT, AcknowledgeType.RELEASE)[offset % 3]

    places = cluster.write(60)
    cluster.consume(verdict, lambda it: len(it) >= len(places) * 4 // 3)
    missing: set[Place] = {place for place in places if verdict(place[1]) in REASONS}
    expected = len(missing)
    with Connection(cluster.leader(topic).address) as raw:
        wait_until(lambda: raw.list_offset(topic, -1).offset >= expected, "the dead letters", SECONDS, pause=0.05)
        letters = raw.records(topic)
    for letter in letters:
        headers = {name.removeprefix("__dlq.errors."): value for name, value in letter.headers}
        index, offset = int(headers.pop("partition")), int(headers.pop("offset"))
        count, message = REASONS[verdict(offset)]
        assert headers == {"topic": TOPIC.encode(), "group": GROUP.encode(), "delivery.count": count, "message": message}
        assert (letter.key, letter.value) == (str(offset).encode(), f"{index}:{offset}".encode() * 20)
        missing.remove((index, offset))
    cluster.drain(cluster.write(3))


def test_released_records_wait_for_their_backoff(cluster: Cluster) -> None:
    places = cluster.write(1)
    times = []

    def release(_: int) -> AcknowledgeType:
        times.append(time.monotonic())
        return AcknowledgeType.RELEASE

    delivered = cluster.consume(release, lambda it: all(it.count(place) >= 3 for place in places))
    for place in places:
        first, second, third, *_ = (at for at, it in zip(times, delivered) if it == place)
        assert second - first >= 1 and third - second >= 2


def test_poison_record_does_not_exhaust_the_records_of_other_leaders(cluster: Cluster) -> None:
    cluster.configure_group({"share.delivery.count.limit": "2", "share.retry.backoff.ms": "0"})
    cluster.drain(cluster.write(1))
    places = cluster.write(1)
    leaders = [cluster.leader(TOPIC, index).address for index in range(PARTITIONS)]
    assert len(set(leaders)) == PARTITIONS

    def crash(member: str, least: int) -> set[Place]:
        """Fetches from all leaders at once, like Java's client, and disconnects when it has `least` records."""
        held: set[Place] = set()
        epochs = itertools.count()
        with ExitStack() as stack:
            links = [stack.enter_context(Connection(address)) for address in leaders]
            topic_id = links[0].topic(TOPIC).topic_id

            def fetch() -> bool:
                epoch = next(epochs)
                for index, raw in enumerate(links):
                    topic = {"topic_id": topic_id, "partitions": [{"partition_index": index, "acknowledgement_batches": []}]}
                    raw.send("ShareFetch", 1, group_id=GROUP, member_id=member, share_session_epoch=epoch, max_wait_ms=500,
                             min_bytes=1, max_bytes=1 << 20, max_records=1, batch_size=1, topics=[topic], forgotten_topics_data=[])
                for index, raw in enumerate(links):
                    held.update((index, it.first_offset) for it in raw.receive().responses[0].partitions[0].acquired_records)
                return least <= len(held)

            wait_until(fetch, "the records", SECONDS)
        return held

    assert crash("first", PARTITIONS) == places
    poison = crash("second", 1)
    assert len(poison) == 1
    cluster.drain(places - poison)
