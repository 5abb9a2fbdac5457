//! Deletes the objects of a deleted topic's partition. Every replica that sees the deletion does
//! this, and so does the first active broker. Each keeps a marker in a checkpoint until it is done.
//!
//! | stage | event | next |
//! |---|---|---|
//! | Reading | the manifest, or none | Fencing |
//! | Reading | a tombstone | Listing |
//! | Fencing | a tombstone has replaced the manifest | Listing |
//! | Listing | the segments | Deleting |
//! | Deleting | none is left | Listing again after a delay, for late writes; then (done) |
//! | any | an error | the same, after a backoff |
//!
//! The tombstone stays, so that a deposed leader cannot create the manifest again. A topic that is
//! merely absent from the metadata is never purged: the metadata may be that of another cluster.

use bytes::Bytes;
use ottla_log::remote::{Manifest, RemoteSegment, manifest_key};
use ottla_machine::{Precondition, StoreOp, StoreOutput, Time};

use super::requests::{Backoff, TaskSettings};
use crate::limits;

#[derive(Clone, Debug)]
enum Stage {
    Reading,
    /// The tombstone is being written.
    Fencing(Bytes),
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
            stage: Stage::Reading,
            is_last_pass: false,
            backoff: Backoff::default(),
        }
    }

    pub fn next_operation(&self) -> StoreOp {
        match &self.stage {
            Stage::Reading => StoreOp::Get(manifest_key(&self.dir)),
            Stage::Fencing(tombstone) => StoreOp::Put(
                manifest_key(&self.dir),
                tombstone.clone(),
                Precondition::None,
            ),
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
            (Stage::Reading, Some(found)) => self.stage = after_reading(&found),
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

fn after_reading(found: &StoreOutput) -> Stage {
    let manifest = match found {
        // A corrupt manifest is replaced like any other.
        StoreOutput::Object(object, _) => Manifest::parse(object).ok(),
        _ => None,
    };
    match manifest {
        Some(manifest) if manifest.is_tombstone() => Stage::Listing,
        manifest => Stage::Fencing(manifest.unwrap_or_default().to_tombstone().to_bytes()),
    }
}
