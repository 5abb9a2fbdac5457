"""The broker advertises an address that a service in a container can reach."""

import os

import confluent_kafka

import ottla


def test_broker_advertises_the_given_host() -> None:
    host = os.environ.get("BROKER_HOST", "127.0.0.1")  # 172.17.0.1 for Docker's default bridge
    kafka = ottla.Broker(listen="0.0.0.0:0", settings={"advertised.listeners": f"PLAINTEXT://{host}:0"})
    with kafka:
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})
        (broker,) = producer.list_topics(timeout=30).brokers.values()
        assert f"{broker.host}:{broker.port}" == kafka.bootstrap
        assert broker.host == host
