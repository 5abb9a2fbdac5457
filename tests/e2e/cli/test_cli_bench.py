"""`ottla bench` against a real node. The tests check its counts and lower bounds, never the machine's speed."""

import contextlib
import json
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from brokers import Broker
from commands import DEADLINE_SECONDS, Cli
from wire import Record, batch, batches

SHORT = ("--warm-up", "0s", "--duration", "1s")
ENDLESS = ("--warm-up", "0s", "--duration", "1h", "--rate", 100)


@pytest.fixture
def cli(tmp_path: Path, broker: Broker) -> Cli:
    return Cli(tmp_path, broker.address)


def topics(cli: Cli) -> set[str]:
    return set(cli("topic", "list").split("\n"))


def values(broker: Broker, topic: str, partition: int = 0) -> list[bytes]:
    with broker.connect() as raw:
        return [record.value for record in raw.records(topic, partition)]


@contextlib.contextmanager
def running(cli: Cli, *arguments: object) -> Iterator[subprocess.Popen[bytes]]:
    """A run that has reported its first second."""
    with cli.start("bench", "--json", *arguments, bufsize=0) as process:
        try:
            assert json.loads(process.stdout.readline())["type"] == "progress"
            yield process
        finally:
            process.kill()


def finish(process: subprocess.Popen[bytes], code: int = 0) -> tuple[Any, str]:
    """The last object of a run, and its standard error."""
    stdout, stderr = process.communicate(timeout=DEADLINE_SECONDS)
    assert process.returncode == code, stderr
    return json.loads(stdout.splitlines()[-1]) if stdout else None, stderr.decode()


@contextlib.contextmanager
def paused(node: Broker) -> Iterator[None]:
    node.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.process.send_signal(signal.SIGCONT)


def test_fixed_rate_stores_exactly_the_scheduled_records(cli: Cli, broker: Broker) -> None:
    *progress, summary = cli.json("bench", "--rate", 300, "--warm-up", "1s", "--duration", "2s", "--producers", 3, "--consumers", 2,
                                  "--fan-out", 2, "-p", 3, "--record-size", 100, "--keep")
    assert [it["phase"] for it in progress[:3]] == ["warm-up", "measuring", "measuring"]
    assert (summary["type"], summary["seconds"], summary["interrupted"]) == ("summary", 2, False)
    assert [summary[it] for it in ("unsent", "unacknowledged", "unconsumed", "out_of_sequence")] == [0] * 4
    for partition in range(3):
        stored = values(broker, summary["topic"], partition)
        # Each producer writes one more record before the warm-up.
        assert len(stored) == 300 + 3 and {len(it) for it in stored} == {100}
    for flow, most in (summary["produced"], 900), (summary["consumed"], 1800):
        assert 0 < flow["records"] <= most and flow["records_per_second"] == flow["records"] / 2
        latencies = list(flow["latency_ms"].values())
        assert latencies == sorted(latencies) and latencies[0] > 0


def test_full_speed_prints_a_table_and_deletes_its_topic(cli: Cli) -> None:
    before = topics(cli)
    done = cli.run("bench", *SHORT, "--producers", 2, "-X", "buffer.memory=200000")
    assert all(it in done.stdout for it in ("Records per batch", "Limited by", "P99.9 MS", "Acknowledged", "End to end"))
    assert all(it in done.stderr for it in ("Created topic", "measuring", "Deleted topic"))
    assert topics(cli) == before


def test_sticky_batches_are_full_and_do_not_compress(cli: Cli, broker: Broker) -> None:
    summary = cli.json("bench", *SHORT, "--rate", 100, "--sticky", "-p", 2, "--consumers", 0, "--keep", "-X", "compression.type=gzip")[-1]
    assert summary["consumed"] is None
    # Seven streaks of 16 records alternate, and the last has four.
    assert [len(values(broker, summary["topic"], it)) - 1 for it in range(2)] == [52, 48]
    summary = cli.json("bench", "--warm-up", "0s", "--duration", "3s", "--rate", 100, "-p", 1, "--keep", "-X", "compression.type=gzip",
                       "-X", "linger.ms=3000", "-X", "batch.size=11000")[-1]
    assert summary["records_per_batch"] == 10
    with broker.connect() as raw:
        stored = raw.fetch(summary["topic"]).records
    assert len(stored) > 1024 * sum(len(it.records) for it in batches(stored))


@pytest.mark.nightly
@pytest.mark.ottla_only
def test_stall_counts_for_every_record_that_it_delays(cli: Cli, broker: Broker) -> None:
    # The buffer holds three records, so a generator that timed only its sends would see three slow ones.
    with running(cli, "--warm-up", "0s", "--duration", "5s", "--rate", 100, "-p", 1, "-X", "buffer.memory=4000") as process:
        with paused(broker):
            time.sleep(2)
        summary, _ = finish(process)
    assert summary["produced"]["latency_ms"]["p90"] > 1000 and summary["consumed"]["latency_ms"]["p90"] > 1000


