"""Runs the examples of docs/client/python.md and python/README.md as programs."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import ottla

ROOT = Path(__file__).parents[2]
EXAMPLES = dict(re.findall(r"```python (\S+)\n(.*?)```", (ROOT / "docs" / "client" / "python.md").read_text(), re.S))

pytestmark = pytest.mark.kafka(topics=["orders", "invoices"])


@contextmanager
def running(kafka: ottla.Broker, source: str) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen([sys.executable, "-c", source], env={**os.environ, "KAFKA": kafka.bootstrap}, stdout=subprocess.PIPE, text=True) as program:
        try:
            yield program
        finally:
            program.kill()


def finish(program: "subprocess.Popen[str]") -> str:
    printed = program.communicate(timeout=60)[0]
    assert program.returncode == 0
    return printed


def output(kafka: ottla.Broker, source: str) -> str:
    with running(kafka, source) as program:
        return finish(program)


def committed(kafka: ottla.Broker) -> list[int]:
    with ottla.Admin(kafka) as admin:
        return [it.offset for it in admin.list_group_offsets("billing", require_stable=True)]


def test_every_example_has_a_test() -> None:
    assert [name for name in EXAMPLES if f'"{name}"' not in Path(__file__).read_text()] == []


def test_first_examples_print_the_record(kafka: ottla.Broker) -> None:
    (readme,) = re.findall(r"```python\n(.*?)```", (ROOT / "python" / "README.md").read_text(), re.S)
    assert output(kafka, EXAMPLES["first.py"]) == output(kafka, readme) == "b'paid'\n"


def test_service_places_an_order(kafka: ottla.Broker) -> None:
    assert output(kafka, EXAMPLES["service.py"]) == "placed at offset 0\n"
    assert [(it.key, it.value, it.headers) for it in kafka.records("orders")] == [(b"7", b'{"id": 7, "total": 12}', [("source", b"shop")])]


def test_worker_skips_a_bad_record_and_commits_on_sigterm(kafka: ottla.Broker) -> None:
    kafka.produce("orders", "{")
    kafka.produce("orders", '{"id": 7}')
    with running(kafka, EXAMPLES["worker.py"]) as program:
        assert program.stdout
        assert program.stdout.readline().startswith("skipping <ottla.ConsumerRecord orders-0 at offset 0")
        assert program.stdout.readline() == "billing {'id': 7}\n"
        program.terminate()
        finish(program)
    assert committed(kafka) == [2]


@pytest.mark.parametrize(("name", "expected"), [("exactly_once.py", [b"A", b"B"]), ("asyncio_worker.py", [b"a", b"b"])])
def test_copier_commits_on_sigterm(kafka: ottla.Broker, name: str, expected: list[bytes]) -> None:
    kafka.produce("orders", "a")
    kafka.produce("orders", "b")
    with running(kafka, EXAMPLES[name]) as program:
        assert [it.value for it in kafka.records("invoices", count=2)] == expected
        program.terminate()
        finish(program)
    assert committed(kafka) == [2]


@pytest.mark.parametrize("name", ["work_queue.py", "asyncio_queue.py"])
def test_queue_retries_and_writes_dead_letters(name: str) -> None:
    with ottla.Broker(settings={"group.share.assignment.interval.ms": 0}) as kafka:
        output(kafka, EXAMPLES["queue_setup.py"])
        for job in ("{", '{"path": ""}', '{"path": "/dev/null"}'):
            kafka.produce("uploads", job)
        with running(kafka, EXAMPLES[name]) as program:
            assert program.stdout and program.stdout.readline() == "0\n"
            letters = {it.value: dict(it.headers)["__dlq.errors.delivery.count"] for it in kafka.records("dlq.uploads", count=2)}
            assert letters == {b"{": b"1", b'{"path": ""}': b"5"}


def test_pool_writes_a_dead_letter_and_commits_on_sigterm(kafka: ottla.Broker) -> None:
    kafka.create_topic("orders.dead")
    kafka.produce("orders", "{", key="7")
    kafka.produce("orders", '{"id": 7}', key="7")
    with running(kafka, EXAMPLES["pool.py"]) as program:
        assert program.stdout and program.stdout.readline() == "billing 7\n"
        program.terminate()
        finish(program)
    assert (committed(kafka), [it.value for it in kafka.records("orders.dead")]) == ([2], [b"{"])


def test_duckdb_queries_a_topic(kafka: ottla.Broker) -> None:
    for customer, total in ("ada", 1), ("bob", 2), ("ada", 4):
        kafka.produce("orders", f'{{"total": {total}}}', key=customer)
    assert output(kafka, EXAMPLES["sql.py"]) == "[('ada', '5'), ('bob', '2')]\n"
    assert [(it.key, it.value) for it in kafka.records("invoices")] == [(b"ada", b"5"), (b"bob", b"2")]


def test_admin_prints_the_lag(kafka: ottla.Broker) -> None:
    assert output(kafka, EXAMPLES["admin.py"]) == "payments-0 has a lag of 0\n"
