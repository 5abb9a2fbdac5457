"""`ottla log repair` rebuilds lost voters and restores `meta.properties`, and `ottla check` agrees with the next start."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from brokers import Ottla, wait_until
from commands import Cli
from launcher import Cluster
from test_cluster_roles import create, read, write

pytestmark = pytest.mark.ottla_only

META = "meta.properties"
METADATA = "__cluster_metadata-0"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path)
    yield made
    made.kill()


@pytest.fixture
def cli(tmp_path: Path) -> Cli:
    return Cli(tmp_path, None)


def count_voters(broker: Ottla) -> int:
    with broker.connect() as connection:
        response = connection.ask("DescribeQuorum", 0, topics=[{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}])
    return sum(len(topic.partitions[0].current_voters) for topic in response.topics)


def start(cluster: Cluster, roles: list[str], voters: str = "dynamic") -> None:
    """Starts nodes 1 and up, and writes 100 records to a topic that every broker has."""
    for node, role in enumerate(roles, 1):
        cluster.add(node, role)
    cluster.configure({"controller.quorum.voters": cluster.static_voters} if voters == "static"
                      else {"controller.quorum.bootstrap.servers": ",".join(cluster.controllers.values())})
    cluster.start()
    brokers = [node for node, role in enumerate(roles, 1) if role != "controller"]
    wait_until(lambda: count_voters(cluster.nodes[brokers[0]]) == len(cluster.controllers), "the voters", 60, pause=0.1)
    create(cluster.servers_of(*brokers), "letters", len(brokers))
    write(cluster.servers_of(*brokers), "letters", range(100))


def assert_works(cluster: Cluster, *brokers: int) -> None:
    cluster.start()
    assert_serves(cluster, *brokers)


def assert_serves(cluster: Cluster, *brokers: int) -> None:
    servers = cluster.servers_of(*brokers)
    create(servers, "later", 1)
    write(servers, "letters", range(100, 110))
    assert read(servers, "letters", 110) == list(range(110))


def contents(directory: Path) -> dict[Path, bytes]:
    return {it: it.read_bytes() for it in directory.rglob("*") if it.is_file() and it.name != ".lock"}


def identity(directory: Path) -> dict[str, str]:
    return dict(line.split("=", 1) for line in (directory / META).read_text().splitlines() if not line.startswith("#"))


def refusal(node: Ottla) -> str:
    node.launch()
    assert node.process.wait(60) != 0
    return str(node.stderr())


def rebuild(cluster: Cluster, node: int, survivor: int) -> list[object]:
    return ["log", "repair", cluster.nodes[node].data, "--from", cluster.nodes[survivor].data, "--node-id", node]


@pytest.mark.parametrize("voters", ["static", "dynamic"])
def test_lost_majority_is_rebuilt_from_a_survivor(cluster: Cluster, cli: Cli, voters: str) -> None:
    start(cluster, ["", "", ""], voters)
    wait_until(cluster.fully_replicated, "the replicas", 60, pause=0.1)
    # The leader of the partition is among the lost nodes, and must not lead again with an empty log.
    first = cluster.partitions("letters")[0][0]
    second, survivor = sorted(set(cluster.nodes) - {first})
    cluster.kill()
    for node in (first, second):
        shutil.rmtree(cluster.nodes[node].data)
    # A supervisor restarts the nodes before the operator steps in, so one new disk is formatted.
    for node in (first, second, survivor):
        cluster.nodes[node].launch()
    wait_until((cluster.nodes[first].data / META).exists, "the format", 60)
    cluster.stop()
    shutil.rmtree(cluster.nodes[second].data)

    assert re.search(r"intact up to offset \d+ in epoch \d+", cli("log", "repair", cluster.nodes[survivor].data, "--dry-run"))
    before = contents(cluster.nodes[survivor].data)
    for node in (first, second):
        assert "Rebuilt voter" in cli(*rebuild(cluster, node, survivor), "--accept-loss")
        assert "nothing to copy" in cli(*rebuild(cluster, node, survivor), "--accept-loss")
        cli("check", cluster.nodes[node].data)
    assert contents(cluster.nodes[survivor].data) == before
    # The node that registers last is the last in the ISR.
    cluster.start(survivor, second)
    cluster.start(first)
    assert_serves(cluster, 1, 2, 3)
    wait_until(cluster.fully_replicated, "the replicas", 60, pause=0.1)


def test_rebuild_needs_consent_spares_data_and_can_be_interrupted(cluster: Cluster, cli: Cli, tmp_path: Path) -> None:
    start(cluster, ["controller", "broker"])
    assert "stop that node first" in cli.error(*rebuild(cluster, 1, 2), "--accept-loss", code=2)
    cluster.stop()
    lost, survivor = cluster.nodes[1].data, cluster.nodes[2].data
    (tmp_path / "notes").mkdir()
    (tmp_path / "notes" / "todo.txt").write_text("mine")
    shutil.copytree(survivor, tmp_path / "metadata", ignore=shutil.ignore_patterns("letters-0", "__consumer*"))
    for taken in (tmp_path / "notes", tmp_path / "metadata", survivor):
        before = contents(taken)
        assert "holds data" in cli.error("log", "repair", taken, "--from", survivor, "--node-id", 1, "--accept-loss", code=2)
        assert contents(taken) == before
    shutil.rmtree(lost)
    assert "its voters are 1, not 7" in cli.error("log", "repair", lost, "--from", survivor, "--node-id", 7, "--accept-loss", code=2)
    for flags in ([], ["--dry-run", "--accept-loss"]):
        assert "Nothing was changed" in cli(*rebuild(cluster, 1, 2), *flags, code=1)
        assert not lost.exists()

    # A copy that fails leaves the same files as one that is killed.
    obstacle = lost / "bootstrap.checkpoint"
    obstacle.mkdir(parents=True)
    assert "run the command again" in cli.error(*rebuild(cluster, 1, 2), "--accept-loss")
    obstacle.rmdir()
    assert "`ottla log repair`" in refusal(cluster.nodes[1])
    assert "with --from again" in cli.error("log", "repair", lost, "--accept-loss", code=2)
    cli(*rebuild(cluster, 1, 2), "--accept-loss")
    assert_works(cluster, 2)


def test_corrupt_copy_of_a_broker_is_rebuilt_and_then_repaired(cluster: Cluster, cli: Cli) -> None:
    start(cluster, ["controller", "broker"], "static")
    create(cluster.servers_of(2), "casualty", 1)
    cluster.stop()
    shutil.rmtree(cluster.nodes[1].data)
    segment = cluster.nodes[2].data / METADATA / f"{0:020}.log"
    segment.write_bytes(segment.read_bytes().replace(b"casualty", b"casualtx"))
    assert "The copy is corrupt too" in cli(*rebuild(cluster, 1, 2), "--accept-loss", code=1)
    cli("log", "repair", cluster.nodes[1].data, "--accept-loss")
    assert_works(cluster, 2)


def test_corrupt_voters_are_rebuilt_from_an_intact_broker(cluster: Cluster, cli: Cli) -> None:
    start(cluster, ["controller", "controller", "controller", "broker"])
    cluster.stop()
    for node in (1, 2, 3):
        segment = cluster.nodes[node].data / METADATA / f"{0:020}.log"
        segment.write_bytes(segment.read_bytes().replace(b"letters", b"lettuce"))
        assert "holds data" in cli.error(*rebuild(cluster, node, 4), "--accept-loss", code=2)
        shutil.rmtree(cluster.nodes[node].data)
        cli(*rebuild(cluster, node, 4), "--accept-loss")
    assert_works(cluster, 4)


def test_check_accepts_a_broker_of_the_only_voter(cluster: Cluster, cli: Cli) -> None:
    start(cluster, ["", "broker"])
    cluster.stop()
    for node in cluster.nodes.values():
        cli("check", node.data)
        assert "nothing to repair" in cli("log", "repair", node.data)


def test_node_of_a_cluster_gets_its_identity_back_only_with_its_ids(cluster: Cluster, cli: Cli) -> None:
    start(cluster, ["", "broker"])
    cluster.stop()
    for number, node in cluster.nodes.items():
        before = identity(node.data)
        (node.data / META).unlink()
        repair = ["log", "repair", node.data, "--accept-loss"]
        assert "--node-id" in cli.error(*repair, code=2)
        assert "--cluster-id" in cli.error(*repair, "--node-id", number, code=2)
        assert "has no node 7" in cli.error(*repair, "--node-id", 7, "--cluster-id", before["cluster.id"], code=2)
        assert f"belongs to node {number}," in cli.error(*repair, "--node-id", 3 - number, "--cluster-id", before["cluster.id"], code=2)
        cli(*repair, "--node-id", number, "--cluster-id", before["cluster.id"])
        assert identity(node.data) == before
    assert_works(cluster, 1, 2)


def test_only_a_restored_identity_can_be_corrected(cluster: Cluster, cli: Cli) -> None:
    start(cluster, ["controller", "broker"])
    cluster.kill()
    for number, node in cluster.nodes.items():
        before = identity(node.data)
        repair = ["log", "repair", node.data, "--accept-loss", "--node-id"]
        wrong, right = ([*repair, number, "--cluster-id", it] for it in ("mistyped", before["cluster.id"]))
        assert "applies only to" in cli.error(*wrong, "--replace-identity", code=2)
        (node.data / META).write_bytes(b"")
        assert "the file is corrupt" in cli(*wrong)
        assert "add --replace-identity" in cli.error(*right, code=2)
        other = [*repair, 3 - number, "--cluster-id", before["cluster.id"], "--replace-identity"]
        assert f"belongs to node {number}," in cli.error(*other, code=2)
        cli(*right, "--replace-identity")
        assert identity(node.data) == before and (node.data / f"{META}.corrupt").read_bytes() == b""
    assert_works(cluster, 2)


def single_node(cluster: Cluster, settings: dict[str, str] | None = None) -> Ottla:
    """A stopped node without cluster settings. It has the topic of `start`, and another one."""
    cluster.nodes[1] = node = Ottla(cluster.directory / "node", settings)
    node.start()
    for topic in ("letters", "more-letters"):
        create(cluster.servers, topic, 1)
        write(cluster.servers, topic, range(100))
    cluster.stop()
    return node


def test_single_node_gets_a_new_cluster_id_only_with_consent(cluster: Cluster, cli: Cli) -> None:
    node = single_node(cluster)
    before = identity(node.data)
    (node.data / META).unlink()
    assert "`ottla log repair`" in refusal(node)
    assert "`ottla log repair`" in cli("check", node.data, code=1)
    for flags in ([], ["--dry-run", "--accept-loss"]):
        assert "gets a new one" in cli("log", "repair", node.data, *flags, code=1)
        assert not (node.data / META).exists()
    cli("log", "repair", node.data, "--accept-loss")
    assert identity(node.data) | {"cluster.id": before["cluster.id"]} == before
    assert_works(cluster, 1)


def test_corrupt_identity_of_a_single_node_is_restored(cluster: Cluster, cli: Cli) -> None:
    node = single_node(cluster)
    intact = (node.data / META).read_bytes()
    before = identity(node.data)
    for corrupt, flags in [
        (intact[:-9], []),
        (intact.replace(b"version", b"\xffersion"), []),
        (intact.replace(before["directory.id"].encode(), b"AAAAAAAAAAAAAAAAAAAABA"), []),
        (intact[:30], ["--cluster-id", before["cluster.id"]]),
    ]:
        (node.data / META).write_bytes(corrupt)
        assert "`ottla log repair`" in refusal(node)
        assert "`ottla log repair`" in cli("check", node.data, code=1)
        cli("log", "repair", node.data, *flags)
        assert identity(node.data) == before
        assert (node.data / f"{META}.corrupt").read_bytes() == corrupt
    assert_works(cluster, 1)


@pytest.mark.parametrize("loses_identity", [False, True])
def test_new_producer_gets_an_unused_id_after_all_metadata_is_lost(cluster: Cluster, cli: Cli, loses_identity: bool) -> None:
    node = single_node(cluster)
    shutil.rmtree(node.data / METADATA)
    if loses_identity:
        (node.data / META).unlink()
        assert "only for a single node" in cli.error("log", "repair", node.data, "--accept-loss", code=2)
    cli("log", "repair", node.data, "--accept-loss", *(["--node-id", 1] if loses_identity else []))
    assert_works(cluster, 1)


def test_each_log_directory_gets_its_own_id_back(cluster: Cluster, cli: Cli, tmp_path: Path) -> None:
    dirs = [tmp_path / name for name in "ab"]
    node = single_node(cluster, {"log.dirs": ",".join(map(str, dirs))})
    before = [identity(it) for it in dirs]
    for lost in (dirs[:1], dirs[1:], dirs):
        for directory in lost:
            (directory / META).unlink()
        assert "`ottla log repair`" in refusal(node)
        if dirs[0] in lost:
            assert "pass all log directories" in cli.error("log", "repair", dirs[0], "--accept-loss", code=2)
        cli("log", "repair", *dirs, *(["--cluster-id", before[0]["cluster.id"]] if lost == dirs else []))
        assert [identity(it) for it in dirs] == before
    assert_works(cluster, 1)


def test_node_with_tiered_topics_never_gets_a_new_cluster_id(cluster: Cluster, cli: Cli, tmp_path: Path) -> None:
    (tmp_path / "store").mkdir()
    settings = {"remote.log.storage.system.enable": "true", "remote.log.storage.url": (tmp_path / "store").as_uri()}
    node = cluster.nodes[1] = Ottla(tmp_path / "node", settings).start()
    cluster.create_topic("tiered", 1, 1, {"remote.storage.enable": "true"})
    cluster.stop()
    (node.data / META).unlink()
    assert "remote.log.storage.url" in cli.error("log", "repair", node.data, "--accept-loss", code=2)