def test_unreachable_rate_is_reported_and_unsent_records_count(cli: Cli) -> None:
    done = cli.run("bench", *SHORT, "--json", "--rate", 1_000_000_000, "-X", "buffer.memory=20000")
    summary = json.loads(done.stdout.splitlines()[-1])
    assert summary["limit"] in ("cluster", "generator") and summary["unsent"] > 990_000_000
    assert summary["produced"]["latency_ms"]["p50"] > 1400 and "fell behind --rate" in done.stderr


def test_existing_topic_needs_confirmation_and_keeps_its_records(cli: Cli, broker: Broker, name: str) -> None:
    assert "Without --topic" in cli.error("bench", "--topic", name, "--yes")
    cli("topic", "create", name, "-p", 1)
    cli("produce", name, stdin="mine\n")
    assert "--yes" in cli.error("bench", "--topic", name, code=2)
    stderr = cli.run("bench", "--topic", name, "--dry-run").stderr
    assert "would write random records to the existing topic" in stderr and "retention.bytes may delete" in stderr
    assert values(broker, name) == [b"mine"]
    with running(cli, "--topic", name, "--yes", *ENDLESS) as process:
        cli("produce", name, stdin="short\n" + "long" * 100)
        process.send_signal(signal.SIGINT)
        summary, _ = finish(process)
    stored = values(broker, name)
    assert summary["out_of_sequence"] == 0 and stored[0] == b"mine" and b"short" in stored


@pytest.mark.parametrize("skipped", [0, 1_000_000], ids=["duplicate", "gap"])
def test_break_in_the_sequence_fails_the_run(cli: Cli, broker: Broker, name: str, skipped: int) -> None:
    cli("topic", "create", name, "-p", 1)
    with running(cli, "--topic", name, "--yes", "--warm-up", "0s", "--duration", "5s", "--rate", 10) as process, broker.connect() as raw:
        stamp = values(broker, name)[1][:20]
        assert raw.produce(name, batch([Record(stamp + struct.pack(">I", skipped))])).error_code == 0
        summary, stderr = finish(process, code=1)
    assert summary["out_of_sequence"] >= 1 and "lost, duplicated or reordered" in stderr


def test_interruption_reports_the_time_so_far_and_deletes_the_topic(cli: Cli) -> None:
    before = topics(cli)
    with running(cli, *ENDLESS) as process:
        process.send_signal(signal.SIGINT)
        summary, _ = finish(process)
    assert summary["interrupted"] and 1 <= summary["seconds"] < 3600 and summary["produced"]["records"] > 0
    with running(cli, "--warm-up", "1h", "--rate", 100) as process:
        process.send_signal(signal.SIGTERM)
        assert "there are no results" in finish(process, code=1)[1]
    with running(cli, *ENDLESS) as process:
        process.stdout.close()
        assert process.wait(DEADLINE_SECONDS) == 0
    assert topics(cli) == before


def test_rejected_record_fails_the_run_and_the_topic_is_deleted(cli: Cli) -> None:
    before = topics(cli)
    assert "MESSAGE_TOO_LARGE" in cli.error("bench", "-c", "max.message.bytes=500")
    assert "max.request.size" in cli.error("bench", "--record-size", "2MiB", code=2)
    assert topics(cli) == before


@pytest.mark.ottla_only
def test_dead_broker_ends_the_run_with_the_command_to_clean_up(own: Callable[..., Broker], tmp_path: Path) -> None:
    node = own().start()
    with running(Cli(tmp_path, node.address), *ENDLESS, "--timeout", "5s") as process:
        node.kill()
        _, stderr = finish(process, code=1)
    assert "cannot produce to" in stderr and "ottla topic delete ottla-bench-" in stderr


def test_records_that_stop_arriving_fail_the_run(cli: Cli) -> None:
    done = cli.run("bench", *SHORT, "--json", "--rate", 10, "--timeout", "5s", "-X", "fetch.min.bytes=1000000", "-X", "fetch.max.wait.ms=25000", code=1)
    assert json.loads(done.stdout.splitlines()[-1])["unconsumed"] == 10 and "no record has arrived for 5s" in done.stderr


def test_invalid_runs_change_nothing(cli: Cli, broker: Broker) -> None:
    cli("topic", "create", "_schemas", "--if-not-exists")
    cli("profile", "set", "careful", "-b", broker.address, "--read-only")
    before = topics(cli)
    for arguments, message in [
        (("--profile", "careful"), "read-only"), (("--topic", "_schemas", "--yes"), "internal state"),
        (("--consumers", 7), "cannot share 6 partitions"), (("--record-size", 23), "from 24"), (("--duration", "0s"), "at least 1ms"),
        (("--rate", 0), "--rate"), (("--topic", "a", "-p", 3), "cannot be used with"), (("--consumers", 2, "--fan-out", 501), "at most 1000"),
    ]:
        assert message in cli.error("bench", *arguments, code=2)
    assert "new topic" in cli.run("bench", "--dry-run").stderr
    assert topics(cli) == before
