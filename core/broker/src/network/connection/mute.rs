//! What quotas have imposed on one connection. `connections::muting` makes the decisions.

use ottla_machine::Time;

#[derive(Clone, Debug, Default)]
pub(crate) struct Mute {
    until: Option<Time>,
    set_aside: usize,
    has_fetch_turn: bool,
}

impl Mute {
    /// The end of the delay, while the connection is muted.
    pub fn until(&self) -> Option<Time> {
        self.until
    }

    pub fn is_active(&self) -> bool {
        self.until.is_some()
    }

    pub fn start(&mut self, until: Time) {
        self.until = Some(until);
    }

    pub fn end(&mut self) {
        self.until = None;
    }

    /// The input bytes that are charged to the budget of muted connections, until the next read.
    pub fn set_aside(&self) -> usize {
        self.set_aside
    }

    /// Raises that charge to `bytes`, and returns the increase.
    pub fn charge(&mut self, bytes: usize) -> usize {
        let added = bytes.saturating_sub(self.set_aside);
        self.set_aside += added;
        added
    }

    /// Ends that charge, and returns it.
    pub fn release(&mut self) -> usize {
        std::mem::take(&mut self.set_aside)
    }

    /// Whether the last fetch was withheld for `consumer_byte_rate`, so that the next one is not.
    pub fn has_fetch_turn(&self) -> bool {
        self.has_fetch_turn
    }

    pub fn set_fetch_turn(&mut self, has_turn: bool) {
        self.has_fetch_turn = has_turn;
    }
}
