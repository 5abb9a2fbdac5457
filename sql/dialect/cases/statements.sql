-- Declarations
CREATE STREAM a (
  k INTEGER KEY, `Mixed Case` VARCHAR, "from" BYTES, t STRING, m MAP<STRING, ARRAY<STRUCT<x DATE, y TIME>>>,
  hs ARRAY<STRUCT<key STRING, value BYTES>> HEADERS, h BYTES HEADER('trace')
) WITH (kafka_topic='a', value_format='json_sr', partitions='3', replicas=1, retention_ms=-1,
  timestamp='t', timestamp_format='yyyy-MM-dd''T''HH:mm:ssX');
--> stream (K INT Key, Mixed Case STRING, from BYTES, T STRING, M MAP<STRING, ARRAY<STRUCT<X DATE, Y TIME>>>, HS ARRAY<STRUCT<KEY STRING, VALUE BYTES>> Headers, H BYTES Header("trace"))
--> in a: Kafka, JsonSchema, time T
CREATE SOURCE TABLE b (x INT PRIMARY KEY, y INT PRIMARY KEY, z BOOLEAN)
  WITH (KAFKA_TOPIC='b', FORMAT='DELIMITED', KEY_DELIMITER='|', WINDOW_TYPE='SESSION');
--> table (X INT Key, Y INT Key, Z BOOLEAN) Session
--> in b: Delimited('|'), Delimited(',')
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no');
--> error: line 1, column 15: the stream no needs WITH (KAFKA_TOPIC='...', VALUE_FORMAT='...')
CREATE STREAM no (a INT PRIMARY KEY, b INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 19: a stream marks its key a with KEY
CREATE TABLE no (a INT, b INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 14: the table NO needs a column with PRIMARY KEY
CREATE STREAM no (a INT, A INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 15: there are two columns named A
CREATE STREAM no (rowtime BIGINT) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 15: the name ROWTIME is reserved; rename the column
CREATE STREAM no (a INT HEADERS) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 19: the column a must have the type ARRAY<STRUCT<KEY STRING, VALUE BYTES>>
CREATE STREAM no (a INT NOT NULL) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 25: expected a comma or ), found NOT
CREATE STREAM no (a ARRAY<INT>>) WITH (KAFKA_TOPIC='no', FORMAT='JSON');
--> error: line 1, column 30: the type has an extra >
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='a/b', FORMAT='JSON');
--> error: line 1, column 32: KAFKA_TOPIC does not support 'a/b'; it takes a name of 1 to 249 letters, digits, '.', '_' and '-'
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='THRIFT');
--> error: line 1, column 50: FORMAT does not support 'THRIFT'; it takes 'JSON', 'JSON_SR', 'AVRO', 'PROTOBUF', 'PROTOBUF_NOSR', 'DELIMITED', 'KAFKA' or 'NONE'
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='AVRO', KEY='a');
--> error: line 1, column 65: the property KEY is not supported in a declaration, which takes KAFKA_TOPIC, FORMAT, KEY_FORMAT, VALUE_FORMAT, KEY_DELIMITER, VALUE_DELIMITER, KEY_SCHEMA_ID, KEY_SCHEMA_FULL_NAME, KEY_PROTOBUF_NULLABLE_REPRESENTATION, KEY_PROTOBUF_FIELDS, VALUE_SCHEMA_ID, VALUE_SCHEMA_FULL_NAME, VALUE_AVRO_SCHEMA_FULL_NAME, VALUE_PROTOBUF_NULLABLE_REPRESENTATION, VALUE_PROTOBUF_FIELDS, PARTITIONS, REPLICAS, RETENTION_MS, CLEANUP_POLICY, WRAP_SINGLE_VALUE, TIMESTAMP, TIMESTAMP_FORMAT, WINDOW_TYPE, WINDOW_SIZE
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON', TIMESTAMP='a');
--> error: line 1, column 65: the TIMESTAMP column a has the type INT; it must be a BIGINT or TIMESTAMP without a TIMESTAMP_FORMAT, or a STRING with one
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON', TIMESTAMP='`a`');
--> error: line 1, column 65: TIMESTAMP names a, which is not a column
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON', WINDOW_TYPE='HOPPING');
--> error: line 1, column 15: this WINDOW_TYPE needs a WINDOW_SIZE
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='JSON', VALUE_DELIMITER=';');
--> error: line 1, column 15: VALUE_DELIMITER needs the format 'DELIMITED'
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='AVRO', VALUE_AVRO_SCHEMA_FULL_NAME='a.B {}');
--> error: line 1, column 15: VALUE_SCHEMA_FULL_NAME must be names with dots between them, such as 'shop.Order'
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', FORMAT='AVRO', KEY_PROTOBUF_NULLABLE_REPRESENTATION='WRAPPER');
--> error: line 1, column 15: KEY_PROTOBUF_NULLABLE_REPRESENTATION needs the format 'PROTOBUF' or 'PROTOBUF_NOSR'
CREATE STREAM no (a INT) WITH (KAFKA_TOPIC='no', KAFKA_TOPIC='no');
--> error: line 1, column 50: the property KAFKA_TOPIC appears twice

