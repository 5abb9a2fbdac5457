-- SQL functions
CREATE FUNCTION net(total DECIMAL(12, 2), rate DOUBLE) RETURNS DOUBLE RETURN total * (1 - rate);
--> Created function NET.
CREATE FUNCTION answer() RETURNS BIGINT LANGUAGE SQL RETURN 42;
--> Created function ANSWER.
CREATE FUNCTION label(a STRUCT<city STRING, zipcode BIGINT>) RETURNS STRING
  RETURN COALESCE(a->city, '?') + '/' + CAST(COALESCE(a->zipcode, answer()) AS STRING);
--> Created function LABEL.
SELECT id, NET(total, 0.5), label(STRUCT(City := customer)), answer() FROM orders ORDER BY id;
--> id BIGINT | KSQL_COL_0 DOUBLE | KSQL_COL_1 STRING | KSQL_COL_2 BIGINT
--> 1 | 5.25 | ann/42 | 42
--> 2 | 100.0 | bob/42 | 42
--> 3 | 0.625 | ann/42 | 42
SELECT net(NULL, 1), label(NULL), net(answer(), 0);
--> KSQL_COL_0 DOUBLE | KSQL_COL_1 STRING | KSQL_COL_2 DOUBLE
--> NULL | ?/42 | 42.0
SELECT customer, sum(net(total, 0)) AS s FROM orders GROUP BY customer HAVING net(1, 0) > 0 ORDER BY 1;
--> customer STRING | s DOUBLE
--> ann | 11.75
--> bob | 200.0
INSERT INTO limits VALUES (label(NULL), answer());
SELECT * FROM limits;
--> ID STRING | AMOUNT INT
--> ?/42 | 42
SELECT net(1);
--> error: line 1, column 1: NET(TOTAL DECIMAL(12, 2), RATE DOUBLE) does not accept the arguments (INT)
SELECT net('1', 2);
--> error: line 1, column 1: NET(TOTAL DECIMAL(12, 2), RATE DOUBLE) does not accept the arguments (STRING, INT)
SELECT net(1.234, 2);
--> error: line 1, column 1: NET(TOTAL DECIMAL(12, 2), RATE DOUBLE) does not accept the arguments (DECIMAL(4, 3), INT)
SELECT net(DISTINCT 1, 2);
--> error: line 1, column 8: net is a scalar function, so it takes no DISTINCT, ORDER BY, FILTER or OVER

-- A body sees only its parameters, and a lambda of the caller does not capture them.
CREATE FUNCTION shift(xs ARRAY<INT>, n INT) RETURNS ARRAY<BIGINT> RETURN TRANSFORM(xs, x => x + n);
--> Created function SHIFT.
SELECT TRANSFORM(ARRAY[1, 2], x => shift(ARRAY[10, 20], x));
--> KSQL_COL_0 ARRAY<ARRAY<BIGINT>>
--> [[11, 21], [12, 22]]
SELECT shift(ARRAY[1], CASE WHEN id = 1 THEN 1 ELSE 1.5 END) FROM orders;
--> error: line 1, column 1: SHIFT(XS ARRAY<INT>, N INT) does not accept the arguments (ARRAY<INT>, DECIMAL(11, 1))
CREATE FUNCTION no(a INT) RETURNS INT RETURN a + id;
--> error: line 1, column 50: there is no column id; the columns are A

-- Each argument is evaluated once, and a random body is evaluated for each row.
CREATE FUNCTION zero(x DOUBLE) RETURNS DOUBLE RETURN x - x;
--> Created function ZERO.
CREATE FUNCTION token() RETURNS STRING RETURN uuid();
--> Created function TOKEN.
SELECT max(abs(zero(random()))), count(DISTINCT token()) FROM orders;
--> KSQL_COL_0 DOUBLE | KSQL_COL_1 BIGINT
--> 0.0 | 3

-- Arithmetic is checked, and CASE guards a call.
CREATE FUNCTION inverse(n BIGINT) RETURNS INT RETURN 6000000000 / n;
--> Created function INVERSE.
SELECT CASE WHEN id > 2 THEN inverse(id) END FROM orders ORDER BY id;
--> KSQL_COL_0 INT
--> NULL
--> NULL
--> 2000000000
SELECT inverse(id) FROM orders;
--> error: Cast error: Can't cast value 6000000000 to type Int32

