"""Prints records until SIGTERM, and then commits them and leaves the group."""

import signal
import sys

import ottla

with ottla.Consumer(sys.argv[1], group="billing", topics=["orders"], value_deserializer=bytes.decode) as consumer:
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    for record in consumer:
        print(f"{record.offset}: {record.value}", flush=True)
