"""Starts an image with or without KRaft. See test_testcontainers.py."""

import sys

from testcontainers.community.kafka import KafkaContainer

image, mode = sys.argv[1:]
container = KafkaContainer(image)
with container.with_kraft() if mode == "kraft" else container as kafka:
    print(kafka.get_bootstrap_server(), flush=True)
    sys.stdin.read()
