"""Prints all that `fill.py` has stored on a broker, a line for each thing, so that two brokers can be compared as text.

usage: read.py HOST:PORT [TOPIC ..]
"""

import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ResourceType

SECONDS = 20
SET_ON_THE_TOPIC = 1
NOT_YET = (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError.LEADER_NOT_AVAILABLE)


def ends(consumer, place):
    """The first offset of a partition and the one after its last. A broker that has just started may not lead it yet."""
    limit = time.monotonic() + SECONDS
    while True:
        try:
            return consumer.get_watermark_offsets(place, timeout=SECONDS)
        except KafkaException as refused:
            if refused.args[0].code() not in NOT_YET or time.monotonic() > limit:
                raise
        time.sleep(0.05)


def records(consumer, topic, partition, low):
    """Every record from `low` to the end of the partition: (key, what is printed of it)."""
    consumer.assign([TopicPartition(topic, partition, low)])
    while True:
        record = consumer.poll(SECONDS)
        if record is None:
            sys.exit(f"no answer about {topic}-{partition}")
        if record.error():
            return
        value = record.value()
        yield record.key(), ("record", topic, partition, record.offset(), *record.timestamp(), record.key(), (value or b"")[:24],
                             None if value is None else len(value), record.headers())


def main(address, *only):
    client = {"bootstrap.servers": address, "log_level": 0}
    admin = AdminClient(client)
    metadata = admin.list_topics(timeout=SECONDS)
    topics = {name: sorted(topic.partitions) for name, topic in sorted(metadata.topics.items())
              if (name in only if only else not name.startswith("__"))}
    for name, partitions in topics.items():
        resource = ConfigResource(ResourceType.TOPIC, name)
        configs = admin.describe_configs([resource])[resource].result(SECONDS)
        print("topic", name, len(partitions), sorted((k, v.value) for k, v in configs.items() if v.source == SET_ON_THE_TOPIC))
    consumer = Consumer({**client, "group.id": "nobody", "enable.auto.commit": False, "enable.partition.eof": True,
                         "isolation.level": "read_committed", "auto.offset.reset": "earliest",
                         # The end of a partition is told by an answer without records, and the next question waits behind it.
                         "fetch.wait.max.ms": 10})
    for name, partitions in topics.items():
        for partition in partitions:
            low, high = ends(consumer, TopicPartition(name, partition))
            # How much is compacted when is the broker's business: only the last record of a key is compared.
            compacted = name == "compacted"
            print("range", name, partition, "-" if compacted else low, high)
            found = records(consumer, name, partition, low)
            for _, line in sorted(dict(found).items()) if compacted else found:
                print(*line)
    for group in ("readers", "others"):
        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result(SECONDS)
        print("group", group, sorted((p.topic, p.partition, p.offset) for p in offsets.topic_partitions))


if __name__ == "__main__":
    main(*sys.argv[1:])
