"""A handler is tested without a broker, with constructed records and a mock of the producer."""

import unittest.mock
from typing import Any

import pytest

import ottla


def forward_totals(batch: ottla.Batch[Any, Any], producer: ottla.Producer) -> None:
    for record in batch:
        if record.value is not None:
            producer.send("totals", str(record.value["total"]), key=record.key)
    producer.flush()


def test_timeout_reaches_the_caller() -> None:
    record = ottla.ConsumerRecord("orders", {"total": 3}, key=b"7", offset=41)
    batch = ottla.Batch([record])

    producer = unittest.mock.create_autospec(ottla.Producer, instance=True)
    producer.send.return_value = ottla.Delivery(ottla.Position(partition=0, offset=5))
    producer.flush.side_effect = ottla.KafkaError("no response", kind="timed-out", outcome="unknown")

    with pytest.raises(ottla.KafkaError) as raised:
        forward_totals(batch, producer)
    assert raised.value.outcome == "unknown"
    producer.send.assert_called_once_with("totals", "3", key=b"7")
