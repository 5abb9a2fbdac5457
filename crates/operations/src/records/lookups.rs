//! Looks up the schemas of fetched records, and collects the reasons for failures.
//!
//! Invariant: neither an outage of the registry nor a topic of arbitrary binary data costs a
//! request for each record.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_schema_client::{Error, ErrorKind, Part, Registry, Resolved, Result, SchemaId};

/// How long lookups use only the cache after the registry has failed, or after many unknown ids.
const PAUSE: Duration = Duration::from_secs(10);
/// The unknown ids in a row that start a pause.
const MISSES: u32 = 100;
/// Each schema gets one warning for keys and one for values, up to this many in all.
const WARNINGS: usize = 10;

#[derive(Debug)]
pub(super) struct Lookups {
    pub(super) registry: Registry,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Binary keys must not delay the schemas of the values.
    keys: Misses,
    values: Misses,
    has_missed: bool,
    warned: HashSet<(Part, SchemaId)>,
    warnings: Vec<String>,
}

#[derive(Debug, Default)]
struct Misses {
    count: u32,
    /// The start of a pause, and its reason.
    pause: Option<(Instant, Error)>,
}

impl State {
    fn misses(&mut self, part: Part) -> &mut Misses {
        match part {
            Part::Key => &mut self.keys,
            Part::Value => &mut self.values,
        }
    }
}

impl Lookups {
    pub(super) fn new(registry: Registry) -> Lookups {
        let state = Mutex::default();
        Lookups { registry, state }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn schema(&self, part: Part, id: SchemaId) -> Result<Arc<Resolved>> {
        if let Some(resolved) = self.registry.try_schema(&id)? {
            return Ok(resolved);
        }
        match &self.state().misses(part).pause {
            Some((start, reason)) if start.elapsed() < PAUSE => return Err(reason.clone()),
            _ => {}
        }
        let result = self.registry.schema(&id);
        let mut state = self.state();
        let reason = match &result {
            Ok(_) => {
                *state.misses(part) = Misses::default();
                return result;
            }
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Schema) => {
                state.misses(part).count += 1;
                if state.misses(part).count < MISSES {
                    return result;
                }
                format!("the last {MISSES} schema ids were unknown, so this one is not looked up")
            }
            Err(error) => {
                state.has_missed = true;
                format!("the registry has just failed: {error}")
            }
        };
        let pause = Some((Instant::now(), Error::new(ErrorKind::Schema, reason)));
        *state.misses(part) = Misses { count: 0, pause };
        result
    }

    pub(super) fn warn(&self, part: Part, id: SchemaId, warning: impl FnOnce() -> String) {
        let mut state = self.state();
        if state.warned.len() <= WARNINGS && state.warned.insert((part, id)) {
            let is_last = WARNINGS < state.warned.len();
            state.warnings.push(match is_last {
                true => "more records are not decoded, without further warnings".to_owned(),
                false => warning(),
            });
        }
    }

    pub(super) fn take_warnings(&self) -> Vec<String> {
        std::mem::take(&mut self.state().warnings)
    }

    pub(super) fn has_missed(&self) -> bool {
        self.state().has_missed
    }
}
