"""Writes an invoice for each order, at least once. An order that cannot be billed yet waits in a retry topic."""

import json
import os
import threading
import time
import traceback
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

DELAY_SECONDS = int(os.environ.get("RETRY_DELAY_SECONDS", "15"))
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]


def subscribe(topic: str) -> Consumer:
    consumer = Consumer({
        "bootstrap.servers": servers,
        "group.id": f"billing-{topic}",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
        "allow.auto.create.topics": True,
        "topic.metadata.refresh.interval.ms": 2000,
    })
    consumer.subscribe([topic])
    return consumer


def records(consumer: Consumer) -> Iterator[Message]:
    while True:
        record = consumer.poll(1)
        if record and not record.error():
            yield record


def send(producer: Producer, topic: str, order: Message) -> None:
    errors: list[KafkaError | None] = []
    producer.produce(topic, order.value(), key=order.key(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


def retry() -> None:
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
    consumer = subscribe("orders-retry")
    try:
        for order in records(consumer):
            time.sleep(max(0, order.timestamp()[1] / 1000 + DELAY_SECONDS - time.time()))
            send(producer, "invoices", order)
            # Fix: the order stays in the retry topic until it has its invoice.
            consumer.commit(order, asynchronous=False)
    finally:
        traceback.print_exc()
        os._exit(1)


threading.Thread(target=retry, daemon=True).start()
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
consumer = subscribe("orders")
for order in records(consumer):
    is_payment_pending = json.loads(order.value())["amount"] % 4 == 0
    send(producer, "orders-retry" if is_payment_pending else "invoices", order)
    consumer.commit(order, asynchronous=False)
