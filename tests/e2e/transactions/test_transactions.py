"""Transactions, as unmodified clients of other projects make them: all of a transaction is there, or nothing of it, also when the broker is
killed in the middle; who is replaced may not go on; what hangs is found and aborted.

Everything is read back with `isolation.level=read_committed` by a client of another project than wrote it, where there is one.
"""

import asyncio
import json
import subprocess
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import aiokafka
import brokers
import confluent_kafka
import jvm
import kafka
import pytest
from brokers import Broker, wait_until
from clients import kafkajs
from confluent_kafka import KafkaException, TopicPartition
from wire import Connection

COUNT = 3000


def confluent(kind: Any, broker: Broker, **settings: Any) -> Any:
    named = {name.replace("_", "."): value for name, value in settings.items()}
    return kind({"bootstrap.servers": broker.address, **named})


def committed(broker: Broker, topic: str) -> list[Any]:
    """The values that a reader of committed records is given, of all partitions, up to their ends."""
    consumer = kafka.KafkaConsumer(bootstrap_servers=broker.address, group_id=None, isolation_level="read_committed")
    parts = [kafka.TopicPartition(topic, index) for index in consumer.partitions_for_topic(topic)]
    consumer.assign(parts)
    consumer.seek_to_beginning()
    ends = consumer.end_offsets(parts)
    found: list[Any] = []

    def read() -> Any:
        for records in consumer.poll(timeout_ms=200).values():
            found.extend(record.value.decode() for record in records)
        return all(consumer.position(part) >= ends[part] for part in parts)
    wait_until(read, "the end of what is committed")
    consumer.close()
    return found


def java(tmp_path: Path, main: str | Path, *arguments: object) -> subprocess.Popen[bytes]:
    """A program of Apache Kafka's, or one file of tests/java, in a JVM that can be killed; what it says goes into a file."""
    with open(tmp_path / "java.log", "ab") as log:
        return subprocess.Popen(jvm.java(main, *arguments), stdout=log, stderr=subprocess.STDOUT)


def test_all_of_a_transaction_or_nothing(broker: Broker, raw: Connection, name: str) -> None:
    raw.create(name, 3)
    producer = confluent(confluent_kafka.Producer, broker, transactional_id=name)
    producer.init_transactions(30)
    for number in range(12):
        producer.begin_transaction()
        for partition in range(3):
            producer.produce(name, f"{number}-{partition}".encode(), partition=partition)
        producer.flush()
        (producer.abort_transaction if number % 3 == 2 else producer.commit_transaction)(30)
    expected = [f"{number}-{partition}" for number in range(12) if number % 3 != 2 for partition in range(3)]
    assert sorted(committed(broker, name)) == sorted(expected)
    assert raw.list_offset(name, -1).offset == 24, "a marker for each transaction"


def test_offsets_count_with_their_transaction(broker: Broker, raw: Connection, name: str) -> None:
    source, target = f"{name}-in", f"{name}-out"
    raw.create(source, 3)
    raw.create(target, 3)
    for partition in range(3):
        raw.produce(source, [b"%d" % i for i in range(partition, 90, 3)], partition=partition)
    consumer = confluent(confluent_kafka.Consumer, broker, group_id=name, auto_offset_reset="earliest",
                         enable_auto_commit=False, isolation_level="read_committed")
    consumer.subscribe([source])
    producer = confluent(confluent_kafka.Producer, broker, transactional_id=name)
    producer.init_transactions(30)
    copied = rounds = 0
    while copied < 90:
        messages = [message for message in consumer.consume(12, 1) if not message.error()]
        if not messages:
            continue
        producer.begin_transaction()
        for message in messages:
            producer.produce(target, message.value(), partition=message.partition())
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata(), 30)
        rounds += 1
        if rounds % 2:
            producer.commit_transaction(30)
            copied += len(messages)
        else:
            producer.flush()
            producer.abort_transaction(30)
            for at in consumer.committed(consumer.assignment(), 30):
                consumer.seek(TopicPartition(source, at.partition, max(at.offset, 0)))
    ends = [at.offset for at in sorted(consumer.committed([TopicPartition(source, i) for i in range(3)], 30), key=lambda it: it.partition)]
    consumer.close()
    assert ends == [30, 30, 30]
    assert sorted(map(int, committed(broker, target))) == list(range(90))


def test_who_was_replaced_may_not_go_on(broker: Broker, topic: str) -> None:
    old, new = (confluent(confluent_kafka.Producer, broker, transactional_id=topic) for _ in range(2))
    old.init_transactions(30)
    old.begin_transaction()
    old.produce(topic, b"of the old one")
    old.flush()
    new.init_transactions(30)
    with pytest.raises(KafkaException) as fenced:
        old.commit_transaction(30)
    assert fenced.value.args[0].code() == confluent_kafka.KafkaError._FENCED
    new.begin_transaction()
    new.produce(topic, b"of the new one")
    new.commit_transaction(30)
    assert committed(broker, topic) == ["of the new one"]


