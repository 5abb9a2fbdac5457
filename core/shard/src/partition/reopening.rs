//! Why an open log closes and opens again, and the state that it takes along: a `truncation`, or a
//! move to another log directory (`maintenance::relocation`).

use ottla_log::{RemoteState, UncommittedMarkers};
use ottla_machine::Offset;
use ottla_replica::Replica;

use super::truncation::Truncation;

/// The in-memory commit state of a replica whose log was closed for truncation or relocation.
/// Without it, the high watermark would fall back to its checkpoint, and the last stable offset
/// could pass a transaction whose marker is not committed.
#[derive(Clone, Debug)]
pub(crate) struct CommitState {
    pub high_watermark: Offset,
    pub markers: UncommittedMarkers,
}

/// The reopening in progress, if any. A truncation can interrupt a move.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reopening {
    truncation: Option<Truncation>,
    remote_state: Option<Box<RemoteState>>,
    commits: Option<CommitState>,
    is_relocating: bool,
}

impl Reopening {
    pub fn begin_truncation(&mut self, truncation: Truncation) {
        self.truncation = Some(truncation);
    }

    /// Drops a truncation that has not changed any file.
    pub fn cancel_truncation(&mut self) {
        self.truncation = None;
    }

    /// Sets the [`Reopening::remote_state`] of the next truncation.
    pub fn continue_after(&mut self, state: Option<RemoteState>) {
        self.remote_state = state.map(Box::new);
    }

    pub fn begin_relocation(&mut self) {
        self.is_relocating = true;
    }

    /// Lets appends continue. Returns whether they were waiting for a move.
    pub fn end_relocation(&mut self) -> bool {
        std::mem::take(&mut self.is_relocating)
    }

    /// Keeps the commit state of the closed log, up to the end that its truncation leaves.
    pub fn keep_commits(&mut self, replica: Option<&Replica>) {
        let end = self
            .truncation
            .map_or(Offset(i64::MAX), |it| it.target.end());
        self.commits = replica.map(|replica| CommitState {
            high_watermark: replica.high_watermark().min(end),
            markers: replica.log().uncommitted_markers(),
        });
    }

    /// Forgets the closed log, because the next one has opened or starts empty.
    pub fn finish(&mut self) {
        *self = Reopening {
            is_relocating: self.is_relocating,
            ..Reopening::default()
        };
    }

    pub fn truncation(&self) -> Option<Truncation> {
        self.truncation
    }

    pub fn truncation_mut(&mut self) -> Option<&mut Truncation> {
        self.truncation.as_mut()
    }

    pub fn is_truncating(&self) -> bool {
        self.truncation.is_some()
    }

    /// The state with which the log continues after its truncation, if it has remote records.
    pub fn remote_state(&self) -> Option<&RemoteState> {
        self.remote_state.as_deref()
    }

    /// The state of the closed log, until that has been reopened.
    pub fn commits(&self) -> Option<&CommitState> {
        self.commits.as_ref()
    }

    /// Whether the log is about to open in another log directory. Appends wait until then.
    pub fn is_relocating(&self) -> bool {
        self.is_relocating
    }
}
