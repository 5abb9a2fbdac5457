"""A Kafka broker in your process.

>>> import ottla
>>> with ottla.Broker(topics={"orders": 3}) as kafka:
...     at = kafka.produce("orders", "a letter", partition=0)
...     kafka.records("orders")[0].value
b'a letter'

Connect any Kafka client by setting its ``bootstrap.servers`` to ``kafka.bootstrap``.
"""

from ottla._ottla import KafkaError
from ottla.broker import Broker
from ottla.kafka import Cluster
from ottla.values import Committed, Group, Member, Partition, Position, Record, RecordState, TopicOptions

__all__ = ["Broker", "Cluster", "Committed", "Group", "KafkaError", "Member", "Partition", "Position", "Record", "RecordState", "TopicOptions"]
