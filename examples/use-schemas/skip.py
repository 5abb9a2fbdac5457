"""Prints decoded records until SIGTERM, and skips those that cannot be decoded."""

import signal
import sys

import ottla

servers, registry_url = sys.argv[1:]
registry = ottla.SchemaRegistry(registry_url)

with ottla.Consumer(servers, group="audit", topics=["orders"], value_deserializer=registry.deserializer()) as consumer:
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    for record in consumer:
        try:
            print(record.value, flush=True)
        except ottla.SchemaError as error:
            if error.reason != "data":
                raise  # the record may be intact, so it must not be committed
            print("skipping", record.raw_value, flush=True)
