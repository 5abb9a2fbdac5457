"""Hostile input against the real process: it lives, its memory stays bounded, and others keep working.

A good client writes and reads all the while (`bystander`); at the end of every test it has missed nothing.
"""

import gzip
import os
import random
import socket
import struct
import threading
from contextlib import ExitStack

import pytest
from kafka.record.util import calc_crc32c

import brokers
from brokers import wait_until
from launcher import Cluster
from wire import Connection, Record, api_key, batch, framed, header, request_body, request_frame

SETTINGS = {"socket.request.max.bytes": "104857600"}
# What a hostile client may at most cost beyond what it has really sent.
MEMORY = 64 << 20


class Bystander(threading.Thread):
    """An ordinary client that produces and fetches until told to stop, on one connection."""

    def __init__(self, address, topic):
        super().__init__(daemon=True)
        self.connection = Connection(address, 30)
        self.connection.create(topic)
        self.topic, self.done, self.error = topic, 0, None
        self.stopping = threading.Event()

    def run(self):
        try:
            while not self.stopping.is_set():
                value = b"%d" % self.done
                assert self.connection.produce(self.topic, [value]).base_offset == self.done
                part = self.connection.fetch(self.topic, self.done)
                assert value in bytes(part.records) and part.high_watermark == self.done + 1
                self.done += 1
        except Exception as e:  # shown by the fixture
            self.error = e


@pytest.fixture(autouse=True)
def bystander(broker, name):
    client = Bystander(broker.address, "bystander-" + name)
    client.start()
    wait_until(lambda: client.done or client.error, "the bystander's first round")
    memory = broker.resident()
    yield client
    before = client.done
    wait_until(lambda: client.done > before + 5 or client.error, "the bystander to go on")
    client.stopping.set()
    client.join(30)
    assert client.error is None, repr(client.error)
    assert broker.alive()
    with Connection(broker.address) as fresh:
        assert len(fresh.records(client.topic)) == client.done
    if not brokers.APACHE:
        # what was pinned for a moment may take a moment to go
        wait_until(lambda: broker.resident() < memory + MEMORY, "the memory to be given back", 10)


def ends(connection, seconds=30):
    """Reads until the broker closes; what it said before is of no interest here."""
    connection.socket.settimeout(seconds)
    try:
        while connection.socket.recv(1 << 16):
            pass
    except ConnectionError:
        pass
    connection.close()


def push(connection, data):
    """Sends as much as the broker takes."""
    try:
        connection.send_bytes(data)
    except ConnectionError:
        pass


def test_random_bytes(broker):
    chance = random.Random(20261121)
    for _ in range(300):
        with Connection(broker.address) as c:
            push(c, chance.randbytes(chance.randrange(1, 2000)))
    for _ in range(300):
        with Connection(broker.address) as c:
            push(c, framed(chance.randbytes(chance.randrange(1, 500))))


def test_random_bodies_under_good_headers(broker):
    chance = random.Random(7)
    flexible = {0: 9, 1: 12, 2: 6, 3: 9, 10: 3, 18: 3, 19: 5, 20: 4, 22: 2, 23: 4, 32: 4, 55: 0, 60: 0}
    tops = {0: 13, 1: 18, 2: 11, 3: 13, 10: 6, 18: 4, 19: 7, 20: 6, 22: 5, 23: 4, 32: 4, 55: 2, 60: 2}
    for key, top in tops.items():
        for version in range(top + 1):
            for _ in range(6):
                body = bytearray(chance.randbytes(chance.randrange(0, 120)))
                if len(body) > 12 and chance.random() < 0.5:
                    body[8:12] = b"\x7f\xff\xff\xff"
                with Connection(broker.address) as c:
                    push(c, framed(header(key, version, 1, flexible=version >= flexible[key]) + bytes(body)))


