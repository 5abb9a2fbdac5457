//! Hosted coordinators: one per `__consumer_offsets` or `__transaction_state` partition that this
//! node leads.
//!
//! `tenant` defines how groups and transactions differ, `hosted` wraps both in one type, and `log`
//! writes their logs. `coordinators` delivers requests, deadlines and the high watermark to them,
//! and `loading` reads their logs.

mod hosted;
mod log;
mod tenant;

use bytes::Bytes;
use ottla_machine::Offset;

pub(crate) use hosted::{Hosted, Outcome, Request};
pub(crate) use log::CoordinatorLog;
pub(crate) use tenant::Begin;

/// One coordinator, and where it is in its life (the table stands in `coordinators`).
#[derive(Clone)]
pub(crate) struct Coordinator {
    pub hosted: Hosted,
    pub stage: Stage,
}

/// See above.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    Loading(Loading),
    Active,
    Failed,
}

impl std::fmt::Debug for Coordinator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Coordinator")
            .field("end", &self.hosted.end_offset())
            .field("stage", &self.stage)
            .finish()
    }
}

impl Coordinator {
    pub(crate) fn new(hosted: Hosted) -> Coordinator {
        Coordinator {
            hosted,
            stage: Stage::Loading(Loading::default()),
        }
    }

    /// Whether it decides.
    pub(crate) fn is_active(&self) -> bool {
        matches!(self.stage, Stage::Active)
    }

    /// Panics when an invariant does not hold.
    pub(crate) fn check(&self, assigned: Offset) {
        self.hosted.check();
        let end = self.hosted.end_offset();
        assert!(
            !self.is_active() || end == assigned,
            "O2: {end} of {assigned}"
        );
    }
}

/// How far loading is.
#[derive(Clone, Debug, Default)]
pub(crate) enum Loading {
    /// The next bytes are to be asked for.
    #[default]
    Asking,
    /// The read with this number is in flight. The result of any other read is stale.
    Waiting(u64),
    /// There are none below the high watermark.
    Starved,
    /// They are here.
    Held(Bytes),
}

impl Loading {
    /// The high watermark has moved; whether there is something to do now.
    pub(crate) fn on_moved(&mut self) -> bool {
        let starved = matches!(self, Loading::Starved);
        if starved {
            *self = Loading::Asking;
        }
        starved
    }
}
