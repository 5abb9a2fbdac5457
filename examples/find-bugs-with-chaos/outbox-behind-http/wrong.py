"""Accepts orders over HTTP, and writes an invoice for each through an outbox, at least once."""

import json
import os
import sqlite3
import threading
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Producer


def execute(statement: str, *parameters: object) -> list[Any]:
    path = os.path.join(os.environ["OTTLA_CHAOS_DIR"], "billing.db")
    with closing(sqlite3.connect(path, timeout=60, isolation_level=None)) as database:
        database.execute("PRAGMA synchronous = OFF")
        return database.execute(statement, parameters).fetchall()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        invoice = json.dumps({"id": order["id"], "due": order["amount"]})
        execute("INSERT OR IGNORE INTO outbox VALUES (?, ?, ?, 0)", order["id"], order["key"], invoice)
        self.send_response(202)
        self.end_headers()


def send(key: str, invoice: str) -> None:
    errors: list[KafkaError | None] = []
    producer.produce("invoices", invoice, key=key, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors[0]:
        raise KafkaException(errors[0])


execute("CREATE TABLE IF NOT EXISTS outbox (order_id INTEGER PRIMARY KEY, key TEXT, invoice TEXT, is_sent INTEGER)")
producer = Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], "enable.idempotence": True})
server = HTTPServer(("127.0.0.1", int(os.environ["OTTLA_CHAOS_PORT"])), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
while True:
    for order_id, key, invoice in execute("SELECT order_id, key, invoice FROM outbox WHERE NOT is_sent"):
        # Mistake: if the send fails or the process dies, no relay takes the row again.
        execute("UPDATE outbox SET is_sent = 1 WHERE order_id = ?", order_id)
        send(key, invoice)
    time.sleep(0.1)
