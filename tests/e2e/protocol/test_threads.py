"""Threads of the server: network threads start under load, and the limits are reported."""

import os
from pathlib import Path

import pytest

from brokers import Broker, wait_until
from wire import Connection

pytestmark = pytest.mark.ottla_only

SETTINGS = {"num.network.threads": "3", "num.io.threads": "8"}
BROKER_RESOURCE = 4
INVALID_REQUEST = 42


def threads(broker: Broker) -> set[str]:
    return {path.read_text().strip() for path in Path(f"/proc/{broker.pid}/task").glob("*/comm")}


def test_threads_start_under_load_and_records_stay_intact(broker: Broker, raw: Connection, name: str) -> None:
    raw.create(name)
    values = [b"small"]
    assert raw.produce(name, values).error_code == 0
    assert "ottla-net0" not in threads(broker)

    def produce() -> None:
        for _ in range(10):
            values.append(os.urandom(900_000))
            assert raw.produce(name, values[-1:]).error_code == 0

    def fetch_has_moved() -> bool:
        raw.fetch(name)
        return "ottla-net0" in threads(broker)
    produce()
    wait_until(fetch_has_moved, "a network thread")
    produce()
    assert [record.value for record in raw.records(name)] == values
    assert "ottla-net1" not in threads(broker)


def test_thread_counts_are_reported_and_cannot_change_dynamically(raw: Connection) -> None:
    resource = {"resource_type": BROKER_RESOURCE, "resource_name": "1"}
    for key, value in SETTINGS.items():
        change = {"name": key, "config_operation": 0, "value": "4"}
        altered = raw.ask("IncrementalAlterConfigs", 1, validate_only=False, resources=[{**resource, "configs": [change]}])
        assert altered.responses[0].error_code == INVALID_REQUEST
        assert "restart" in altered.responses[0].error_message
        described = raw.ask("DescribeConfigs", 4, include_synonyms=False, include_documentation=False,
                            resources=[{**resource, "configuration_keys": [key]}])
        assert [config.value for config in described.results[0].configs] == [value]
