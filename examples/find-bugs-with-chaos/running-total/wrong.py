"""Writes an invoice for each order, exactly once, with the total of the customer's orders so far."""

import json
import os

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
consumer = Consumer({
    "bootstrap.servers": servers,
    "group.id": "billing",
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})
producer = Producer({
    "bootstrap.servers": servers,
    "transactional.id": f"billing-{os.environ['OTTLA_CHAOS_INSTANCE']}",
})
orders: list[Message] = []
# By partition and customer.
totals: dict[int, dict[str, int]] = {}


def poll_orders() -> None:
    orders.clear()
    while len(orders) < 100:
        order = consumer.poll(0 if orders else 1)
        if order is None:
            return
        if order.error():
            raise KafkaException(order.error())
        orders.append(order)


def load_totals(_consumer: Consumer, partitions: list[TopicPartition]) -> None:
    # Mistake: the totals exist only in memory, so they start at 0 after a crash or a rebalance.
    for partition in partitions:
        totals[partition.partition] = {}


def bill(order: Message) -> None:
    fields = json.loads(order.value())
    own = totals[order.partition()]
    own[fields["key"]] = own.get(fields["key"], 0) + fields["amount"]
    producer.produce("invoices", json.dumps({"id": fields["id"], "total": own[fields["key"]]}), key=order.key())


def next_offsets() -> list[TopicPartition]:
    last = {order.partition(): order.offset() for order in orders}
    return [TopicPartition("orders", partition, offset + 1) for partition, offset in last.items()]


producer.init_transactions()
consumer.subscribe(["orders"], on_assign=load_totals, on_revoke=lambda *_: orders.clear())
while True:
    poll_orders()
    if not orders:
        continue
    producer.begin_transaction()
    for order in orders:
        bill(order)
    producer.send_offsets_to_transaction(next_offsets(), consumer.consumer_group_metadata())
    producer.commit_transaction()
