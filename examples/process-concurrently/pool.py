"""Processes records on 32 threads, with retries and a dead-letter topic."""

import signal
import sys
import threading

import ottla

printing = threading.Lock()


def bill(record: ottla.ConsumerRecord) -> None:
    order = int(record.value or b"")
    with printing:
        print(order, flush=True)


with ottla.Consumer(sys.argv[1], group="billing", topics=["orders"]) as consumer:
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    consumer.process(bill, concurrency=32, retries=3, timeout=30, dead_letter="orders.dead")
