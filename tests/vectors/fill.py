"""Fills a fresh broker with one of everything that users store; `read.py` prints it.

usage: fill.py HOST:PORT
"""

import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

SECONDS = 30
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
TOPICS = [
    NewTopic("codecs", 2, 1),
    NewTopic("stamped", 1, 1, config={"message.timestamp.type": "LogAppendTime"}),
    NewTopic("compacted", 1, 1, config={"cleanup.policy": "compact", "segment.bytes": "1048576", "segment.ms": "100",
                                        "min.cleanable.dirty.ratio": "0.01"}),
    NewTopic("trimmed", 1, 1),
    NewTopic("rolled", 1, 1, config={"segment.bytes": "1048576", "retention.ms": "-1"}),
    NewTopic("emptied.with-dots_1", 3, 1),
]


def records(client):
    for codec in CODECS:
        producer = Producer({**client, "compression.type": codec, "enable.idempotence": True, "linger.ms": 20})
        for i in range(60):
            producer.produce("codecs", None if i % 20 == 7 else f"v-{codec}-{i}", None if i % 20 == 3 else f"k{i}", partition=i % 2,
                             timestamp=1_700_000_000_000 + i, headers=[("h", codec.encode()), ("n", None), ("h", b"\xff\x00")])
        assert producer.flush(SECONDS) == 0
    producer = Producer({**client, "enable.idempotence": True})
    for i in range(40):
        producer.produce("stamped", f"s{i}")
    for life in range(12):
        for key in range(10):
            producer.produce("compacted", f"r{life}k{key}" * 50, f"key{key}")
        assert producer.flush(SECONDS) == 0
        # the next ones begin a segment: segment.ms
        time.sleep(0.12)
    for i in range(100):
        producer.produce("trimmed", f"t{i}")
    for i in range(600):
        producer.produce("rolled", bytes([i % 251]) * 6000, str(i))
    assert producer.flush(SECONDS) == 0


def group(client, name, offset, **more):
    """A group with a member that commits and leaves."""
    member = Consumer({**client, "group.id": name, "auto.offset.reset": "earliest", "enable.auto.commit": False, **more})
    member.subscribe(["codecs"])
    limit = time.monotonic() + SECONDS
    while not member.assignment():
        assert time.monotonic() < limit, f"no assignment for {name}"
        member.poll(0.2)
    member.commit(offsets=[TopicPartition("codecs", i, offset + i) for i in range(2)], asynchronous=False)
    member.close()


def main(address):
    client = {"bootstrap.servers": address, "log_level": 0}
    admin = AdminClient(client)
    for made in admin.create_topics(TOPICS).values():
        made.result(SECONDS)
    records(client)
    for deleted in admin.delete_records([TopicPartition("trimmed", 0, 40)]).values():
        deleted.result(SECONDS)
    group(client, "readers", 17)
    group(client, "others", 3, **{"group.instance.id": "static-1"})


if __name__ == "__main__":
    main(sys.argv[1])
