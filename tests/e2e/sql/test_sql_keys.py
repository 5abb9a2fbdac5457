"""Keys and joins through the formats, with `ottla-sql test`."""

from pathlib import Path

from sql import offline

FORMATS = ["JSON", "JSON_SR", "AVRO", "PROTOBUF", "DELIMITED", "KAFKA"]

ONLY_KEYS = """
--@test: only keys in {format}
CREATE STREAM seen (id INT KEY) WITH (KAFKA_TOPIC='seen', VALUE_FORMAT='JSON');
CREATE STREAM copied WITH (VALUE_FORMAT='{format}') AS SELECT * FROM seen;
CREATE TABLE ids AS SELECT id FROM copied GROUP BY id HAVING count(*) < 2;
INSERT INTO seen VALUES (1), (2);
INSERT NULL VALUES seen KEY (1);
ASSERT VALUES copied VALUES (1), (2), (1);
ASSERT ROWS ids VALUES (2);
"""

POSITIONS = """
--@test: a key with the name of a pseudo-column hides it
CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
CREATE STREAM by_offset AS SELECT * FROM s WHERE n > 0 PARTITION BY ROWOFFSET;
CREATE STREAM copied AS SELECT *, ROWOFFSET * 10 AS tens FROM by_offset;
INSERT INTO s VALUES (0), (0), (7);
ASSERT STREAM by_offset (ROWOFFSET BIGINT KEY, n INT);
ASSERT VALUES copied (ROWOFFSET, n, tens) VALUES (2, 7, 20);
"""


def test_keys_pass_through_the_formats(tmp_path: Path) -> None:
    script = "".join(ONLY_KEYS.format(format=it) for it in FORMATS) + POSITIONS
    (tmp_path / "keys.sql").write_text(script)
    with offline(tmp_path) as sql:
        result = sql.run("test", tmp_path / "keys.sql", code=None)
    assert result.stdout.splitlines()[-1] == f"{script.count('--@test')} tests passed", result.stdout + result.stderr
