//! The threads that run statements.

use tokio::runtime::{Builder, Runtime};

use crate::error::{Error, Result};

/// DataFusion recurses over expressions. Untouched stack pages cost no memory.
const STACK_BYTES: usize = 64 << 20;

/// Starts a Tokio runtime for sessions and feeds.
pub fn runtime() -> Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    let builder = builder
        .thread_name("ottla-sql")
        .thread_stack_size(STACK_BYTES);
    let started = builder.enable_all().build();
    started.map_err(|why| Error::failed(why).within("cannot start threads"))
}
