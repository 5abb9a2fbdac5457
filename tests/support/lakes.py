"""Runs `ottla iceberg` for tests, and reads its tables with PyIceberg and DuckDB."""

import json
import os
import pickle
import subprocess
import textwrap
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from brokers import ROOT, wait_until
from sql_workers import QUICK_FAILOVER

READERS_PYTHON = ROOT / ".cache" / "iceberg" / "bin" / "python"


class Readers:
    """One process with both readers, for a `with` statement."""

    def __enter__(self):
        script = Path(__file__).with_name("iceberg_readers.py")
        environment = {**os.environ, "AWS_EC2_METADATA_DISABLED": "true"}
        self.process = subprocess.Popen([READERS_PYTHON, "-I", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def run(self, code, **variables):
        """Runs Python in that process, and returns its variable `result`."""
        pickle.dump((textwrap.dedent(code), variables), self.process.stdin)
        self.process.stdin.flush()
        result, error = pickle.load(self.process.stdout)
        assert not error, error
        return result

    def change(self, table: Path, code: str) -> Any:
        """Runs code on PyIceberg's `table`, for a table without a catalog."""
        self.run("table = open_table(location)", location=table)
        return self.run(code)

    def create(self, table: Path, columns: str) -> None:
        """Creates a table without a catalog. `columns` is a dict of the types in `pyiceberg.types`, as code."""
        self.run("create_table(location, eval(columns, vars(types)))", location=table, columns=columns)

    def duckdb(self, query):
        return self.run("result = rows(database.execute(query).to_arrow_table())", query=query)

    def rows(self, table, where="true", properties=None):
        """The rows of a table's directory or metadata file, by their positions. Both readers must agree."""
        found = self.run("result = rows(StaticTable.from_metadata(table, properties).scan(where).to_arrow())",
                         table=str(table), where=where, properties=properties or {})
        others = self.duckdb(f"SELECT * FROM iceberg_scan('{table}') WHERE {where}")
        for rows in (found, others):
            rows.sort(key=lambda row: (row["ROWPARTITION"] or 0, row["ROWOFFSET"] or 0, repr(row)))
        assert found == others, f"PyIceberg: {found[:5]}\nDuckDB: {others[:5]}"
        return found

    def values(self, table, *columns, **options):
        return [tuple(row[it] for it in columns) for row in self.rows(table, **options)]


class Lake:
    """The commands for one topic. `flags` go to all of them."""

    def __init__(self, sql, topic, url="./lake", flags=()):
        self.sql = sql
        self.topic = topic
        self.arguments = [topic, *([url] if url else []), *flags]
        self.table = sql.home / "lake" / topic
        self.log = sql.home / "sync.log"

    def sync(self, *flags, code=0):
        """Returns the result, or the standard error if `code` is not 0."""
        done = self.sql.run("iceberg", "sync", *self.arguments, "--until", "end", "--json", *QUICK_FAILOVER, *flags, code=code)
        return done.stderr if code else json.loads(done.stdout)

    def verify(self, *flags, code=0):
        """Returns the result's counts and differences, without the zeros, or else the standard error."""
        done = self.sql.run("iceberg", "verify", *self.arguments, "--json", *flags, code=code)
        if not done.stdout:
            return done.stderr
        return {key: value for key, value in json.loads(done.stdout).items() if value and key != "ok"}

    @contextmanager
    def following(self, *flags):
        with open(self.log, "ab") as log:
            process = self.sql.start("iceberg", "sync", *self.arguments, "--interval", "50ms", *QUICK_FAILOVER, *flags, stdout=log, stderr=log)
        try:
            yield process
        finally:
            process.kill()
            process.wait()
            # pytest shows this if the test has failed.
            print(self.log.read_text()[-4000:])
        assert "panicked" not in self.log.read_text()

    def metadata(self):
        """The current metadata of a local table without a catalog."""
        version = (self.table / "metadata" / "version-hint.text").read_text()
        return json.loads((self.table / "metadata" / f"v{version}.metadata.json").read_text())

    def offsets(self):
        """The number of offsets that such a table has."""
        if not (self.table / "metadata" / "version-hint.text").exists():
            return 0
        return sum(json.loads(self.metadata()["properties"].get("ottla.offsets", "{}")).get(self.topic, []))

    def await_offsets(self, count):
        wait_until(lambda: self.offsets() == count, f"{count} offsets in the table", 60, 0.02)
