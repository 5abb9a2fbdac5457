"""Rebuilds the table from Debezium's events on standard input, and prints it as psql does."""

import json
import sys
from typing import Any

rows: dict[int, dict[str, Any]] = {}
for line in sys.stdin:
    if not line.strip():
        continue  # the tombstone after a deletion
    event = json.loads(line)
    if event["op"] == "d":
        del rows[event["before"]["id"]]
        continue
    row = event["after"]
    # Each update increments the version, so any other step is a duplicate or a gap.
    if row["version"] != rows.get(row["id"], {"version": 0})["version"] + 1:
        sys.exit(f"this change is repeated or follows a lost one: {row}")
    rows[row["id"]] = row

for _, row in sorted(rows.items()):
    print(row["id"], row["status"], row["version"], sep="|")
