//! The inputs of one decision of the share coordinator, and the records and deadlines that it
//! produces.

use ottla_machine::{Now, Time};

use super::record::Record;
use super::soft::ShareSoftState;
use super::states::ShareStates;
use super::view::{ShareView, Timer};

/// One decision in progress.
pub(super) struct Turn<'a> {
    pub now: Now,
    pub view: &'a ShareView,
    pub hard: &'a ShareStates,
    pub soft: &'a mut ShareSoftState,
    pub records: Vec<Record>,
    pub timers: Vec<(Timer, Option<Time>)>,
}

impl Turn<'_> {
    pub fn schedule(&mut self, timer: Timer, after_ms: i64) {
        let at = self.now.mono.after_ms(after_ms);
        self.timers.push((timer, Some(at)));
    }

    pub fn continue_next_turn(&mut self, timer: Timer) {
        self.timers.push((timer, Some(Time(self.now.mono.0 + 1))));
    }
}