-- Invalid definitions
CREATE FUNCTION no(a INT) RETURNS INT RETURN 'text';
--> error: line 1, column 46: the function NO returns INT, but its body has the type STRING; add a CAST
CREATE FUNCTION no(a INT) RETURNS INT RETURN CASE WHEN a > 0 THEN 1 ELSE 1.5 END;
--> error: line 1, column 46: the function NO returns INT, but its body has the type DECIMAL(11, 1); add a CAST
CREATE FUNCTION no(a INT) RETURNS BIGINT RETURN sum(a);
--> error: line 1, column 49: a function's body cannot have an aggregate or EXPLODE
CREATE FUNCTION no(a ARRAY<INT>) RETURNS INT RETURN EXPLODE(a);
--> error: line 1, column 53: a function's body cannot have an aggregate or EXPLODE
CREATE FUNCTION no(a INT) RETURNS INT RETURN (SELECT 1);
--> error: line 1, column 47: subqueries are supported only in ad-hoc queries; create a stream or table for the inner query
CREATE FUNCTION no(a INT, A INT) RETURNS INT RETURN 1;
--> error: line 1, column 27: the function has two parameters named A
CREATE FUNCTION no(a INT) RETURNS INT RETURN no(a - 1);
--> error: line 1, column 17: the function NO would call itself, and recursion is not supported
CREATE FUNCTION no(a INT) RETURNS INT AS 'a + 1';
--> error: line 1, column 39: expected RETURN and an expression, or LANGUAGE PYTHON, found AS
CREATE FUNCTION abs(a INT) RETURNS INT RETURN a;
--> error: line 1, column 17: ABS is a built-in function; choose another name
CREATE FUNCTION cast(a INT) RETURNS INT RETURN a;
--> error: line 1, column 17: CAST is a keyword; choose another name
CREATE FUNCTION `a b`(a INT) RETURNS INT RETURN a;
--> error: line 1, column 17: a function's name must start with a letter, and have only ASCII letters, digits and _
CREATE FUNCTION age() RETURNS TIMESTAMP RETURN now();
--> Created function AGE.
SELECT age() IS NULL AS a;
--> a BOOLEAN
--> false
SELECT age() FROM orders EMIT CHANGES;
--> error: the function AGE reads the clock, which is not supported in continuous queries; pass ROWTIME to it

-- Replacing and dropping
CREATE FUNCTION answer() RETURNS BIGINT RETURN /* again */ 42;
--> Function ANSWER already exists.
CREATE FUNCTION answer() RETURNS BIGINT RETURN 43;
--> error: line 1, column 17: the function ANSWER exists with another definition; use CREATE OR REPLACE
CREATE FUNCTION IF NOT EXISTS answer() RETURNS BIGINT RETURN 43;
--> Function ANSWER already exists.
CREATE STREAM labels AS SELECT id, label(STRUCT(city := note)) AS label FROM orders;
--> stream (ID BIGINT Key, LABEL STRING)
--> in LABELS: Kafka, Json
CREATE OR REPLACE FUNCTION answer() RETURNS BIGINT RETURN 43;
--> Replaced function ANSWER.
--> these queries keep their definition of ANSWER until you run CREATE OR REPLACE for them: LABELS
SELECT label(NULL);
--> KSQL_COL_0 STRING
--> ?/43
CREATE OR REPLACE FUNCTION answer(n INT) RETURNS BIGINT RETURN n;
--> error: line 1, column 28: cannot replace ANSWER, because LABEL calls it and would fail in the function LABEL: ANSWER(N INT) does not accept the arguments ()
CREATE OR REPLACE FUNCTION answer() RETURNS BIGINT RETURN LEN(label(NULL));
--> error: line 1, column 28: the function ANSWER would call itself, and recursion is not supported
DROP FUNCTION answer;
--> error: line 1, column 15: cannot drop ANSWER, because these queries and functions call it: LABELS, LABEL; drop or replace them first
DROP STREAM labels;
DROP FUNCTION label;
--> Dropped function LABEL.
DROP FUNCTION label;
--> error: line 1, column 15: there is no user-defined function label
DROP FUNCTION IF EXISTS label;
--> LABEL does not exist.
SELECT label(NULL);
--> error: line 1, column 8: the function LABEL is not supported; see SHOW FUNCTIONS