def test_a_transaction_that_takes_too_long_is_aborted(broker: Broker, raw: Connection, topic: str) -> None:
    producer = confluent(confluent_kafka.Producer, broker, transactional_id=topic, transaction_timeout_ms=1000)
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, b"never")
    producer.flush()
    assert raw.list_offset(topic, -1, isolation=1).offset == 0
    wait_until(lambda: raw.list_offset(topic, -1, isolation=1).offset == 2, "the abort")
    assert committed(broker, topic) == []


def test_aiokafka(broker: Broker, raw: Connection, topic: str) -> None:
    async def transact() -> None:
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=broker.address, transactional_id=topic) as producer:
            async with producer.transaction():
                await producer.send_and_wait(topic, b"kept")
            with pytest.raises(ZeroDivisionError):
                async with producer.transaction():
                    await producer.send_and_wait(topic, b"aborted")
                    raise ZeroDivisionError
            async with producer.transaction():
                await producer.send_offsets_to_transaction({aiokafka.TopicPartition(topic, 0): 3}, f"group-{topic}")
    asyncio.run(transact())
    assert committed(broker, topic) == ["kept"]
    group = confluent(confluent_kafka.Consumer, broker, group_id=f"group-{topic}")
    assert group.committed([TopicPartition(topic, 0)], 30)[0].offset == 3
    group.close()


def test_kafka_python(broker: Broker, topic: str) -> None:
    producer = kafka.KafkaProducer(bootstrap_servers=broker.address, transactional_id=topic)
    producer.init_transactions()
    for value, end in ((b"kept", producer.commit_transaction), (b"aborted", producer.abort_transaction)):
        producer.begin_transaction()
        producer.send(topic, value)
        producer.flush()
        end()
    producer.close()
    assert committed(broker, topic) == ["kept"]


def test_kafkajs(broker: Broker, topic: str) -> None:
    assert kafkajs(broker, "transaction", topic=topic) == ["committed", "aborted", "offsets"]
    assert committed(broker, topic) == ["kept"]
    group = confluent(confluent_kafka.Consumer, broker, group_id=f"group-{topic}")
    assert group.committed([TopicPartition(topic, 0)], 30)[0].offset == 7
    group.close()


def test_transactions_command(tools: Any, broker: Broker, at: Any, raw: Connection, topic: str) -> None:
    """Apache Kafka's tool lists and describes transactions, and aborts one so that its coordinator has forgotten."""
    producer = confluent(confluent_kafka.Producer, broker, transactional_id=topic, transaction_timeout_ms=600_000)
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce(topic, b"x")
    producer.flush()
    listed = tools("TransactionsCommand", *at, "list")
    assert any(line.split()[0] == topic and "Ongoing" in line for line in listed.splitlines()[1:]), listed
    described = tools("TransactionsCommand", *at, "describe", "--transactional-id", topic)
    assert f"{topic}-0" in described and "Ongoing" in described, described
    producers = tools("TransactionsCommand", *at, "describe-producers", "--topic", topic, "--partition", 0)
    state = dict(zip(producers.splitlines()[0].split(), producers.splitlines()[1].split()))
    assert (state["LastSequence"], state["CurrentTransactionStartOffset"]) == ("0", "0"), producers
    tools("TransactionsCommand", *at, "abort", "--topic", topic, "--partition", 0, "--start-offset", 0)
    wait_until(lambda: raw.list_offset(topic, -1, isolation=1).offset == 2, "the abort")
    assert committed(broker, topic) == []


def test_every_record_is_copied_once_while_the_broker_is_killed(own: Any, tmp_path: Path) -> None:
    """Apache Kafka's TransactionalMessageCopier, which it tests itself with: it aborts at random, too."""
    node = own(settings={"transaction.state.log.num.partitions": "5", "offsets.topic.num.partitions": "5"})
    node.arguments += ["--listen", f"127.0.0.1:{brokers.free_port()}"]
    node.start()
    with Connection(node.address) as raw:
        raw.create("in")
        raw.create("out")
        for first in range(0, COUNT, 500):
            raw.produce("in", [b"%d" % i for i in range(first, first + 500)])
    copier = java(
        tmp_path, "org.apache.kafka.tools.TransactionalMessageCopier", "--broker-list", node.address, "--input-topic", "in",
        "--input-partition", 0, "--output-topic", "out", "--consumer-group", "copier", "--transactional-id", "copier",
        "--transaction-size", 25, "--transaction-timeout", 10_000, "--enable-random-aborts", "--group-mode")

    def copied() -> int:
        assert copier.poll() in (None, 0), (tmp_path / "java.log").read_text()[-3000:]
        # A read can return half of a line that crosses a page.
        *lines, _ = (tmp_path / "java.log").read_text().split("\n")
        told = [json.loads(line) for line in lines if line.startswith("{")]
        return max((int(each.get("totalProcessed", 0)) for each in told), default=0)
    try:
        for share in (0.2, 0.4, 0.6):
            wait_until(lambda share=share: copied() >= share * COUNT, "the copier", seconds=120)
            node.kill()
            node.start()
        wait_until(lambda: copied() >= COUNT, "the end", seconds=120)
    finally:
        copier.terminate()
        copier.wait()
    assert list(map(int, committed(node, "out"))) == list(range(COUNT))


