//! Writes rows to Parquet files in a directory or an object store.
