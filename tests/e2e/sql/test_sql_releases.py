"""The catalog, the state and the files that an earlier release has stored. `tests/vectors/README.md` describes the sample."""

import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pyarrow.parquet
import pytest
from brokers import ROOT, Ottla, wait_until
from commands import Cli
from sql import append, record
from sql_workers import BROKER_SETTINGS, Service

START_MS = 1_767_225_600_000


@pytest.mark.ottla_only
def test_queries_of_format_4_continue_with_their_state(own: Callable[..., Any], tmp_path: Path) -> None:
    stored = tmp_path / "stored"
    with tarfile.open(ROOT / "tests" / "vectors" / "ottla-ba4d03f4" / "node-bucket-lake.tar.gz") as archive:
        archive.extractall(stored, filter="tar")
    node = own(kind=Ottla, settings={
        **BROKER_SETTINGS, "remote.log.storage.system.enable": "true", "remote.log.storage.url": f"file://{stored}/bucket",
        "log.retention.ms": "-1", "offsets.retention.minutes": "2147483647", "offsets.topic.num.partitions": "1",
        "transaction.state.log.num.partitions": "1"})
    node.data = stored / "node"
    node.start()
    events = Cli(tmp_path, node.address)("consume", "events", "--from", "start", "--until", "end")
    assert events.splitlines() == [f"event {n} " + "x" * 1000 for n in range(3000)]

    with Service(tmp_path, node.address, name="default") as service:
        http = service.worker("--target", f"lake={stored}/lake", "--sink-roll-interval", "50ms").http

        def results() -> list[Any]:
            queries = ["SELECT customer, n, ids, CAST(total * 100 AS INT) FROM totals", "SELECT customer, n FROM daily", "SELECT id FROM paid"]
            files = (pyarrow.parquet.ParquetFile(it).read() for it in (stored / "lake").rglob("*.parquet"))
            return [*(sorted(http.run(it)) for it in queries), sorted(n for it in files for n in it["ROWOFFSET"].to_pylist())]

        def expected(orders: int, payments: int) -> list[Any]:
            half = orders // 2
            return [[[it, half, half, half * 125] for it in "ab"], [[it, half] for it in "ab"],
                    [[f"o{n}"] for n in range(payments)], list(range(orders))]

        assert results() == expected(20, 5)
        # The earlier input is deleted, so only the state has those orders.
        append(node, "orders", [record({"customer": "ab"[n % 2], "total": 1.25}, f"o{n}", START_MS + n) for n in range(20, 30)])
        append(node, "payments", [record({"method": "card"}, f"o{n}", START_MS + n) for n in range(5, 10)])
        committed = {"TOTALS", "DAILY", "PAID", "ARCHIVE"}
        wait_until(lambda: {name for name, rows in http.metric("rows_committed_total").items() if rows} == committed, "commits", 90, 0.2)
        wait_until(lambda: results() == expected(30, 10), "the new results", 60, 0.2)
        assert [(it["errors"], it["old_semantics"]) for it in http.queries().values()] == [(0, "0.2.0")] * 4
