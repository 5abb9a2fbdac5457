"""The catalogs, the state and the files that earlier releases have stored. `tests/vectors/README.md` describes the samples."""

import io
import json
import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import fastavro
import pyarrow.parquet
import pytest
from brokers import wait_until
from lakes import Lake
from mock_s3 import MockS3
from samples import FORMAT_4, FORMAT_5, node_of
from sql import Sql, append, record
from sql_workers import Http, Service, Worker

pytestmark = pytest.mark.ottla_only

START_MS = 1_767_225_600_000
# Iceberg stores absolute locations, and this one is the same on every machine.
LAKE = "s3://lake/tables"
# The values of Iceberg's fields `content` and `status`.
DATA, POSITION_DELETES = 0, 1
DELETED = 2


def await_commits(http: Http, queries: set[str]) -> None:
    wait_until(lambda: {name for name, rows in http.metric("rows_committed_total").items() if rows} == queries, "commits", 90, 0.2)


def test_queries_of_format_4_continue_with_their_state(own: Callable[..., Any], tmp_path: Path) -> None:
    stored = tmp_path / "stored"
    node = node_of(own, FORMAT_4, stored).start()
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
        await_commits(http, {"TOTALS", "DAILY", "PAID", "ARCHIVE"})
        wait_until(lambda: results() == expected(30, 10), "the new results", 60, 0.2)
        assert [(it["errors"], it["old_semantics"]) for it in http.queries().values()] == [(0, "0.2.0")] * 4


@pytest.fixture
def store() -> Iterator[MockS3]:
    with MockS3() as started:
        yield started


def upload(store: MockS3, bucket: Path) -> None:
    store.objects |= {str(it.relative_to(bucket)): it.read_bytes() for it in bucket.rglob("*") if it.is_file()}


def table_rows(store: MockS3, name: str, *columns: str) -> list[list[Any]]:
    """The current rows of an Iceberg table, read without Ottla."""
    with store.lock:
        objects = {f"s3://lake/{key}": content for key, content in store.objects.items()}

    def avro(url: str) -> list[Any]:
        return list(fastavro.reader(io.BytesIO(objects[url])))

    def rows(content: int) -> list[tuple[str, int, dict[str, Any]]]:
        urls = [it["file_path"] for it in files if it["content"] == content]
        return [(url, position, row) for url in urls
                for position, row in enumerate(pyarrow.parquet.ParquetFile(io.BytesIO(objects[url])).read().to_pylist())]

    folder = f"{LAKE}/{name}/metadata"
    version = int(objects[f"{folder}/version-hint.text"])
    metadata = json.loads(objects[f"{folder}/v{version}.metadata.json"])
    [snapshot] = (it for it in metadata["snapshots"] if it["snapshot-id"] == metadata["current-snapshot-id"])
    entries = [it for manifest in avro(snapshot["manifest-list"]) for it in avro(manifest["manifest_path"])]
    files = [it["data_file"] for it in entries if it["status"] != DELETED]
    deleted = {(row["file_path"], row["pos"]) for _, _, row in rows(POSITION_DELETES)}
    return sorted([row[it] for it in columns] for url, position, row in rows(DATA) if (url, position) not in deleted)


def key(number: int) -> str:
    """The keys of format 5 are long enough for a distinct count to store each value on its own."""
    return f"order-{number:040}"


@pytest.mark.parametrize("has_cache", [True, False])
def test_queries_and_sinks_of_format_5_continue_with_their_state(own: Callable[..., Any], tmp_path: Path, store: MockS3, has_cache: bool) -> None:
    stored = tmp_path / "stored"
    node = node_of(own, FORMAT_5, stored).start()
    upload(store, stored / "lake")
    # A worker deletes a cache that is a day old.
    for path in (stored / "cache").rglob("*"):
        os.utime(path)

    with Service(tmp_path, node.address, name="default") as service:
        service.sql.env["OTTLA_STORE_OPTIONS_LAKE"] = store.options
        cache = stored / "cache" if has_cache else tmp_path / "empty"
        service.workers.append(Worker(service.sql, "sample", ["--state-dir", cache, "--target", f"lake={LAKE}", "--sink-roll-interval", "1s"]))
        http = service.workers[0].http

        def results() -> list[Any]:
            queries = ["SELECT customer, n, ids, cents FROM totals", "SELECT customer, n FROM daily", "SELECT id FROM paid"]
            return [*(sorted(http.run(it)) for it in queries), table_rows(store, "archive", "ID"), table_rows(store, "counts", "CUSTOMER", "N")]

        def expected(orders: Iterable[int], payments: int) -> list[Any]:
            ids = sorted(map(key, orders))
            half = len(ids) // 2
            counts = [[it, half] for it in "ab"]
            return [[[it, half, len(set(ids)) // 2, half * 125] for it in "ab"], counts, [[key(n)] for n in range(payments)], [[it] for it in ids], counts]

        assert results() == expected(range(40), 5)
        # The earlier input is deleted, so only the state has those orders. Ten ids are repeated.
        append(node, "orders", [record({"customer": "ab"[n % 2], "total": 1.25, "address": {"city": "Prague"}}, key(n), START_MS + n)
                                for n in range(30, 50)])
        append(node, "payments", [record({"method": "card"}, key(n), START_MS + n) for n in range(5, 10)])
        await_commits(http, {"TOTALS", "DAILY", "PAID", "ARCHIVE", "COUNTS"})
        wait_until(lambda: results() == expected([*range(40), *range(30, 50)], 10), "the new results", 60, 0.2)
        assert [(it["errors"], it["old_semantics"]) for it in http.queries().values()] == [(0, "0.3.0")] * 5


def test_sync_continues_a_table_of_format_5_with_position_deletes(own: Callable[..., Any], tmp_path: Path, store: MockS3) -> None:
    stored = tmp_path / "stored"
    node = node_of(own, FORMAT_5, stored).start()
    upload(store, stored / "lake")
    sql = Sql(tmp_path, node.address, {"OTTLA_STORE_OPTIONS": store.options})
    assert table_rows(store, "prices", "ROWKEY", "price") == [[key(0), 0], [key(1), 11], [key(3), 3]]

    append(node, "prices", [record(value, key(n), START_MS + n) for n, value in [(0, None), (3, {"price": 33}), (4, {"price": 4})]])
    sql("iceberg", "sync", "prices", LAKE, "--until", "end")
    assert Lake(sql, "prices", LAKE).verify("--until", "end") == {"equal": 3}
    assert table_rows(store, "prices", "ROWKEY", "price") == [[key(1), 11], [key(3), 33], [key(4), 4]]
