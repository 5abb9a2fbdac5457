"""Writes an invoice for each order, at least once, and skips the orders that it has seen."""

import json
import os
import sqlite3

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer

database = sqlite3.connect(os.path.join(os.environ["OTTLA_CHAOS_DIR"], "billing.db"), timeout=60, isolation_level=None)
database.execute("PRAGMA journal_mode = WAL")
database.execute("CREATE TABLE IF NOT EXISTS seen (order_id INTEGER PRIMARY KEY)")

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({
    "bootstrap.servers": servers,
    "group.id": "billing",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})


def bill(order: Message) -> None:
    errors: list[KafkaError | None] = []
    producer.produce("invoices", order.value(), key=order.key(), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


consumer.subscribe(["orders"])
while True:
    orders = consumer.consume(100, timeout=0.2)
    for order in orders:
        if order.error():
            raise KafkaException(order.error())
        fields = json.loads(order.value())
        if database.execute("SELECT 1 FROM seen WHERE order_id = :id", fields).fetchall():
            continue
        # Fix: an order counts as seen only once its invoice is acknowledged.
        bill(order)
        database.execute("INSERT OR IGNORE INTO seen VALUES (:id)", fields)
    if orders:
        consumer.commit(asynchronous=False)
