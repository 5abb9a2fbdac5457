"""Queries a topic with DuckDB, and writes the result to another topic."""

import sys

import duckdb

import ottla

servers = sys.argv[1]
# DuckDB finds this table by the variable's name.
orders = ottla.read_topic(servers, "orders")
totals = duckdb.sql("""
    SELECT decode(key) AS customer, sum((decode(value) ->> 'total')::INT)::TEXT AS total
    FROM orders GROUP BY customer ORDER BY customer
""")
assert totals is not None  # only statements without a result return None
print(totals.fetchall())

with ottla.Producer(servers) as producer:
    producer.send_arrow("totals", totals, key="customer", value="total")
