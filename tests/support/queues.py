"""A cluster with one share group, for the tests of share state and dead letters."""

from collections.abc import Callable
from typing import Any

import confluent_kafka
import launcher
from brokers import wait_until
from confluent_kafka import AcknowledgeType, admin
from wire import Connection

TOPIC, GROUP, PARTITIONS, STATE = "jobs", "workers", 3, "__share_group_state"
SECONDS = 90
SETTINGS = {
    "group.share.heartbeat.interval.ms": "200", "group.share.min.heartbeat.interval.ms": "200",
    "offsets.topic.num.partitions": "1", "share.coordinator.state.topic.num.partitions": "1",
    "share.coordinator.snapshot.update.records.per.snapshot": "2",
    "share.coordinator.cold.partition.snapshot.interval.ms": "200",
    "share.coordinator.state.topic.prune.interval.ms": "200"}

# A record's partition and offset.
Place = tuple[int, int]


class Cluster(launcher.Cluster):
    written = 0

    def configure_group(self, configs: dict[str, str]) -> None:
        entries = [admin.ConfigEntry(name, value, incremental_operation=admin.AlterConfigOpType.SET)
                   for name, value in configs.items()]
        client = admin.AdminClient(self.servers)
        group = admin.ConfigResource(admin.ResourceType.GROUP, GROUP, incremental_configs=entries)
        client.incremental_alter_configs([group])[group].result(SECONDS)

    def write(self, count: int) -> set[Place]:
        """Adds a compressed batch to every partition."""
        producer = confluent_kafka.Producer({**self.servers, "enable.idempotence": True, "compression.type": "lz4"})
        places = [(index, self.written + at) for index in range(PARTITIONS) for at in range(count)]
        for index, offset in places:
            producer.produce(TOPIC, f"{index}:{offset}" * 20, key=str(offset), partition=index)
        assert producer.flush(SECONDS) == 0
        self.written += count
        return set(places)

    def consume(self, verdict: Callable[[int], AcknowledgeType], is_done: Callable[[list[Place]], bool]) -> list[Place]:
        """Acknowledges each record according to its offset, and returns all deliveries."""
        consumer = confluent_kafka.ShareConsumer({
            **self.servers, "group.id": GROUP, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": 50})
        consumer.subscribe([TOPIC])
        delivered: list[Place] = []

        def poll() -> bool:
            for message in consumer.poll(0.1):
                index, offset = message.partition(), message.offset()
                assert not message.error() and index is not None and offset is not None
                delivered.append((index, offset))
                consumer.acknowledge(message, verdict(offset))
            assert not any(consumer.commit_sync().values())
            return is_done(delivered)

        try:
            wait_until(poll, "the records", SECONDS)
        finally:
            consumer.close()
        return delivered

    def drain(self, places: set[Place]) -> None:
        """Accepts these records. No other record may be delivered."""
        delivered = self.consume(lambda _: AcknowledgeType.ACCEPT, lambda it: places <= set(it))
        assert sorted(delivered) == sorted(places)

    def leader(self, topic: str, index: int = 0) -> Any:
        """The running node that leads a partition."""
        def running() -> Any:
            leader, _ = self.partitions(topic).get(index, (-1, set()))
            return leader in self.nodes and self.nodes[leader].alive() and self.nodes[leader]

        return wait_until(running, f"a leader of {topic}-{index}", SECONDS, pause=0.05)

    def await_pruning(self) -> None:
        """Waits until the share coordinator has deleted all but its latest records."""
        with Connection(self.leader(STATE).address) as raw:
            def is_pruned() -> bool:
                start, end = (raw.list_offset(STATE, which).offset for which in (-2, -1))
                return bool(start > 0 and end - start < 2 * PARTITIONS)

            wait_until(is_pruned, f"{STATE} to be pruned", SECONDS, pause=0.05)
