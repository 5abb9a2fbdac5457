//! The state that all sessions of a process share.

use std::sync::{Arc, OnceLock};

use datafusion::execution::SessionState;
use ottla_sql_dialect::{Statement, StatementText, split};
use tokio::sync::Semaphore;

use crate::error::Result;
use crate::index::Indexes;
use crate::limits::Limits;
use crate::memory::{Memory, PersistentReservation, Reservation};

/// The memory pool, the count of push queries and the indexes of tables. Clones share them.
#[derive(Clone)]
pub struct Resources(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) memory: Memory,
    pub(crate) indexes: Indexes,
    pub(crate) push_queries: Semaphore,
    state: OnceLock<Result<SessionState>>,
}

impl Resources {
    /// Create one for each process.
    pub fn new(limits: Limits) -> Resources {
        Resources(Arc::new(Shared {
            limits,
            memory: Memory::new(limits.query_memory, limits.total_memory),
            // Cached indexes must leave most of the memory to running queries.
            indexes: Indexes::new(limits.total_memory / 4),
            push_queries: Semaphore::new(limits.max_push_queries.min(Semaphore::MAX_PERMITS)),
            state: OnceLock::new(),
        }))
    }

    /// The limits.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// An empty reservation for the state of one query.
    pub fn reserve(&self) -> Reservation {
        self.0.memory.reserve()
    }

    /// An empty reservation for the state of a persistent query.
    pub fn reserve_persistent(&self) -> PersistentReservation {
        self.0.memory.reserve_persistent()
    }

    /// Splits and parses a script. Errors count lines from its start.
    pub fn parse(&self, script: &str) -> Result<Vec<Statement>> {
        let parse = |text: &StatementText<'_>| Ok(text.parse(self.0.limits.max_statement_size)?);
        split(script).iter().map(parse).collect()
    }

    /// The planner's state for one statement, in which `now()` is the current time.
    pub fn state(&self) -> Result<SessionState> {
        let build = || Ok(ottla_sql_dialect::session_state(Arc::default())?);
        let mut state = self.0.state.get_or_init(build).clone()?;
        state.mark_start_execution();
        Ok(state)
    }
}
