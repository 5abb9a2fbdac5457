-- Literals
SELECT 1, -2147483648, 2147483648, 9223372036854775808, 1.50, -0.05, .5, 1e3, 'it''s', true, NULL;
--> KSQL_COL_0 INT | KSQL_COL_1 INT | KSQL_COL_2 BIGINT | KSQL_COL_3 DECIMAL(19, 0) | KSQL_COL_4 DECIMAL(3, 2) | KSQL_COL_5 DECIMAL(2, 2) | KSQL_COL_6 DECIMAL(1, 1) | KSQL_COL_7 DOUBLE | KSQL_COL_8 STRING | KSQL_COL_9 BOOLEAN | KSQL_COL_10 STRING
--> 1 | -2147483648 | 2147483648 | 9223372036854775808 | 1.50 | -0.05 | 0.5 | 1000.0 | it's | true | NULL
SELECT 1e999;
--> error: line 1, column 1: the number 1e999 is out of range; a DECIMAL has at most 38 digits, and a DOUBLE has an exponent of at most 308
SELECT 123456789012345678901234567890123456789;
--> error: line 1, column 1: the number 123456789012345678901234567890123456789 is out of range; a DECIMAL has at most 38 digits, and a DOUBLE has an exponent of at most 308
SELECT DATE '2026-01-31', TIME '12:00:01', TIMESTAMP '2026-01-31 12:00:00.123456', INTERVAL 1 DAY;
--> KSQL_COL_0 DATE | KSQL_COL_1 TIME | KSQL_COL_2 TIMESTAMP | KSQL_COL_3 STRING
--> 2026-01-31 | 12:00:01 | 2026-01-31T12:00:00.123456 | 1 days
SELECT ARRAY[1, 2], MAP('a' := 1, 'b' := 1 + 1), STRUCT(a := 1, `b c` := STRUCT(d := 'x'));
--> KSQL_COL_0 ARRAY<INT> | KSQL_COL_1 MAP<STRING, INT> | KSQL_COL_2 STRUCT<`a` INT, `b c` STRUCT<`d` STRING>>
--> [1, 2] | {a: 1, b: 2} | {a: 1, b c: {d: x}}
SELECT STRUCT(a := 1, a := 2);
--> error: line 1, column 23: the STRUCT has two fields named a
SELECT STRUCT(1, 2);
--> error: line 1, column 15: expected a name, found 1

-- Arithmetic
SELECT 7 / 2, -7 / 2, 7 % -2, 1 + 2147483648, 1 + 1.5, 1.5 * 1.5, 1.5 * 1e0, 2 - -1;
--> KSQL_COL_0 INT | KSQL_COL_1 INT | KSQL_COL_2 INT | KSQL_COL_3 BIGINT | KSQL_COL_4 DECIMAL(12, 1) | KSQL_COL_5 DECIMAL(5, 2) | KSQL_COL_6 DOUBLE | KSQL_COL_7 INT
--> 3 | -3 | 1 | 2147483649 | 2.5 | 2.25 | 1.5 | 3
SELECT 2 / 3.0, 10.00 / 4, -2.0 / 3, total / id FROM orders WHERE id = 3;
--> KSQL_COL_0 DECIMAL(17, 6) | KSQL_COL_1 DECIMAL(15, 13) | KSQL_COL_2 DECIMAL(13, 12) | KSQL_COL_3 DECIMAL(32, 22)
--> 0.666667 | 2.5000000000000 | -0.666666666667 | 0.4166666666666666666667
SELECT 2147483647 + 1;
--> error: Arithmetic overflow: Overflow happened on: 2147483647 + 1
SELECT 1.0 / 0;
--> error: Divide by zero error
SELECT 'a' + 'b', 'a' || 1 + 2;
--> KSQL_COL_0 STRING | KSQL_COL_1 STRING
--> ab | a3
SELECT id, weight * 1.5, weight > 1.5, weight BETWEEN 1.0 AND 2.5, weight IN (1.5, 2.5),
  coalesce(weight, 0.5), CASE WHEN id > 1 THEN weight ELSE 0.5 END FROM orders ORDER BY id;
