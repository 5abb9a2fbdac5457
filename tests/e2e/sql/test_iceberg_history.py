"""The history that `ottla iceberg sync` keeps, the requests that its commits need, and the case of its names."""

import json
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from brokers import Broker, wait_until
from lakes import Lake, Readers
from mock_s3 import MockS3, Response
from sql import Sql, append, fill, record
from sql_workers import BROKER_SETTINGS

pytestmark = pytest.mark.ottla_only

SETTINGS = BROKER_SETTINGS
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def readers() -> Iterator[Readers]:
    with Readers() as started:
        yield started


def deny_reads(store: MockS3, is_denied: Callable[[str], bool]) -> None:
    """Makes the store respond to the reads of some keys as AWS does to a client without a permission."""
    class Handler(store.RequestHandlerClass):  # type: ignore[misc, name-defined]
        def perform(self, key: str, query: dict[str, str], body: bytes) -> Response:
            if self.command == "GET" and "list-type" not in query and is_denied(key):
                return 403, b"<Error><Code>AccessDenied</Code></Error>", {}
            return super().perform(key, query, body)

    store.RequestHandlerClass = Handler


@pytest.mark.parametrize("denied", [{"LIST"}, {"DELETE"}, {"LIST", "DELETE"}], ids=lambda it: "-".join(sorted(it)))
def test_table_without_a_catalog_needs_no_listing_or_deletion(broker: Broker, tmp_path: Path, name: str, denied: set[str]) -> None:
    def offsets() -> list[int]:
        metadata = json.loads(store.objects[f"lake/{name}/metadata/v{int(store.objects[hint])}.metadata.json"])
        return json.loads(metadata["properties"]["ottla.offsets"]).get(name, [])

    lake = Lake(Sql(tmp_path, broker.address), fill(broker, name, [{"n": 0}]), "s3://bucket/lake")
    with MockS3() as store:
        store.denied = denied
        # AWS tells only a client that may list that a file is missing.
        deny_reads(store, lambda key: "LIST" in denied and key not in store.objects)
        lake.sql.env["OTTLA_STORE_OPTIONS"] = store.options
        lake.sync("--property", "write.metadata.previous-versions-max=1")
        # A crash between a commit and its hint leaves this.
        hint = f"lake/{name}/metadata/version-hint.text"
        store.objects[hint] = str(int(store.objects[hint]) - 1).encode()
        with lake.following():
            for n in range(1, 4):
                append(broker, name, [{"n": n}])
                wait_until(lambda n=n: offsets() == [n + 1], "a commit", 60)
        assert lake.verify("--until", "end") == {"equal": 4}
    log = lake.log.read_text()
    assert log.count("unused files stay") == 1 and "will recover" not in log


def test_table_that_sync_may_not_read_is_not_replaced(broker: Broker, tmp_path: Path, name: str) -> None:
    lake = Lake(Sql(tmp_path, broker.address), fill(broker, name, [{"n": 0}]), "s3://bucket/lake")
    with MockS3() as store:
        store.denied = {"LIST"}
        lake.sql.env["OTTLA_STORE_OPTIONS"] = store.options
        lake.sync()
        before = dict(store.objects)
        deny_reads(store, lambda key: True)
        assert "AccessDenied" in lake.sync(code=1)
        assert store.objects == before


@pytest.mark.nightly
def test_busy_table_keeps_a_day_for_rollbacks_and_queries(broker: Broker, tmp_path: Path, name: str, readers: Readers) -> None:
    def files() -> set[Path]:
        return {*lake.table.glob("data/*.parquet"), *lake.table.glob("metadata/*.avro")}

    lake = Lake(Sql(tmp_path, broker.address), fill(broker, name, cleanup_policy="compact"))
    count = 0
    with lake.following("--property", "gc.enabled=false") as sync:
        while count == 0 or len(lake.metadata()["snapshots"]) < 200:
            append(broker, name, [record({"n": count}, str(count % 3))])
            count += 1
            lake.await_offsets(count)
        sync.terminate()
        assert sync.wait(60) == 0
    # The latest 100 commits get an interval of 10 seconds, and the others one of 20 minutes.
    metadata = lake.metadata()
    now_ms = time_ms = int(time.time() * 1000)
    for index, (snapshot, entry) in enumerate(zip(reversed(metadata["snapshots"]), reversed(metadata["snapshot-log"]))):
        time_ms -= 10_000 if index < 100 else HOUR_MS // 3
        snapshot["timestamp-ms"] = entry["timestamp-ms"] = time_ms
    max(lake.table.glob("metadata/v*.json"), key=lambda it: (len(it.name), it.name)).write_text(json.dumps(metadata))

    before = files()
    append(broker, name, [record({"n": -1}, "new")])
    lake.sync("--property", "gc.enabled=true")
    snapshots = lake.metadata()["snapshots"]
    assert 120 < len(snapshots) < 130
    assert 24 * HOUR_MS < now_ms - snapshots[0]["timestamp-ms"] < 25 * HOUR_MS
    assert before <= files()

    for file in before:
        os.utime(file, (time.time() - 25 * 3600,) * 2)
    append(broker, name, [record({"n": -2}, "new")])
    lake.sync()
    assert len(before - files()) > 100
    for snapshot in snapshots[:26]:
        [end] = json.loads(snapshot["summary"]["ottla.offsets"])[name]
        found = readers.change(lake.table, f"result = rows(table.scan(snapshot_id={snapshot['snapshot-id']}).to_arrow())")
        assert sorted(it["n"] for it in found) == [end - 3, end - 2, end - 1]

    readers.change(lake.table, f"table.manage_snapshots().set_current_snapshot({snapshots[0]['snapshot-id']}).commit()")
    assert lake.verify()["equal"] > 0
    lake.sync()
    assert sorted(readers.values(lake.table, "n")) == [(-2,), (count - 3,), (count - 2,), (count - 1,)]


def test_reset_can_give_a_table_names_in_lower_case(broker: Broker, tmp_path: Path, name: str, readers: Readers) -> None:
    lake = Lake(Sql(tmp_path, broker.address), fill(broker, name, [{"customerId": 1, "place": {"zipCode": 2}}]))
    lake.sync()
    lake.sync("--reset", "--property", "ottla.lower-case-names=true")
    [row] = readers.duckdb(f"SELECT * FROM iceberg_scan('{lake.table}')")
    assert list(row) == ["customerid", "place", "rowtime", "rowpartition", "rowoffset"]
    assert row["place"] == {"zipcode": 2}
    assert lake.verify() == {"equal": 1}
