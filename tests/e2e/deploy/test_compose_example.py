"""Runs the containers of examples/replace-kafka-in-compose as local processes. It needs the tools of `./test deploy-tools`."""

import pytest

from brokers import ROOT
from commands import Cli
from deployments import compose

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]


def test_variables_of_kafkas_image_start_a_node_that_serves_a_group(own, tmp_path):
    containers, published = compose(ROOT / "examples" / "replace-kafka-in-compose" / "compose.yaml", own)
    kafka, topics = containers["kafka"], containers["topics"]
    kafka.environment["KAFKA_LOG_DIRS"] = str(tmp_path / "volume")
    kafka.start(pause=0.2)
    created = topics.execute(topics.arguments)
    assert created.returncode == 0, created.stderr

    cli = Cli(tmp_path, f"127.0.0.1:{published[9092]}")
    cli("produce", "orders", "--key", "7", "--value", "paid", "--value", "shipped")
    assert cli("consume", "orders", "--group", "billing", "--count", "1") == "paid\n"
    assert kafka.stop() == 0
    kafka.start(pause=0.2)
    assert cli("consume", "orders", "--group", "billing", "--count", "1") == "shipped\n"
    assert "Partitions  3" in cli("topic", "describe", "orders")
    assert list((tmp_path / "volume").glob("orders-*/*.log"))
