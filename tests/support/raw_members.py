"""Members of consumer, share and streams groups that send their heartbeats over a raw connection."""

from typing import Any

from brokers import wait_until
from wire import Connection

KINDS = ("Consumer", "Share", "Streams")
VERSIONS = {"Consumer": 1, "Share": 1, "Streams": 0}
# A member stays without heartbeats, and gets its assignment without delay.
PATIENT = {
    "group.streams.initial.rebalance.delay.ms": "0",
    **{f"group.{kind.lower()}.{name}": value for kind in KINDS for name, value in (
        ("session.timeout.ms", "3600000"), ("max.session.timeout.ms", "3600000"), ("assignment.interval.ms", "0"))}}


def subscription(kind: str, topics: list[str]) -> dict[str, Any]:
    """The fields of a first heartbeat."""
    if kind == "Share":
        return {"subscribed_topic_names": topics}
    if kind == "Consumer":
        return {"subscribed_topic_names": topics, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
    return {"topology": {"epoch": 0, "subtopologies": [{"subtopology_id": "0", "source_topics": topics}]}, "process_id": "process",
            "rebalance_timeout_ms": 60_000, "active_tasks": [], "standby_tasks": [], "warmup_tasks": []}


class RawMember:
    """The only member of a group that reads one topic."""

    def __init__(self, kind: str, group: str, topic: str) -> None:
        self.kind, self.group, self.topic = kind, group, topic
        self.id = "member"
        self.epoch = 0
        self.partitions: list[int] = []

    def heartbeat(self, raw: Connection) -> Any:
        fields = {} if self.epoch else subscription(self.kind, [self.topic])
        response = raw.ask(f"{self.kind}GroupHeartbeat", VERSIONS[self.kind],
                           group_id=self.group, member_id=self.id, member_epoch=self.epoch, **fields)
        if response.error_code == 0:
            self.epoch = response.member_epoch
            assigned = response.active_tasks if self.kind == "Streams" else response.assignment and response.assignment.topic_partitions
            if assigned is not None:
                self.partitions = sorted(partition for it in assigned for partition in it.partitions)
        return response

    def join(self, raw: Connection) -> "RawMember":
        """Waits until the member has partitions."""
        raw.ask("FindCoordinator", 3, key=self.group, key_type=0)
        wait_until(lambda: self.heartbeat(raw).error_code == 0 and self.partitions, f"an assignment in {self.group}", 60, pause=0.05)
        return self

    def described(self, raw: Connection) -> Any:
        """The description of the group, once its coordinator has loaded."""
        def loaded() -> Any:
            [group] = raw.ask(f"{self.kind}GroupDescribe", VERSIONS[self.kind], group_ids=[self.group]).groups
            return group.error_code == 0 and group
        return wait_until(loaded, f"the description of {self.group}", 60, pause=0.05)
