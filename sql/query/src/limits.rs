//! The limits of statements. Errors name them by their flags.

use ottla_operations::units::parse_bytes;

/// The limits of all statements in a process.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(about = None, long_about = None, next_help_heading = "Limits")]
pub struct Limits {
    /// The memory of one query, or of the index of one table
    #[arg(long = "max-query-memory", value_name = "SIZE")]
    #[arg(default_value = "512MiB", value_parser = size)]
    pub query_memory: usize,
    /// The memory of all queries and indexes together
    #[arg(long = "max-total-memory", value_name = "SIZE")]
    #[arg(default_value = "2GiB", value_parser = size)]
    pub total_memory: usize,
    /// The push queries that run concurrently
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub max_push_queries: usize,
    /// The text of one statement
    #[arg(long, value_name = "SIZE", default_value = "64KiB", value_parser = size)]
    pub max_statement_size: usize,
    /// The stored state of one group, window or joined row
    #[arg(long, value_name = "SIZE", default_value = "900KiB", value_parser = size)]
    pub max_state_entry: usize,
    /// The hopping windows that contain one row
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub max_windows_per_row: usize,
}

impl Limits {
    /// The limits of one dataflow.
    pub fn engine(&self) -> ottla_sql_engine::Limits {
        ottla_sql_engine::Limits {
            state_bytes: self.query_memory,
            entry_bytes: self.max_state_entry,
            windows_per_row: self.max_windows_per_row,
        }
    }
}

fn size(text: &str) -> Result<usize, String> {
    match parse_bytes(text)? {
        0 => Err("expected a size above 0, such as 512MiB".into()),
        bytes => Ok(usize::try_from(bytes).unwrap_or(usize::MAX)),
    }
}
