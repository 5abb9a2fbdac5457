//! The flags of `ottla-sql serve`. `docs/sql/serve.md` describes them.

/// The flags of `ottla-sql serve`, besides the connection flags and `--service`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The address of the HTTP server.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:8088")]
    pub listen: String,
}
