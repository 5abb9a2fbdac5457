-- The streams, tables and rows that every other script starts with.
CREATE STREAM orders (
  id BIGINT KEY, customer STRING, total DECIMAL(12, 2), note STRING, weight DOUBLE,
  placed TIMESTAMP, tags ARRAY<STRING>, counts MAP<STRING, INT>,
  address STRUCT<city STRING, `zipCode` INT, lines ARRAY<STRUCT<text STRING>>>
) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');

CREATE STREAM payments (order_id INT, method STRING, `paidAt` BIGINT)
  WITH (KAFKA_TOPIC='payments', VALUE_FORMAT='AVRO');

CREATE TABLE customers (`id` STRING PRIMARY KEY, `fullName` STRING, region STRING)
  WITH (KAFKA_TOPIC='customers', VALUE_FORMAT='JSON');

CREATE TABLE limits (id STRING PRIMARY KEY, amount INT)
  WITH (KAFKA_TOPIC='limits', VALUE_FORMAT='JSON');

CREATE TABLE hourly (region STRING PRIMARY KEY, n BIGINT)
  WITH (KAFKA_TOPIC='hourly', FORMAT='JSON', WINDOW_TYPE='TUMBLING', WINDOW_SIZE='1 HOUR');

INSERT INTO orders VALUES (
  1, 'ann', 10.50, NULL, 1.5, '2026-01-31T12:00', ARRAY['a', 'b', 'c'], MAP('a' := 1, 'b' := 2),
  STRUCT(city := 'Oslo', zipcode := 150, lines := ARRAY[STRUCT(text := 'Main St')]));

INSERT INTO orders (ROWTIME, id, customer, total, weight, tags) VALUES
  (61000, 2, 'bob', 200, 1e300, ARRAY[]),
  (1769860800000, 3, 'ann', 1.25, -2, ARRAY['b']);

INSERT INTO payments VALUES (1, 'card', 5), (3, 'cash', 6), (9, 'card', 7);

INSERT INTO customers VALUES ('ann', 'Ann A', 'eu'), ('cy', 'Cy C', 'us');
