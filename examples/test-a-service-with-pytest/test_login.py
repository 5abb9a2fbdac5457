"""Clients of a broker with TLS, logins and ACLs."""

import confluent_kafka
import pytest

import ottla


@pytest.mark.kafka(tls=True, users={"alice": "secret"})
def test_alice_logs_in(kafka: ottla.Broker) -> None:
    producer = confluent_kafka.Producer(kafka.client_settings("alice"))
    producer.produce("orders", b"a letter")
    assert producer.flush(30) == 0 and len(kafka.records("orders")) == 1


@pytest.mark.kafka(users={"admin": "one", "alice": "two"}, super_users=["admin"])
def test_alice_needs_an_acl(kafka: ottla.Broker) -> None:
    with ottla.Admin(kafka.client_settings("alice")) as alice, pytest.raises(ottla.KafkaError) as denied:
        alice.create_topic("orders")
    assert denied.value.code == "TOPIC_AUTHORIZATION_FAILED"
