"""The measurements and the verdict of jepsen/compare."""

import math
from pathlib import Path

import pytest

from jepsen.comparison.outcome import Limits, Outcome, table
from jepsen.comparison.traffic import Traffic, longest_pause
from jepsen.history import OK


@pytest.mark.parametrize(("times", "now", "pause"), [([0, 1, 9, 10], 10.5, 8), ([0, 1, 2], 75, math.inf), ([0], 75, math.inf)])
def test_pause_that_has_not_ended_is_infinite(times, now, pause):
    assert longest_pause(times, now) == pause


@pytest.mark.parametrize("measured", [
    {"lost": 1}, {"duplicated": 1}, {"unreadable": 1}, {"exits": 1}, {"pause": 5.1}, {"pause": math.inf}, {"failover": 4.1}])
def test_each_measurement_can_violate_the_limits(measured):
    limits = Limits(pause=5, failover=4)
    assert not limits.violations(Outcome(100, pause=5, failover=4))
    assert len(limits.violations(Outcome(100, **measured))) == 1


def test_missing_record_is_lost_only_in_a_partition_that_is_writable_and_read_to_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    traffic = Traffic(tmp_path, {"log_level": 0}, "t", 3, 100, {})
    for number, partition in enumerate((0, 0, 1, 2)):
        traffic.note(number, partition, 0, OK, -1)
    monkeypatch.setattr(traffic, "_advance_watermarks", lambda: {0, 1})
    monkeypatch.setattr(traffic, "read", lambda *_: ([("t-0", offset, traffic.value(0)) for offset in (0, 1)], {1}))
    assert traffic.verify() == Outcome(4, lost=1, duplicated=1, unreadable=2)


def test_table_has_a_column_for_each_system():
    rows = {"A fault": [Outcome(2000, pause=2.04), Outcome(2000, lost=1500, exits=1, pause=math.inf)], "Another": [Outcome(), Outcome(error="a|b\nc")]}
    assert table(["One", "Two"], rows).splitlines() == [
        "| Fault | One | Two |",
        "|---|---|---|",
        "| A fault | nothing lost; writes pause for 2.0 s | 1,500 of 2,000 records lost; writes pause for the whole test (75 s); 1 node exit |",
        "| Another | nothing lost | not measured: a\\|b |"]
