"""Nexmark's queries 0, 1, 2, 5, 7, 8 and 11 for ottla-sql and Flink, with their expected results for DuckDB.

Both engines read and write the same JSON. Times are in milliseconds.
"""

from typing import NamedTuple

STREAMS = {
    "person": "id BIGINT, name STRING, date_time BIGINT",
    "auction": "id BIGINT, seller BIGINT, date_time BIGINT",
    "bid": "auction BIGINT, bidder BIGINT, price BIGINT, date_time BIGINT, extra STRING",
}


class Query(NamedTuple):
    """Each of the `ottla` statements starts when its predecessor's output is complete. `{topic}` is its output topic."""

    columns: str
    ottla: tuple[str, ...]
    flink: str
    expected: tuple[str, ...]
    """The output of each `ottla` statement. The last one has `columns`."""


def millis(column: str) -> str:
    return f"TIMESTAMPDIFF(SECOND, TIMESTAMP '1970-01-01 00:00:00', {column}) * CAST(1000 AS BIGINT)"


def tumble(table: str) -> str:
    return f"TABLE(TUMBLE(TABLE {table}, DESCRIPTOR(ts), INTERVAL '10' SECOND))"


def stateless(columns: str, select: str) -> Query:
    return Query(columns, (f"CREATE STREAM {{topic}} AS {select}",), select, (select,))


HOPS = "SELECT auction, (date_time // 2000 - hop) * 2000 AS at_ms, count(*) AS num FROM bid, range(5) t(hop) GROUP BY ALL"
MAXIMA = "SELECT max(price) AS top, date_time // 10000 * 10000 AS at_ms FROM bid GROUP BY ALL"
SELLERS = "FROM person p JOIN auction a ON p.id = a.seller AND p.date_time // 10000 = a.date_time // 10000"

