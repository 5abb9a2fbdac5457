"""What other releases have stored is served whole: directories of Ottla's first released format and of Apache Kafka 4.4.0, after a clean
stop and after SIGKILL. A running Apache Kafka 4.4.0 takes a directory over and gives it back.

`tests/vectors/README.md` says how the directories were made. What a broker holds is printed by `tests/vectors/read.py`, which needs no JVM.
"""

import os
import re
import shutil
import subprocess
import sys
import tarfile
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import ShareConsumer

import brokers
from brokers import wait_until
from commands import Cli
from directories import complains
from jvm import NEWEST_JARS
from raw_members import KINDS, PATIENT, RawMember
from registries import WITH_REGISTRY, registry_url
from samples import AGELESS, FORMAT_4, FORMAT_5, FORMAT_6, VECTORS, node_of
from stored_records import committed, read_to_end
from test_cluster import Cluster, serving
from wire import Connection

# A killed broker's session is not waited out for long.
SOON = {"broker.session.timeout.ms": "1500", "broker.heartbeat.interval.ms": "500"}
UNSUPPORTED_VERSION = 35
Nodes = Callable[..., Any]
STORED = [("ottla-2f1afed", "clean"), ("ottla-2f1afed", "crashed"), ("kafka-4.4.0", "clean")]


def unpacked(own: Nodes, release: str, which: str, **options: Any) -> brokers.Broker:
    """A node of ours that has a copy of the directory, not yet started."""
    ottla = own(name=f"{release}-{which}", kind=brokers.Ottla, settings=AGELESS, **options)
    with tarfile.open(VECTORS / release / f"datadir-{which}.tar.gz") as archive:
        archive.extractall(ottla.data, filter="tar")
    return ottla


