"""Measures tiered storage against an S3 server in memory that delays every request by 30 ms.

The consumers send raw fetches and only count the batches, so that they measure the broker.
"""

import multiprocessing
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from brokers import Ottla, wait_until
from commands import Cli
from launcher import Cluster
from measuring import show
from stores import QUICK, s3_options
from wire import Connection, batch, response

DELAY_SECONDS = 0.03
MIB = 1 << 20
CACHE_BYTES = 128 * MIB
# The broker's read-ahead for one consumer.
PARALLEL = 8
UPLOAD_BYTES_PER_SECOND = 50 * MIB
BATCH = batch([os.urandom(MIB // 4)])
EARLIEST_LOCAL = -4


class S3(BaseHTTPRequestHandler):
    """The part of S3 that a node uses when it deletes nothing but its probe."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    objects: dict[str, tuple[bytes, str]] = {}
    lock = threading.Lock()

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        # The benchmark ends its loads and nodes in the middle of requests.
        with suppress(ConnectionError):
            super().handle()

    def respond(self, status: int, body: bytes = b"", etag: str = "") -> None:
        time.sleep(DELAY_SECONDS)
        self.send_response(status)
        for name, value in {"Content-Length": len(body), "ETag": etag, "Last-Modified": self.date_time_string()}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        body, etag = self.rfile.read(int(self.headers["Content-Length"])), f'"{time.monotonic_ns()}"'
        with self.lock:
            current = self.objects.get(self.path, (b"", None))[1]
            holds = self.headers.get("If-Match", current) == current and not (current and self.headers["If-None-Match"])
            if holds:
                self.objects[self.path] = body, etag
        self.respond(200 if holds else 412, etag=etag)

    def do_DELETE(self) -> None:
        self.objects.pop(self.path, None)
        self.respond(204)

    def do_GET(self) -> None:
        if self.path == "/chunks":
            self.respond(200, " ".join(it for it in list(self.objects) if it.endswith(".log")).encode())
        elif "list-type" in parse_qs(urlsplit(self.path).query):
            self.respond(200, b"<ListBucketResult></ListBucketResult>")
        elif found := self.objects.get(unquote(self.path)):
            self.respond(200, *found)
        else:
            self.respond(404)


@contextmanager
def store() -> Iterator[int]:
    """Runs the server in its own process with the lowest priority, and yields its port."""
    ThreadingHTTPServer.request_queue_size = 256
    with ThreadingHTTPServer(("127.0.0.1", 0), S3) as server:
        process = multiprocessing.get_context("fork").Process(target=server.serve_forever, daemon=True)
        process.start()
        os.setpriority(os.PRIO_PROCESS, process.pid or 0, 19)
        try:
            yield server.server_port
        finally:
            process.kill()
            process.join()


@contextmanager
def background(work: Callable[[], object]) -> Iterator[None]:
    """Repeats `work` in another process with the lowest priority, as if it ran on another machine."""
    def repeat() -> None:
        os.nice(19)
        while True:
            work()

    process = multiprocessing.get_context("fork").Process(target=repeat, daemon=True)
    process.start()
    try:
        yield
        assert process.is_alive()
    finally:
        process.kill()
        process.join()


def fill(node: Ottla, topic: str, batches: int) -> None:
    with node.connect() as raw:
        for _ in range(batches):
            assert raw.produce(topic, BATCH).error_code == 0


def await_remote(node: Ottla, topic: str) -> int:
    """Waits until all records are only in the store, and returns the end offset."""
    with node.connect() as raw:
        end: int = raw.list_offset(topic, -1).offset
        wait_until(lambda: raw.list_offset(topic, EARLIEST_LOCAL).offset == end, "the uploads", 120, 0.05)
    return end


def read(node: Ottla, offsets: range, pause: float = 0, topic: str = "t") -> int:
    """Fetches these offsets, and returns the number of bytes."""
    offset, buffer = offsets.start, memoryview(bytearray((MIB if pause else 4 * MIB) + len(BATCH)))
    with node.connect(120) as raw:
        while offset < offsets.stop:
            raw.send_fetch(topic, offset, wait=500, partition_most=len(buffer) - len(BATCH))
            (name, version, _), size, received = raw.waiting.pop(), int.from_bytes(raw.receive_bytes(4)), 0
            while received < size:
                count = raw.socket.recv_into(buffer[received:size])
                assert count, "the broker closed the connection"
                received += count
            if size < len(BATCH):
                part = response(name, version, bytes(buffer[:size]))[1].responses[0].partitions[0]
                assert part.error_code == 0, part
            offset += size // len(BATCH)
            time.sleep(pause)
    return (offset - offsets.start) * len(BATCH)


def rate(work: Callable[[], int]) -> float:
    start = time.perf_counter()
    return work() / (time.perf_counter() - start) / 1e6


def download(port: int) -> int:
    """Downloads all chunks over PARALLEL connections, and returns the number of bytes."""
    def get(paths: list[str]) -> Iterator[bytes]:
        with closing(HTTPConnection("127.0.0.1", port)) as http:
            for path in paths:
                http.request("GET", path)
                yield http.getresponse().read()

    paths = b"".join(get(["/chunks"])).decode().split()
    with ThreadPoolExecutor(PARALLEL) as pool:
        return sum(pool.map(lambda first: sum(map(len, get(paths[first::PARALLEL]))), range(PARALLEL)))


def p99(raw: Connection, seconds: float = 3) -> float:
    """The 99th percentile of a small producer's latency, in milliseconds."""
    small, latencies, until = batch([bytes(1000)]), [], time.monotonic() + seconds
    while time.monotonic() < until:
        start = time.perf_counter()
        assert raw.produce("local", small).error_code == 0
        latencies.append(time.perf_counter() - start)
        time.sleep(0.001)
    return sorted(latencies)[len(latencies) * 99 // 100] * 1e3


def restart(node: Ottla) -> float:
    """Returns the milliseconds until the node listens. It leads `t` only after it has read the manifest."""
    node.stop()
    start = time.perf_counter()
    node.start(pause=0.0005)
    elapsed = time.perf_counter() - start
    with node.connect() as raw:
        raw.await_topic("t")
    return elapsed * 1e3


def measure_reads(node: Ottla, port: int, end: int) -> None:
    plain, ours = [], []
    for _ in range(3):
        plain.append(rate(lambda: download(port)))
        restart(node)
        ours.append(rate(lambda: read(node, range(end))))
    show(f"plain download over {PARALLEL} connections", plain, "MB/s")
    show("one consumer of remote records", ours, "MB/s")
    show("  as a share of the plain download", [100 * a / b for a, b in zip(ours, plain, strict=True)], "%", ">= 80")
    restart(node)
    before = peak = node.resident()
    with ThreadPoolExecutor(100) as pool:
        readers = [pool.submit(read, node, range(first, min(end, first + 8)), 0.001) for first in range(0, end, end // 100)[:100]]
        while not all(it.done() for it in readers):
            peak = max(peak, node.resident())
            time.sleep(0.02)
        assert all(it.result() for it in readers)
    show("memory added by 100 remote readers", [(peak - before) / MIB], "MiB", f"<= {CACHE_BYTES // MIB}, the cache")


def measure_producer(node: Ottla, cli: Cli, port: int, end: int) -> None:
    """Uploads and reads run at about 50 MB/s each. The same traffic without tiering gives the floors."""
    ratios: dict[str, list[float]] = {it: [] for it in ("local reads", "plain downloads", "remote reads", "plain uploads", "uploads")}
    chunk = bytes(4 * MIB)

    def transfer(method: str, body: bytes | None) -> None:
        with closing(HTTPConnection("127.0.0.1", port)) as http:
            http.request(method, "/plain", body)
            http.getresponse().read()
        time.sleep(len(chunk) / UPLOAD_BYTES_PER_SECOND - DELAY_SECONDS)

    transfer("PUT", chunk)
    idle, backlog = [], 4 * UPLOAD_BYTES_PER_SECOND // len(BATCH)
    with node.connect() as raw:
        raw.create("local")
        for number in range(3):
            topic = f"backlog-{number}"
            raw.create(topic, segment_bytes=16 * MIB)
            fill(node, topic, backlog)
            os.sync()
            idle.append(p99(raw))
            loads: dict[str, Callable[[], object]] = {
                "local reads": partial(read, node, range(backlog), 0.015, topic),
                "plain downloads": partial(transfer, "GET", None),
                "remote reads": partial(read, node, range(end), 0.015),
                "plain uploads": partial(transfer, "PUT", chunk),
            }
            for what, work in loads.items():
                with background(work):
                    ratios[what].append(p99(raw) / idle[-1])
            cli("topic", "alter", topic, "-c", "remote.storage.enable=true")
            ratios["uploads"].append(p99(raw) / idle[-1])
    show("producer p99, nothing else running", idle, "ms")
    for what, values in ratios.items():
        show(f"  change during {what}", [100 * it - 100 for it in values], "%", "<= 20" if what in ("remote reads", "uploads") else "floor")


def measure_growth(directory: Path, settings: dict[str, str], configs: dict[str, Any], batches: int) -> None:
    cluster = Cluster.static(directory, settings=settings)
    try:
        cluster.start()
        cli, node = Cli(directory, cluster.address), cluster.nodes[1]
        cli("topic", "create", "t", "--assignment", 1, *(f"-c{name}={value}" for name, value in configs.items()))
        for added, total in ((batches // 10, batches // 10), (batches - batches // 10, batches)):
            fill(node, "t", added)
            await_remote(node, "t")
            size = f"{total * len(BATCH) / 1e6:.0f} MB remote"
            show(f"adding a replica, {size}", [add_replica(cluster) for _ in range(3)], "ms", "no growth")
            show(f"startup, {size}", [restart(node) for _ in range(3)], "ms", "no growth")
    finally:
        cluster.kill()


def add_replica(cluster: Cluster) -> float:
    """Milliseconds until a new replica is in sync. It is then removed again."""
    elapsed = reassign(cluster, [1, 2])
    reassign(cluster, [1])
    return elapsed


def reassign(cluster: Cluster, replicas: list[int]) -> float:
    """Milliseconds until the ISR of `t` is `replicas`."""
    start = time.perf_counter()
    with cluster.nodes[1].connect() as raw:
        moves = [{"name": "t", "partitions": [{"partition_index": 0, "replicas": replicas}]}]
        assert raw.ask("AlterPartitionReassignments", 0, timeout_ms=10_000, topics=moves).error_code == 0
        wait_until(lambda: sorted(raw.topic("t").partitions[0].isr_nodes) == replicas, "the reassignment")
    elapsed = time.perf_counter() - start
    wait_until(lambda: (cluster.nodes[2].data / "t-0").exists() == (2 in replicas), "the replica's deletion")
    return elapsed * 1e3


def measure(directory: Path, gigabytes: float) -> None:
    batches = max(100, int(gigabytes * 1e9 / 2) // len(BATCH))
    configs = {"remote.storage.enable": "true", "local.retention.bytes": 0, "segment.bytes": 64 * MIB, "remote.log.upload.max.wait.ms": 2000}

    def settings(port: int) -> dict[str, str]:
        return {**QUICK, "remote.log.storage.url": "s3://bench", "remote.log.storage.options": s3_options(port),
                "remote.log.reader.cache.bytes": str(CACHE_BYTES)}

    with store() as port:
        node = Ottla(directory / "single", settings(port)).start()
        try:
            with node.connect() as raw:
                raw.create("t", **configs)
            fill(node, "t", batches)
            end = await_remote(node, "t")
            measure_reads(node, port, end)
            node.settings["remote.log.manager.copy.max.bytes.per.second"] = str(UPLOAD_BYTES_PER_SECOND)
            restart(node)
            measure_producer(node, Cli(directory, node.address), port, end)
        finally:
            node.kill()
    shutil.rmtree(node.directory)
    with store() as port:
        measure_growth(directory, settings(port), {**configs, "segment.bytes": 4 * MIB}, batches)
