"""The Schema Registry on three nodes: no id names two schemas, and no acknowledged registration is lost."""

import http.client
import itertools
import json
import random
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from brokers import free_port, wait_until
from launcher import Cluster
from registries import TOPIC, WITH_REGISTRY, Registry, RegistryError, avro
from wire import batches

pytestmark = pytest.mark.ottla_only

TIMEOUT = 120


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    nodes = Cluster.static(tmp_path)
    for node in nodes.nodes.values():
        node.arguments += ["--schema-registry", f"127.0.0.1:{free_port()}"]
    try:
        nodes.start()
        yield nodes
        nodes.stop()
    finally:
        nodes.kill()


class Writers:
    """Two threads for each node, which register schemas in shared subjects until they are stopped."""

    def __init__(self, cluster: Cluster) -> None:
        # Each acknowledgement: the node, the subject, the schema's label and the response.
        self.acknowledged: list[tuple[int, str, str, Any]] = []
        self.stopped = threading.Event()
        self.pool = ThreadPoolExecutor(6)
        self.threads = [self.pool.submit(self.write, node_id, Registry(node), turn) for node_id, node in cluster.nodes.items() for turn in range(2)]

    def write(self, node_id: int, registry: Registry, turn: int) -> None:
        for count in itertools.count():
            if self.stopped.wait(0.02):
                return
            # The first thread of every node registers the same schemas.
            subject, label = f"subject-{count // 10}", f"{count} of {turn * node_id}"
            try:
                self.acknowledged.append((node_id, subject, label, registry.register(subject, avro(doc=label))))
            except (OSError, http.client.HTTPException):
                pass
            except RegistryError as error:
                assert error.code in (50001, 50002), error

    def await_progress(self, *node_ids: int) -> None:
        start = len(self.acknowledged)

        def has_progressed() -> bool:
            for thread in self.threads:
                assert not thread.done(), thread.result()
            nodes = [it[0] for it in self.acknowledged[start:]]
            return all(nodes.count(it) >= 6 for it in node_ids)

        wait_until(has_progressed, f"registrations through nodes {node_ids}", TIMEOUT, 0.02)

    def stop(self) -> None:
        self.stopped.set()
        self.pool.shutdown()

    def check(self, registry: Registry) -> None:
        schemas = registry.get("/schemas")
        by_version = {(it["subject"], it["version"]): it for it in schemas}
        for _, subject, label, response in self.acknowledged:
            assert json.loads(response["schema"])["doc"] == label
            assert by_version.get((subject, response["version"])) == response | {"subject": subject}
        # Each schema belongs to one subject, so a repeated id or text is a double registration.
        assert len({it["id"] for it in schemas}) == len({it["schema"] for it in schemas}) == len(schemas)


def leader(cluster: Cluster) -> int:
    wait_until(cluster.fully_replicated, "all replicas to be in sync", TIMEOUT, 0.1)
    node_id, replicas = cluster.partitions(TOPIC)[0]
    assert len(replicas) == 3
    return node_id


def run(cluster: Cluster, faults: list[str]) -> None:
    writers, choose = Writers(cluster), random.Random(0).choice
    try:
        # The nodes race to create the topic.
        writers.await_progress(1, 2, 3)
        for fault in faults:
            victim = leader(cluster)
            if fault == "kill follower":
                victim = choose([it for it in cluster.nodes if it != victim])
            others, node = [it for it in cluster.nodes if it != victim], cluster.nodes[victim]
            if fault == "kill all":
                cluster.kill()
                cluster.start()
            elif fault == "pause leader":
                node.process.send_signal(signal.SIGSTOP)
                writers.await_progress(*others)
                node.process.send_signal(signal.SIGCONT)
            else:
                node.kill()
                writers.await_progress(*others)
                cluster.start(victim)
            writers.await_progress(1, 2, 3)
    finally:
        writers.stop()
    for node in cluster.nodes.values():
        writers.check(Registry(node))
    print(f"{len(writers.acknowledged)} acknowledged registrations")


def test_registrations_survive_the_death_of_the_leader(cluster):
    run(cluster, ["kill leader"])


@pytest.mark.nightly
def test_registrations_survive_kills_and_pauses(cluster):
    run(cluster, ["kill leader", "kill follower", "kill leader", "pause leader", "kill all"] * 4)


def test_nodes_see_each_others_changes_and_outlive_the_quorum(cluster):
    registries = [Registry(node) for node in cluster.nodes.values()]
    for count in range(6):
        registered = registries[count % 3].register("orders", avro(doc=str(count)))
        assert [it.get("/subjects/orders/versions/latest")["id"] for it in registries] == [registered["id"]] * 3
    victim = leader(cluster)
    survivor = victim % 3 + 1
    for node_id in set(cluster.nodes) - {survivor}:
        cluster.nodes[node_id].kill()
    assert registries[survivor - 1].get(f"/schemas/ids/{registered['id']}")["schema"] == registered["schema"]
    cluster.kill()


def test_ids_stay_reserved_after_compaction_and_restart(own):
    node = own(arguments=WITH_REGISTRY, settings={"log.cleaner.backoff.ms": "50"}).start()
    with node.connect() as raw:
        raw.create(TOPIC, cleanup_policy="compact", segment_ms=1, delete_retention_ms=0, min_cleanable_dirty_ratio=0)
        registry = Registry(node)
        kept, deleted = registry.register("kept", avro(doc="kept")), registry.register("deleted", avro(doc="deleted"))
        registry.delete("/subjects/deleted")
        registry.delete("/subjects/deleted?permanent=true")
        levels = itertools.cycle(["FULL", "NONE"])

        def is_compacted() -> bool:
            registry.put("/config", compatibility=next(levels))
            offset, keys = 0, []
            while found := batches(raw.fetch(TOPIC, offset).records):
                keys += [record.key for batch in found for record in batch.records]
                offset = found[-1].base_offset + found[-1].last_offset_delta + 1
            return bool(keys) and not any(b'"deleted"' in it for it in keys)

        wait_until(is_compacted, "compaction to remove the subject", TIMEOUT, 0.05)
    registry = Registry(node.kill().start())
    assert registry.get("/schemas") == [kept | {"subject": "kept"}]
    assert registry.register("new", avro(doc="new"))["id"] == deleted["id"] + 1
    registry.put("/mode/imported", mode="IMPORT")
    assert registry.error("POST", "/subjects/imported/versions", avro(doc="other") | {"id": deleted["id"]}).code == 42205
