//! Translates statements into Flink SQL.
