"""The journal of a log directory: it restores segments after a power loss, changes no other files, and never outlives a run of Apache Kafka."""

import os
import shutil
import subprocess

import pytest

import brokers
from directories import complains, end
from wire import Connection, batch

pytestmark = pytest.mark.ottla_only

PARTITIONS = 8
JOURNAL = "__ottla_journal-*/journal-*"


def produce_everywhere(raw, value):
    partitions = [{"index": index, "records": batch([value])} for index in range(PARTITIONS)]
    response = raw.ask("Produce", 9, acks=-1, timeout_ms=30_000, transactional_id=None, topic_data=[{"name": "wide", "partition_data": partitions}])
    assert [partition.error_code for partition in response.responses[0].partition_responses] == [0] * PARTITIONS


def read_everywhere(node):
    with Connection(node.address) as raw:
        raw.await_topic("wide", PARTITIONS)
        return [[record.value for record in raw.records("wide", index)] for index in range(PARTITIONS)]


def killed_with_journaled_records(ottla, prefix=b"value"):
    """Writes until the journal has the last record of every partition. Returns the values of a partition."""
    values = []

    def is_journaled():
        values.append(b"%s %06d" % (prefix, len(values)))
        produce_everywhere(raw, values[-1])
        return sum(file.read_bytes().count(values[-1]) for file in ottla.data.glob(JOURNAL)) == PARTITIONS

    ottla.start()
    with Connection(ottla.address) as raw:
        if not (ottla.data / "wide-0").exists():
            raw.create("wide", PARTITIONS)
        raw.await_topic("wide", PARTITIONS)
        brokers.wait_until(is_journaled, "records in the journal")
    end(ottla, "kill")
    return values


def check(node):
    return subprocess.run([brokers.BINARY, "check", node.data], capture_output=True, text=True, check=False).stdout


def test_journal_restores_torn_segments_and_a_clean_shutdown_removes_it(node):
    ottla = node(brokers.Ottla)
    values = killed_with_journaled_records(ottla)
    assert "only the journal" not in check(ottla)
    for segment in ottla.data.glob("wide-*/*.log"):
        os.truncate(segment, segment.stat().st_size - 20)
    assert f"only the journal has the latest records of {PARTITIONS} of the segments" in check(ottla)
    ottla.start()
    assert read_everywhere(ottla) == [values] * PARTITIONS
    with Connection(ottla.address) as raw:
        brokers.wait_until(lambda: produce_everywhere(raw, b"more") or any(ottla.data.glob(JOURNAL)), "a new journal")
    end(ottla, "stop")
    assert not any(ottla.data.glob("__ottla_journal*"))


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_backup_copied_over_a_crashed_directory_is_served_unchanged(node, tmp_path, how):
    ottla = node(brokers.Ottla)
    values = killed_with_journaled_records(ottla)
    assert read_everywhere(ottla.start()) == [values] * PARTITIONS
    # A backup without an inventory would leave the later one in place, which lists longer segments.
    brokers.wait_until((ottla.data / ".ottla_inventory").exists, "the inventory")
    end(ottla, how)
    shutil.copytree(ottla.data, tmp_path / "backup")
    killed_with_journaled_records(ottla, b"later")
    shutil.copytree(tmp_path / "backup", ottla.data, dirs_exist_ok=True)
    advice = check(ottla)
    assert f"the journal does not match {PARTITIONS} of the segments" in advice and "only the journal" not in advice
    assert read_everywhere(ottla.start()) == [values] * PARTITIONS
    assert "dropping the journal's records for wide-0" in ottla.log()


def test_journal_is_dropped_after_a_clean_shutdown_of_a_broker_that_ignored_it(node, tmp_path):
    ottla = node(brokers.Ottla)
    values = killed_with_journaled_records(ottla)
    [journal] = ottla.data.glob("__ottla_journal*")
    shutil.move(journal, tmp_path / "journal")
    # A broker that ignores the journal ignores the inventory too, which may list the torn records.
    (ottla.data / ".ottla_inventory").unlink(missing_ok=True)
    for segment in ottla.data.glob("wide-*/*.log"):
        os.truncate(segment, segment.stat().st_size - 20)
    assert read_everywhere(ottla.start()) == [values[:-1]] * PARTITIONS
    end(ottla, "stop")
    shutil.move(tmp_path / "journal", journal)
    assert read_everywhere(ottla.start()) == [values[:-1]] * PARTITIONS


def test_kafka_serves_journaled_records_and_deletes_the_journal(node):
    ottla, kafka = node(brokers.Ottla), node(brokers.Apache)
    values = killed_with_journaled_records(ottla)
    kafka.start()
    assert not any(ottla.data.glob(JOURNAL))
    assert read_everywhere(kafka) == [values] * PARTITIONS
    assert complains(kafka, "kill") == []
    with Connection(kafka.address) as raw:
        produce_everywhere(raw, b"from Kafka")
    end(kafka, "kill")
    ottla.start()
    assert read_everywhere(ottla) == [[*values, b"from Kafka"]] * PARTITIONS
