"""Without replication settings, two disks have every acknowledged record wherever there are two brokers."""

import json
import shutil
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from brokers import free_port
from commands import Cli
from test_cli_moves import Growing, cluster, eventually  # noqa: F401
from test_cluster import PARTITIONS, Writer, hold
from test_cluster_changes import Producing


def register_schema(port: int) -> None:
    request = urllib.request.Request(f"http://127.0.0.1:{port}/subjects/s/versions", json.dumps({"schema": '"string"'}).encode(),
                                     {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as response:
        assert json.load(response)["id"] == 1


def has_end_offsets(nodes: Growing, topic: str) -> bool:
    def is_served(index: int, leader: int) -> bool:
        with nodes.nodes[leader].connect(60) as raw:
            response = raw.ask("ListOffsets", 5, replica_id=-1, isolation_level=0, topics=[
                {"name": topic, "partitions": [{"partition_index": index, "current_leader_epoch": -1, "timestamp": -1}]}])
        return bool(response.topics[0].partitions[0].error_code == 0)
    return all(leader in nodes.nodes and is_served(index, leader) for index, (leader, _) in nodes.partitions(topic).items())


def test_topics_grow_with_the_cluster_and_survive_the_first_disk(cluster: Growing, own: Any, tmp_path: Path) -> None:  # noqa: F811
    cli, port = cluster.cli, free_port()
    cluster.join({1: "a"}, {"schema-registry": f"127.0.0.1:{port}"})
    cli("topic", "create", "letters", "--partitions", PARTITIONS)
    cli("topic", "create", "wide", "--partitions", 50)
    cli("topic", "create", "chosen", "-r", 1)
    cli("produce", "automatic", "-v", "v")
    register_schema(port)
    eventually(lambda: cluster.coordinators(0, ["group"]))
    source = own().start()
    Cli(tmp_path, source.address)("produce", "mirrored", "-v", "v")
    Cli(tmp_path, source.address)("mirror", "mirrored", "--to", cluster.address, "--cutover")

    at: Any = SimpleNamespace(servers=cluster.servers)
    producing = Producing(Writer(at, "letters"))
    try:
        producing.reached(20)
        cluster.join({2: "b", 3: "c"})
        eventually(lambda: {topic for (topic, _), it in cluster.replicas().items() if len(it) != 3} == {"chosen"})
        producing.reached(20)
    finally:
        producing.stop()
    assert {("_schemas", 0), ("__consumer_offsets", 0), ("mirrored", 0)} <= cluster.replicas().keys()
    findings = {it["name"]: it["severity"] for it in cli.json("doctor", "--interval", "100ms", code=None) if "name" in it}
    assert findings["single-replica"] == "info" and "min-isr-one" not in findings

    eventually(lambda: cluster.voters() == {1, 2, 3})
    cluster.nodes[1].kill()
    shutil.rmtree(cluster.nodes.pop(1).data)
    # A new leader reports no end offset until its high watermark has caught up.
    eventually(lambda: has_end_offsets(cluster, "letters"))
    hold(cluster, producing.writer)


def test_topic_of_a_forming_cluster_gets_three_replicas(cluster: Growing) -> None:  # noqa: F811
    for node in range(1, 7):
        cluster.add(node, "controller" if node <= 3 else "broker")
    cluster.configure({"controller.quorum.voters": cluster.static_voters})
    cluster.start(1, 2, 3, 4)
    cluster.cli.env["OTTLA_BOOTSTRAP"] = cluster.nodes[4].address
    with ThreadPoolExecutor() as pool:
        creation = pool.submit(cluster.cli, "topic", "create", "t")
        cluster.start(5, 6)
        creation.result()
    eventually(lambda: any(topic == "t" and isr == {4, 5, 6} for (topic, _), (_, _, isr) in cluster.view(4).items()))
