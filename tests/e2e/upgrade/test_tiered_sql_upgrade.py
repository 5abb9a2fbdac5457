"""Upgrades three nodes with tiered topics, and the SQL workers that read them, and then rolls all of them back."""

import pytest
from brokers import BINARY, wait_until
from busy_clients import PARTITIONS, SECONDS, TransactionalWriter, Writer, read_committed, running
from commands import Cli
from launcher import Cluster
from sql import SQL_BINARY
from sql_workers import BROKER_SETTINGS, Service
from stores import QUICK
from test_sql_exactly_once import QUERIES, SCRIPT, Faults, Load, check_output, check_totals
from test_tiered_storage import EARLIEST_LOCAL, TIERED

pytestmark = [pytest.mark.nightly, pytest.mark.ottla_only]

TOPICS = ("events", "plain", "ledger")
LATEST = -1


@pytest.fixture
def cluster(tmp_path, previous):
    store = tmp_path / "store"
    store.mkdir()
    made = Cluster.static(tmp_path, settings={**BROKER_SETTINGS, **QUICK, "remote.log.storage.url": store.as_uri(), "log.retention.ms": "-1",
                                              "default.replication.factor": "3", "min.insync.replicas": "2"})
    for node in made.nodes.values():
        node.binary = previous
    try:
        made.start()
        for topic in TOPICS:
            made.create_topic(topic, len(PARTITIONS), 3, TIERED)
        yield made
    finally:
        made.kill()


def spread_leaders(cluster):
    def is_spread():
        Cli(cluster.directory, cluster.address)("cluster", "elect", code=None)
        return all({cluster.partitions(topic)[index][0] for index in PARTITIONS} == set(cluster.nodes) for topic in TOPICS)

    wait_until(cluster.fully_replicated, "all replicas to be in sync", SECONDS, 0.1)
    wait_until(is_spread, "a leader of each topic on every node", SECONDS, 0.5)


def offset(cluster, topic, index, timestamp):
    def request():
        with cluster.nodes[cluster.partitions(topic)[index][0]].connect(SECONDS) as raw:
            found = raw.list_offset(topic, timestamp, partition=index)
        return not found.error_code and found

    return wait_until(request, f"an offset of {topic}-{index}", SECONDS, 0.1).offset


def await_uploads(cluster):
    """Waits until each leader has extended its predecessor's manifest, and deleted its own copy of those records."""
    ends = {(topic, index): offset(cluster, topic, index, LATEST) for topic in TOPICS for index in PARTITIONS}
    for (topic, index), end in ends.items():
        wait_until(lambda: offset(cluster, topic, index, EARLIEST_LOCAL) > end, f"uploads of {topic}-{index}", SECONDS, 0.2)


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_tiered_topics_and_running_queries_lose_nothing(cluster, previous, previous_sql, is_rolled_back):
    settings = {**cluster.servers, "reconnect.backoff.max.ms": 500}
    plain = Writer(settings, "plain")
    ledger = TransactionalWriter(settings, "ledger", "ledger")

    def work():
        spread_leaders(cluster)
        writers.await_progress()
        await_uploads(cluster)
        Faults(cluster, service).await_commits()

    def replace_nodes(binary):
        for node_id, node in cluster.nodes.items():
            if node_id == 2:
                node.kill()
            else:
                assert node.stop() == node.CLEAN_EXIT, node.log()
            writers.await_progress()
            node.binary = binary
            cluster.start(node_id)
            work()

    def replace_workers(binary):
        service.sql.binary = binary
        for worker in service.workers:
            worker.stop()
            worker.start()
            work()

    with Service(cluster.directory, cluster.address) as service:
        service.sql.binary = previous_sql
        service.worker()
        service.worker().http.run(SCRIPT)
        events = Load(cluster, per_second=100)
        try:
            with running([plain, ledger]) as writers:
                work()
                replace_nodes(BINARY)
                replace_workers(SQL_BINARY)
                if is_rolled_back:
                    replace_workers(previous_sql)
                    replace_nodes(previous)
        finally:
            events.finish()
        check_output(service, events)
        # A duplicate could still follow the last expected record.
        for query in QUERIES:
            service.workers[0].http.await_status(query, state="running", lag=0)
        check_totals(service, events)
        check_output(service, events)

    assert len(read_committed(settings, "events")) == len(events.events) + len(events.undecodable)
    assert read_committed(settings, "plain") == sorted(plain.acknowledged)
    ledger.check(read_committed(settings, "ledger"))
    cluster.stop()
    for node in cluster.nodes.values():
        Cli(cluster.directory, None, binary=node.binary)("check", node.data)