def test_kafka_streams_counts_every_word_once(broker: Broker, raw: Connection, name: str, tmp_path: Path) -> None:
    """With exactly_once_v2; killed in the middle, started again."""
    lines, counts, sent = f"{name}-lines", f"{name}-counts", 0
    raw.create(lines, 2)
    raw.create(counts, 1)
    words = ["one", "two two", "three three three"]

    def told() -> dict[str, int]:
        consumer = kafka.KafkaConsumer(bootstrap_servers=broker.address, group_id=None, isolation_level="read_committed")
        part = kafka.TopicPartition(counts, 0)
        consumer.assign([part])
        consumer.seek_to_beginning()
        end, newest = consumer.end_offsets([part])[part], {}
        while consumer.position(part) < end:
            for records in consumer.poll(timeout_ms=200).values():
                newest.update({record.key.decode(): int(record.value) for record in records})
        consumer.close()
        return newest
    for life in range(2):
        streams = java(tmp_path, jvm.SOURCES / "WordCount.java", broker.address, name, lines, counts, tmp_path / f"state-{life}")
        try:
            for _ in range(100):
                raw.produce(lines, [word.encode() for word in words], partition=sent % 2)
                sent += 1
            # The first life ends while it works, the second when all is counted.
            least = {"one": 1} if life == 0 else {"one": sent, "two": 2 * sent, "three": 3 * sent}
            wait_until(lambda least=least: {word: min(count, least.get(word, count)) for word, count in told().items()}.items()
                       >= least.items(), "the counts", seconds=90)
        finally:
            streams.kill()
            streams.wait()
    assert told() == {"one": sent, "two": 2 * sent, "three": 3 * sent}


@pytest.mark.nightly
def test_connect_brings_every_line_once(broker: Broker, raw: Connection, name: str, tmp_path: Path) -> None:
    """A distributed worker with exactly.once.source.support; killed in the middle, started again."""
    raw.create(name)
    source, settings, rest = tmp_path / "lines", tmp_path / "worker.properties", f"127.0.0.1:{brokers.free_port()}"
    said = {
        "bootstrap.servers": broker.address, "group.id": name, "exactly.once.source.support": "enabled", "listeners": f"http://{rest}",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter", "plugin.discovery": "service_load",
        "offset.storage.partitions": "1", "status.storage.partitions": "1", "session.timeout.ms": "6000", "heartbeat.interval.ms": "500",
        # A worker that is missed is waited for, five minutes if nobody says otherwise.
        "scheduled.rebalance.max.delay.ms": "0",
    }
    for topic in ("config", "offset", "status"):
        said |= {f"{topic}.storage.topic": f"{name}-{topic}", f"{topic}.storage.replication.factor": "1"}
    settings.write_text("".join(f"{key}={value}\n" for key, value in said.items()))
    connector = {"connector.class": "FileStreamSource", "tasks.max": "1", "file": str(source), "topic": name, "batch.size": "20",
                 "exactly.once.support": "required"}

    def ask(path: str, body: Any = None) -> Any:
        request = urllib.request.Request(f"http://{rest}/{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json"},
                                         method="PUT" if body else "GET")
        try:
            with urllib.request.urlopen(request, timeout=30) as answer:
                return json.load(answer)
        except (urllib.error.URLError, ConnectionError):
            return None
    count = 0

    def more_of(least: int) -> bool:
        """The file grows: Kafka's source keeps back what it has read beyond a batch until there is more to read."""
        nonlocal count
        with open(source, "a") as lines:
            lines.writelines(f"{number}\n" for number in range(count, count + 100))
        count += 100
        return raw.list_offset(name, -1, isolation=1).offset > 0 and len(committed(broker, name)) >= least
    for life in range(2):
        worker = java(tmp_path, "org.apache.kafka.connect.cli.ConnectDistributed", settings)
        try:
            wait_until(lambda: ask("connectors") is not None, "the worker", seconds=90, pause=0.1)
            if life == 0:
                wait_until(lambda: ask(f"connectors/{name}/config", connector), "the connector", seconds=90, pause=0.1)
            # The first life ends while it works.
            enough = count + 500
            wait_until(lambda enough=enough: more_of(enough), "the lines", seconds=90, pause=0.05)
        finally:
            worker.kill()
            worker.wait()
    arrived = list(map(int, committed(broker, name)))
    assert arrived == list(range(len(arrived)))