--> id BIGINT | KSQL_COL_0 DOUBLE | KSQL_COL_1 BOOLEAN | KSQL_COL_2 BOOLEAN | KSQL_COL_3 BOOLEAN | KSQL_COL_4 DOUBLE | KSQL_COL_5 DOUBLE
--> 1 | 2.25 | false | true | true | 1.5 | 0.5
--> 2 | 1.5e300 | true | false | false | 1e300 | 1e300
--> 3 | -3.0 | false | false | false | -2.0 | -2.0

-- Patterns have no escape character by default.
SELECT 'a\b' LIKE 'a\_', 'a%' LIKE 'a!%' ESCAPE '!', 'ab' LIKE 'a!%' ESCAPE '!', 'a\b' LIKE customer,
  'ANN' ILIKE customer FROM orders WHERE id = 1;
--> KSQL_COL_0 BOOLEAN | KSQL_COL_1 BOOLEAN | KSQL_COL_2 BOOLEAN | KSQL_COL_3 BOOLEAN | KSQL_COL_4 BOOLEAN
--> true | true | false | false | true
SELECT 'a' LIKE 'a!' ESCAPE '!';
--> error: line 1, column 1: the pattern 'a!' ends in its ESCAPE

-- Fields and elements. Arrays start at 1, and negative positions count from the end.
SELECT address->city, address->zipcode, o.address->lines[1]->text, address.city, o.address.lines[1].text
  FROM orders o ORDER BY id LIMIT 2;
--> city STRING | zipcode INT | text STRING | city_1 STRING | text_1 STRING
--> Oslo | 150 | Main St | Oslo | Main St
--> NULL | NULL | NULL | NULL | NULL
SELECT tags[1], tags[-1], tags[0], tags[4], tags[id + 1], counts['b'], counts['z'], counts[tags[1]]
  FROM orders WHERE id = 1;
--> KSQL_COL_0 STRING | KSQL_COL_1 STRING | KSQL_COL_2 STRING | KSQL_COL_3 STRING | KSQL_COL_4 STRING | KSQL_COL_5 INT | KSQL_COL_6 INT | KSQL_COL_7 INT
--> a | c | NULL | NULL | b | 2 | NULL | 1
SELECT MAP(1 := 'a')[1], MAP(1 := 'a')[id], STRUCT(a := ARRAY[id])->A[1], -address->zipCode * 2
  FROM orders WHERE id = 1;
--> KSQL_COL_0 STRING | KSQL_COL_1 STRING | KSQL_COL_2 BIGINT | KSQL_COL_3 INT
--> a | a | 1 | -300
SELECT address->*, id FROM orders WHERE id = 1;
--> CITY STRING | zipCode INT | LINES ARRAY<STRUCT<TEXT STRING>> | id BIGINT
--> Oslo | 150 | [{TEXT: Main St}] | 1
SELECT address->`zipcode` FROM orders;
--> error: line 1, column 8: STRUCT<CITY STRING, `zipCode` INT, LINES ARRAY<STRUCT<TEXT STRING>>> has no field zipcode
SELECT customer->x FROM orders;
--> error: line 1, column 8: ->x needs a STRUCT, but the type before it is STRING
SELECT tags['a'] FROM orders;
--> error: line 1, column 8: [] needs an ARRAY with an integer or a MAP with a key, but it has ARRAY<STRING> with STRING
SELECT counts[1] FROM orders;
--> error: line 1, column 8: the keys of this MAP are STRING, not INT
SELECT tags[1:2] FROM orders;
--> error: line 1, column 8: tags[1:2] is not supported
SELECT id->* FROM orders;
--> error: line 1, column 8: ->* is supported only on a column or field of type STRUCT
SELECT address->* AS a FROM orders;
--> error: line 1, column 8: ->* must be a complete item of the select list, without an alias

