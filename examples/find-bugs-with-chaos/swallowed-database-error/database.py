"""A database server for the example: SQLite behind HTTP, on the port in DATABASE_URL. It continues in the background."""

import json
import os
import sqlite3
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit


def execute(statement: str, parameters: dict[str, int]) -> None:
    path = os.path.join(os.environ["OTTLA_CHAOS_DIR"], "billing.db")
    with closing(sqlite3.connect(path, timeout=60, isolation_level=None)) as database:
        database.execute("PRAGMA synchronous = OFF")
        database.execute(statement, parameters)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        execute("INSERT OR IGNORE INTO invoices VALUES (:id, :amount)", order)
        self.send_response(204)
        self.end_headers()


execute("CREATE TABLE invoices (order_id INTEGER UNIQUE, due INTEGER)", {})
server = ThreadingHTTPServer(("127.0.0.1", urlsplit(os.environ["DATABASE_URL"]).port or 0), Handler)
# The command returns only once the port is open.
if os.fork():
    sys.exit()
server.serve_forever()