QUERIES = {
    "q0": stateless(STREAMS["bid"], "SELECT auction, bidder, price, date_time, extra FROM bid"),
    "q1": stateless(STREAMS["bid"].replace("price BIGINT", "price DECIMAL(23, 3)"),
                    "SELECT auction, bidder, 0.908 * price AS price, date_time, extra FROM bid"),
    "q2": stateless("auction BIGINT, price BIGINT", "SELECT auction, price FROM bid WHERE auction % 123 = 0"),
    # The auction with the most bids in each hopping window. One number has the count and the id, which breaks ties.
    "q5": Query(
        "at_ms BIGINT, hottest BIGINT",
        ("""CREATE TABLE {topic} AS SELECT auction AS k, AS_VALUE(auction) AS auction, WINDOWSTART AS at_ms, COUNT(*) AS num FROM bid
            WINDOW HOPPING (SIZE 10 SECONDS, ADVANCE BY 2 SECONDS) GROUP BY auction EMIT FINAL""",
         """CREATE STREAM counts (auction BIGINT, at_ms BIGINT, num BIGINT) WITH (KAFKA_TOPIC='{previous}', VALUE_FORMAT='JSON', TIMESTAMP='at_ms');
            CREATE TABLE {topic} AS SELECT at_ms AS k, AS_VALUE(at_ms) AS at_ms, MAX(num * 1000000000 + auction) AS hottest FROM counts
            WINDOW TUMBLING (SIZE 2 SECONDS) GROUP BY at_ms EMIT FINAL""",),
        f"""SELECT {millis("window_start")}, MAX(num * 1000000000 + auction) FROM (
            SELECT auction, window_start, window_end, COUNT(*) AS num
            FROM TABLE(HOP(TABLE bid, DESCRIPTOR(ts), INTERVAL '2' SECOND, INTERVAL '10' SECOND)) GROUP BY auction, window_start, window_end
            ) GROUP BY window_start, window_end""",
        (HOPS, f"SELECT at_ms, max(num * 1000000000 + auction) FROM ({HOPS}) GROUP BY ALL")),
    # The highest bids of each tumbling window.
    "q7": Query(
        "auction BIGINT, bidder BIGINT, price BIGINT, date_time BIGINT",
        ("""CREATE TABLE {topic} AS SELECT 1 AS k, MAX(price) AS top, WINDOWSTART AS at_ms FROM bid
            WINDOW TUMBLING (SIZE 10 SECONDS) GROUP BY 1 EMIT FINAL""",
         """CREATE STREAM maxima (top BIGINT, at_ms BIGINT) WITH (KAFKA_TOPIC='{previous}', VALUE_FORMAT='JSON', TIMESTAMP='at_ms');
            CREATE STREAM {topic} AS SELECT m.top AS k, b.auction AS auction, b.bidder AS bidder, AS_VALUE(b.price) AS price, b.date_time AS date_time
            FROM bid b JOIN maxima m WITHIN (10 SECONDS, 0 SECONDS) GRACE PERIOD 0 SECONDS ON b.price = m.top
            WHERE b.date_time >= m.at_ms AND b.date_time < m.at_ms + 10000""",),
        f"""SELECT b.auction, b.bidder, b.price, b.date_time FROM bid b JOIN (
            SELECT MAX(price) AS top, window_time AS ts FROM {tumble("bid")} GROUP BY window_start, window_end, window_time
            ) m ON b.price = m.top AND b.ts BETWEEN m.ts - INTERVAL '9.999' SECOND AND m.ts""",
        (MAXIMA, f"SELECT auction, bidder, price, date_time FROM bid JOIN ({MAXIMA}) ON price = top AND date_time // 10000 * 10000 = at_ms")),
    # The people who have opened an auction in the window in which they registered.
    "q8": Query(
        "id BIGINT, name STRING, at_ms BIGINT",
        ("""CREATE TABLE {topic} AS SELECT p.id AS k, AS_VALUE(p.id) AS id, LATEST_BY_OFFSET(p.name) AS name, WINDOWSTART AS at_ms
            FROM person p JOIN auction a WITHIN 10 SECONDS GRACE PERIOD 0 SECONDS ON p.id = a.seller WINDOW TUMBLING (SIZE 10 SECONDS)
            WHERE p.date_time / 10000 = a.date_time / 10000 GROUP BY p.id EMIT FINAL""",),
        f"""SELECT p.id, p.name, {millis("p.window_start")}
            FROM (SELECT id, name, window_start, window_end FROM {tumble("person")} GROUP BY id, name, window_start, window_end) p
            JOIN (SELECT seller, window_start, window_end FROM {tumble("auction")} GROUP BY seller, window_start, window_end) a
            ON p.id = a.seller AND p.window_start = a.window_start AND p.window_end = a.window_end""",
        (f"SELECT DISTINCT p.id, p.name, p.date_time // 10000 * 10000 {SELLERS}",)),
    # The number of bids in each bidder's sessions.
    "q11": Query(
        "bidder BIGINT, num BIGINT, first_ms BIGINT, last_ms BIGINT",
        ("""CREATE TABLE {topic} AS SELECT bidder AS k, AS_VALUE(bidder) AS bidder, COUNT(*) AS num, MIN(date_time) AS first_ms,
            MAX(date_time) AS last_ms FROM bid WINDOW SESSION (10 SECONDS) GROUP BY bidder EMIT FINAL""",),
        """SELECT bidder, COUNT(*), MIN(date_time), MAX(date_time)
            FROM TABLE(SESSION(TABLE bid PARTITION BY bidder, DESCRIPTOR(ts), INTERVAL '10' SECOND)) GROUP BY bidder, window_start, window_end""",
        ("""SELECT bidder, count(*), min(date_time), max(date_time) FROM (
            SELECT *, sum(is_first) OVER (PARTITION BY bidder ORDER BY date_time) AS session FROM (
            SELECT bidder, date_time, (date_time - lag(date_time, 1, 0) OVER (PARTITION BY bidder ORDER BY date_time) > 10000)::INT AS is_first FROM bid)
            ) GROUP BY bidder, session""",)),
}
