"""The previous release serves what the newest features have stored, after the steps that docs/upgrading.md has for a rollback."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from brokers import Ottla
from commands import Cli
from standbys import StandbyPair, placed, write_codecs
from stored_records import commit, committed
from test_cli_mirror import SETTINGS, write_transactions
from test_cli_repair import COUNT, DAMAGE, SEGMENT_BYTES, await_report, fill, readable, value, without
from wire import Record

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]


def roll_back(node: Any, previous: Path) -> None:
    assert node.stop() == node.CLEAN_EXIT, node.log()
    Cli(node.directory, None, binary=previous)("check", node.data)
    node.binary = previous
    node.start()


@pytest.mark.parametrize("damage", DAMAGE)
def test_partition_that_gave_up_a_hole_keeps_its_other_records(own: Callable[..., Any], tmp_path: Path, previous: Path, damage: str) -> None:
    node = own(kind=Ottla).start()
    cli = Cli(tmp_path, node.address)
    cli("topic", "create", "orders", "-c", f"segment.bytes={SEGMENT_BYTES}")
    fill(node, "orders")
    node.stop()
    harm, lost = DAMAGE[damage]
    harm(node)
    node.start()
    assert readable(node, "orders") == list(range(lost[0]))
    await_report(cli, "orders", lambda it: it["state"] == "lost")
    cli("topic", "repair", "orders", "--accept-loss")
    assert "No known holes" in cli("topic", "repair")

    roll_back(node, previous)
    with node.connect() as raw:
        raw.await_topic("orders")
        assert raw.produce("orders", [Record(key=b"new", value=value(COUNT))]).base_offset == COUNT
    assert readable(node, "orders") == [*without(lost), COUNT]


def test_promoted_standby_keeps_its_offsets_and_takes_writes(own: Callable[..., Any], tmp_path: Path, previous: Path, request: pytest.FixtureRequest) -> None:
    pair = StandbyPair(tmp_path, *(own(name, settings=SETTINGS).start() for name in ("source", "target")), "orders")
    request.addfinalizer(pair.close)
    pair.create(2)
    write_transactions(pair, 6)
    write_codecs(pair)
    pair.copy()
    assert all(it["writable"] for it in pair.promote())
    commit(pair.target, "billing", pair.topic, {0: 4, 1: 7})

    roll_back(pair.target, previous)
    pair.check_equal()
    assert committed(pair.target, "billing", pair.topic) == {0: 4, 1: 7}
    pair.new.binary = previous
    pair.new("topic", "alter", pair.topic, "-c", "retention.ms=-1", "--yes")
    pair.new("produce", pair.topic, "-p", 0, "-v", "after the rollback")
    *copied, last = placed(pair.target, pair.topic)[0]
    assert copied == placed(pair.source, pair.topic)[0] and last[1] == b"after the rollback"
