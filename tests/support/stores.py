"""Object stores for tiered storage: a SeaweedFS process, and the settings that point nodes at a store.

The settings always name the endpoint and the credentials, so no node looks for them elsewhere.
"""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

import pytest
from brokers import ROOT, free_port, wait_until

WEED = ROOT / ".cache" / "seaweedfs" / "bin" / "weed"
KEY_ID, SECRET = "ottla-test", "a-secret-that-no-log-may-show"

# Intervals that let a test see uploads and deletions within a second.
QUICK = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100",
         "remote.log.manager.task.retry.backoff.ms": "100", "remote.log.manager.task.retry.backoff.max.ms": "500",
         "log.retention.check.interval.ms": "100"}


def s3_options(port: int) -> str:
    """The value of remote.log.storage.options for an S3 server on this machine."""
    return f"endpoint=http://127.0.0.1:{port},allow_http=true,region=us-east-1,access_key_id={KEY_ID},secret_access_key={SECRET}"


@contextmanager
def outage(store: Path) -> Iterator[None]:
    """Makes every operation of a file:// store fail, by putting a file in place of its directory."""
    moved = store.rename(store.with_suffix(".away"))
    store.touch()
    try:
        yield
    finally:
        # A link replaces the file atomically, so that no retry creates an empty store in between.
        link = store.with_suffix(".link")
        link.symlink_to(moved)
        link.replace(store)


class SeaweedFs:
    """An S3 server with one bucket. It checks signatures and enforces conditional writes."""

    url = "s3://ottla/tiered"

    def __init__(self, directory: Path) -> None:
        if not WEED.exists():
            pytest.fail("SeaweedFS is not installed: ./test cluster installs it")
        directory.mkdir()
        identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}
        (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
        self.ports = {f"{server}.{kind}": free_port() for server in ("master", "volume", "filer", "s3") for kind in ("port", "port.grpc")}
        self.options = s3_options(self.ports["s3.port"])
        self.settings = {**QUICK, "remote.log.storage.url": self.url, "remote.log.storage.options": self.options}
        self.directory = directory

    def __enter__(self) -> Self:
        command = [str(WEED), "server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0",
                   "-master.telemetry=false", "-master.raftHashicorp", "-master.electionTimeout=1s", "-master.volumeSizeLimitMB=64",
                   "-volume.max=100", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
                   *(f"-{name}={port}" for name, port in self.ports.items())]
        with open(self.directory / "output", "wb") as output:
            self.process = subprocess.Popen(command, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        try:
            wait_until(self._serves, "SeaweedFS to start", 90, 0.1)
            master = f"-master=127.0.0.1:{self.ports['master.port']}.{self.ports['master.port.grpc']}"
            subprocess.run([WEED, "shell", master], input=b"s3.bucket.create -name ottla\n", cwd=self.directory,
                           capture_output=True, timeout=60, check=True)
        except BaseException:
            self.__exit__()
            raise
        return self

    def _serves(self) -> bool:
        output = (self.directory / "output").read_text(errors="replace")
        assert self.process.poll() is None, output
        return "Start Seaweed S3 API Server" in output

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def pause(self) -> None:
        """Makes the server accept connections but never respond."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)
