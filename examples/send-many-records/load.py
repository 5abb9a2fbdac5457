"""Sends each line of standard input, without waiting for each record."""

import sys

import ottla

# Leaving the block raises unless every record is stored.
with ottla.Producer(sys.argv[1], compression_type="lz4") as producer:
    for line in sys.stdin:
        producer.send("events", line.rstrip("\n"))