-- Casts
SELECT CAST('1' AS INT), '2'::BIGINT, TRY_CAST('x' AS DOUBLE), CAST(1.256 AS DECIMAL(3, 2)),
  CAST(1 AS VARCHAR), CAST('12:00:01' AS TIME), CAST('2026-01-31T12:00:00' AS TIMESTAMP);
--> KSQL_COL_0 INT | KSQL_COL_1 BIGINT | KSQL_COL_2 DOUBLE | KSQL_COL_3 DECIMAL(3, 2) | KSQL_COL_4 STRING | KSQL_COL_5 TIME | KSQL_COL_6 TIMESTAMP
--> 1 | 2 | NULL | 1.26 | 1 | 12:00:01 | 2026-01-31T12:00:00
SELECT CAST(ARRAY[ARRAY[1]] AS ARRAY<ARRAY<STRING>>), CAST(counts AS MAP<STRING, DOUBLE>),
  CAST(address AS STRUCT<zipcode STRING>), CAST(NULL AS STRUCT<a ARRAY<INT>, b INT>)
  FROM orders WHERE id = 1;
--> KSQL_COL_0 ARRAY<ARRAY<STRING>> | KSQL_COL_1 MAP<STRING, DOUBLE> | KSQL_COL_2 STRUCT<`zipCode` STRING> | KSQL_COL_3 STRUCT<`a` ARRAY<INT>, `b` INT>
--> [[1]] | {a: 1.0, b: 2.0} | {zipCode: 150} | NULL
SELECT CAST(id AS TIMESTAMP) FROM orders;
--> error: line 1, column 13: CAST from BIGINT to TIMESTAMP is not supported; use FROM_UNIXTIME, UNIX_TIMESTAMP, FROM_DAYS or UNIX_DATE
SELECT CAST(1 AS DECIMAL);
--> error: line 1, column 18: DECIMAL needs a precision from 1 to 38 and a scale of at most the precision, as in DECIMAL(12, 2)
SELECT CAST(1 AS VARCHAR(5));
--> error: line 1, column 18: VARCHAR has no length; write STRING instead
SELECT CAST(1 AS UUID);
--> error: line 1, column 18: the type UUID is not supported; use BOOLEAN, INT, BIGINT, DOUBLE, DECIMAL, STRING, BYTES, DATE, TIME, TIMESTAMP, ARRAY, MAP, STRUCT, or one of SHOW TYPES

-- Times compare with dates in strings, which may be incomplete.
SELECT id FROM orders WHERE ROWTIME >= '2026-01-31T13+01:00';
--> id BIGINT
--> 3
SELECT id FROM orders WHERE rowtime BETWEEN '1970-01-01T00:01' AND '2026';
--> id BIGINT
--> 2
SELECT id FROM orders WHERE ROWTIME NOT BETWEEN 2000 AND '2027';
--> id BIGINT
--> 1
SELECT id FROM orders WHERE TIMESTAMP '2026-01-31 13:00:00' - INTERVAL '2 hours' < ROWTIME;
--> id BIGINT
--> 3
SELECT id FROM orders WHERE placed > '2026-01' AND placed <= '2026-01-31 12:00:00Z';
--> id BIGINT
--> 1
SELECT id FROM orders WHERE ROWTIME > 'yesterday';
--> error: line 1, column 29: 'yesterday' is not a timestamp; write it as '2026-01-31T12:00:00.000+01:00', or a start of that

-- Lambdas and units
SELECT transform(tags, T => ARRAY[t, customer]), filter(ARRAY[1, 2, 3], (id) => id > 1),
  transform(address->lines, x => x->text) FROM orders WHERE id = 1;
--> KSQL_COL_0 ARRAY<ARRAY<STRING>> | KSQL_COL_1 ARRAY<INT> | KSQL_COL_2 ARRAY<STRING>
--> [[a, ann], [b, ann], [c, ann]] | [2, 3] | [Main St]
SELECT TIMESTAMPADD(MINUTES, 5, placed), SUBSTRING(customer, 2, 1) FROM orders WHERE id = 1;
--> KSQL_COL_0 TIMESTAMP | KSQL_COL_1 STRING
--> 2026-01-31T12:05:00 | n