-- INSERT
CREATE STREAM v (k INT KEY, d DECIMAL(4, 2), day DATE, s STRUCT<a BIGINT, b STRING>, h BYTES HEADER('h'))
  WITH (KAFKA_TOPIC='v', FORMAT='JSON');
--> stream (K INT Key, D DECIMAL(4, 2), DAY DATE, S STRUCT<A BIGINT, B STRING>, H BYTES Header("h"))
--> in v: Json, Json
INSERT INTO v VALUES (1 + 1, -3, '2026-01-31', STRUCT(b := upper('x')));
SELECT *, ROWTIME FROM v;
--> K INT | D DECIMAL(4, 2) | DAY DATE | S STRUCT<A BIGINT, B STRING> | H BYTES | ROWTIME BIGINT
--> 2 | -3.00 | 2026-01-31 | {A: NULL, B: X} | NULL | 1000
INSERT INTO v VALUES (1, 2);
--> error: line 1, column 23: the row has 2 values, but it needs one each for K, D, DAY, S
INSERT INTO v (k) VALUES (2147483648);
--> error: line 1, column 27: Cast error: Can't cast value 2147483648 to type Int32
INSERT INTO v (k) VALUES (1.5);
--> error: line 1, column 27: the column K has the type INT, but the value has the type DECIMAL(2, 1); add a CAST
INSERT INTO v (d) VALUES (1.234);
--> error: line 1, column 27: the column D has the type DECIMAL(4, 2), but the value has the type DECIMAL(4, 3); add a CAST
INSERT INTO v (d) VALUES (100);
--> error: line 1, column 27: Invalid argument error: 100.00 is too large to store in a Decimal128 of precision 4. Max is 99.99
INSERT INTO v (s) VALUES (STRUCT(c := 1));
--> error: line 1, column 13: the column S has the type STRUCT<A BIGINT, B STRING>, but the value has the type STRUCT<C INT>; add a CAST
INSERT INTO v (k) VALUES (one);
--> error: line 1, column 27: one is not a value; a string needs single quotes
INSERT INTO v (k) VALUES (count(*));
--> error: line 1, column 27: Aggregate function 'count(BIGINT(1))' is not supported in this position. Aggregate functions are supported in the SELECT list, HAVING and ORDER BY of a query with GROUP BY
INSERT INTO v (h) VALUES (NULL);
--> error: line 1, column 16: V has no key or value column h
INSERT INTO v (k, K) VALUES (1, 2);
--> error: line 1, column 19: the column K appears twice
INSERT INTO limits (amount) VALUES (1);
--> error: line 1, column 13: a row of LIMITS needs its primary key ID
INSERT INTO limits VALUES (NULL, 1);
--> error: line 1, column 28: ID cannot be NULL
INSERT INTO hourly VALUES ('eu', 1);
--> error: line 1, column 13: INSERT is not supported on HOURLY, which has windowed keys
INSERT INTO b VALUES (1, 2, true);
--> error: line 1, column 13: cannot insert into b, because CREATE SOURCE made it read-only

