-- Unquoted names match in any case, and results keep the spelling as typed.
SELECT Id, FULLNAME, `fullName`, Customers.REGION FROM CUSTOMERS ORDER BY 1 LIMIT 1;
--> Id STRING | FULLNAME STRING | fullName STRING | REGION STRING
--> ann | Ann A | Ann A | eu
SELECT `FULLNAME` FROM customers;
--> error: line 1, column 8: there is no column FULLNAME; the columns are id, fullName, REGION, ROWTIME, ROWPARTITION, ROWOFFSET
SELECT c.nothing FROM customers c;
--> error: line 1, column 8: c has no column nothing; the columns are id, fullName, REGION, ROWTIME, ROWPARTITION, ROWOFFSET
SELECT customers.id FROM customers c;
--> error: line 1, column 8: there is no source or column customers; the columns are id, fullName, REGION, ROWTIME, ROWPARTITION, ROWOFFSET
SELECT * FROM payments ORDER BY paidat DESC LIMIT 1 OFFSET 1;
--> ORDER_ID INT | METHOD STRING | paidAt BIGINT
--> 3 | cash | 6
SELECT ROWTIME, id, id + 1, id, upper(customer) FROM orders WHERE id = 2;
--> ROWTIME BIGINT | id BIGINT | KSQL_COL_0 BIGINT | id_1 BIGINT | KSQL_COL_1 STRING
--> 61000 | 2 | 3 | 2 | BOB
SELECT * FROM hourly;
--> REGION STRING | WINDOWSTART BIGINT | WINDOWEND BIGINT | N BIGINT

-- A name may start with a digit.
SELECT 2way, t.2way * 2 AS 4Way, 1st.1e3x, STRUCT(3d := 1e3)->3D FROM (SELECT 1 AS 2WAY) t, (SELECT 5 1e3x) 1st
  WHERE 2way = 1AND 1.5 > .5;
--> 2way INT | 4Way INT | 1e3x INT | 3D DOUBLE
--> 1 | 2 | 5 | 1000.0
SELECT SUM(1) OVER (ROWS 2PRECEDING) AS n WHERE 1 = 1UNION SELECT 1;
--> n BIGINT
--> 1
SELECT ID, RANK, VALUE, COUNT FROM (SELECT 1 AS ID, 2 AS RANK, 3 AS VALUE, COUNT(1) AS COUNT) WHERE RANK <= 10;
--> ID INT | RANK INT | VALUE INT | COUNT BIGINT
--> 1 | 2 | 3 | 1

-- Aggregates
SELECT customer, sum(total) AS total FROM orders GROUP BY customer ORDER BY total DESC;
--> customer STRING | total DECIMAL(22, 2)
--> bob | 200.00
--> ann | 11.75
SELECT customer AS Who, count(*) AS n, sum(total) AS total FROM orders
  GROUP BY who HAVING N > 1 AND sum(total) > 1 ORDER BY sum(total);
--> Who STRING | n BIGINT | total DECIMAL(22, 2)
--> ann | 2 | 11.75
SELECT id % 2, count(*) FILTER (WHERE total > 5), count(DISTINCT customer) FROM orders
  GROUP BY 1 ORDER BY 1;
--> KSQL_COL_0 BIGINT | KSQL_COL_1 BIGINT | KSQL_COL_2 BIGINT
--> 0 | 1 | 1
--> 1 | 1 | 1
SELECT customer, max(id) FROM orders GROUP BY ROLLUP (customer) ORDER BY customer;
--> customer STRING | KSQL_COL_0 BIGINT
--> ann | 3
--> bob | 2
--> NULL | 3
SELECT DISTINCT o.customer AS c FROM orders o ORDER BY o.customer DESC;
--> c STRING
--> bob
--> ann
SELECT customer AS id FROM orders ORDER BY orders.id DESC;
--> id STRING
--> ann
--> bob
--> ann
SELECT id, count(*) FROM orders GROUP BY customer;
--> error: line 1, column 8: 'ORDERS.ID' must appear in GROUP BY clause because it's not an aggregate expression
SELECT customer, WINDOWSTART, windowend, count(*) FROM orders WINDOW TUMBLING (SIZE 1 MINUTE)
  GROUP BY customer ORDER BY windowstart;
--> customer STRING | WINDOWSTART BIGINT | windowend BIGINT | KSQL_COL_0 BIGINT
--> ann | 0 | 60000 | 1
--> bob | 60000 | 120000 | 1
--> ann | 1769860800000 | 1769860860000 | 1
SELECT o.WINDOWEND FROM orders o WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY id ORDER BY o.WINDOWSTART LIMIT 1;
--> WINDOWEND BIGINT
--> 60000
SELECT count(*) FROM orders WINDOW SESSION (1 MINUTE) GROUP BY customer;
--> error: line 1, column 29: an ad-hoc query supports only a TUMBLING window over a source with ROWTIME; add EMIT CHANGES for other windows
SELECT id, row_number() OVER (PARTITION BY customer ORDER BY id DESC) AS n,
  lag(id, 1) OVER w, sum(id) OVER (ORDER BY id ROWS 1 PRECEDING)
  FROM orders WINDOW w AS (ORDER BY id ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) ORDER BY id;
--> id BIGINT | n BIGINT | KSQL_COL_0 BIGINT | KSQL_COL_1 BIGINT
--> 1 | 2 | NULL | 1
--> 2 | 1 | 1 | 3
--> 3 | 1 | 2 | 5
SELECT id, EXPLODE(tags) AS tag FROM orders ORDER BY id, tag;
--> id BIGINT | tag STRING
--> 1 | a
--> 1 | b
--> 1 | c
--> 3 | b

