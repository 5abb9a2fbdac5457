"""The client in the workers of real uWSGI and gunicorn servers."""

import signal
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

import ottla

pytestmark = pytest.mark.kafka(topics=["t", "jobs"])

APPLICATION = """
import ottla

producer = ottla.Producer(SERVERS, linger_ms=600_000)
producer.send("t", "loaded").result()

def application(environ, start_response):
    path, body = environ["PATH_INFO"], b""
    if path == "/stored":
        producer.send("t", "stored").result(30)
    elif path == "/new":
        with ottla.Producer(SERVERS) as new:
            new.send("t", "new")
    elif path == "/buffered":
        producer.send("t", "buffered")
    elif path == "/take":
        with ottla.Consumer(SERVERS, group="g", topics=["jobs"]) as consumer:
            body = consumer.poll(30)[0].value
    elif path == "/give":
        producer.send("jobs", "job").result(30)
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
"""

# By default, uWSGI ends a busy worker without running Python's exit handlers.
UWSGI = ["-c", "import pyuwsgi, sys; pyuwsgi.run(sys.argv[1:])", "--master", "--hook-master-start", "unix_signal:15 gracefully_kill_them_all",
         "--need-app", "--module", "app", "--http-socket", "fd://{fd}"]
GUNICORN = ["-m", "gunicorn", "app", "--no-control-socket", "--bind", "fd://{fd}"]
SERVERS = {
    "uwsgi": UWSGI,
    "uwsgi-lazy-apps": [*UWSGI, "--lazy-apps"],
    "gunicorn-preload": [*GUNICORN, "--preload"],
    "gunicorn-gevent": [*GUNICORN, "--worker-class", "gevent"],
    "gunicorn-gevent-preload": [*GUNICORN, "--worker-class", "gevent", "--preload"],
}


@contextmanager
def serving(kafka: ottla.Broker, directory: Path, name: str) -> Iterator[int]:
    """Runs a server with one worker, yields its port, and shuts it down gracefully."""
    (directory / "app.py").write_text(APPLICATION.replace("SERVERS", repr(kafka.bootstrap)))
    with socket.create_server(("127.0.0.1", 0)) as listener, (directory / "log").open("w+") as log:
        command = [sys.executable, *(it.replace("{fd}", str(listener.fileno())) for it in SERVERS[name])]
        server = subprocess.Popen(command, cwd=directory, pass_fds=[listener.fileno()], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            yield listener.getsockname()[1]
        finally:
            server.send_signal(signal.SIGTERM)
            server.wait(90)
            print(output := (directory / "log").read_text())
    assert "panicked" not in output and "Traceback" not in output


def get(port: int, path: str) -> bytes:
    connection = HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        assert response.status == 200
        return response.read()
    finally:
        connection.close()


@pytest.mark.parametrize("name", SERVERS)
def test_worker_delivers_all_records_by_its_exit(kafka: ottla.Broker, tmp_path: Path, name: str) -> None:
    with serving(kafka, tmp_path, name) as port:
        for path in "/stored", "/new", "/buffered", "/buffered":
            get(port, path)
    assert Counter(it.value for it in kafka.records("t")) == {b"loaded": 1, b"stored": 1, b"new": 1, b"buffered": 2}


def test_gevent_worker_serves_requests_while_one_waits_for_records(kafka: ottla.Broker, tmp_path: Path) -> None:
    with serving(kafka, tmp_path, "gunicorn-gevent") as port, ThreadPoolExecutor(1) as pool:
        taken = pool.submit(get, port, "/take")
        kafka.wait_for_assignment("g", timeout=60)
        get(port, "/give")
        assert taken.result() == b"job"
