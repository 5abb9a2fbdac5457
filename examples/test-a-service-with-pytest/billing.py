"""A service that writes exactly one invoice for each order. Run it with `python billing.py HOST:PORT`."""

import json
import logging
import signal
import sys
from typing import Any

import ottla


class Billing:
    def __init__(self, servers: str) -> None:
        self.consumer = ottla.Consumer(servers, group="billing", topics=["orders"], value_deserializer=json.loads)
        self.producer = ottla.Producer(servers, transactional_id="billing-1", value_serializer=json.dumps)

    def run(self) -> None:
        """Bills orders until `stop`."""
        with self.consumer, self.producer:
            for batch in self.consumer.batches():
                with self.producer.transaction(batch):
                    for record in batch:
                        self.bill(record)

    def bill(self, record: ottla.ConsumerRecord[Any, Any]) -> None:
        try:
            order = record.value or {}  # runs the deserializer
            invoice = {"order": order["id"], "cents": int(order["cents"]) * int(order["quantity"])}
        except (ValueError, KeyError, TypeError) as error:
            logging.warning("skipping %s: %r", record, error)
        else:
            self.producer.send("invoices", invoice, key=record.key)

    def stop(self) -> None:
        self.consumer.stop()


if __name__ == "__main__":
    billing = Billing(sys.argv[1])
    signal.signal(signal.SIGTERM, lambda *_: billing.stop())
    billing.run()
