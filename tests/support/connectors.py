"""Runs a connector in Kafka Connect, and PostgreSQL for Debezium. `prerequisites.iceberg_jars` installs the jars."""

import os
import secrets
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

import jvm
from brokers import free_port, wait_until

JSON = "org.apache.kafka.connect.json.JsonConverter"


@contextmanager
def connector(directory: Path, jars: str, address: str, settings: Mapping[str, object]) -> Iterator[None]:
    """Runs a standalone worker with Connect's JSON converter, and stops it cleanly. `jars` is a folder of tests/java."""
    worker = {"bootstrap.servers": address, "listeners": f"http://127.0.0.1:{free_port()}", "plugin.discovery": "service_load",
              "offset.storage.file.filename": directory / "offsets", "offset.flush.interval.ms": 500,
              "key.converter": JSON, "value.converter": JSON}
    files = {directory / "worker.properties": worker, directory / "connector.properties": settings}
    for file, pairs in files.items():
        file.write_text("".join(f"{key}={value}\n" for key, value in pairs.items()))
    flags = [*jvm.QUICK, f"-Djava.io.tmpdir={directory}", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    command = jvm.java("org.apache.kafka.connect.cli.ConnectStandalone", *files, flags=flags, jars=jvm.ROOT / ".cache" / jars)
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL) as process:
        try:
            yield
            process.terminate()
            process.wait(120)
        finally:
            process.kill()


class Postgres:
    """A database with logical replication and otherwise default settings, for a `with` statement."""

    def __enter__(self) -> Self:
        self.programs = Path(subprocess.check_output(["pg_config", "--bindir"], text=True).strip())
        self.directory = Path(tempfile.mkdtemp())
        self.port = free_port()
        self.password = secrets.token_hex()
        (self.directory / "password").write_text(self.password)
        owner: dict[str, Any] = {"cwd": self.directory}
        # PostgreSQL does not run as root.
        if os.geteuid() == 0:
            owner |= {"user": "postgres", "group": "postgres", "extra_groups": []}
            shutil.chown(self.directory, "postgres")
        subprocess.run([self.programs / "initdb", "--no-sync", "--auth=scram-sha-256", "--username=shop", "--pwfile=password", "--encoding=UTF8", "data"],
                       check=True, stdout=subprocess.DEVNULL, **owner)
        self.process = subprocess.Popen([self.programs / "postgres", "-D", "data", "-h", "127.0.0.1", "-p", str(self.port), "-k", "",
                                         "-c", "wal_level=logical", "-c", "fsync=off"], **owner)
        status = self.directory / "data" / "postmaster.pid"
        try:
            wait_until(lambda: status.exists() and "\nready" in status.read_text(), "PostgreSQL to start", 60, 0.1)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()
        shutil.rmtree(self.directory)

    def run(self, statements: str) -> str:
        command = [self.programs / "psql", "--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1",
                   f"postgresql://shop@127.0.0.1:{self.port}/postgres"]
        environment = {"PGPASSWORD": self.password, "PGTZ": "UTC", "PGCLIENTENCODING": "UTF8"}
        return subprocess.run(command, input=statements, env=environment, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout
