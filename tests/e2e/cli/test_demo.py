"""`ottla demo`: its failovers, its check, and what it leaves behind. tests/e2e/sql/test_tutorial.py covers its exact output."""

import os
import pty
import re
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from brokers import BINARY, free_port, wait_until
from commands import DEADLINE_SECONDS, Cli
from demos import PROMPT, Demo, read_until
from test_console import Browser

NONE_LOST = re.compile(r"found ([1-9]\d*) of \1 acknowledged orders\. None is lost\.")
GOODBYE = "Stopped the demo and deleted its data.\n"


@pytest.fixture
def demo(tmp_path: Path) -> Iterator[Demo]:
    with Demo(tmp_path) as started:
        yield started.wait_until_ready()


def finish(demo: Demo, typed: bytes = b"", code: int = 0) -> str:
    """Waits for the exit, checks that nothing is left, and returns the remaining output."""
    output = demo.process.communicate(typed, DEADLINE_SECONDS)[0].decode()
    assert (demo.process.returncode, demo.leftovers()) == (code, []), output
    return output


def counts(demo: Demo) -> list[int]:
    """The numbers of acknowledged and of consumed orders."""
    return list(map(int, re.findall(r"acknowledged: (\d+)\. Read by billing: (\d+)", demo.type("status"))[0]))


def test_orders_survive_the_failure_of_each_node(demo: Demo) -> None:
    browser = Browser(f"console on {demo.console}").log_in()
    for verb, node in ("kill", 1), ("kill", 2), ("stop", 3):
        shown = demo.type(f"{verb} {node}")
        others = ", ".join(str(it) for it in (1, 2, 3) if it != node)
        assert len(re.findall(rf"^  \d +node [^{node}]  {others}$", shown, re.M)) == 3 and NONE_LOST.search(shown), shown
        if node == 1:
            browser.sees("is down", "/")
            assert "orders-value" in demo.cli("schema", "list")
        shown = demo.type(f"start {node}")
        assert shown.count("1, 2, 3") == 3 and f"  node {node}  " in shown and NONE_LOST.search(shown), shown
    acknowledged, _ = counts(demo)
    records = demo.cli.json("consume", "orders", "--until", "end")
    assert sorted(it["value"]["id"] for it in records)[:acknowledged] == list(range(1, acknowledged + 1))
    assert {it["partition"] for it in records if it["value"]["id"] <= 5} == {0, 1, 2}
    wait_until(lambda: counts(demo)[1] >= acknowledged, "the group to catch up", DEADLINE_SECONDS, 0.1)
    assert finish(demo, b"quit\n").endswith(GOODBYE)


def test_orders_wait_for_a_majority(demo: Demo) -> None:
    demo.type("kill 1")
    assert "no majority" in demo.type("kill 2")
    assert "Node 2 is down. Node 3 is up." in demo.type("status")
    assert "a check needs two nodes" in demo.type("check")
    assert NONE_LOST.search(shown := demo.type("start 1")), shown
    demo.type("kill 1")
    demo.type("kill 3")
    finish(demo, b"quit\n")


@pytest.mark.nightly
def test_orders_survive_the_crash_of_all_nodes(demo: Demo) -> None:
    for command in "kill 1", "kill 2", "kill 3", "start 1":
        demo.type(command)
    assert NONE_LOST.search(shown := demo.type("start 2")), shown
    assert NONE_LOST.search(shown := demo.type("start 3")), shown


def test_check_reports_orders_that_are_really_gone(demo: Demo) -> None:
    # Compaction removes acknowledged orders without moving the log start offset.
    demo.cli("cluster", "config", "--yes", "-clog.cleaner.backoff.ms=100")
    configs = "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01"
    demo.cli("topic", "alter", "orders", "--yes", *(f"-c{it}" for it in configs))
    wait_until(lambda: "LOST: " in demo.type("check"), "the check to miss an order", DEADLINE_SECONDS, 0.5)
    finish(demo, b"quit\n", code=1)


@pytest.mark.nightly
def test_retention_bounds_the_topic(demo: Demo) -> None:
    def size() -> int:
        return demo.cli.json("topic", "list")[-1]["bytes"]

    demo.cli("produce", "orders", "--partition", 0, stdin=(b"x" * 200_000 + b"\n") * 40)
    wait_until(lambda: size() < 5.5 * 2**20, "retention to delete segments", DEADLINE_SECONDS, 0.2)
    wait_until(lambda: re.search(r"has deleted \d+\. None is lost", demo.type("check")), "the check to notice", DEADLINE_SECONDS, 0.2)
    demo.cli("topic", "delete", "orders", "--yes")
    assert demo.type("check").startswith("Error: ")
    finish(demo, b"quit\n")


def test_mistakes_get_a_hint(demo: Demo) -> None:
    for typed, hint in (("kill", "type kill 1, kill 2 or kill 3"), ("start 4", "type start 1,"), ("stop 1 2", "type stop 1,"),
                        ("start 1", "already running"), ("ottla topic list", "another terminal"), ("\udcff\x1b", "The commands are")):
        assert hint in demo.type(typed)
    assert demo.type(" \r") == ""
    # Without a reader, the next output ends the demo.
    demo.process.stdout.close()
    demo.process.stdin.write(b"status\n")
    demo.process.stdin.flush()
    assert (demo.process.wait(DEADLINE_SECONDS), demo.leftovers()) == (0, [])


def listening_hosts(pid: int) -> set[str]:
    """The addresses on which a process listens, in the notation of /proc."""
    sockets = {os.path.realpath(it).rpartition("/")[2] for it in Path(f"/proc/{pid}/fd").iterdir()}
    rows = [line.split() for table in Path(f"/proc/{pid}/net").glob("tcp*") for line in table.read_text().splitlines()]
    return {row[1].partition(":")[0] for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in sockets}


