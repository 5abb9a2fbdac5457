"""Copies each order exactly once, until SIGTERM."""

import signal
import sys

import ottla

with (
    ottla.Consumer(sys.argv[1], group="billing", topics=["orders"]) as consumer,
    ottla.Producer(sys.argv[1], transactional_id="billing-1") as producer,
):
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    for batch in consumer.batches():
        with producer.transaction(batch):
            for record in batch:
                producer.send("invoices", record.value, key=record.key)
