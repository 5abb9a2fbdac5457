"""Runs the programs in docs/client/c.md. Each code block starts with a comment that names its file."""

import ctypes as c
import json
import re
import select
import signal
import subprocess
from pathlib import Path
from typing import Any

from library import ROOT

TOPICS = {"orders": 1, "invoices": 1, "uploads": 1}


def sources(directory: Path) -> list[Path]:
    """Writes the code blocks to files, and returns those that are programs."""
    paths = []
    for block in re.findall(r"```(?:c|cpp)\n(.*?)```", (ROOT / "docs" / "client" / "c.md").read_text(), re.DOTALL):
        named = re.match(r"// (\w+\.(?:c|cpp|h))\n", block)
        assert named, f"a code block in docs/client/c.md does not name its file: {block[:60]}"
        paths.append(directory / named[1])
        if not paths[-1].exists():
            paths[-1].write_text(block)
    return [path for path in paths if path.suffix != ".h"]


def check_queue(broker: Any, *command: Any) -> None:
    """A work queue processes the good job, and the other two become dead letters."""
    admin, call = c.c_void_p(), broker.library.call
    call("admin_new", broker.bootstrap().encode(), None, c.byref(admin))
    topic = {"topic": "dlq.uploads", "configs": {"errors.deadletterqueue.group.enable": "true"}}
    group = {"resource": {"group": "scanners"}, "configs": {"share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": "dlq.uploads"}}
    for name, arguments in ((b"upgrade_feature", {"feature": "share.version", "level": 2}), (b"create_topic", topic), (b"alter_configs", group)):
        call("admin_run", admin, name, json.dumps(arguments).encode(), None)
    broker.library.library.ottla_admin_free(admin)
    for value in ("relative", "/no/such/file", "/dev/null"):
        broker.produce("uploads", value)
    with subprocess.Popen([*command, broker.bootstrap()], stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout
        try:
            assert select.select([process.stdout], [], [], 30)[0] and process.stdout.readline() == b"scanning /dev/null\n"
            broker.wait_for_records("dlq.uploads", 2, "committed", 30)
        finally:
            process.kill()
            broker.free()


def check_pool(broker: Any, *command: Any) -> None:
    """A pool handles each record once, and commits all of them after SIGTERM."""
    for _ in range(200):
        broker.produce("orders", "a")
    with subprocess.Popen([*command, broker.bootstrap()], stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout
        try:
            offsets = list[int]()
            while len(offsets) < 200:
                assert select.select([process.stdout], [], [], 30)[0] and (line := process.stdout.readline()), f"it stopped after {offsets}"
                offsets.append(int(line))
            process.send_signal(signal.SIGTERM)
            assert process.communicate(timeout=30)[0] == b"" and process.returncode == 0, f"it exited with {process.returncode}"
            assert sorted(offsets) == list(range(200)), offsets
            assert [at["offset"] for at in broker.groups()[0]["offsets"]] == [200], broker.groups()
        finally:
            process.kill()
            broker.free()


def check(broker: Any, name: str, *command: Any) -> None:
    """Runs a program against a new broker, and checks its effects."""
    def values(topic: str) -> list[str]:
        return [it["value"] for it in broker.records(topic) if it["state"] == "committed"]

    def committed() -> list[int]:
        return [at["offset"] for group in broker.groups() for at in group["offsets"]]

    if name in ("queue", "jobs"):
        return check_queue(broker, *command)
    if name == "pool":
        return check_pool(broker, *command)
    is_consumer = name in ("worker", "loop", "copier")
    for value in ("a", "b") if is_consumer else ():
        broker.produce("orders", value)
    with subprocess.Popen([*command, broker.bootstrap()], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout
        try:
            if name == "copier":
                broker.wait_for_records("invoices", 2, "committed", 30)
            elif is_consumer:
                for wanted in (b"0: a\n", b"1: b\n"):
                    assert select.select([process.stdout], [], [], 30)[0] and process.stdout.readline() == wanted, wanted
            if name in ("worker", "copier"):
                process.send_signal(signal.SIGTERM)
            output, _ = process.communicate(b"a\nb\n" if name == "service" else b"", timeout=30)
            assert process.returncode == 0, f"it exited with {process.returncode}"
            if is_consumer:
                assert committed() == [2] and not broker.groups()[0]["members"], broker.groups()
                assert values("invoices") == (["a", "b"] if name == "copier" else [])
            elif name == "service":
                assert values("orders") == ["a", "b"]
            else:
                assert output == b"stored at offset 0\n", output
                assert values("orders") == ["paid"]
        finally:
            process.kill()
            broker.free()
