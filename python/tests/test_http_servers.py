"""The Schema Registry and the HTTP API of the embedded broker."""

import base64
import json
import ssl
import urllib.error
import urllib.request
from typing import Any

import ottla
import pytest

RECORDS = "/v3/clusters/c/topics/orders/records"


def call(kafka: ottla.Broker, url: str, body: object = None, login: str = "") -> Any:
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cadata=kafka.ca_certificate)) if kafka.ca_certificate else None
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), *filter(None, [tls]))
    headers = {"Content-Type": "application/json", **({"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {})}
    try:
        with opener.open(urllib.request.Request(url, json.dumps(body).encode() if body else None, headers), timeout=60) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        with error:
            return json.load(error)


def produce(kafka: ottla.Broker, schema: str, data: object, login: str = "") -> Any:
    return call(kafka, f"{kafka.http_url}{RECORDS}", {"value": {"type": "AVRO", "schema": schema, "data": data}}, login)


@pytest.mark.kafka(schema_registry=True, http=True, topics=["orders"])
def test_schemas_survive_a_restart_but_not_a_reset(kafka: ottla.Broker) -> None:
    assert produce(kafka, '"int"', 1)["value"]["schema_id"] == 1
    kafka.crash()
    kafka.start()
    assert call(kafka, f"{kafka.schema_registry_url}/subjects") == ["orders-value"]
    assert produce(kafka, '"long"', 2)["value"]["schema_id"] == 2
    assert [it.value for it in kafka.records("orders")] == [b"\0\0\0\0\1\2", b"\0\0\0\0\2\4"]
    kafka.reset()
    assert call(kafka, f"{kafka.schema_registry_url}/subjects") == []
    assert produce(kafka, '"long"', 3)["value"]["schema_id"] == 1


def test_callers_of_a_secured_broker_have_only_their_own_permissions() -> None:
    users = {"alice": "secret", "bob": "other"}
    with ottla.Broker(schema_registry=True, http=True, tls=True, users=users, super_users=["alice"], topics=["orders"]) as kafka:
        assert [produce(kafka, '"int"', 1, login)["error_code"] for login in ("", "bob:other", "alice:secret")] == [40101, 40301, 200]
        versions = f"{kafka.schema_registry_url}/subjects/a/versions"
        assert [call(kafka, versions, {"schema": '"int"'}, login)["error_code"] for login in ("", "bob:other")] == [40101, 40301]


def test_servers_are_off_by_default(kafka: ottla.Broker) -> None:
    assert (kafka.schema_registry_url, kafka.http_url) == (None, None)
