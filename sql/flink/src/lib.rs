//! Translates planned queries into Flink SQL. It does no I/O. `docs/sql/flink.md` describes the
//! results, and where they differ from Ottla's.

mod aggregate;
mod expression;
mod field;
mod functions;
mod join;
mod plan;
mod select;
mod syntax;
mod table;
#[cfg(test)]
mod tests;
mod translator;

pub use translator::Translator;
