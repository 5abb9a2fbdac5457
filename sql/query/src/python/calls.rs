//! Calls a Python function on batches, and finds the rows on which it hangs or crashes.
//!
//! | Event | Result |
//! |---|---|
//! | The function raises | An error, for which the engine bisects the batch |
//! | It times out or crashes on several rows | A new process gets those rows one at a time |
//! | It does so on one row | A new process gets that row again |
//! | It does so on the same row again | An error for the batches with that row |
//! | The process cannot start, or asks for a retry | A temporary error, which blames no row |
//!
//! The engine's bisection would wait for the timeout at each level, so a row that has failed twice
//! is remembered for a short time.

use std::fmt::{self, Debug};
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, new_empty_array};
use datafusion::arrow::compute::concat;
use datafusion::error::{DataFusionError, Result};
use ottla_sql_dialect::Foreign;

use super::process::{Failure, Process, Program};

/// The rows of the first call. Calls grow while they take a small part of the timeout.
const FIRST_CALL_ROWS: usize = 64;
const MAX_CALL_ROWS: usize = 8192;

pub(super) struct Calls {
    program: Program,
    state: Mutex<State>,
}

struct State {
    /// `None` after a timeout or a crash.
    process: Option<Process>,
    call_rows: usize,
    poisonous: Vec<Poisonous>,
}

/// A row that has failed twice.
struct Poisonous {
    row: RecordBatch,
    reason: String,
    found: Instant,
}

impl Calls {
    pub(super) fn start(program: Program) -> std::result::Result<Calls, String> {
        let state = State {
            process: Some(tokio::task::block_in_place(|| program.start())?),
            call_rows: FIRST_CALL_ROWS,
            poisonous: Vec::new(),
        };
        Ok(Calls {
            program,
            state: Mutex::new(state),
        })
    }
}

impl Debug for Calls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.program.name)
    }
}

impl Foreign for Calls {
    fn call(&self, arguments: &RecordBatch) -> Result<ArrayRef> {
        // An ad-hoc query may run on the threads that drive the timers of the whole process.
        tokio::task::block_in_place(|| {
            let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
            state.check_known(&self.program, arguments)?;
            state.call_all(&self.program, arguments)
        })
    }
}

impl State {
    fn check_known(&mut self, program: &Program, arguments: &RecordBatch) -> Result<()> {
        self.poisonous
            .retain(|it| it.found.elapsed() < program.timeout);
        for known in &self.poisonous {
            if (0..arguments.num_rows()).any(|it| arguments.slice(it, 1) == known.row) {
                return Err(DataFusionError::Execution(known.reason.clone()));
            }
        }
        Ok(())
    }

    fn call_all(&mut self, program: &Program, arguments: &RecordBatch) -> Result<ArrayRef> {
        let mut results = Vec::new();
        let mut start = 0;
        // The rows before this index were in a call that has failed.
        let mut suspects_end = 0;
        let mut failed_row = None;
        while start < arguments.num_rows() {
            let count = self.call_rows.min(arguments.num_rows() - start);
            let rows = arguments.slice(start, count);
            let process = match &mut self.process {
                Some(process) => process,
                none => none.insert(program.start().map_err(io::Error::other)?),
            };
            let started = Instant::now();
            match process.call(program, &rows) {
                Ok(result) => {
                    results.push(result);
                    start += count;
                    let is_quick = started.elapsed() < program.timeout / 8;
                    if is_quick && count == self.call_rows && suspects_end <= start {
                        self.call_rows = MAX_CALL_ROWS.min(2 * count);
                    }
                }
                Err(Failure::Raised(reason)) => return Err(DataFusionError::Execution(reason)),
                Err(Failure::Temporary(reason)) => {
                    self.process = None;
                    return Err(io::Error::other(reason).into());
                }
                Err(Failure::Lost(reason)) => {
                    self.process = None;
                    self.call_rows = 1;
                    suspects_end = suspects_end.max(start + count);
                    if count == 1 && failed_row.replace(start) == Some(start) {
                        self.poisonous.push(Poisonous {
                            row: rows,
                            reason: reason.clone(),
                            found: Instant::now(),
                        });
                        return Err(DataFusionError::Execution(reason));
                    }
                }
            }
        }
        let results: Vec<&dyn Array> = results.iter().map(AsRef::as_ref).collect();
        match results.is_empty() {
            true => Ok(new_empty_array(&program.returns)),
            false => Ok(concat(&results)?),
        }
    }
}