@pytest.fixture
def first_port() -> Iterator[int]:
    """The first of five consecutive ports, which are reserved as `free_port` does it."""
    for _ in range(100):
        first = free_port()
        with ExitStack() as reservations:
            try:
                for port in range(first + 1, first + 5):
                    reservation = reservations.enter_context(socket.socket())
                    # Setting the option afterwards keeps this from sharing another test's reservation.
                    reservation.bind(("127.0.0.1", port))
                    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            except (OSError, OverflowError):
                continue
            yield first
            return
    pytest.fail("no five consecutive ports are free")


def test_concurrent_demos_without_input_leave_nothing_after_signals(tmp_path: Path, first_port: int) -> None:
    fixed = BINARY.absolute(), "demo", "--listen", f"127.0.0.1:{first_port}"
    with (Demo(tmp_path / "a", fixed, stdin=subprocess.DEVNULL) as terminated, Demo(tmp_path / "b", stdin=subprocess.DEVNULL) as killed):
        for demo in terminated, killed:
            demo.wait_until_ready(marker="runs until Ctrl-C or SIGTERM.\n")
            assert demo.cli.json("consume", "orders", "--from", "end", "--count", 1)[0]["value"]["id"] > 5
            assert listening_hosts(demo.process.pid) == {"0100007F"}
        ports = map(int, re.findall(r"127\.0\.0\.1:(\d+)", terminated.welcome))
        assert [it - first_port for it in ports] == [4, 0, 1, 2, 3]
        terminated.process.terminate()
        assert finish(terminated).endswith(GOODBYE)
        os.killpg(killed.process.pid, signal.SIGKILL)
        wait_until(lambda: not killed.leftovers(), "the cleanup after SIGKILL", DEADLINE_SECONDS, 0.1)


@pytest.mark.nightly
def test_signal_during_the_start_leaves_nothing(tmp_path: Path) -> None:
    with Demo(tmp_path) as demo:
        wait_until(lambda: any(demo.temporary.iterdir()), "the directory", DEADLINE_SECONDS)
        demo.process.terminate()
        finish(demo)


@contextmanager
def on_terminal(home: Path, *command: object) -> Iterator[tuple[Demo, int]]:
    """Runs a command with a controlling terminal, and yields the other end of it. The caller closes that."""
    adopt = ("import fcntl, os, signal, sys, termios; fcntl.ioctl(0, termios.TIOCSCTTY, 0); "
             "signal.signal(signal.SIGHUP, signal.SIG_DFL); os.execvp(sys.argv[1], sys.argv[1:])")
    ours, theirs = pty.openpty()
    with Demo(home, [sys.executable, "-c", adopt, *command], stdin=theirs, stdout=theirs) as demo:
        os.close(theirs)
        yield demo.wait_until_ready(ours), ours


@pytest.mark.parametrize("key", [b"\x03", pytest.param(b"\x04", marks=pytest.mark.nightly), None], ids=["ctrl-c", "ctrl-d", "closed"])
def test_terminal_ends_the_demo(tmp_path: Path, key: bytes | None) -> None:
    with on_terminal(tmp_path, BINARY.absolute(), "demo") as (demo, terminal):
        if key:
            os.write(terminal, key)
            read_until(terminal, "deleted its data")
            demo.process.wait(DEADLINE_SECONDS)
        os.close(terminal)
        assert (demo.process.wait(DEADLINE_SECONDS), demo.leftovers()) == (0, [])


@pytest.mark.nightly
def test_background_job_keeps_serving(tmp_path: Path) -> None:
    script = f"set -m; {shlex.quote(str(BINARY.absolute()))} demo & read -r line; fg"
    with on_terminal(tmp_path, "bash", "-c", script) as (demo, terminal):
        try:
            assert demo.cli.json("consume", "orders", "--from", "end", "--count", 2)
            os.write(terminal, b"\ncheck\n")
            assert NONE_LOST.search(read_until(terminal, PROMPT))
        finally:
            os.close(terminal)
        wait_until(lambda: not demo.leftovers(), "the demo to end", DEADLINE_SECONDS, 0.1)


@pytest.mark.nightly
def test_demo_for_a_container_serves_all_interfaces(tmp_path: Path) -> None:
    if subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode:
        pytest.skip("a network namespace needs root")
    command = "unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$0" demo --listen :9092', BINARY.absolute()
    with Demo(tmp_path, command) as demo:
        assert "have no login" in demo.wait_until_ready().welcome and demo.console.startswith("http://127.0.0.1:9096/")
        assert demo.variables["OTTLA_BOOTSTRAP"] == "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094"
        inside = ["nsenter", f"--net=/proc/{demo.process.pid}/ns/net", sys.executable, "-c"]
        connect = "import socket\nfor port in range(9092, 9097): socket.create_connection(('127.0.0.2', port))"
        subprocess.run([*inside, connect], check=True)
        assert NONE_LOST.search(demo.type("kill 1")) and NONE_LOST.search(demo.type("start 1"))
        finish(demo, b"quit\n")


def test_unusable_address_is_explained(tmp_path: Path) -> None:
    assert "up to 65531" in Cli(tmp_path, None).error("demo", "--listen", "127.0.0.1:65532", code=2)


def test_unusable_tmpdir_is_explained(tmp_path: Path) -> None:
    error = Cli(tmp_path, None, {"TMPDIR": str(tmp_path / "missing")}).error("demo")
    assert f"cannot create a directory in {tmp_path}/missing" in error and "set TMPDIR" in error
