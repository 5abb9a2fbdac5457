"""The workspace sql/, and the program that it builds."""

import os
from pathlib import Path

from .. import builds, options
from ..commands import run
from ..e2e import COMMAND_REFERENCE, HARNESS, check_command_reference, folder_stage, pytest, slow_pytest
from ..paths import CACHE, SQL, TESTS
from ..prerequisites import flink_jars, iceberg_jars, iceberg_readers, kafka_jars, node_modules, postgresql, programs, seaweedfs, spark
from ..stage import stage

INPUTS = ("ottla-sql", "sql/*", "docs/sql/*")
READERS = "tests/iceberg-requirements.txt"


@stage(*INPUTS, minutes=20)
def sql_rust() -> None:
    """the unit tests, clippy and rustfmt in sql/"""
    builds.sql()
    run("cargo", "test", *builds.SQL_TARGETS, "--quiet", "--no-fail-fast", cwd=SQL, **builds.LINTING)
    run("cargo", "fmt", "--all", "--check", cwd=SQL)


@folder_stage("sql/*", "docs/sql/*", "docs/tutorial.md", "tests/browser/sql.test.mjs", READERS,
              uses=(*INPUTS, "tests/browser/*", "examples/*", *builds.PYTHON_PACKAGE, *COMMAND_REFERENCE), needs=("sql-rust",), minutes=10)
def sql() -> None:
    """ottla-sql against real nodes: queries, workers that are killed and frozen, Parquet and Iceberg sinks, the console's SQL page, and the tutorial"""
    programs("chromium", "openssl")
    node_modules("browser")
    kafka_jars()
    seaweedfs()
    iceberg_readers()
    builds.python_package()
    pytest("sql", "--dist=loadfile", OTTLA_SQL_BIN=builds.sql())
    if not options.pytest_arguments:
        check_command_reference(OTTLA_SQL_BIN=builds.sql())
        run("node", "--test", TESTS / "browser" / "sql.test.mjs", OTTLA_BIN=builds.server(options.profile), OTTLA_SQL_BIN=builds.sql())


@stage("sql/*", "tests/e2e/sql/*", uses=(*INPUTS, *HARNESS, *builds.RELEASED_SERVER, READERS, "examples/*", "tests/e2e/examples/*"), kind="long")
def sql_slow() -> None:
    """the tests of `sql` that are marked `nightly`, including those with Apache Kafka, Flink, Spark and Iceberg's REST catalog; the Iceberg example"""
    programs("openssl")
    kafka_jars()
    flink_jars()
    seaweedfs()
    iceberg_readers()
    iceberg_jars()
    spark()
    postgresql()
    slow_pytest("sql", "--dist=loadfile", workers=2, OTTLA_SQL_BIN=builds.sql())
    if not options.pytest_arguments:
        run("cargo", "test", *builds.SQL_TARGETS, "at_every_step", cwd=SQL, OTTLA_ICEBERG_SEED="1", **builds.LINTING)
        programs("curl")
        slow_pytest("examples", "-k", "iceberg", workers=0, PYTHON=str(CACHE / "iceberg" / "bin" / "python"),
                    PATH=f"{Path(builds.sql()).absolute().parent}:{os.environ['PATH']}")