-- Joins. Only names that would appear twice get a prefix.
SELECT o.id, fullname FROM orders o LEFT JOIN customers c ON customer = c.id ORDER BY id;
--> id BIGINT | fullname STRING
--> 1 | Ann A
--> 2 | NULL
--> 3 | Ann A
SELECT o.id, c.* FROM orders o JOIN customers c ON o.customer = c.ID ORDER BY o.id;
--> o_id BIGINT | c_id STRING | fullName STRING | REGION STRING
--> 1 | ann | Ann A | eu
--> 3 | ann | Ann A | eu
SELECT * FROM customers FULL JOIN limits USING (id) ORDER BY id;
--> id STRING | fullName STRING | REGION STRING | AMOUNT INT
--> ann | Ann A | eu | NULL
--> cy | Cy C | us | NULL
SELECT count(*) FROM orders, payments CROSS JOIN customers;
--> KSQL_COL_0 BIGINT
--> 18
SELECT id FROM orders o JOIN customers c ON o.customer = c.id;
--> error: line 1, column 8: the column id is ambiguous; write o.id or c.id
SELECT 1 FROM orders JOIN orders ON true;
--> error: line 1, column 27: FROM has two sources named ORDERS; give them different aliases
SELECT 1 FROM orders NATURAL JOIN customers;
--> error: line 1, column 35: this kind of join is not supported; use JOIN, LEFT JOIN, RIGHT JOIN or FULL JOIN, with ON or USING
SELECT 1 FROM orders o JOIN payments p WITHIN 1 HOUR ON o.id = p.order_id;
--> error: line 1, column 40: WITHIN is not supported in ad-hoc queries; compare the two ROWTIMEs in ON, or add EMIT CHANGES

-- Subqueries
SELECT BIGGEST FROM (SELECT max(total) AS Biggest FROM orders);
--> BIGGEST DECIMAL(12, 2)
--> 200.00
WITH orders AS (SELECT id AS Number FROM orders WHERE id > 1), last (n) AS (SELECT max(number) FROM Orders)
  SELECT * FROM orders JOIN last ON number = N;
--> Number BIGINT | n BIGINT
--> 3 | 3
SELECT id FROM orders o WHERE EXISTS (SELECT 1 FROM payments WHERE order_id = O.ID AND paidat > 5);
--> id BIGINT
--> 3
SELECT id, (SELECT count(*) FROM payments) FROM orders WHERE id NOT IN (SELECT order_id FROM payments);
--> id BIGINT | KSQL_COL_0 BIGINT
--> 2 | 3
SELECT customer AS Name FROM orders UNION SELECT id FROM customers ORDER BY name DESC;
--> Name STRING
--> cy
--> bob
--> ann
SELECT B FROM (VALUES (1, 'x')) AS t (a, b);
--> B STRING
--> x
WITH RECURSIVE t AS (SELECT 1 UNION ALL SELECT * FROM t) SELECT * FROM t;
--> error: line 1, column 1: WITH RECURSIVE is not supported
SELECT * FROM (SELECT * FROM orders EMIT CHANGES);
--> error: line 1, column 37: EMIT is not supported in a subquery

-- No statement reaches a file, a URL or DataFusion's own commands. A string in FROM is a name.
SELECT * FROM 'data/orders.csv';
--> error: the test has no source data/orders.csv
SELECT * FROM read_csv('orders.csv');
--> error: line 1, column 15: FROM read_csv('orders.csv') is not supported; name a stream, table or topic, or write a subquery
SELECT * FROM generate_series(1, 10);
--> error: line 1, column 15: FROM generate_series(1, 10) is not supported; name a stream, table or topic, or write a subquery
SELECT * FROM information_schema.tables;
--> error: line 1, column 15: the test has no source information_schema.tables
COPY orders TO 'orders.csv';
--> error: line 1, column 1: COPY is not supported; use --output, or CREATE SINK
CREATE EXTERNAL TABLE t STORED AS CSV LOCATION 'orders.csv';
--> error: line 1, column 8: CREATE EXTERNAL is not supported; CREATE takes STREAM, TABLE, SINK, FUNCTION or TYPE
SET datafusion.catalog.location = 'data';
--> error: line 1, column 5: expected a string in single quotes, found datafusion
SELECT * INTO copy FROM orders;
--> error: line 1, column 1: SELECT INTO is not supported
WITH t AS (SELECT 1) DELETE FROM orders;
--> error: line 1, column 1: a query can contain only SELECT and VALUES
EXPLAIN ANALYZE SELECT 1;
--> error: line 1, column 9: EXPLAIN supports only a SELECT, a persistent query, or the name of one

-- Clauses that DataFusion would ignore
SELECT * FROM orders TABLESAMPLE (10 PERCENT);
--> error: line 1, column 15: FROM orders TABLESAMPLE (10 PERCENT) is not supported; name a stream, table or topic, or write a subquery
SELECT * FROM orders FOR UPDATE;
--> error: line 1, column 1: FOR is not supported
SELECT * FROM orders PARTITION BY id;
--> error: line 1, column 35: PARTITION BY is not supported in ad-hoc queries; remove it
SELECT * FROM orders-eu;
--> error: line 1, column 21: expected the end of the statement, found -; put a name that contains - in backticks
