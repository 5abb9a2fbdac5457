//! The values in the requests of a repair: DescribeHoles, AcceptLoss and DescribeCorruption.

/// The outcome of a transaction whose marker may be among lost records, as an operator states it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was aborted.
    Abort = 0,
    /// It was committed.
    Commit = 1,
    /// It did not end within the lost records.
    Continue = 2,
}

impl Outcome {
    /// Looks up an outcome by its number in AcceptLoss.
    pub fn from_code(code: i8) -> Option<Outcome> {
        let all = [Outcome::Abort, Outcome::Commit, Outcome::Continue];
        all.into_iter().find(|it| it.code() == code)
    }

    /// The number used on the wire.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// The state of a replica that was found corrupt or lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorruptionState {
    /// The broker has no means to repair it now.
    Unrepairable = 0,
    /// The broker is repairing it.
    Repairing = 1,
    /// It is intact again.
    Repaired = 2,
}

impl CorruptionState {
    /// Looks up a state by its number in DescribeCorruption.
    pub fn from_code(code: i8) -> Option<CorruptionState> {
        use CorruptionState::{Repaired, Repairing, Unrepairable};
        let all = [Unrepairable, Repairing, Repaired];
        all.into_iter().find(|it| it.code() == code)
    }

    /// The number used on the wire.
    pub fn code(self) -> i8 {
        self as i8
    }
}

/// The state of a replica's repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "it mirrors the fields of a response"
)]
pub struct RepairStatus {
    /// Its attempts to fill the holes have failed. It keeps trying.
    pub has_failed: bool,
    /// It is elected, and does not lead until replicas that may have more records respond.
    pub awaits_replicas: bool,
    /// It may have lost records at its end, which no other replica has confirmed or supplied yet.
    pub has_unconfirmed_end: bool,
    /// It has received AcceptLoss, and has not finished yet.
    pub accepts_loss: bool,
}