-- Statements can only read the topics of a service.
CREATE STREAM log (change STRING) WITH (KAFKA_TOPIC='_ottla_sql_default_catalog', FORMAT='JSON');
--> stream (CHANGE STRING)
--> in _ottla_sql_default_catalog: Json, Json
INSERT INTO log VALUES ('x');
--> error: line 1, column 13: the topic _ottla_sql_default_catalog belongs to Ottla SQL, so statements can only read it
DROP STREAM log DELETE TOPIC;
--> error: line 1, column 13: the topic _ottla_sql_default_catalog belongs to Ottla SQL, so statements can only read it
CREATE STREAM no WITH (KAFKA_TOPIC='_ottla_sql_default_catalog') AS SELECT * FROM orders;
--> error: line 1, column 15: the topic _ottla_sql_default_catalog belongs to Ottla SQL, so statements can only read it

-- Replacing
CREATE STREAM big AS SELECT id, total FROM orders WHERE total > 100;
--> stream (ID BIGINT Key, TOTAL DECIMAL(12, 2))
--> in BIG: Kafka, Json
CREATE STREAM big AS SELECT id, total FROM orders;
--> error: line 1, column 15: BIG already exists; use CREATE OR REPLACE or IF NOT EXISTS, or drop it first
CREATE STREAM IF NOT EXISTS big AS SELECT id, note FROM orders;
--> unchanged
CREATE OR REPLACE STREAM big AS SELECT id, total, note FROM orders WHERE total > 200;
--> stream (ID BIGINT Key, TOTAL DECIMAL(12, 2), NOTE STRING)
--> in BIG: Kafka, Json
CREATE OR REPLACE STREAM big AS SELECT id, note FROM orders;
--> error: line 1, column 26: cannot change the column TOTAL of big; add WITH (RESET=true), which restarts the query from scratch
CREATE OR REPLACE STREAM big WITH (RESET=true) AS SELECT id, note FROM orders;
--> stream (ID BIGINT Key, NOTE STRING)
--> in BIG: Kafka, Json
CREATE STREAM bigger AS SELECT * FROM big;
--> stream (ID BIGINT Key, NOTE STRING)
--> in BIGGER: Kafka, Json
CREATE OR REPLACE STREAM big WITH (RESET=true) AS SELECT id, total FROM orders;
--> error: line 1, column 26: cannot change the column NOTE of big; the statement omits NOTE: add it, or drop or terminate the queries that use it: BIGGER
CREATE OR REPLACE STREAM big AS SELECT * FROM bigger;
--> error: line 1, column 26: the query would read its own output through the topic BIGGER; write to another topic
CREATE OR REPLACE STREAM big (a INT) WITH (KAFKA_TOPIC='BIG', FORMAT='JSON');
--> error: line 1, column 26: a query writes big; TERMINATE it before you replace it
CREATE OR REPLACE TABLE payments (a INT PRIMARY KEY, b INT) WITH (KAFKA_TOPIC='payments', FORMAT='JSON');
--> error: line 1, column 25: payments is a stream; drop it first
CREATE OR REPLACE SINK big WITH (TARGET='lake') AS SELECT id, note FROM orders;
--> error: line 1, column 24: big exists, and is another kind of object; drop it first
CREATE STREAM loop WITH (KAFKA_TOPIC='orders') AS SELECT * FROM orders;
--> error: line 1, column 15: the query would read its own output through the topic orders; write to another topic

