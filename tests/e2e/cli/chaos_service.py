"""A service for test_chaos.py. It copies orders to invoices at least once, and each argument changes one thing."""

import json
import os
import socket
import sqlite3
import sys
import time
import urllib.request

from confluent_kafka import Consumer, KafkaException, Producer

traits = set(sys.argv[1:])
servers = os.environ["KAFKA_BOOTSTRAP_SERVERS"]
if "port" in traits:
    listener = socket.socket(socket.AF_UNIX)
    listener.bind("\0" + os.getcwd())
if "outbox" in traits:
    outbox = sqlite3.connect(os.environ["OTTLA_CHAOS_DIR"] + "/outbox.db", isolation_level=None)
    outbox.execute("CREATE TABLE IF NOT EXISTS outbox (key BLOB, value BLOB UNIQUE, leased_until REAL DEFAULT 0)")
settings = {"bootstrap.servers": servers}
if "logs-in" in traits:
    settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": os.environ["OTTLA_CHAOS_CA_FILE"], "sasl.username": "billing",
                 "sasl.password": "secret", "sasl.mechanism": "SCRAM-SHA-512" if "scram" in traits else "PLAIN"}
consumer = Consumer({**settings, "group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer({**settings, "enable.idempotence": True})
failed = []
parked = set()
totals = {}
seen_in = {}


def send(key, value, topic="invoices"):
    producer.produce(topic, value, key, on_delivery=lambda error, record: error and failed.append(record))


def flush():
    producer.flush()
    while failed and "dead-letters" in traits:
        record = failed.pop()
        send(record.key(), json.dumps({"error": "failed", "order": record.value().decode()}), "dead-letters")
        producer.flush()
        if "ignores-failed-dead-letter" in traits:
            failed[:] = [it for it in failed if it.topic() != "dead-letters"]
    if failed and "parks" in traits:
        parked.add(0)
        for record in [failed.pop() for _ in range(len(failed))]:
            send(record.key(), record.value())
        producer.flush()
        consumer.pause([it for it in consumer.assignment() if it.partition in parked])
    if failed:
        sys.exit("a send has failed")


def invoice(order):
    if "stamps" in traits:
        return json.dumps(json.loads(order.value()) | {"at": time.time()})
    if "totals" not in traits:
        return order.value()
    fields = json.loads(order.value())
    totals[order.key()] = totals.get(order.key(), 0) + fields["amount"]
    return json.dumps({"id": fields["id"], "total": totals[order.key()]})


def is_wanted(order):
    if order.key() == b"heartbeat":
        return False
    if "parses" in traits:
        json.loads(order.value())
    if "audits" in traits:
        send(order.key(), order.value(), "audit")
    if "invalid-tenth" in traits and json.loads(order.value())["sequence"] % 10 == 0:
        send(order.key(), order.value(), "dead-letters")
        return False
    if "skips-without-registry" in traits:
        try:
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(os.environ["SCHEMA_REGISTRY_URL"] + "/subjects").close()
        except urllib.error.HTTPError as error:
            assert error.code == 503
            return False
    if "joins" in traits:
        topics = seen_in.setdefault(json.loads(order.value())["id"], set())
        topics.add(order.topic())
        return len(topics) == 2
    if "filter" in traits and json.loads(order.value())["id"] % 4 == 0:
        return False
    if "remembers" in traits:
        with open("seen", "a+") as seen:
            seen.seek(0)
            if order.value().decode() in seen.read().splitlines():
                return False
            print(order.value().decode(), file=seen)
    return True


def relay():
    now = time.time()
    rows = outbox.execute("UPDATE outbox SET leased_until = ? WHERE leased_until < ? RETURNING key, value", (now + 15, now)).fetchall()
    for row in rows:
        send(*row)
    flush()
    outbox.executemany("DELETE FROM outbox WHERE key = ? AND value = ?", rows)


source = "dead-letters" if "reprocesses" in traits else "orders"
consumer.subscribe([source, "payments"] if traits & {"two-inputs", "joins"} else [source])
if "reprocesses" in traits:
    send("heartbeat", "{}", source)
while True:
    orders = consumer.consume(100, 0.1)
    if orders and "commits-first" in traits:
        consumer.commit(asynchronous=False)
    for order in orders:
        if order.error():
            raise KafkaException(order.error())
        if "outbox" in traits:
            outbox.execute("INSERT OR IGNORE INTO outbox (key, value) VALUES (?, ?)", (order.key(), order.value()))
        elif is_wanted(order):
            send(order.value() if "rekeys" in traits else order.key(), invoice(order))
    flush()
    if orders and not parked and "commits-first" not in traits:
        consumer.commit(asynchronous=False)
    if "outbox" in traits:
        relay()
