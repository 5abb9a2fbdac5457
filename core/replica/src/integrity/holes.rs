//! The stages of the repair of a log's holes.

use super::Age;

/// How far the repair has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Holes {
    /// The log had no holes when it was last checked.
    #[default]
    None,
    /// Attempts try to fill them.
    Searching,
    /// An operator has accepted their loss, but the attempts have to fail first.
    Accepted,
    /// They have outlasted the retries. The attempts continue, because a replica may return.
    Failed(Failure),
    /// The next attempt gives up the records that it cannot find.
    GivingUp(Failure),
}

/// The last attempt of a failed repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Failure {
    pub prospect: Prospect,
    /// The leader epoch in which it has started.
    pub age: Age,
}

/// Whether a later attempt can succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Prospect {
    /// A replica did not respond or has batches that do not fit, or a hole has not been tried.
    Inconclusive,
    /// No other replica has any batch of the holes.
    Unrepairable,
}

impl Holes {
    /// The stage of a log that has holes.
    pub fn open(failure: Option<Failure>, is_accepted: bool) -> Holes {
        match (failure, is_accepted) {
            (None, false) => Holes::Searching,
            (None, true) => Holes::Accepted,
            (Some(failure), false) => Holes::Failed(failure),
            (Some(failure), true) => Holes::GivingUp(failure),
        }
    }

    pub fn is_accepted(self) -> bool {
        matches!(self, Holes::Accepted | Holes::GivingUp(_))
    }

    pub fn failure(mut self) -> Option<Failure> {
        self.failure_mut().copied()
    }

    pub fn failure_mut(&mut self) -> Option<&mut Failure> {
        match self {
            Holes::Failed(failure) | Holes::GivingUp(failure) => Some(failure),
            Holes::None | Holes::Searching | Holes::Accepted => None,
        }
    }
}

impl Failure {
    pub fn inconclusive(self) -> Failure {
        Failure {
            prospect: Prospect::Inconclusive,
            ..self
        }
    }
}
