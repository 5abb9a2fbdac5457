"""Runs PyIceberg and DuckDB for `lakes.Readers`, in their own environment. Calls and results are pickled."""

import importlib.util
import pickle
import sys
import traceback
from pathlib import Path
from typing import Any

import duckdb
from pyiceberg import types
from pyiceberg.catalog.noop import NoopCatalog
from pyiceberg.partitioning import UNPARTITIONED_PARTITION_SPEC
from pyiceberg.schema import Schema
from pyiceberg.table import CommitTableResponse, StaticTable, Table
from pyiceberg.table.metadata import TableMetadata, new_table_metadata
from pyiceberg.table.sorting import UNSORTED_SORT_ORDER
from pyiceberg.table.update import update_table_metadata


def store(location: Path, metadata: TableMetadata) -> Path:
    """Writes the next version of a table without a catalog."""
    hint = location / "metadata" / "version-hint.text"
    hint.parent.mkdir(parents=True, exist_ok=True)
    version = int(hint.read_text()) + 1 if hint.exists() else 1
    file = hint.with_name(f"v{version}.metadata.json")
    file.write_text(metadata.model_dump_json())
    hint.write_text(str(version))
    return file


def create_table(location: Path, columns: dict[str, types.IcebergType]) -> None:
    schema = Schema(*(types.NestedField(1000 + index, *column) for index, column in enumerate(columns.items())))
    store(location, new_table_metadata(schema, UNPARTITIONED_PARTITION_SPEC, UNSORTED_SORT_ORDER, location.as_uri()))


def open_table(location: Path) -> Table:
    class Files(NoopCatalog):
        def commit_table(self, table: Table, requirements: object, updates: Any) -> CommitTableResponse:
            metadata = update_table_metadata(table.metadata, updates)
            return CommitTableResponse(metadata=metadata, metadata_location=str(store(location, metadata)))

    loaded = StaticTable.from_metadata(str(location))
    return Table(("default", "t"), loaded.metadata, loaded.metadata_location, loaded.io, Files("files"))


def connect():
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1, "enable_external_file_cache": False})
    for name in ("avro", "httpfs", "iceberg"):
        package = Path(importlib.util.find_spec(f"duckdb_extension_{name}").origin).parent
        database.load_extension(str(next(package.rglob("*.duckdb_extension"))))
    database.execute("SET TimeZone='UTC'")
    return database


def rows(table):
    return table.to_pylist(maps_as_pydicts="strict")


def main():
    scope = {"database": connect(), "StaticTable": StaticTable, "rows": rows, "types": types, "create_table": create_table, "open_table": open_table}
    # Only the pickles may reach the caller.
    results = sys.stdout.buffer
    sys.stdout = sys.stderr
    while sys.stdin.buffer.peek(1):
        code, variables = pickle.load(sys.stdin.buffer)
        scope.update(variables, result=None)
        try:
            exec(code, scope)
            outcome = (scope["result"], None)
        except Exception:
            outcome = (None, traceback.format_exc())
        results.write(pickle.dumps(outcome))
        results.flush()


if __name__ == "__main__":
    main()