-- Dropping
DROP STREAM big;
--> error: line 1, column 13: cannot drop BIG, because these queries use it: BIGGER; drop or terminate them first
DROP TABLE bigger;
--> error: line 1, column 12: BIGGER is a stream; use DROP STREAM
DROP STREAM bigger DELETE TOPIC;
DROP STREAM bigger;
--> error: line 1, column 13: there is no stream bigger
DROP STREAM IF EXISTS bigger;
--> unchanged
INSERT INTO big WITH (QUERY_ID='extra') SELECT id, customer AS note FROM orders;
--> stream (ID BIGINT Key, NOTE STRING)
--> in BIG: Kafka, Json
DROP STREAM big;
--> error: line 1, column 13: cannot drop BIG, because these queries use it: EXTRA; drop or terminate them first
TERMINATE extra;
TERMINATE extra;
--> error: line 1, column 11: there is no query extra; see SHOW QUERIES
CREATE STREAM twin (a INT) WITH (KAFKA_TOPIC='BIG', FORMAT='JSON');
--> stream (A INT)
--> in BIG: Json, Json
DROP STREAM big DELETE TOPIC;
--> error: line 1, column 13: cannot delete the topic BIG, because TWIN also uses it; drop that first
DROP STREAM big;
DROP TABLE b DELETE TOPIC;
--> error: line 1, column 12: DELETE TOPIC is not allowed for a sink, or after CREATE SOURCE
CREATE SINK archive WITH (TARGET='lake') AS SELECT id, note FROM orders;
--> stream (ID BIGINT Key, NOTE STRING)
--> Sink { target: "lake", table: "archive" }
CREATE OR REPLACE SINK archive WITH (TARGET='other') AS SELECT id, note FROM orders;
--> error: line 1, column 24: cannot change a sink's TARGET or TABLE without RESET=true
DROP STREAM orders;
--> error: line 1, column 13: cannot drop ORDERS, because these queries use it: ARCHIVE; drop or terminate them first
DROP SINK archive;
DROP STREAM orders;

-- Other statements
LIST STREAMS EXTENDED;
--> Show(Streams)
SHOW ALL TOPICS;
--> Show(AllTopics)
DESCRIBE shop.orders EXTENDED;
--> describe shop.orders
DESCRIBE EXTENDED `page-views`;
--> describe page-views
DESCRIBE FUNCTION abs;
--> describe function abs
EXPLAIN 12e4ab00ff01;
--> explain 12e4ab00ff01
SET 'auto.offset.reset' = 'latest';
--> SetStart(Latest)
UNSET 'ksql.streams.auto.offset.reset';
--> SetStart(Earliest)

SET 'ksql.streams.consumer.auto.offset.reset' = 'LATEST';
--> SetStart(Latest)
SET 'processing.guarantee' = 'at_least_once';
--> SetIgnored("processing.guarantee")
SET 'ksql.streams.producer.linger.ms' = '5';
--> SetIgnored("ksql.streams.producer.linger.ms")
SET 'ksql.query.pull.table.scan.enabled' = 'true';
--> SetIgnored("ksql.query.pull.table.scan.enabled")
SET 'ksql.persistence.wrap.single.values' = 'true';
--> SetIgnored("ksql.persistence.wrap.single.values")
SET 'ksql.persistence.wrap.single.values' = 'false';
--> error: line 1, column 5: the setting 'ksql.persistence.wrap.single.values' is not supported; use WRAP_SINGLE_VALUE
UNSET 'ksql.persistence.default.format.value';
--> SetIgnored("ksql.persistence.default.format.value")
SET 'ksql.functions.collect_list.limit' = '10';
--> error: line 1, column 5: the setting 'ksql.functions.collect_list.limit' is not supported; only 'auto.offset.reset' and 'on_error' have an effect, so remove this statement
DEFINE format = 'JSON';
--> define format Some("JSON")
UNDEFINE format;
--> define format None
SELECT * FROM ${source};
--> error: line 1, column 15: ${source} is not a defined variable; use DEFINE, or pass --define NAME=VALUE
SHOW VARIABLES;
--> Show(Variables)
LIST PROPERTIES;
--> Show(Properties)
SHOW TYPES;
--> Show(Types)
DESCRIBE STREAMS EXTENDED;
--> DescribeAll(Stream)
RUN SCRIPT 'more.sql';
--> RunScript("more.sql")
PRINT 'rider-locations' FROM BEGINNING SAMPLE 2 LIMIT 3;
--> Print(Print { topic: "rider-locations", from_beginning: true, interval: 2, limit: Some(3) })
PRINT shop.Orders;
--> Print(Print { topic: "shop.Orders", from_beginning: false, interval: 1, limit: None })
PRINT orders INTERVAL 0;
--> error: line 1, column 23: 0 is out of range
PRINT 'a/b';
--> error: line 1, column 7: a topic's name has 1 to 249 letters, digits, '.', '_' and '-'
ASSERT TOPIC orders WITH (PARTITIONS=3, REPLICAS=1) TIMEOUT 10 SECONDS;
--> Assert(Assert { subject: Topic { name: "orders", partitions: Some(3), replicas: Some(1) }, exists: true, timeout_ms: 10000 })
ASSERT TOPIC orders WITH (CLEANUP_POLICY='compact');
--> error: line 1, column 27: the property CLEANUP_POLICY is not supported in ASSERT TOPIC, which takes PARTITIONS, REPLICAS
ASSERT NOT EXISTS SCHEMA SUBJECT 'orders-value' ID 7;
--> Assert(Assert { subject: Schema { subject: Some("orders-value"), id: Some(7) }, exists: false, timeout_ms: 1000 })
ASSERT SCHEMA;
--> error: line 1, column 14: expected SUBJECT or ID, found the end of the statement
ASSERT VALUES orders VALUES (1);
--> error: line 1, column 8: expected TOPIC or SCHEMA, found VALUES; `ottla sql test` has the other assertions
SELECT 1. AS a, .5 AS b, +100 AS c, 1.332434e+2 AS d, 1e-3 AS e, TRUE AS f;
--> a DECIMAL(1, 0) | b DECIMAL(1, 1) | c INT | d DOUBLE | e DOUBLE | f BOOLEAN
--> 1 | 0.5 | 100 | 133.2434 | 0.001 | true