def mutations(frame, chance, count):
    """The frame with a few bytes changed, cut or doubled, its length prefix made right again."""
    for _ in range(count):
        body = bytearray(frame[4:])
        for _ in range(chance.randrange(1, 4)):
            at = chance.randrange(8, len(body))
            what = chance.randrange(4)
            if what == 0:
                body[at] = chance.randrange(256)
            elif what == 1:
                body[at:at + 4] = b"\x7f\xff\xff\xff"
            elif what == 2:
                del body[at:]
            else:
                body[at:at] = body[at:at + 8]
            if len(body) < 10:
                break
        yield framed(bytes(body))


def test_mutated_requests(broker, raw, topic):
    chance = random.Random(11)
    raw.produce(topic, [b"x"] * 10)
    blob = batch([Record(b"v" * 50, b"k", [("h", b"1")])] * 5)
    good = [
        request_frame("Produce", 9, acks=-1, timeout_ms=100, transactional_id=None, topic_data=[
            {"name": topic, "partition_data": [{"index": 0, "records": blob}]}]),
        request_frame("Fetch", 12, max_wait_ms=0, min_bytes=0, max_bytes=1000, isolation_level=0, session_id=0,
                      session_epoch=0, rack_id="", forgotten_topics_data=[], replica_id=-1, topics=[
                          {"topic": topic, "partitions": [
                              {"partition": 0, "current_leader_epoch": -1, "fetch_offset": 0, "last_fetched_epoch": -1,
                               "log_start_offset": -1, "partition_max_bytes": 1000}]}]),
        request_frame("Metadata", 12, topics=[{"name": topic}]),
        request_frame("CreateTopics", 7, timeout_ms=100, validate_only=True, topics=[
            {"name": "never", "num_partitions": 1, "replication_factor": 1, "assignments": [
                {"partition_index": 0, "broker_ids": [1]}], "configs": [{"name": "retention.ms", "value": "1"}]}]),
        request_frame("ListOffsets", 7, replica_id=-1, isolation_level=0, topics=[
            {"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -1}]}]),
        request_frame("DescribeConfigs", 4, include_synonyms=True, include_documentation=False, resources=[
            {"resource_type": 2, "resource_name": topic, "configuration_keys": None}]),
        request_frame("InitProducerId", 4, transactional_id=None, transaction_timeout_ms=1, producer_id=-1,
                      producer_epoch=-1),
    ]
    for frame in good:
        for changed in mutations(frame, chance, 120):
            with Connection(broker.address) as c:
                push(c, changed)
    # what got into the log is still a log
    assert len(raw.records(topic)) >= 10


@pytest.mark.parametrize("size", [b"\x7f\xff\xff\xff", b"\x80\0\0\0", b"\xff\xff\xff\xff", b"\x06\x40\0\1", bytes(4)])
def test_impossible_frame_sizes(broker, size):
    for _ in range(50):
        with Connection(broker.address) as c:
            push(c, size + bytes(100))
            assert c.ended()


def test_half_frames(broker):
    frame = request_frame("Metadata", 12, topics=[{"name": "half"}])
    for cut in range(1, len(frame)):
        with Connection(broker.address) as c:
            c.send_bytes(frame[:cut])


@pytest.mark.ottla_only
def test_promised_frames_cost_what_was_sent(broker):
    # (Kafka allocates what is promised; a hundred such connections end a heap of 1 GB)
    waiting = []
    for _ in range(100):
        c = Connection(broker.address)
        c.send_bytes(struct.pack(">i", 50_000_000) + header(0, 9, 1, flexible=True) + bytes(1000))
        waiting.append(c)
    assert waiting[0].silent(0.2)
    assert broker.resident() < 512 << 20
    for c in waiting:
        c.close()


@pytest.mark.ottla_only
def test_one_budget_for_all_requests_that_are_under_way(own):
    """Past `queued.max.request.bytes` sockets are not read; when room comes they are."""
    node = own(settings={"queued.max.request.bytes": "4000000"}).start()
    before = node.resident()
    large = struct.pack(">i", 90_000_000) + header(0, 9, 1, flexible=True) + bytes(8 << 20)
    waiting = [Connection(node.address) for _ in range(40)]
    for c in waiting:
        c.socket.setblocking(False)
    # One is read although its frame exceeds the budget (else it never could be), but never to its end; the others are stuck.
    stuck, sent = set(), dict.fromkeys(waiting, 0)
    for _ in range(50):
        for c in waiting:
            try:
                sent[c] += c.socket.send(large[: 80_000_000 - sent[c]])
            except BlockingIOError:
                stuck.add(c)
    assert len(stuck) >= len(waiting) - 1
    assert node.resident() < before + (90 << 20) + MEMORY
    with Connection(node.address, 20) as raw:
        raw.send("Metadata", 12, topics=[])
        for c in waiting:
            c.close()
        assert raw.receive().brokers
        raw.create("others")
        assert raw.produce("others", [b"x" * 10_000]).base_offset == 0


def test_counts_that_cannot_fit(broker):
    bodies = {
        ("Metadata", 8): b"\x7f\xff\xff\xff", ("Metadata", 12): b"\xff\xff\xff\xff\x07",
        ("ListOffsets", 2): b"\xff\xff\xff\xff\0\x7f\xff\xff\xff", ("CreateTopics", 4): b"\x7f\xff\xff\xff",
        ("DescribeConfigs", 3): b"\x7f\xff\xff\xff", ("Produce", 8): b"\xff\xff\xff\xff\0\0\0\1\x7f\xff\xff\xff",
        ("Fetch", 11): struct.pack(">iiiibii", -1, 0, 0, 0, 0, 0, 0) + b"\x7f\xff\xff\xff",
    }
    for (name, version), body in bodies.items():
        flexible = (name, version) == ("Metadata", 12)
        for _ in range(20):
            with Connection(broker.address) as c:
                c.send_bytes(framed(header(api_key(name), version, 1, flexible=flexible) + body + bytes(40)))
                assert c.ended(), name


def test_more_elements_than_a_request_may_have(broker):
    # Empty strings: two bytes each, or one.
    requests = {
        ("Metadata", 1): struct.pack(">i", 20_000_000) + bytes(40_000_000),
        ("FindCoordinator", 4): b"\0\x81\x92\xf4\x01" + b"\1" * 4_000_000 + b"\0",
    }
    for (name, version), body in requests.items():
        with Connection(broker.address) as c:
            push(c, framed(header(api_key(name), version, 1, flexible=name == "FindCoordinator") + body))
            assert c.ended(), name


def test_unknown_keys(broker):
    for key in [*range(93, 130), 999, 32767, -1, -32768]:
        with Connection(broker.address) as c:
            c.send_bytes(framed(header(key, 0, 1) + bytes(20)))
            assert c.ended()


def test_tags_without_end(broker):
    body = request_body("Metadata", 12, topics=[])[:-1]
    with Connection(broker.address) as c:
        # two million tagged fields of no bytes, then a lie about how many there are
        tags = b"".join(bytes([0x80 | n & 0x7f, 0x80 | n >> 7 & 0x7f, n >> 14, 0]) for n in range(200, 200_000))
        push(c, framed(header(3, 12, 1, flexible=True) + body + b"\xff\xff\xff\xff\x07" + tags))
        assert c.ended()


def test_slow_senders(broker):
    frame = request_frame("Metadata", 12, topics=[])
    slow = [Connection(broker.address) for _ in range(50)]
    for i in range(len(frame)):
        for c in slow:
            c.send_bytes(frame[i:i + 1])
    for c in slow:
        assert c.receive_frame()
        c.close()


def test_slow_readers(broker, raw, topic):
    for _ in range(4):
        assert raw.produce(topic, batch([os.urandom(900_000)])).error_code == 0
    slow = []
    for _ in range(30):
        c = Connection(broker.address)
        c.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        for _ in range(20):
            c.send_fetch(topic)
        slow.append(c)
    # 600 answers of 3.6 MB nobody reads: they may not lie in memory
    assert raw.ask("Metadata", 12, topics=[]).brokers
    if not brokers.APACHE:
        assert broker.resident() < 600 << 20
    for c in slow:
        c.close()


def test_a_flood_without_reading(broker, topic):
    """Requests are pushed without reading a single answer until the broker stops reading them."""
    frame = request_frame("Metadata", 12, topics=None) * 100
    with Connection(broker.address) as c:
        c.socket.settimeout(2)
        sent = 0
        with pytest.raises(TimeoutError):
            while sent < 500_000_000:
                sent += c.socket.send(frame)
    assert sent < 500_000_000, "the broker has taken everything and kept the answers"


def test_two_thousand_idle_connections(broker, raw, topic):
    before = broker.descriptors()
    idle = [Connection(broker.address) for _ in range(2000)]
    for c in idle[::100]:
        assert c.ask("Metadata", 12, topics=[]).brokers
    assert raw.produce(topic, [b"x"]).error_code == 0
    if not brokers.APACHE:
        assert broker.resident() < 256 << 20
    for c in idle:
        c.close()
    wait_until(lambda: broker.descriptors() < before + 50, "the descriptors to be given back")


@pytest.mark.ottla_only
def test_clients_leave_file_descriptors_for_nodes(tmp_path):
    cluster = Cluster.static(tmp_path, 2)
    node = cluster.nodes[1]
    node.wrapper = ["sh", "-c", 'ulimit -n 256; exec "$@"', "sh"]
    with ExitStack() as stack:
        stack.callback(cluster.kill)
        cluster.start()
        cluster.create_topic("t", 1, 2)
        wait_until(cluster.fully_replicated, "both brokers")
        for _ in range(300):
            stack.enter_context(Connection(node.address))
        for address in (node.address, cluster.controllers[1]):
            with Connection(address) as peer:
                assert peer.ask("ApiVersions", 0, client="broker-2").error_code == 0


def test_connections_that_come_and_go(broker):
    for _ in range(3000):
        Connection(broker.address).close()
    for _ in range(300):
        c = Connection(broker.address)
        c.send_bytes(request_frame("Metadata", 12, topics=[]))
        # gone before the answer, with a reset
        c.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        c.close()


NAMES = ["a/../b", "../../x", "/etc", "a\0b", "..", ".", "\n", "a b", "con:1", "é", "x" * 40_00]


@pytest.mark.parametrize("bad", NAMES)
def test_names_that_are_paths(broker, raw, bad):
    before = sorted(p.name for p in broker.directory.rglob("*") if p.is_dir() and "bystander" not in p.name)
    assert raw.ask("Metadata", 9, topics=[{"name": bad}]).topics[0].error_code == 17
    made = raw.ask("CreateTopics", 7, timeout_ms=1000, validate_only=False, topics=[
        {"name": bad, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}]).topics[0]
    assert made.error_code == 17
    assert raw.produce(bad, [b"x"]).error_code in (3, 17)
    assert raw.fetch(bad).error_code in (3, 17)
    assert before == sorted(p.name for p in broker.directory.rglob("*") if p.is_dir() and "bystander" not in p.name)
    assert not (broker.directory.parent / "b-0").exists() and not (broker.directory / "b-0").exists()


def test_decompression_bombs(own):
    """A small compressed batch that unpacks to 300 MB may not cost 300 MB."""
    node = own().start()
    with Connection(node.address, 60) as raw:
        raw.create("bomb")
        good = bytearray(batch([b"x"], codec=1))
        bomb = gzip.compress(bytes(300 << 20), 9)
        covered = good[21:61] + bomb
        frame = struct.pack(">qiibI", 0, 9 + len(covered), -1, 2, calc_crc32c(bytes(covered))) + covered
        # what is unpacked first is no record: that it is far too much is never found out
        assert raw.produce("bomb", bytes(frame)).error_code == 87
        assert raw.produce("bomb", [b"good"]).base_offset == 0
        if not brokers.APACHE:
            assert node.resident() < 200 << 20
