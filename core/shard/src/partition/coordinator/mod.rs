//! Hosted coordinators: one per partition of `__consumer_offsets`, `__transaction_state` or
//! `__share_group_state` that this node leads.
//!
//! `kind` defines how the three kinds differ, `runtime` wraps them in one type, `log`
//! writes their logs and `replay` applies batches that were read. [`crate::coordinator_host`]
//! delivers requests, deadlines and the high watermark to them.

mod kind;
mod log;
mod replay;
mod runtime;

use bytes::Bytes;
use ottla_machine::Offset;

pub(crate) use kind::{CoordinatorCall, TermStart};
pub(crate) use log::CoordinatorLog;
pub(crate) use runtime::{CoordinatorOutput, CoordinatorRequest, CoordinatorRuntime};

/// One coordinator and its lifecycle stage.
#[derive(Clone)]
pub(crate) struct Coordinator {
    pub runtime: CoordinatorRuntime,
    pub stage: CoordinatorStage,
}

/// See the table in [`crate::coordinator_host`].
#[derive(Clone, Debug)]
pub(crate) enum CoordinatorStage {
    Loading(LoadState),
    Active,
    Failed,
}

impl std::fmt::Debug for Coordinator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Coordinator")
            .field("end", &self.runtime.end_offset())
            .field("stage", &self.stage)
            .finish()
    }
}

impl Coordinator {
    pub(crate) fn new(runtime: CoordinatorRuntime) -> Coordinator {
        Coordinator {
            runtime,
            stage: CoordinatorStage::Loading(LoadState::default()),
        }
    }

    /// Whether it serves requests.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.stage, CoordinatorStage::Active)
    }

    /// Whether it is loading, and its next step is a read.
    pub(crate) fn can_read(&self) -> bool {
        matches!(self.stage, CoordinatorStage::Loading(LoadState::Ready))
    }

    /// Panics if an invariant is violated.
    pub(crate) fn check(&self, assigned: Offset) {
        self.runtime.check();
        let end = self.runtime.end_offset();
        assert!(
            !self.is_active() || end == assigned,
            "an active coordinator has applied its log only up to offset {end} of {assigned}"
        );
    }
}

/// The progress of a loader.
#[derive(Clone, Debug, Default)]
pub(crate) enum LoadState {
    /// The next read can be issued.
    #[default]
    Ready,
    /// The read with this number is in flight. The result of any other read is stale.
    Reading(u64),
    /// There are no more records below the high watermark.
    AwaitingHighWatermark,
    /// The last read has met corruption or has failed.
    Unreadable,
    /// These bytes are read and not replayed yet.
    Replaying(Bytes),
}

impl LoadState {
    /// Returns whether the loader was waiting for the high watermark, and can now continue.
    pub(crate) fn on_high_watermark(&mut self) -> bool {
        let waited = matches!(self, LoadState::AwaitingHighWatermark);
        if waited {
            *self = LoadState::Ready;
        }
        waited
    }
}