-- Errors
SELECT no_such_function(1);
--> error: line 1, column 8: the function NO_SUCH_FUNCTION is not supported; see SHOW FUNCTIONS
SELECT row_number() FROM orders;
--> error: line 1, column 8: the function ROW_NUMBER needs OVER
SELECT id, abs(tags) FROM orders;
--> error: line 1, column 1: Function 'abs' expects Numeric but received List(String). No function matches the given name and argument types 'abs(List(STRING))'. You might need to add explicit type casts.
SELECT id, customer * 2 FROM orders;
--> error: line 1, column 12: Cannot coerce arithmetic expression STRING * INT to valid types
SELECT id FROM orders WHERE id = ?;
--> error: line 1, column 34: the expression ? is not supported
SELECT customer COLLATE nocase FROM orders;
--> error: line 1, column 8: the expression customer COLLATE nocase is not supported
SELECT id FROM orders WHERE customer = "ann";
--> error: line 1, column 40: there is no column ann; the columns are ID, CUSTOMER, TOTAL, NOTE, WEIGHT, PLACED, TAGS, COUNTS, ADDRESS, ROWTIME, ROWPARTITION, ROWOFFSET; a string needs single quotes
SELECT 1 +;
--> error: line 1, column 11: expected an expression, found the end of the statement

-- The fields of structs match in any case
SELECT CASE WHEN id = 1 THEN STRUCT(a := 1, B := customer) ELSE STRUCT(b := 'other', a := NULL) END FROM orders;
--> KSQL_COL_0 STRUCT<B STRING, `a` INT>
--> {B: ann, a: 1}
--> {B: other, a: NULL}
--> {B: other, a: NULL}
SELECT STRUCT(a := id, b := 2) = STRUCT(a := 1, B := 2), STRUCT(a := id, b := 2) IN (STRUCT(a := 2, B := 2)) FROM orders;
--> KSQL_COL_0 BOOLEAN | KSQL_COL_1 BOOLEAN
--> true | false
--> false | true
--> false | false
SELECT COALESCE(address, STRUCT(city := 'none', zipcode := 0, lines := ARRAY[STRUCT(text := '')])) FROM orders;
--> KSQL_COL_0 STRUCT<CITY STRING, `zipCode` INT, LINES ARRAY<STRUCT<TEXT STRING>>>
--> {CITY: Oslo, zipCode: 150, LINES: [{TEXT: Main St}]}
--> {CITY: none, zipCode: 0, LINES: [{TEXT: }]}
--> {CITY: none, zipCode: 0, LINES: [{TEXT: }]}
SELECT ARRAY[MAP('k' := STRUCT(a := id)), MAP('k' := STRUCT(A := 7))] FROM orders WHERE id = 1;
--> KSQL_COL_0 ARRAY<MAP<STRING, STRUCT<`a` BIGINT>>>
--> [{k: {a: 1}}, {k: {a: 7}}]
SELECT CASE WHEN id = 1 THEN address ELSE STRUCT(CITY := 'none') END FROM orders;
--> error: line 1, column 18: STRUCT<CITY STRING, `zipCode` INT, LINES ARRAY<STRUCT<TEXT STRING>>> and STRUCT<CITY STRING> have different fields; add a CAST

-- Integers keep their type and digits
SELECT FLOOR(9007199254740993), CEIL(id / 2), TRUNC(-7), FLOOR(weight), CEIL(total) FROM orders WHERE id = 1;
--> KSQL_COL_0 BIGINT | KSQL_COL_1 BIGINT | KSQL_COL_2 INT | KSQL_COL_3 DOUBLE | KSQL_COL_4 DECIMAL(11, 0)
--> 9007199254740993 | 0 | -7 | 1.0 | 11

-- Errors in the dialect's terms
SELECT SUM(customer) FROM orders;
--> error: line 1, column 1: SUM takes one number, not (STRING)
