//! Tells the state entries of a query apart from those that it wrote before a replacement changed
//! their form.
//!
//! A record's *generation* is the length that `Query::narrower` had when it was written. A header
//! has it, unless it is 0.

use std::borrow::Cow;

use ottla_client::{Chunk, Entry};
use ottla_sql_dialect::Query;
use ottla_sql_engine::{Conversion, Dataflow};
use ottla_sql_formats::Schemas;
use ottla_sql_query::Replacer;

use super::task::Task;
use crate::failure::Result;

pub(super) const GENERATION_HEADER: &[u8] = b"generation";

/// The value of the header for a query's records.
pub(super) fn current(query: &Query) -> Option<String> {
    let generation = query.narrower.len();
    (0 < generation).then(|| generation.to_string())
}

/// The conversion from each earlier generation.
pub(super) struct Generations(Vec<Conversion>);

impl Generations {
    pub fn new(task: &Task, dataflow: &Dataflow) -> Result<Generations> {
        let resources = &task.worker.resources;
        let replacer = Replacer {
            state: resources.state()?,
            limits: resources.limits().engine(),
            schemas: Schemas::new(None),
        };
        Ok(Generations(replacer.conversions(&task.query, dataflow)?))
    }

    /// The value of a state entry, with the current types.
    pub fn value<'a>(&self, chunk: &'a Chunk, entry: &Entry) -> Result<Option<Cow<'a, [u8]>>> {
        let Some(value) = chunk.bytes(entry.value) else {
            return Ok(None);
        };
        if self.0.is_empty() {
            return Ok(Some(value.into()));
        }
        let header = chunk.headers(entry).find(|it| it.key == GENERATION_HEADER);
        let generation = header.and_then(|it| str::from_utf8(it.value?).ok()?.parse().ok());
        let Some(conversion) = self.0.get(generation.unwrap_or(0)) else {
            return Ok(Some(value.into()));
        };
        let key = chunk.bytes(entry.key).unwrap_or_default();
        Ok(Some(conversion.convert(key, value)?.into()))
    }
}
