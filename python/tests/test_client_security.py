"""The client with a secured embedded broker. tests/e2e/client/test_client_security.py covers each mechanism and failure."""

import traceback
from typing import Any

import pytest

import ottla


def test_clients_log_in_with_the_brokers_settings() -> None:
    with ottla.Broker(topics=["t"], tls=True, users={"alice": "secret"}) as kafka:
        with ottla.Producer(kafka) as producer:
            producer.send("t", "v")
        with ottla.Consumer(kafka, group="g", topics=["t"], sasl_mechanism="SCRAM-SHA-512") as consumer:
            assert next(iter(consumer)).value == b"v"
        with ottla.Admin(kafka, sasl_password="wrong") as admin, pytest.raises(ottla.KafkaError) as caught:
            admin.list_topics()
        assert (caught.value.kind, caught.value.code) == ("authentication", "SASL_AUTHENTICATION_FAILED")


OAUTH = {"security_protocol": "SASL_PLAINTEXT", "sasl_mechanism": "OAUTHBEARER"}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"sasl_password": b"hunter2"}, "must be a str, not bytes"),
        ({"sasl_plain_password": "hunter2"}, "would ignore it"),
        ({"token_provider": "hunter2"}, "must be a function"),
        ({"token_provider": str}, "would ignore it"),
        (OAUTH, "exactly one source"),
        ({**OAUTH, "token_provider": str, "sasl_oauthbearer_token_endpoint_url": "file:/token"}, "exactly one source"),
        ({**OAUTH, "token_provider": str, "sasl_oauthbearer_client_id": "a", "sasl_oauthbearer_client_secret": "hunter2"}, "set all or none"),
        ({**OAUTH, "sasl_login_callback_handler_class": "com.example.Handler"}, "pass a token provider"),
    ],
)
def test_invalid_security_settings_are_not_shown(settings: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ottla.KafkaError), match=message) as caught:
        ottla.Admin("127.0.0.1:1", **settings)
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))
