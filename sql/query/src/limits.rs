//! The limits of queries. Errors name them by their flags.

use ottla_operations::units::parse_bytes;

/// The limits of all statements in a process.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub struct Limits {
    /// The memory limit of one query, or of the index of one table
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = size)]
    pub query_memory: usize,
    /// The memory limit of all queries and indexes together
    #[arg(long, value_name = "SIZE", default_value = "2GiB", value_parser = size)]
    pub total_memory: usize,
    /// The most push queries that run concurrently
    #[arg(long, value_name = "N", default_value_t = 100)]
    pub max_push_queries: usize,
}

fn size(text: &str) -> Result<usize, String> {
    match parse_bytes(text)? {
        0 => Err("expected a size above 0, such as 512MiB".into()),
        bytes => Ok(usize::try_from(bytes).unwrap_or(usize::MAX)),
    }
}
