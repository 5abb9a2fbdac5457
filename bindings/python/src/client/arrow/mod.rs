//! Exchanges records with Polars, pandas, DuckDB and pyarrow through the Arrow C stream interface.
//!
//! The interface is three C structs. Using them directly avoids arrow-rs, which would take longer
//! to compile than the rest of this crate. `ffi` contains all unsafe code of the crate.

mod export;
#[allow(unsafe_code)]
mod ffi;
mod import;

pub use export::export;
pub use import::ArrowRows;
