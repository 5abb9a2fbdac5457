"""Kafka's kafka-share-groups.sh and kafka-groups.sh, unmodified, on a group that the console share consumer uses."""

from typing import Any

import groups
from brokers import wait_until
from wire import Connection

SETTINGS = {
    "group.share.min.heartbeat.interval.ms": "200", "group.share.heartbeat.interval.ms": "200",
    **{f"{topic}.{name}": "1" for topic in ("offsets.topic", "share.coordinator.state.topic")
       for name in ("num.partitions", "replication.factor")},
    "share.coordinator.state.topic.min.isr": "1"}


def test_share_group_is_reset_consumed_described_and_deleted(tools: Any, at: list[str], raw: Connection, name: str) -> None:
    group = f"group-{name}"

    def rows(*arguments: object) -> list[list[str]]:
        """The columns after the group id."""
        lines = tools("consumer.group.ShareGroupCommand", *at, "--group", group, *arguments).splitlines()
        return sorted(line.split()[1:] for line in lines if line.startswith(group))

    def offsets() -> list[tuple[str, str, str]]:
        return [(partition, start, lag) for _, partition, start, lag in rows("--describe", "--offsets")]

    def heartbeat(epoch: int) -> Any:
        return raw.ask("ShareGroupHeartbeat", 1, group_id=group, member_id="idle", member_epoch=epoch, rack_id=None, subscribed_topic_names=[name])

    raw.create(name, 2)
    groups.write(raw, name, 2, 10)
    rows("--reset-offsets", "--topic", name, "--to-latest", "--execute")
    rows("--reset-offsets", "--topic", f"{name}:0", "--to-earliest", "--execute")
    assert offsets() == [("0", "0", "10"), ("1", "10", "0")]
    consumed = tools("consumer.ConsoleShareConsumer", *at, "--topic", name, "--group", group, "--max-messages", 10)
    assert consumed.split() == [f"0:{offset}" for offset in range(10)]
    wait_until(lambda: [lag for *_, lag in offsets()] == ["0", "0"], "the acknowledgements", pause=0.1)

    wait_until(lambda: (it := heartbeat(0)).assignment and it.assignment.topic_partitions, "an assignment", pause=0.1)
    assert [group, "Share", "share"] in [line.split() for line in tools("GroupsCommand", *at, "--list").splitlines()]
    assert group in tools("consumer.group.ShareGroupCommand", *at, "--list", "--state", "stable")
    assert [row[-2:] for row in rows("--describe", "--state")] == [["Stable", "1"]]
    assert [(row[0], row[-1]) for row in rows("--describe", "--members")] == [("idle", f"{name}:0,1")]
    assert raw.ask("DeleteGroups", 2, groups_names=[group]).results[0].error_code == 68

    assert heartbeat(-1).error_code == 0
    assert "Successful" in tools("consumer.group.ShareGroupCommand", *at, "--group", group, "--delete-offsets", "--topic", name)
    assert offsets() == []
    rows("--reset-offsets", "--topic", name, "--to-earliest", "--execute")
    assert "was successful" in tools("consumer.group.ShareGroupCommand", *at, "--group", group, "--delete")
    assert group not in tools("GroupsCommand", *at, "--list")
