"""Kafka's cleaner leaves gaps between segments. Ottla adopts them, and Kafka opens the adopted directory."""

from itertools import pairwise

import pytest

import brokers
from directories import RECORDED, complains, end, records
from wire import Connection, Record

PARTITIONS = [("cleaned", 0)]


def gaps(directory):
    """The number of segments that end before the next one begins."""
    segments = sorted(directory.glob("*.log"))
    count = 0
    for segment, following in pairwise(segments):
        data, end_offset = segment.read_bytes(), int(segment.stem)
        while data:
            end_offset = int.from_bytes(data[:8], "big") + int.from_bytes(data[23:27], "big") + 1
            data = data[12 + int.from_bytes(data[8:12], "big"):]
        count += end_offset < int(following.stem)
    return count


@pytest.mark.parametrize("how", [pytest.param("stop", marks=pytest.mark.nightly), "kill"])
def test_gaps_from_kafkas_cleaner_are_no_holes_even_without_the_inventory(node, how):
    kafka = node(brokers.Apache, **{"log.cleaner.enable": "true", "log.cleaner.backoff.ms": 50})
    ottla = node(brokers.Ottla, **RECORDED)
    directory = kafka.data / "cleaned-0"
    kafka.start()
    with Connection(kafka.address) as raw:
        raw.create("cleaned", cleanup_policy="compact", internal_segment_bytes=4096, min_cleanable_dirty_ratio="0.01")
        for i in range(100):
            # Every other batch survives, and the last one of each segment does not.
            raw.produce("cleaned", [Record(b"x" * 600, b"repeated" if i % 2 else b"unique %d" % i)])
    brokers.wait_until(lambda: records(kafka, PARTITIONS, "read_committed")["cleaned"].count("\n") < 60, "the compaction")
    end(kafka, how)
    assert gaps(directory) > 0

    ottla.start()
    served = records(ottla, PARTITIONS, "read_committed")
    assert served["cleaned"].count("unique") == 50
    end(ottla, "stop")
    assert len(list(directory.glob("*.unchained"))) == 1
    (ottla.data / ".ottla_inventory").unlink()
    ottla.start()
    assert records(ottla, PARTITIONS, "read_committed") == served
    end(ottla, how)

    kafka.settings.update(RECORDED)
    kafka.start()
    assert records(kafka, PARTITIONS, "read_committed") == served
    assert complains(kafka, how) == []
