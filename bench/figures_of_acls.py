"""Measures what 10,000 ACLs add to the broker's CPU time for a produce request.

Two brokers take turns: one without an authorizer, and one with the ACLs. Each request has one
record and is not synced, so the authorizer's share of the time is as large as it can be.
"""

import contextlib
import statistics
from pathlib import Path

from brokers import Broker, Ottla
from measuring import PAGE_CACHE, RECORD, processor_ns, show
from secured import AUTHORIZER, LITERAL, PREFIXED, Acl, Operation, Resource
from wire import Connection, batch, request_frame

ACLS = 10_000
# The machine's speed drifts, so the brokers alternate often.
REQUESTS_PER_TURN, TURNS_PER_ROUND = 200, 40
TOPIC = "team-1234-orders"


def create_acls(connection: Connection) -> None:
    """A third of the ACLs each are on other topics, on prefixes, and on the measured topic."""
    patterns = [[(f"team-{n}-orders", LITERAL), (f"team-{n}", PREFIXED), (TOPIC, LITERAL)][n % 3] for n in range(ACLS - 1)]
    acls = [Acl(f"User:user-{n}", Operation.WRITE, Resource.TOPIC, *pattern) for n, pattern in enumerate(patterns)]
    acls.append(Acl("User:ANONYMOUS", Operation.WRITE, Resource.TOPIC, "team-", PREFIXED))
    results = connection.ask("CreateAcls", 3, creations=[acl._asdict() for acl in acls]).results
    assert not any(result.error_code for result in results), "the broker rejected an ACL"


def microseconds_per_request(node: Broker, connection: Connection) -> float:
    data = [{"name": TOPIC, "partition_data": [{"index": 0, "records": batch([bytes(RECORD)])}]}]
    frame = request_frame("Produce", 9, acks=-1, timeout_ms=10_000, transactional_id=None, topic_data=data)
    first, before = connection.produce(TOPIC, [b"first"]), processor_ns(node.pid)
    for _ in range(REQUESTS_PER_TURN):
        connection.send_bytes(frame)
        connection.receive_frame()
    used = processor_ns(node.pid) - before
    assert connection.produce(TOPIC, [b"last"]).base_offset == first.base_offset + REQUESTS_PER_TURN + 1, "a request failed"
    return used / REQUESTS_PER_TURN / 1e3


def measure(directory: Path, rounds: int) -> None:
    # The client is no super user. It may create the topic and the ACLs because no ACL covers the cluster.
    authorizer = {**AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    nodes = [Ottla(directory / "open", PAGE_CACHE), Ottla(directory / "acls", {**PAGE_CACHE, **authorizer})]
    with contextlib.ExitStack() as stack:
        connections = []
        for node in nodes:
            stack.callback(node.start().kill)
            connections.append(stack.enter_context(Connection(node.address, 60)))
            connections[-1].create(TOPIC)
        create_acls(connections[1])
        results = []
        for _ in range(rounds):
            turns = [list(map(microseconds_per_request, nodes, connections)) for _ in range(TURNS_PER_ROUND)]
            results.append(list(map(statistics.median, zip(*turns))))
    show("produce without an authorizer", [without for without, _ in results], "µs")
    show(f"produce with {ACLS:,} ACLs", [with_acls for _, with_acls in results], "µs")
    show("ratio", [with_acls / without for without, with_acls in results], "", "<= 1.05")
