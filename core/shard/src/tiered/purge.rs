//! Deletes the objects of a deleted topic's partition. Every replica that sees the deletion does
//! this, and keeps a marker in a checkpoint until it is done.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Fencing | a tombstone has replaced the manifest | Listing |
//! | Listing | the segments | Deleting |
//! | Deleting | none is left | Listing again after a delay, for late writes; then (done) |
//! | any | an error | the same, after a backoff |
//!
//! The tombstone stays, so that a deposed leader cannot create the manifest again. A topic that is
//! merely absent from the metadata is never purged: the metadata may be that of another cluster.

use ottla_log::remote::{Manifest, RemoteSegment, manifest_key};
use ottla_machine::{Precondition, StoreOp, StoreOutput, Time};

use super::requests::{Backoff, TaskSettings};
use crate::limits;

#[derive(Clone, Debug)]
enum Stage {
    Fencing,
    Listing,
    Deleting(Vec<String>),
}

#[derive(Clone, Debug)]
pub(super) struct Purge {
    dir: String,
    stage: Stage,
    is_last_pass: bool,
    backoff: Backoff,
}

impl Purge {
    pub fn new(dir: String) -> Purge {
        Purge {
            dir,
            stage: Stage::Fencing,
            is_last_pass: false,
            backoff: Backoff::default(),
        }
    }

    pub fn next_operation(&self) -> StoreOp {
        match &self.stage {
            Stage::Fencing => {
                let tombstone = Manifest::tombstone().to_bytes();
                StoreOp::Put(manifest_key(&self.dir), tombstone, Precondition::None)
            }
            Stage::Listing => StoreOp::List(self.dir.clone()),
            Stage::Deleting(names) => {
                StoreOp::Delete(format!("{}/{}", self.dir, names[names.len() - 1]))
            }
        }
    }

    /// Handles the result of that operation, or `None` for an error. Returns the time of the next
    /// one, or `None` if the purge is complete.
    pub fn on_done(
        &mut self,
        now: Time,
        output: Option<StoreOutput>,
        settings: &TaskSettings,
    ) -> Option<Time> {
        match (&mut self.stage, output) {
            (_, None) => {
                self.backoff.extend(now, settings);
                return Some(self.backoff.until);
            }
            (_, Some(StoreOutput::Listed(mut names))) => {
                names.retain(|it| RemoteSegment::parse_name(it).is_some());
                self.stage = Stage::Deleting(names);
            }
            (Stage::Deleting(names), Some(_)) => drop(names.pop()),
            (_, Some(_)) => self.stage = Stage::Listing,
        }
        self.backoff.reset();
        if !matches!(&self.stage, Stage::Deleting(names) if names.is_empty()) {
            return Some(now);
        }
        self.stage = Stage::Listing;
        let delay_ms = settings.interval_ms.saturating_mul(limits::PURGE_INTERVALS);
        (!std::mem::replace(&mut self.is_last_pass, true)).then_some(now.after_ms(delay_ms))
    }
}
