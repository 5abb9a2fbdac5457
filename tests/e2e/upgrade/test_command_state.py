"""The commands continue from what the previous release's commands have stored."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from brokers import BINARY
from commands import Cli
from stored_records import commit, stored
from test_cli_mirror import SETTINGS, Pair, write_transactions
from test_cli_mirror_cutover import copy
from test_cli_moves import APPLY, BROKER, CRAWL, ROOMY, Growing, eventually

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]


@pytest.fixture
def pair(own: Callable[..., Any], tmp_path: Path) -> Iterator[Pair]:
    made = Pair(tmp_path, *(own(name, settings=SETTINGS).start() for name in ("source", "target")), "orders")
    yield made
    made.close()


@pytest.mark.parametrize("was_cut_over", [False, True])
def test_mirror_continues_from_its_progress(pair: Pair, previous: Path, was_cut_over: bool) -> None:
    pair.old.binary = previous
    pair.old("topic", "create", pair.topic, "-p", 2)
    write_transactions(pair, 6)
    commit(pair.source, "billing", pair.topic, {0: 4, 1: 7})
    if was_cut_over:
        pair.cut_over()
    else:
        copy(pair)

    pair.old.binary = BINARY
    assert "Verified 16 records" in pair.verify()
    write_transactions(pair, 3)
    commit(pair.source, "billing", pair.topic, {0: 7, 1: 19})
    pair.cut_over()
    assert stored(pair.target, pair.topic) == stored(pair.source, pair.topic)
    pair.check_group("billing")


def test_profile_keeps_its_cluster_and_its_restrictions(own: Callable[..., Any], tmp_path: Path, previous: Path) -> None:
    node = own().start()
    old, new = Cli(tmp_path, None, binary=previous), Cli(tmp_path, None)
    old("topic", "create", "orders", "-b", node.address)
    old("profile", "set", "prod", "-b", node.address, "-X", "client.id=operator", "--pin", "--read-only")
    old("profile", "use", "prod")
    [before], [after] = (cli.json("profile", "show") for cli in (old, new))
    assert before.items() <= after.items()
    assert "orders" in new("topic", "list", "--profile", "prod")
    assert "read-only" in new.error("topic", "create", "other", "--profile", "prod", code=2)


def test_interrupted_plan_resumes_and_restores_the_throttles(tmp_path: Path, previous: Path, request: pytest.FixtureRequest) -> None:
    cluster, plan = Growing(tmp_path), tmp_path / "plan.json"
    request.addfinalizer(cluster.kill)
    cluster.join({1: "a"})
    cluster.fill("bulk", 1)
    cluster.join({2: "a"})
    cluster.set_config(1, BROKER, "1", "leader.replication.throttled.rate", "987654321")
    throttles = eventually(cluster.throttles)

    cluster.cli.binary = previous
    [move] = cluster.cli.json("cluster", "rebalance", "--save", plan, *ROOMY)
    with cluster.running("rebalance", "--plan", plan, *APPLY, *CRAWL):
        eventually(lambda: cluster.throttles().get(("1", "leader.replication.throttled.rate")) == "1000")

    cluster.cli.binary = BINARY
    cluster.cli("cluster", "rebalance", "--plan", plan, *APPLY)
    assert cluster.replicas()["bulk", move["partition"]] == [2]
    eventually(lambda: cluster.throttles() == throttles)
