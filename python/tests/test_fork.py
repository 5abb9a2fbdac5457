"""A broker and the children that are forked from its process."""

import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import ottla


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can shut a listener down")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_broker_restarts_and_closes_while_a_child_lives(tmp_path: Path) -> None:
    kafka = ottla.Broker(tmp_path, topics=["orders"])
    host, port = kafka.bootstrap.rsplit(":", 1)
    client = socket.create_connection((host, int(port)), timeout=30)
    kafka.produce("orders", "a letter")
    to_child, to_parent = socket.socketpair()
    if (child := os.fork()) == 0:
        try:
            to_child.close()
            with pytest.raises(ottla.KafkaError, match="forked"):
                kafka.topics()
            kafka.close()
            to_parent.send(b"!")
            to_parent.recv(1)
        finally:
            os._exit(0)
    to_parent.close()
    with to_child, client:
        assert to_child.recv(1) == b"!"
        assert len(kafka.records("orders")) == 1
        kafka.stop()
        assert client.recv(1) == b""
        kafka.start()
        kafka.close()
        with ottla.Broker(tmp_path, listen=kafka.bootstrap) as again:
            assert len(again.records("orders")) == 1
    os.waitpid(child, 0)


def test_only_the_calling_thread_imports_modules() -> None:
    """A child that is forked during another thread's import inherits a lock that is never released."""
    program = """
import sys, threading, ottla
sys.addaudithook(lambda event, args: event == "import" and threading.current_thread().name == "ottla-log" and print(args[0]))
with ottla.Broker(topics=["orders"]):
    thread = next(it for it in threading.enumerate() if it.name == "ottla-log")
thread.join()
"""
    assert subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=True).stdout == ""
