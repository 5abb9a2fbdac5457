"""`ottla.chaos`: its arguments, its report and its cancellation. The engine has its own tests."""

import os
import pickle
import signal
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

import ottla

DUPLICATING_SERVICE = """
import os, ottla

servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
with ottla.Producer(servers) as producer, ottla.Consumer(servers, group="billing", topics=["orders"]) as consumer:
    for batch in consumer.batches():
        for record in [*batch, *batch]:
            producer.send(os.environ["OUTPUT"], record.value, key=record.key)
        producer.flush()
        consumer.commit()
"""
TOPICS: dict[str, Any] = {"input": "orders", "output": "invoices"}


def test_violation_fails_the_test_with_the_report(tmp_path: Path) -> None:
    lines: list[str] = []
    with pytest.raises(ottla.ChaosViolationError) as raised:
        ottla.chaos([Path(sys.executable), "-c", DUPLICATING_SERVICE], **TOPICS, expect="exactly-once", outputs_per_input=1,
                    env={"OUTPUT": "invoices"}, seed=7, report_dir=tmp_path, progress=lines.append)
    report = raised.value.report
    assert isinstance(raised.value, AssertionError)
    assert str(raised.value) == str(report) == report.text
    assert (report.verdict, report.passed, report.seed) == ("violated", False, 7)
    violation = report.violation
    assert violation and (violation.kind, violation.faults) == ("duplicated", ())
    assert len(violation.records[0].outputs) == 2
    assert violation.timeline and violation.timeline.is_file() and violation.timeline.is_relative_to(tmp_path)
    assert lines
    assert pickle.loads(pickle.dumps(raised.value)).report == report


def test_service_that_exits_is_undecided(tmp_path: Path) -> None:
    with pytest.raises(ottla.ChaosUndecidedError) as raised:
        ottla.chaos(["sh", "-c", "exit 3"], **TOPICS, time=timedelta(seconds=10), report_dir=tmp_path)
    assert (raised.value.report.verdict, raised.value.report.violation) == ("undecided", None)
    assert "must be" not in str(raised.value), "the options are valid"


def test_engine_accepts_every_option_and_check_false_returns_the_report(tmp_path: Path) -> None:
    missing = tmp_path / "missing"
    report = ottla.chaos(["true"], input=["orders", "payments"], output=["invoices", "refunds"], expect=["at-most-once", "order"], records=missing,
                         schema=missing, id="key", output_id="header.id", outputs_per_input=1, transactional_input=True, partitions=1,
                         instances=1, stored="true", setup="true", time=60, patience=1.5, outage=1, seed=2**32 - 1, plan=missing,
                         report_dir=tmp_path, env={"DIR": tmp_path}, check=False, feed="true", check_command="true", ignore_field="key",
                         inject=["repeat"], dependency="A=127.0.0.1:1", scram_password="secret", jobs=1, keep_going=True, skip="kill",
                         accept=["freeze"], config=missing, junit=tmp_path / "junit.xml")
    assert str(missing) in (tmp_path / "junit.xml").read_text()
    assert report.verdict == "undecided" and str(missing) in report.summary


@pytest.mark.parametrize("option, kind, message", [
    ({"command": "python billing.py"}, TypeError, "command must be a list of the program and its arguments"),
    ({"expect": "exactly-twice"}, ValueError, "expect must be one of .*, not 'exactly-twice'"),
    ({"time": float("inf")}, ValueError, "time must be finite"),
    ({"env": {"PORT": 80}}, TypeError, r"env\['PORT'\] must be a str or a path"),
])
def test_invalid_option_is_named(option: dict[str, Any], kind: type[Exception], message: str) -> None:
    with pytest.raises(kind, match=message):
        ottla.chaos(**{"command": ["true"], **TOPICS, **option})


def test_signal_is_raised_after_the_service_has_ended(tmp_path: Path) -> None:
    # The service sends the signal, so it is running by then. A background job may be ignoring SIGINT.
    service = ["sh", "-c", f'echo $$ > "$0"; kill -USR1 {os.getpid()}; exec sleep 600', str(tmp_path / "pid")]
    previous = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            ottla.chaos(service, **TOPICS, report_dir=tmp_path)
    finally:
        signal.signal(signal.SIGUSR1, previous)
    with pytest.raises(ProcessLookupError):
        os.kill(int((tmp_path / "pid").read_text()), 0)


def test_exception_from_progress_cancels_the_test(tmp_path: Path) -> None:
    with pytest.raises(ZeroDivisionError):
        ottla.chaos(["sleep", "600"], **TOPICS, report_dir=tmp_path, progress=lambda _: 1 / 0)


def test_module_is_imported_on_first_use() -> None:
    program = "import ottla, sys; print('ottla._chaos' in sys.modules); from ottla import *; print(chaos is ottla.chaos, callable(chaos))"
    assert subprocess.check_output([sys.executable, "-c", program], text=True, timeout=60) == "False\nTrue True\n"
