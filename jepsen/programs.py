"""Clients of others as programs: Apache Kafka's VerifiableProducer and VerifiableConsumer, and kafkajs.

In: what `./test java` and `./test protocol` have put into this checkout. Out: what the programs say, line by line, as operations.
"""

import importlib.util
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path
from typing import Any

from .clients import GROUP, LETTERS, PATIENCE_SECONDS, Client, Shared
from .history import OK, UNKNOWN, Commit, Read, Write

ROOT = Path(__file__).resolve().parent.parent
JARS = ROOT / ".cache" / "kafka-4.3.1"
MODULES = ROOT / "tests" / "node" / "node_modules"
# What Apache Kafka's clients call those settings of librdkafka's that a run may have.
JAVA_NAMES = {"retry.backoff.ms": "retry.backoff.ms", "reconnect.backoff.ms": "reconnect.backoff.ms",
              "reconnect.backoff.max.ms": "reconnect.backoff.max.ms", "socket.timeout.ms": "request.timeout.ms"}


def missing(kind: str) -> str:
    """What a kind of program lacks here, as a sentence; nothing if it can run."""
    if kind == "ottla":
        return "" if importlib.util.find_spec("ottla") else "the Python package is not installed; run ./test python once"
    program, folder, stage = ("node", MODULES, "protocol") if kind == "kafkajs" else ("java", JARS, "java")
    if not shutil.which(program):
        return f"{program} is not installed"
    return "" if folder.exists() else f"its dependencies are missing; run ./test {stage} once to download them"


class Program(Client):
    """A process that says in lines of JSON what it was answered; SIGTERM ends it."""

    def __init__(self, name: str, run: Shared, command: list[str], directory: Path) -> None:
        super().__init__(name, run)
        with (directory / f"{name}.log").open("wb") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log,
                                            env={**os.environ, "NODE_PATH": str(MODULES)})

    def turn(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith(b"{"):
                self.hear(json.loads(line))
        code = self.process.wait()
        if not self.stopping.is_set() or code not in (0, 128 + signal.SIGTERM):
            self.surprise(f"exited with code {code}; see {self.name}.log")
        self.stopping.set()

    def hear(self, said: dict[str, Any]) -> None:
        raise NotImplementedError

    def stop(self) -> None:
        super().stop()
        self.process.send_signal(signal.SIGTERM)

    def finish(self) -> None:
        """It gets its time to finish, and no more."""
        self.join(PATIENCE_SECONDS)
        if self.process.poll() is None:
            self.surprise(f"did not exit within {PATIENCE_SECONDS} seconds of SIGTERM")
            self.process.kill()
            self.join()


def java(tool: str, run: Shared, directory: Path, options: dict[str, Any], *arguments: str) -> list[str]:
    """The command line of one of Apache Kafka's tools; `options` are those of its client."""
    config = directory / f"{tool}.properties"
    shared = {name: run.options[key] for key, name in JAVA_NAMES.items() if key in run.options}
    config.write_text("".join(f"{key}={value}\n" for key, value in {**shared, **options}.items()))
    return ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", f"{JARS}/*",
            f"-Dlog4j2.configurationFile={ROOT / 'tests' / 'java' / 'log4j2.properties'}", f"org.apache.kafka.tools.{tool}",
            "--bootstrap-server", run.options["bootstrap.servers"], "--topic", LETTERS, "--command-config", str(config), *arguments]


class JavaWriter(Program):
    """Apache Kafka's idempotent producer. Its values are 7 and the number."""

    # Its shutdown hook closes the producer while the main thread still sends: nothing was sent then.
    LAST_WORDS = ("Producer closed while send in progress", "Cannot perform operation after producer has been closed")

    def __init__(self, run: Shared, directory: Path) -> None:
        options = {"enable.idempotence": "true", "retries": 2**31 - 1, "delivery.timeout.ms": 600_000, "max.block.ms": 600_000, "linger.ms": 2}
        # Without keys it would stay with one partition for seconds (KIP-794), and notice nothing of the others' leaders.
        super().__init__("java-writer", run, java("VerifiableProducer", run, directory, options, "--acks", "-1", "--throughput", str(run.rate),
                                                  "--value-prefix", "7", "--repeating-keys", "32"), directory)

    def hear(self, said: dict[str, Any]) -> None:
        ok = said["name"] == "producer_send_success"
        if ok or (said["name"] == "producer_send_error" and said["message"] not in self.LAST_WORDS):
            partition = f"{said['topic']}-{said['partition']}" if ok else ""
            self.recorder.note(Write(self.name, int(said["value"].split(".")[1]), partition, said["value"], self.clock(), self.clock(),
                                     OK if ok else UNKNOWN, said["offset"] if ok else -1))


class JavaMember(Program):
    """Apache Kafka's consumer in the group that the members of this process are in."""

    def __init__(self, run: Shared, directory: Path) -> None:
        options = {"auto.offset.reset": "earliest"}
        super().__init__("java-member", run, java("VerifiableConsumer", run, directory, options, "--group-id", GROUP, "--verbose",
                                                  "--session-timeout", "6000"), directory)
        self.records: list[tuple[str, int, str]] = []

    def hear(self, said: dict[str, Any]) -> None:
        match said["name"]:
            case "record_data":
                self.records.append((f"{said['topic']}-{said['partition']}", said["offset"], said["value"]))
            case "records_consumed" if self.records:
                self.recorder.note(Read(self.name, self.clock(), self.records, GROUP))
                self.records = []
            case "offsets_committed":
                offsets = {f"{one['topic']}-{one['partition']}": one["offset"] for one in said["offsets"]}
                self.recorder.note(Commit(GROUP, self.clock(), self.clock(), offsets, OK if said["success"] else UNKNOWN))


class KafkaJsWriter(Program):
    """kafkajs, idempotent: see kafkajs.js."""

    def __init__(self, run: Shared, directory: Path) -> None:
        command = ["node", str(Path(__file__).with_name("kafkajs.js")), run.options["bootstrap.servers"], LETTERS, str(run.rate)]
        super().__init__("kafkajs-writer", run, command, directory)
        self.sending: tuple[dict[str, Any], float] | None = None

    def hear(self, said: dict[str, Any]) -> None:
        if "offset" in said and self.sending:
            self.note(*self.sending, OK, said["offset"])
            self.sending = None
        else:
            self.sending = said, self.clock()

    def note(self, batch: dict[str, Any], began: float, outcome: str, offset: int) -> None:
        for place, number in enumerate(range(batch["first"], batch["first"] + batch["count"])):
            self.recorder.note(Write(self.name, number, f"{LETTERS}-{batch['partition']}", f"kafkajs.{number}", began, self.clock(), outcome,
                                     offset + place if offset >= 0 else -1))

    def close(self) -> None:
        if self.sending:
            self.note(*self.sending, UNKNOWN, -1)
