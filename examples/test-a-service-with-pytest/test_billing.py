"""The service runs once for all tests, and the broker is emptied before each."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from billing import Billing

import ottla

ORDER = json.dumps({"id": 7, "cents": 250, "quantity": 2})
INVOICE = {"order": 7, "cents": 500}


@pytest.fixture(scope="module", autouse=True)
def service(kafka_broker: ottla.Broker) -> Iterator[None]:
    kafka_broker.create_topic("orders", 3)
    kafka_broker.create_topic("invoices")
    billing = Billing(kafka_broker.bootstrap)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(billing.run)
        try:
            kafka_broker.wait_for_assignment("billing")
            yield
        finally:
            billing.stop()
            running.result()


def invoices(kafka: ottla.Broker) -> list[object]:
    """Waits until the service has processed all orders."""
    kafka.wait_until_caught_up("billing")
    return [json.loads(record.value or "") for record in kafka.records("invoices", count=1, state="committed")]


def test_order_is_billed(kafka: ottla.Broker) -> None:
    kafka.produce("orders", ORDER)
    assert invoices(kafka) == [INVOICE]


@pytest.mark.parametrize("bad_order", ["{", '{"id": 8}'])
def test_bad_order_is_skipped(kafka: ottla.Broker, bad_order: str) -> None:
    kafka.produce("orders", bad_order, key="ada")
    kafka.produce("orders", ORDER, key="ada")
    assert invoices(kafka) == [INVOICE]


def test_lost_response_causes_no_second_invoice(kafka: ottla.Broker) -> None:
    kafka.lose_answer("Produce", topic="invoices", times=1)
    kafka.produce("orders", ORDER)
    assert invoices(kafka) == [INVOICE]


def test_service_outlives_a_crash_of_the_broker(kafka: ottla.Broker) -> None:
    kafka.produce("orders", ORDER)
    kafka.crash()
    kafka.start()
    assert invoices(kafka) == [INVOICE]
