//! Translates planned queries into Flink SQL. It does no I/O.

use datafusion::logical_expr::LogicalPlan;
use ottla_sql_dialect::{Error, Relation, Result, StreamingPlan};

/// Translates the queries of one script. Each method returns the settings, the table definitions
/// and the query, or an error that names what has no equivalent.
#[derive(Debug)]
pub struct Translator {}

impl Translator {
    /// The output has the two addresses, without any user or password in the registry's URL.
    pub fn new(_bootstrap_servers: &str, _registry_url: Option<&str>) -> Translator {
        Translator {}
    }

    /// Translates the result of `plan_ad_hoc` over `sources` into a batch job.
    pub fn ad_hoc(&mut self, _plan: &LogicalPlan, _sources: &[Relation]) -> Result<String> {
        Err(Error::new("--flink is not supported yet"))
    }

    /// Translates the result of `plan_push` into a `SELECT`.
    pub fn push(&mut self, _plan: &StreamingPlan) -> Result<String> {
        Err(Error::new("--flink is not supported yet"))
    }

    /// Translates the result of `plan_persistent` or `plan_stored` into an `INSERT`.
    pub fn persistent(&mut self, _name: &str, _plan: &StreamingPlan) -> Result<String> {
        Err(Error::new("--flink is not supported yet"))
    }
}
