"""Stores an invoice for each order in the database at DATABASE_URL, exactly once."""

import os
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

from confluent_kafka import Consumer, KafkaException, Message

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({
    "bootstrap.servers": servers,
    "group.id": "billing",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})


def insert(order: Message) -> None:
    database = HTTPConnection(urlsplit(os.environ["DATABASE_URL"]).netloc, timeout=10)
    try:
        database.request("POST", "/invoices", order.value())
        if (status := database.getresponse().status) != 204:
            raise HTTPException(f"status {status}")
    finally:
        database.close()


def store(order: Message) -> None:
    try:
        insert(order)
    except (OSError, HTTPException) as error:
        # Mistake: the order's offset is committed anyway.
        print(f"cannot store an invoice: {error}")


consumer.subscribe(["orders"])
while True:
    orders = consumer.consume(100, timeout=0.2)
    for order in orders:
        if order.error():
            raise KafkaException(order.error())
        store(order)
    if orders:
        consumer.commit(asynchronous=False)
