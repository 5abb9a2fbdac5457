"""python.py LIBRARY produce|consume SERVERS TOPIC COUNT: prints the CPU seconds that it takes.

The action `process` prints the seconds from the start of the first handler to the end of the last.
"""

import asyncio
import random
import sys
import time
import uuid

import aiokafka
import confluent_kafka
import ottla
import ottla.aio
import ottla.compat

VALUE = b"x" * 100
GROUP = uuid.uuid4().hex


def produce_ottla(servers: str, topic: str, count: int) -> None:
    with ottla.Producer(servers) as producer:
        for _ in range(count):
            producer.send(topic, VALUE)


def consume_ottla(servers: str, topic: str, count: int) -> None:
    left = count * len(VALUE)
    with ottla.Consumer(servers, group=GROUP, topics=[topic]) as consumer:
        for record in consumer:
            if not (left := left - len(record.value or b"")):
                break


def produce_confluent(servers: str, topic: str, count: int) -> None:
    producer = confluent_kafka.Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    while count:
        try:
            for done in range(count):  # noqa: B007
                producer.produce(topic, VALUE)
            break
        except BufferError:
            count -= done
            producer.poll(0.01)
    producer.flush()


def consume_confluent(servers: str, topic: str, count: int) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": GROUP, "auto.offset.reset": "earliest",
                                         "check.crcs": True, "fetch.queue.backoff.ms": 10})
    consumer.subscribe([topic])
    left = count * len(VALUE)
    while left:
        if (message := consumer.poll(1)) is not None:
            left -= len(message.value() or b"")
    consumer.close()


async def produce_aio(servers: str, topic: str, count: int) -> None:
    async with ottla.aio.Producer(servers) as producer:
        for _ in range(count):
            await producer.send(topic, VALUE)


async def consume_aio(servers: str, topic: str, count: int) -> None:
    left = count * len(VALUE)
    async with ottla.aio.Consumer(servers, group=GROUP, topics=[topic]) as consumer:
        async for record in consumer:
            if not (left := left - len(record.value or b"")):
                break


async def produce_aiokafka(servers: str, topic: str, count: int) -> None:
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True, linger_ms=5,
                                         max_batch_size=262_144) as producer:
        for _ in range(count):
            await producer.send(topic, VALUE)


async def consume_aiokafka(servers: str, topic: str, count: int) -> None:
    left = count * len(VALUE)
    async with aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=servers, group_id=GROUP, auto_offset_reset="earliest",
                                         isolation_level="read_committed") as consumer:
        async for record in consumer:
            if not (left := left - len(record.value or b"")):
                break


def fill_ottla(servers: str, topic: str, count: int) -> None:
    keys = random.Random(1)
    with ottla.Producer(servers) as producer:
        for _ in range(count):
            producer.send(topic, VALUE, key=str(keys.randrange(1000)))


def process_ottla(servers: str, topic: str, count: int) -> float:
    starts: list[float] = []

    def handle(_: object) -> None:
        starts.append(time.monotonic())
        time.sleep(0.01)
        if len(starts) == count:
            consumer.stop()

    with ottla.Consumer(servers, group=GROUP, topics=[topic]) as consumer:
        consumer.process(handle, concurrency=100)
        return time.monotonic() - starts[0]


async def process_aio(servers: str, topic: str, count: int) -> float:
    starts: list[float] = []

    async def handle(_: object) -> None:
        starts.append(time.monotonic())
        await asyncio.sleep(0.01)
        if len(starts) == count:
            consumer.stop()

    async with ottla.aio.Consumer(servers, group=GROUP, topics=[topic]) as consumer:
        await consumer.process(handle, concurrency=100)
        return time.monotonic() - starts[0]


def main(library: str, action: str, servers: str, topic: str, count: str) -> None:
    name = {"ottla": "ottla", "confluent-kafka": "confluent", "ottla.aio": "aio", "aiokafka": "aiokafka", "ottla.compat": "aiokafka"}[library]
    if library == "ottla.compat":
        ottla.compat.install("aiokafka")
    start = time.process_time()
    result = globals()[f"{action}_{name}"](servers, topic, int(count))
    if asyncio.iscoroutine(result):
        result = asyncio.run(result)
    print(result or time.process_time() - start)


if __name__ == "__main__":
    main(*sys.argv[1:])
