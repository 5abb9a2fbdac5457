"""Members of consumer groups, each an unmodified client in a process of its own that can be killed.

The Python clients run this file as a program. They and node/drive.js print a line of JSON for each event: {"assigned": [partition, ..]},
{"revoked": [partition, ..]}, {"record": [partition, offset, value]} before its commit, {"committed": [[partition, next offset], ..]},
{"refused": why} for a failed commit and {"failed": why} for a failed poll. kcat and Kafka's tools have their own formats.

G1: `owns` is what the member believes; after SIGKILL nobody asks it.
G2: `committed` has acknowledged commits only, (partition, next offset) in order. kcat says nothing of its commits.
"""

import asyncio
import json
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import aiokafka
import confluent_kafka
import jvm
import kafka

# A member that is killed is missed after this long. One that lives beats ten times as often.
SESSION_MS = 3000
# In a member's process: the signals that have asked it to leave.
signals: list[int] = []


def say(**event: Any) -> None:
    print(json.dumps(event), flush=True)


def say_records(records: Iterable[tuple[int, int, bytes]]) -> dict[int, int]:
    """Prints each partition, offset and value, and returns the offsets to commit."""
    ends = {}
    for partition, offset, value in records:
        say(record=[partition, offset, value.decode()])
        ends[partition] = offset + 1
    return ends


def say_messages(messages: Iterable[Any]) -> dict[int, int]:
    return say_records((it.partition(), it.offset(), it.value()) for it in messages if not it.error())


def listener(base: type = object) -> Any:
    """Prints the rebalances. kafka-python and aiokafka each require their own base class."""
    class Listener(base):
        def on_partitions_assigned(self, assigned: Iterable[Any]) -> None:
            say(assigned=sorted(it.partition for it in assigned))

        def on_partitions_revoked(self, revoked: Iterable[Any]) -> None:
            say(revoked=sorted(it.partition for it in revoked))

    return Listener()


def python_settings(address: str, options: dict[str, Any]) -> dict[str, Any]:
    """The settings that kafka-python and aiokafka share."""
    return {"bootstrap_servers": address, "group_id": options["group"], "auto_offset_reset": "earliest", "enable_auto_commit": False,
            "session_timeout_ms": options["session_ms"], "heartbeat_interval_ms": options["beat_ms"], "fetch_max_wait_ms": 50, "retry_backoff_ms": 20}


class Member:
    """A client as a member of a group, running since it was made."""

    name: str
    # What the process ends with that was asked to leave.
    ends: tuple[int, ...] = (0,)
    cwd: Path | None = None

    def __init__(self, directory, who, address, topic, group, **more):
        self.who, self.address, self.topic, self.group = who, address, topic, group
        self.session_ms = more.pop("session_ms", SESSION_MS)
        self.beat_ms = more.pop("beat_ms", self.session_ms // 10)
        self.more = more
        self.directory = directory
        self.out, self.errors = directory / f"{who}.out", directory / f"{who}.err"
        self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=open(self.out, "wb"),
                                        stderr=open(self.errors, "wb"), cwd=self.cwd)

    def command(self):
        options = {"topic": self.topic, "group": self.group, "session_ms": self.session_ms, "beat_ms": self.beat_ms, **self.more}
        return [sys.executable, __file__, self.name, self.address, json.dumps(options)]

    def events(self):
        """Whole lines only: the last may be being written."""
        text = self.out.read_bytes()
        return [json.loads(line) for line in text[:text.rfind(b"\n") + 1].splitlines()]

    @property
    def owns(self):
        mine = set()
        for event in self.events():
            mine |= set(event.get("assigned", ()))
            mine -= set(event.get("revoked", ()))
        return mine

    @property
    def records(self):
        """[(partition, offset, value)] in the order in which they came."""
        return [tuple(event["record"]) for event in self.events() if "record" in event]

    @property
    def committed(self):
        return [tuple(pair) for event in self.events() for pair in event.get("committed", ())]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def leave(self):
        """Asks it to leave, and waits until it has."""
        self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(60)
        assert code in self.ends, f"{self.who} ended with {code}:\n{self.said()[-3000:]}"

    def alive(self):
        code = self.process.poll()
        assert code is None, f"{self.who} has ended with {code}:\n{self.said()[-3000:]}"
        return True

    def said(self):
        return self.errors.read_text(errors="replace")