-- Planning does not run a Python function, not even on constants.
CREATE FUNCTION py(s STRING) RETURNS ARRAY<INT> LANGUAGE PYTHON WITH (PER_ROW=true, TIMEOUT='1 MINUTE') AS $$
def py(s): print("it's"); return [1]
$$;
--> Created function PY.
CREATE STREAM exploded AS SELECT id, EXPLODE(py('a')) AS n FROM orders;
--> stream (ID BIGINT Key, N INT)
--> in EXPLODED: Kafka, Json
CREATE FUNCTION no(a INT) RETURNS INT LANGUAGE PYTHON WITH (TIMEOUT='soon') AS $$ $$;
--> error: line 1, column 17: TIMEOUT takes a duration such as '30 SECONDS'
CREATE FUNCTION no(a INT) RETURNS INT LANGUAGE PYTHON AS 'pass';
--> error: line 1, column 58: expected Python source between $$ and $$, found 'pass'
CREATE FUNCTION no(a INT) RETURNS INT LANGUAGE JAVA AS $$ $$;
--> error: line 1, column 39: expected RETURN and an expression, or LANGUAGE PYTHON, found LANGUAGE

-- Types
CREATE TYPE place AS STRUCT<city STRING, `zipCode` INT>;
--> Created type PLACE.
CREATE TYPE person AS STRUCT<name VARCHAR, homes ARRAY<Place>>;
--> Created type PERSON.
CREATE TYPE all_headers AS ARRAY<STRUCT<key STRING, value BYTES>>;
--> Created type ALL_HEADERS.
CREATE STREAM people (`é` person, h all_headers HEADERS,
  m MAP<STRING, place>) WITH (KAFKA_TOPIC='people', FORMAT='JSON');
--> stream (é STRUCT<NAME STRING, HOMES ARRAY<STRUCT<CITY STRING, `zipCode` INT>>>, H ARRAY<STRUCT<KEY STRING, VALUE BYTES>> Headers, M MAP<STRING, STRUCT<CITY STRING, `zipCode` INT>>)
--> in people: Json, Json
CREATE FUNCTION city_of(p place) RETURNS STRING RETURN p->city;
--> Created function CITY_OF.
CREATE STREAM cities AS SELECT id, city_of(CAST(address AS place)) AS city FROM orders;
--> stream (ID BIGINT Key, CITY STRING)
--> in CITIES: Kafka, Json
CREATE TYPE place AS STRUCT<city STRING, `zipCode` INT>;
--> Type PLACE already exists.
CREATE TYPE place AS INT;
--> error: line 1, column 13: the type PLACE exists with another definition; use CREATE OR REPLACE
CREATE TYPE varchar AS INT;
--> error: line 1, column 13: varchar is a built-in type; choose another name
CREATE TYPE loop AS ARRAY<loop>;
--> error: line 1, column 27: the type loop is not supported; use BOOLEAN, INT, BIGINT, DOUBLE, DECIMAL, STRING, BYTES, DATE, TIME, TIMESTAMP, ARRAY, MAP, STRUCT, or one of SHOW TYPES
DROP TYPE place;
--> Dropped type PLACE.
DROP TYPE place;
--> error: line 1, column 11: there is no type place
DROP TYPE IF EXISTS place;
--> PLACE does not exist.
SELECT city_of(STRUCT(city := 'Oslo')), CAST(NULL AS person) AS p;
--> KSQL_COL_0 STRING | p STRUCT<NAME STRING, HOMES ARRAY<STRUCT<CITY STRING, `zipCode` INT>>>
--> Oslo | NULL
SELECT CAST(NULL AS place);
--> error: line 1, column 21: the type place is not supported; use BOOLEAN, INT, BIGINT, DOUBLE, DECIMAL, STRING, BYTES, DATE, TIME, TIMESTAMP, ARRAY, MAP, STRUCT, or one of SHOW TYPES

-- Bodies and calls follow the rules of TRY, lambdas, comparisons and casts.
CREATE FUNCTION sixth(n INT) RETURNS INT RETURN 6 / n;
--> Created function SIXTH.
CREATE FUNCTION sixths(a ARRAY<INT>) RETURNS BIGINT RETURN REDUCE(a, 0, (s, x) => s + IFNULL(TRY(sixth(x)), 100));
--> Created function SIXTHS.
CREATE FUNCTION is_small(d DOUBLE) RETURNS BOOLEAN RETURN d / d < 5;
--> Created function IS_SMALL.
CREATE FUNCTION to_day(s STRING) RETURNS DATE RETURN s;
--> Created function TO_DAY.
SELECT TRY(sixth(n)) AS a, TRY(sixth(0)) AS b, TRY(sixth(9000000000)) AS c, sixths(ARRAY[n, 3]) AS d, is_small(n) AS e
  FROM (VALUES (0), (2)) t(n);
--> a INT | b INT | c INT | d BIGINT | e BOOLEAN
--> NULL | NULL | NULL | 102 | false
--> 3 | NULL | NULL | 5 | true
SELECT to_day('2026-01') AS d;
--> d DATE
--> 2026-01-01
