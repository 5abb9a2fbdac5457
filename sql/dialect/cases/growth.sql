-- A source in use can widen its numbers, and gain fields.
CREATE STREAM s (k INT KEY, n INT, d DECIMAL(4, 2), a ARRAY<INT>, m MAP<STRING, STRUCT<x INT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> stream (K INT Key, N INT, D DECIMAL(4, 2), A ARRAY<INT>, M MAP<STRING, STRUCT<X INT>>)
--> in s: Kafka, Json
CREATE STREAM copy AS SELECT * FROM s;
--> stream (K INT Key, N INT, D DECIMAL(4, 2), A ARRAY<INT>, M MAP<STRING, STRUCT<X INT>>)
--> in COPY: Kafka, Json
CREATE OR REPLACE STREAM s (k INT KEY, n BIGINT, d DECIMAL(8, 3), a ARRAY<BIGINT>, m MAP<STRING, STRUCT<y STRING, x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> stream (K INT Key, N BIGINT, D DECIMAL(8, 3), A ARRAY<BIGINT>, M MAP<STRING, STRUCT<Y STRING, X BIGINT>>)
--> in s: Kafka, Json
CREATE OR REPLACE STREAM copy AS SELECT * FROM s;
--> stream (K INT Key, N BIGINT, D DECIMAL(8, 3), A ARRAY<BIGINT>, M MAP<STRING, STRUCT<Y STRING, X BIGINT>>)
--> in COPY: Kafka, Json
CREATE OR REPLACE STREAM s (k BIGINT KEY, n BIGINT, d DECIMAL(8, 3), a ARRAY<BIGINT>, m MAP<STRING, STRUCT<y STRING, x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> error: line 1, column 26: cannot change the key of s; drop or terminate the queries that use it: COPY
CREATE OR REPLACE STREAM s (k INT KEY, n DOUBLE, d DECIMAL(8, 3), a ARRAY<BIGINT>, m MAP<STRING, STRUCT<y STRING, x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> error: line 1, column 26: cannot change the column N of s; drop or terminate the queries that use it: COPY
CREATE OR REPLACE STREAM s (k INT KEY, n BIGINT, d DECIMAL(8, 4), a ARRAY<BIGINT>, m MAP<STRING, STRUCT<y STRING, x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> error: line 1, column 26: cannot change the column D of s; drop or terminate the queries that use it: COPY
CREATE OR REPLACE STREAM s (k INT KEY, n BIGINT, d DECIMAL(8, 3), a ARRAY<INT>, m MAP<STRING, STRUCT<y STRING, x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> error: line 1, column 26: cannot change the column A of s; drop or terminate the queries that use it: COPY
CREATE OR REPLACE STREAM s (k INT KEY, n BIGINT, d DECIMAL(8, 3), a ARRAY<BIGINT>, m MAP<STRING, STRUCT<x BIGINT>>) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON');
--> error: line 1, column 26: cannot change the column M of s; drop or terminate the queries that use it: COPY

-- In the format KAFKA, a BIGINT has other bytes than an INT.
CREATE STREAM raw (k INT KEY, n INT) WITH (KAFKA_TOPIC='raw', KEY_FORMAT='JSON', VALUE_FORMAT='KAFKA');
--> stream (K INT Key, N INT)
--> in raw: Json, Kafka
CREATE STREAM raw_copy AS SELECT * FROM raw;
--> stream (K INT Key, N INT)
--> in RAW_COPY: Json, Kafka
CREATE OR REPLACE STREAM raw (k INT KEY, n BIGINT) WITH (KAFKA_TOPIC='raw', KEY_FORMAT='JSON', VALUE_FORMAT='KAFKA');
--> error: line 1, column 26: cannot change the column N of raw; drop or terminate the queries that use it: RAW_COPY
CREATE OR REPLACE STREAM raw (k BIGINT KEY, n INT) WITH (KAFKA_TOPIC='raw', KEY_FORMAT='JSON', VALUE_FORMAT='KAFKA');
--> stream (K BIGINT Key, N INT)
--> in raw: Json, Kafka

-- The columns of a sink's table can only grow.
CREATE SINK a WITH (TARGET='lake', TABLE='t') AS SELECT id, note FROM orders;
--> stream (ID BIGINT Key, NOTE STRING)
--> Sink { target: "lake", table: "t" }
CREATE OR REPLACE SINK a WITH (TARGET='lake', TABLE='t') AS SELECT id FROM orders;
--> error: line 1, column 24: the files of table t in target lake have the column NOTE of type STRING, and the sink would omit it; a table's columns can only grow, so select NOTE with that type, or set another TABLE
CREATE OR REPLACE SINK a WITH (TARGET='lake', TABLE='t', RESET=true) AS SELECT id, weight AS note FROM orders;
--> error: line 1, column 24: the files of table t in target lake have the column NOTE of type STRING, and the sink would write it as DOUBLE; a table's columns can only grow, so select NOTE with that type, or set another TABLE
CREATE SINK b WITH (TARGET='LAKE', TABLE='t') AS SELECT id, note AS `note` FROM orders;
--> error: line 1, column 13: the files of table t in target LAKE have the column NOTE of type STRING, and the sink would omit it; a table's columns can only grow, so select NOTE with that type, or set another TABLE
CREATE SINK b WITH (TARGET='lake', TABLE='t') AS SELECT note, id, 1 AS n FROM orders;
--> stream (NOTE STRING, ID BIGINT Key, N INT)
--> Sink { target: "lake", table: "t" }
CREATE OR REPLACE SINK a WITH (TARGET='lake', TABLE='t') AS SELECT id, note FROM orders WHERE id > 1;
--> stream (ID BIGINT Key, NOTE STRING)
--> Sink { target: "lake", table: "t" }
CREATE OR REPLACE SINK a WITH (TARGET='lake', TABLE='t') AS SELECT id, note, id AS n FROM orders;
--> error: line 1, column 24: the files of table t in target lake have the column N of type INT, and the sink would write it as BIGINT; a table's columns can only grow, so select N with that type, or set another TABLE
DROP SINK b;
CREATE SINK b WITH (TARGET='lake', TABLE='t') AS SELECT id, note FROM orders;
--> error: line 1, column 13: the files of table t in target lake have the column N of type INT, and the sink would omit it; a table's columns can only grow, so select N with that type, or set another TABLE
CREATE SINK b WITH (TARGET='lake', TABLE='u') AS SELECT id FROM orders;
--> stream (ID BIGINT Key)
--> Sink { target: "lake", table: "u" }

-- INSERT INTO replaces only its own query.
INSERT INTO payments WITH (QUERY_ID='extra') SELECT 1 AS order_id, note AS method, id AS `paidAt` FROM orders;
--> stream (ORDER_ID INT, METHOD STRING, paidAt BIGINT)
--> in payments: Kafka, Avro
INSERT INTO payments WITH (QUERY_ID='extra', RESET=true) SELECT 2 AS order_id, note AS method, id AS `paidAt` FROM orders;
--> stream (ORDER_ID INT, METHOD STRING, paidAt BIGINT)
--> in payments: Kafka, Avro
INSERT INTO payments WITH (QUERY_ID='copy') SELECT 1 AS order_id, note AS method, id AS `paidAt` FROM orders;
--> error: line 1, column 13: COPY already exists; choose another QUERY_ID
INSERT INTO copy WITH (QUERY_ID='extra') SELECT * FROM s;
--> error: line 1, column 13: EXTRA already exists; choose another QUERY_ID
