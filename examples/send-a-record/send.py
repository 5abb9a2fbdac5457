"""Sends a record, and waits until it is stored."""

import sys

import ottla

with ottla.Producer(sys.argv[1], compression_type="zstd") as producer:
    delivery = producer.send("orders", b"paid", key="7", headers={"source": "shop"})
    try:
        print("stored at offset", delivery.result(timeout=30).offset)
    except ottla.KafkaError as error:
        # Sending the record again is safe only if it was not written.
        sys.exit(f"not stored: {error}" if error.outcome == "not-written" else f"possibly stored: {error}")
