//! Tests through the public API. `tests/e2e/sql/test_sql_formats.py` compares the registry's
//! formats with Confluent's serializers.

mod evolution;
mod fixtures;
mod inference;
mod json;
mod mutations;
mod outages;
mod properties;
mod records;
mod registry;
