-- The properties of a format also apply if a query inherits that format.
CREATE STREAM trips (cab INT KEY, km INT, fee INT) WITH (KAFKA_TOPIC='trips', FORMAT='DELIMITED');
--> stream (CAB INT Key, KM INT, FEE INT)
--> in trips: Delimited(','), Delimited(',')
CREATE STREAM piped WITH (KEY_DELIMITER='TAB', VALUE_DELIMITER='|') AS SELECT * FROM trips;
--> stream (CAB INT Key, KM INT, FEE INT)
--> in PIPED: Delimited('\t'), Delimited('|')
CREATE STREAM no WITH (VALUE_FORMAT='JSON', VALUE_DELIMITER='|') AS SELECT * FROM trips;
--> error: line 1, column 15: VALUE_DELIMITER needs the format 'DELIMITED'
CREATE STREAM no WITH (VALUE_SCHEMA_ID=1) AS SELECT * FROM trips;
--> error: line 1, column 15: VALUE_SCHEMA_ID needs the format 'AVRO', 'PROTOBUF' or 'JSON_SR'
CREATE STREAM no WITH (FORMAT='AVRO', KEY_SCHEMA_ID=1) AS SELECT km FROM trips PARTITION BY NULL;
--> error: line 1, column 15: KEY_SCHEMA_ID needs a key column

-- PROTOBUF_NOSR numbers the fields by their position.
CREATE STREAM bare WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT cab, km FROM trips;
--> stream (CAB INT Key, KM INT)
--> in BARE: Delimited(','), BareProtobuf
CREATE OR REPLACE STREAM bare WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT cab, fee, km FROM trips;
--> error: line 1, column 26: FEE would take the field number of KM, because PROTOBUF_NOSR numbers fields by their position; add columns at the end, or use another KAFKA_TOPIC
CREATE OR REPLACE STREAM bare WITH (VALUE_FORMAT='PROTOBUF_NOSR', RESET=true) AS SELECT cab, fee FROM trips;
--> error: line 1, column 26: FEE would take the field number of KM, because PROTOBUF_NOSR numbers fields by their position; add columns at the end, or use another KAFKA_TOPIC
CREATE OR REPLACE STREAM bare WITH (VALUE_FORMAT='PROTOBUF_NOSR') AS SELECT cab, km, fee FROM trips;
--> stream (CAB INT Key, KM INT, FEE INT)
--> in BARE: Delimited(','), BareProtobuf