class Confluent(Member):
    """It logs what it does in its group to standard error."""

    name = "confluent-kafka"

    @staticmethod
    def consume(address: str, options: dict[str, Any]) -> None:
        settings = {
            "bootstrap.servers": address, "group.id": options["group"], "auto.offset.reset": "earliest", "enable.auto.commit": False,
            "fetch.wait.max.ms": 50, "topic.metadata.refresh.interval.ms": options.get("refresh_ms", 1000),
            "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 20, "debug": "cgrp", "log_level": 7}
        if options.get("group_protocol") == "consumer":
            # The broker sets the timeouts in this protocol.
            settings["group.protocol"] = "consumer"
        else:
            settings |= {"session.timeout.ms": options["session_ms"], "heartbeat.interval.ms": options["beat_ms"]}
        if options.get("instance"):
            settings["group.instance.id"] = options["instance"]
        if options.get("strategy"):
            settings["partition.assignment.strategy"] = options["strategy"]
        consumer = confluent_kafka.Consumer(settings)
        rebalances = listener()
        # Without `on_lost`, lost partitions go to `on_revoke` too.
        consumer.subscribe([options["topic"]], on_assign=lambda _, it: rebalances.on_partitions_assigned(it),
                           on_revoke=lambda _, it: rebalances.on_partitions_revoked(it))
        while not signals:
            if ends := say_messages(consumer.consume(200, 0.1)):
                try:
                    done = consumer.commit(offsets=[confluent_kafka.TopicPartition(options["topic"], *it) for it in ends.items()], asynchronous=False)
                    say(committed=[[it.partition, it.offset] for it in done if not it.error])
                except confluent_kafka.KafkaException as error:
                    say(refused=str(error))
        consumer.close()


class ConfluentShare(Member):
    name = "confluent-kafka-share"

    @staticmethod
    def consume(address: str, options: dict[str, Any]) -> None:
        consumer = confluent_kafka.ShareConsumer({
            "bootstrap.servers": address, "group.id": options["group"], "fetch.wait.max.ms": 100,
            "topic.metadata.refresh.interval.ms": 1000, "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200})
        consumer.subscribe([options["topic"]])
        while not signals:
            if say_messages(consumer.poll(0.1)):
                consumer.commit_sync()
        consumer.close()


class KafkaPython(Member):
    name = "kafka-python"

    @staticmethod
    def consume(address: str, options: dict[str, Any]) -> None:
        consumer = kafka.KafkaConsumer(**python_settings(address, options), reconnect_backoff_ms=20, reconnect_backoff_max_ms=200)
        consumer.subscribe([options["topic"]], listener=listener(kafka.ConsumerRebalanceListener))
        while not signals:
            try:
                # Version 3.0.12 ignores an assignment that arrives as a poll times out, so the polls are long.
                polled = consumer.poll(3000)
            except kafka.errors.KafkaError as error:
                # Unlike the other clients, it reports a broker that is down.
                say(failed=repr(error))
                time.sleep(0.05)
                continue
            if ends := say_records((it.partition, it.offset, it.value) for records in polled.values() for it in records):
                try:
                    consumer.commit({kafka.TopicPartition(options["topic"], index): kafka.OffsetAndMetadata(end, "", -1) for index, end in ends.items()})
                    say(committed=list(ends.items()))
                except kafka.errors.KafkaError as error:
                    say(refused=repr(error))
        consumer.close()


class AioKafka(Member):
    name = "aiokafka"

    @staticmethod
    async def consume(address: str, options: dict[str, Any]) -> None:
        consumer = aiokafka.AIOKafkaConsumer(**python_settings(address, options), metadata_max_age_ms=1000)
        consumer.subscribe([options["topic"]], listener=listener(aiokafka.ConsumerRebalanceListener))
        await consumer.start()
        while not signals:
            polled = await consumer.getmany(timeout_ms=100)
            if ends := say_records((it.partition, it.offset, it.value) for records in polled.values() for it in records):
                try:
                    await consumer.commit({aiokafka.TopicPartition(options["topic"], index): end for index, end in ends.items()})
                    say(committed=list(ends.items()))
                except aiokafka.errors.KafkaError as error:
                    say(refused=repr(error))
        await consumer.stop()


class KafkaJs(Member):
    name = "kafkajs"
    cwd = jvm.ROOT / "tests" / "node"

    def command(self):
        options = {"topic": self.topic, "group": self.group, "session": self.session_ms, **self.more}
        return ["node", "drive.js", self.address, "member", json.dumps(options)]


class Kcat(Member):
    """kcat -G, which says on standard error what it is assigned and commits by itself."""

    name = "kcat"

    def command(self):
        settings = {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 100, "session.timeout.ms": self.session_ms,
                    "heartbeat.interval.ms": self.beat_ms, "fetch.wait.max.ms": 50, "reconnect.backoff.max.ms": 200}
        return ["kcat", "-b", self.address, *(f for k, v in settings.items() for f in ("-X", f"{k}={v}")),
                "-E", "-u", "-J", "-G", self.group, self.topic]

    @property
    def owns(self):
        mine = set()
        for kind, places in re.findall(r"^% Group .* rebalanced .*?: (assigned|revoked): (.*)$", self.said(), re.M):
            parts = {int(p) for p in re.findall(r"\[(\d+)\]", places)}
            mine = mine | parts if kind == "assigned" else mine - parts
        return mine

    @property
    def records(self):
        return [(e["partition"], e["offset"], e["payload"]) for e in self.events() if "payload" in e]

    @property
    def committed(self):
        raise NotImplementedError("it commits and does not say so")


class Verifiable(Member):
    """Apache Kafka's VerifiableConsumer, which commits what it has been given before it asks for more."""

    name = "VerifiableConsumer"
    ends = (0, 128 + signal.SIGTERM)

    def command(self):
        config = self.directory / f"{self.who}.properties"
        instance, protocol = self.more.get("instance"), self.more.get("group_protocol", "classic")
        # in the newer protocol the broker says how often a member beats and when it is missed
        settings = [("heartbeat.interval.ms", self.beat_ms)] if protocol == "classic" else []
        settings += [("fetch.max.wait.ms", 50), ("retry.backoff.ms", 20), ("reconnect.backoff.ms", 20),
                     ("reconnect.backoff.max.ms", 200), ("metadata.max.age.ms", 1000)]
        settings += [("metadata.recovery.strategy", self.more["recovery"])] if "recovery" in self.more else []
        config.write_text("".join(f"{name}={value}\n" for name, value in settings))
        return jvm.java("org.apache.kafka.tools.VerifiableConsumer", "--bootstrap-server", self.address, "--topic", self.topic,
                        "--group-id", self.group, "--group-protocol", protocol, "--verbose", "--reset-policy", "earliest",
                        *(["--session-timeout", self.session_ms] if protocol == "classic" else []),
                        *(["--assignment-strategy", self.more["assignor"]] if "assignor" in self.more else []),
                        "--command-config", config, *(["--group-instance-id", instance] if instance else []))

    @property
    def owns(self):
        mine = set()
        for event in self.events():
            parts = {p["partition"] for p in event.get("partitions", ())}
            if event["name"] == "partitions_assigned":
                mine |= parts
            elif event["name"] == "partitions_revoked":
                mine -= parts
        return mine

    @property
    def records(self):
        return [(e["partition"], e["offset"], e["value"]) for e in self.events() if e["name"] == "record_data"]

    @property
    def committed(self):
        return [(o["partition"], o["offset"]) for e in self.events() if e["name"] == "offsets_committed" and e["success"]
                for o in e["offsets"]]


class VerifiableShare(Verifiable):
    """Apache Kafka's VerifiableShareConsumer, which acknowledges its records before it polls again."""

    name = "VerifiableShareConsumer"

    def command(self):
        config = self.directory / f"{self.who}.properties"
        config.write_text("fetch.max.wait.ms=100\nreconnect.backoff.max.ms=200\nmetadata.max.age.ms=1000\n")
        return jvm.java("org.apache.kafka.tools.VerifiableShareConsumer", "--bootstrap-server", self.address, "--topic", self.topic,
                        "--group-id", self.group, "--acknowledgement-mode", "sync", "--verbose", "--command-config", config)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    [kind] = (it for it in Member.__subclasses__() if it.name == sys.argv[1])
    if coroutine := kind.consume(sys.argv[2], json.loads(sys.argv[3])):
        asyncio.run(coroutine)