def holds(broker: brokers.Broker, *topics: str) -> list[str]:
    """All that the broker holds, or of these topics, as text."""
    done = subprocess.run([sys.executable, VECTORS / "read.py", broker.address, *topics], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr + broker.log()
    return done.stdout.splitlines()


@pytest.mark.parametrize("release, which", STORED)
def test_what_was_stored_is_served_whole(own: Nodes, release: str, which: str) -> None:
    ottla = unpacked(own, release, which).start()
    assert holds(ottla) == (VECTORS / release / f"expected-{which}.txt").read_text().splitlines()
    assert ottla.stop() == ottla.CLEAN_EXIT, ottla.log()
    # Opened, written to and stopped by this release, it is the same.
    ottla.start()
    assert holds(ottla) == (VECTORS / release / f"expected-{which}.txt").read_text().splitlines()


@pytest.mark.parametrize("is_torn", [False, True])
def test_directory_with_a_journal_and_schemas_is_served_completely(own: Nodes, is_torn: bool) -> None:
    sample = VECTORS / "ottla-c9680a23"
    ottla = unpacked(own, sample.name, "crashed", arguments=WITH_REGISTRY)
    if is_torn:
        for segment in ottla.data.glob("spread-*/*.log"):
            os.truncate(segment, segment.stat().st_size // 2)
    ottla.start()
    command = [sys.executable, str(sample / "read.py"), str(brokers.BINARY), ottla.address, registry_url(ottla)]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr + ottla.log()
    # A later release may add fields to its JSON output.
    assert not Counter((sample / "expected.txt").read_text().splitlines()) - Counter(done.stdout.splitlines())


@pytest.mark.parametrize("sample", [FORMAT_4, FORMAT_5], ids=["format-4", "format-5"])
def test_tiered_topic_is_served_from_its_bucket_and_continues(own: Nodes, tmp_path: Path, sample: Path) -> None:
    ottla = node_of(own, sample, tmp_path)
    Cli(tmp_path, None)("check", ottla.data)
    cli = Cli(tmp_path, ottla.start().address)
    cli("ready", "--wait", "30s")
    events = [f"event {n} " + "x" * 1000 for n in range(6000)]
    assert cli("consume", "events", "--from", "start", "--until", "end").splitlines() == events[:3000]

    cli("produce", "events", "-X", "compression.type=none", stdin="\n".join(events[3000:]))
    wait_until(lambda: min(int(it.stem) for it in ottla.data.glob("events-0/*.log")) > 3000, "uploads of the new records", 60, 0.1)
    # After a restart, the node knows only the manifest that it has extended.
    assert ottla.stop() == ottla.CLEAN_EXIT, ottla.log()
    ottla.start()
    assert cli("consume", "events", "--from", "start", "--until", "end").splitlines() == events


def test_topic_without_flush_on_ack_keeps_its_records_and_its_config(own: Nodes, tmp_path: Path) -> None:
    cli = Cli(tmp_path, node_of(own, FORMAT_5, tmp_path).start().address)
    assert cli("consume", "clicks", "--until", "end") == "one\ntwo\n"
    assert re.search(r"flush\.on\.ack\W+false", cli("topic", "describe", "clicks"))


@pytest.mark.parametrize("is_deleted", [False, True])
def test_inventory_of_format_5_reveals_a_deleted_segment(own: Nodes, tmp_path: Path, is_deleted: bool) -> None:
    ottla = node_of(own, FORMAT_5, tmp_path)
    if is_deleted:
        # Only the inventory shows that this segment has existed.
        (ottla.data / "PAID-0" / f"{0:020}.log").unlink()
    cli = Cli(tmp_path, ottla.start().address)
    cli("consume", "clicks", "--until", "end")
    cli("consume", "PAID", "--until", "end", "--timeout", "5s", code=1 if is_deleted else 0)


def test_repaired_compacted_and_standby_topics_of_format_6_continue(own: Nodes, tmp_path: Path) -> None:
    ottla = node_of(own, FORMAT_6, tmp_path)
    Cli(tmp_path, None)("check", ottla.data)
    cli = Cli(tmp_path, ottla.start().address)

    def records(topic: str) -> list[tuple[int, bytes | None, bytes | None]]:
        messages, unfinished = read_to_end({"bootstrap.servers": ottla.address, "check.crcs": True}, topic)
        assert not unfinished
        return [(it.offset(), it.key(), it.value() and it.value().rstrip()) for it in messages[0]]

    assert committed(ottla, "billing", "ledger") == {0: 9}
    cli("topic", "promote", "ledger", "--yes")
    cli("produce", "ledger", stdin="promoted")
    cli("produce", "damaged", stdin="record 45")
    history = [(f"key-{n % 3 if n % 2 else n}", f"version {n}") for n in range(3, 63)] + [("key-2", "version 121")]
    profiles = {key.encode(): value.encode() for key, value in history if key not in ("key-1", "key-10", "key-20")}
    for _ in range(2):
        entries = [f"entry {n}".encode() for first in (0, 8, 16) for n in range(first, first + 3)]
        assert [value for _, _, value in records("ledger")] == [*entries, b"promoted"]
        assert records("damaged") == [(n, None, f"record {n}".encode()) for n in range(46) if n not in (*range(10, 20), 25)]
        assert {key: value for _, key, value in records("profiles")} == {**profiles, b"key-20": None}
        assert "No known holes" in cli("topic", "repair")
        ottla.kill()
        ottla.start()


@pytest.mark.parametrize("group, unfinished", [("workers", [7, 10, 11, *range(15, 21)]), ("idle", list(range(5, 21)))])
def test_share_group_of_format_6_gets_only_its_unfinished_jobs(own: Nodes, tmp_path: Path, group: str, unfinished: list[int]) -> None:
    ottla = node_of(own, FORMAT_6, tmp_path)
    ottla.settings["share.coordinator.state.topic.num.partitions"] = "1"
    Cli(tmp_path, ottla.start().address)("produce", "jobs", stdin="job 20")
    with closing(ShareConsumer({"bootstrap.servers": ottla.address, "group.id": group})) as consumer:
        consumer.subscribe(["jobs"])
        jobs: list[int] = []

        def has_all() -> bool:
            jobs.extend(it.offset() or 0 for it in consumer.poll(0.1))
            return len(jobs) >= len(unfinished)

        wait_until(has_all, "the unfinished jobs", 60)
    assert sorted(jobs) == unfinished


@pytest.mark.parametrize("release, how", [("kafka-4.4.0", "kill"), ("ottla-2f1afed", "stop")])
def test_kafka_4_4_takes_a_directory_over_and_gives_it_back(own: Nodes, release: str, how: str) -> None:
    ottla = unpacked(own, release, "clean").start()
    with Connection(ottla.address) as raw:
        raw.create("of-ottla", 2)
        assert raw.produce("of-ottla", [b"by ottla"] * 3, 1).error_code == 0
    says = holds(ottla)
    if how == "kill":
        ottla.kill()
    else:
        assert ottla.stop() == ottla.CLEAN_EXIT, ottla.log()
    kafka = own(name="kafka", kind=brokers.Apache, settings={**AGELESS, **SOON})
    kafka.jars, kafka.data = NEWEST_JARS, ottla.data
    kafka.start()
    assert holds(kafka) == says
    assert complains(kafka, how) == []
    with Connection(kafka.address) as raw:
        raw.create("of-kafka", 2)
        assert raw.produce("of-kafka", [b"by kafka"] * 3, 1).error_code == 0
    says = holds(kafka)
    kafka.stop()
    ottla.start()
    assert holds(ottla) == says


def cluster_of_the_first_release(directory: Path, **settings: str) -> Cluster:
    with tarfile.open(VECTORS / "ottla-ca99e2c" / "nodes.tar.gz") as archive:
        archive.extractall(directory / "stored", filter="tar")
    cluster = Cluster.static(directory)
    for number, node in cluster.nodes.items():
        node.data = directory / "stored" / f"node-{number}"
        node.settings |= {**AGELESS, **SOON, "offsets.topic.num.partitions": "3", "transaction.state.log.num.partitions": "3", **settings}
    return cluster


def test_cluster_of_the_first_release_serves_newer_groups_after_the_command_in_the_error(tmp_path: Path) -> None:
    settings = {**PATIENT, "share.coordinator.state.topic.num.partitions": "1"}
    for cluster in serving(cluster_of_the_first_release(tmp_path, **settings)):
        wait_until(lambda: cluster.whole("ledger"), "all replicas of ledger")
        for kind in KINDS:
            member = RawMember(kind, kind, "ledger")
            with Connection(cluster.nodes[1].address) as raw:
                rejected = member.heartbeat(raw)
            command = re.search(r"ottla (cluster .*)", rejected.error_message or "")
            assert rejected.error_code == UNSUPPORTED_VERSION and command, rejected
            Cli(tmp_path, cluster.nodes[1].address)(*command[1].split(), "--yes")

            def is_assigned() -> bool:
                # The coordinator may still move after the start.
                for node in cluster.nodes.values():
                    with Connection(node.address) as raw:
                        member.heartbeat(raw)
                return bool(member.partitions)

            wait_until(is_assigned, f"an assignment in the {kind} group", 60, pause=0.05)


def test_cluster_of_the_first_release_keeps_its_id_and_replaces_a_disk(tmp_path: Path) -> None:
    expected = (VECTORS / "ottla-ca99e2c" / "expected.txt").read_text().splitlines()
    cluster = cluster_of_the_first_release(tmp_path)
    for node in cluster.nodes.values():
        # That release ignored the variable, so existing compose files contradict their volumes.
        node.environment["CLUSTER_ID"] = "set-but-never-used"
    third = cluster.nodes[3]

    def cluster_id() -> list[str]:
        return re.findall("cluster.id=.*", (third.data / "meta.properties").read_text())

    founded_as = cluster_id()
    for _ in serving(cluster):
        wait_until(lambda: cluster.whole("ledger"), "all replicas of ledger")
        assert holds(cluster.nodes[1]) == expected
        assert "keeps its id" in third.log()
        assert third.stop() == third.CLEAN_EXIT, third.log()
        shutil.rmtree(third.data)
        third.start()
        wait_until(lambda: cluster.whole("ledger"), "the replicas on the new disk")
        assert cluster_id() == founded_as