-- ALTER
CREATE OR REPLACE STREAM grown (a INT) WITH (KAFKA_TOPIC='grown', FORMAT='JSON');
--> stream (A INT)
--> in grown: Json, Json
ALTER STREAM grown ADD COLUMN b STRUCT<x INT>, ADD `c` BYTES HEADER('c') ADD d INT;
--> Altered stream GROWN.
--> stream (A INT, B STRUCT<X INT>, c BYTES Header("c"), D INT)
--> in grown: Json, Json
CREATE STREAM of_grown AS SELECT b FROM grown;
--> stream (B STRUCT<X INT>)
--> in OF_GROWN: Json, Json
CREATE OR REPLACE STREAM grown (a INT) WITH (KAFKA_TOPIC='grown', FORMAT='JSON');
--> unchanged
ALTER STREAM grown ADD COLUMN b STRUCT<x INT>;
--> GROWN already has these columns.
ALTER STREAM grown ADD COLUMN b INT;
--> error: line 1, column 14: there are two columns named B
ALTER STREAM grown ADD COLUMN k INT KEY;
--> error: line 1, column 31: ALTER cannot add a key column
ALTER STREAM grown ADD COLUMN rowtime BIGINT;
--> error: line 1, column 14: the name ROWTIME is reserved; rename the column
ALTER TABLE grown ADD COLUMN e INT;
--> error: line 1, column 13: there is no table grown
ALTER STREAM of_grown ADD COLUMN e INT;
--> error: line 1, column 14: a query defines the columns of OF_GROWN; add them with CREATE OR REPLACE
CREATE STREAM bare (a INT) WITH (KAFKA_TOPIC='bare', FORMAT='JSON', WRAP_SINGLE_VALUE=false);
--> stream (A INT)
--> in bare: Json, Json, unwrapped
ALTER STREAM bare ADD COLUMN e INT;
--> error: line 1, column 14: the value of BARE is its only column, without an object around it, so it cannot have another

-- ksqlDB's other statements are rejected by name.
SHOW CONNECTORS;
--> error: line 1, column 6: SHOW CONNECTORS is not supported; SHOW takes STREAMS, TABLES, SINKS, QUERIES, TOPICS, ALL TOPICS, FUNCTIONS, TYPES, VARIABLES, PROPERTIES
CREATE SOURCE CONNECTOR c WITH ('connector.class' = 'x');
--> error: line 1, column 15: CREATE CONNECTOR is not supported; CREATE takes STREAM, TABLE, SINK, FUNCTION or TYPE
CREATE SINK CONNECTOR c WITH ('connector.class' = 'x');
--> error: line 1, column 8: CREATE CONNECTOR is not supported; CREATE takes STREAM, TABLE, SINK, FUNCTION or TYPE
ALTER SYSTEM 'auto.offset.reset' = 'earliest';
--> error: line 1, column 7: ALTER SYSTEM is not supported; use SET, or the flags of the workers
SPOOL 'out.txt';
--> error: line 1, column 1: SPOOL is not supported; use --output, or redirect the output
