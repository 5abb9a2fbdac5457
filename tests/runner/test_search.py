"""A search divides its time, and continues after a failure."""

import pytest

from runner import search
from runner.commands import Failed
from runner.search import Campaign
from runner.searches import Outcome, Search


@pytest.fixture
def passing(monkeypatch):
    """A round that takes its time on a simulated clock."""
    now = [0]
    monkeypatch.setattr(search.time, "monotonic", lambda: now[0])

    def run(round):
        now[0] += round.seconds
        return Outcome(3)
    return run


def test_kinds_get_their_shares_and_new_seeds(tmp_path, passing):
    seeds = []

    def run(round):
        seeds.append(round.seed)
        return passing(round)

    kinds = {"wide": Search(list, run, 6, (1, 10)), "narrow": Search(list, run, 2, (1, 10)), "long": Search(list, run, 1, (500, 500))}
    campaign = Campaign(kinds, 0, tmp_path / "results")
    campaign.run(400)
    assert [it.seconds for it in campaign.tallies.values()] == [300, 100, 0]
    assert len(set(seeds)) == 40
    assert "Too little time for: long. Every kind gets a round with --minutes 75." in campaign.summary()
    assert [it.name for it in campaign.folder.iterdir()] == ["summary.md"]


def test_overrun_costs_no_other_kind_its_first_round(tmp_path, passing):
    def overrun(round):
        return passing(round._replace(seconds=100))

    campaign = Campaign({"slow": Search(list, overrun, 1, (1, 10)), "next": Search(list, passing, 1, (2, 10))}, 0, tmp_path / "results")
    campaign.run(20)
    assert [it.seconds for it in campaign.tallies.values()] == [100, 2]


def test_search_continues_after_failures_and_keeps_their_output(tmp_path, passing):
    def fail(*_):
        raise Failed("it failed", "the output")

    kinds = {"unbuildable": Search(fail, passing, 1, (1, 10)), "failing": Search(list, fail, 1, (1, 10)), "good": Search(list, passing, 1, (1, 10))}
    campaign = Campaign(kinds, 0, tmp_path / "results")
    campaign.run(60)
    summary = (campaign.folder / "summary.md").read_text()
    assert "| failing | 0.5 | 3 | 3 |" in summary and "| good | 0.5 | 9 | 0 |" in summary
    assert "unbuildable: cannot start: it failed" in summary
    assert (campaign.folder / "failing-0" / "output.log").read_text() == "the output"
