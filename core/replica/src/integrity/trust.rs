//! Whether a log is known to have all committed records, and the evidence that can show it.

/// The knowledge of this process about the log's completeness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Trust {
    /// The log may lack committed records.
    #[default]
    Unconfirmed,
    /// It may lack them, the replica is elected, and replicas that may have them are silent.
    Waiting,
    /// It lacks no committed record, except in its holes.
    Confirmed,
}

impl Trust {
    pub fn doubted(self) -> Trust {
        match self {
            Trust::Confirmed => Trust::Unconfirmed,
            other => other,
        }
    }

    pub fn without_wait(self) -> Trust {
        match self {
            Trust::Waiting => Trust::Unconfirmed,
            other => other,
        }
    }
}

/// A replica's role in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// It is the leader, and the partition has had no election since its creation.
    FirstLeader,
    /// It is the leader by an election.
    Elected,
    /// Another replica is the leader, and this one is in the ISR.
    InSync,
    /// It is outside the ISR, or the partition has no leader.
    OutOfSync,
}

impl Role {
    /// Whether the metadata names the replica as the leader.
    pub fn is_elected(self) -> bool {
        matches!(self, Role::FirstLeader | Role::Elected)
    }
}

/// The facts that the metadata and the log have about a replica now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct View {
    /// Its role.
    pub role: Role,
    /// Whether other nodes have replicas.
    pub is_replicated: bool,
    /// Whether it has an [`ottla_log::Log::unconfirmed_end`].
    pub has_unconfirmed_end: bool,
}

impl View {
    /// Whether these facts alone show that no other replica has committed records that this one
    /// lacks. A restart removes a replica from the ISR, so one that follows in it has caught up.
    pub fn shows_complete_log(self) -> bool {
        match self.role {
            _ if self.has_unconfirmed_end => false,
            Role::FirstLeader | Role::InSync => true,
            Role::Elected => !self.is_replicated,
            Role::OutOfSync => false,
        }
    }
}

/// A follower's position after a response of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FollowerProgress {
    /// Whether it has promised all records below the leader's high watermark.
    pub has_committed_records: bool,
    /// Whether its last record has the leader's epoch.
    pub has_leader_epoch: bool,
    /// Whether the leader had no more records.
    pub is_at_end: bool,
}

impl FollowerProgress {
    /// A high watermark may lag after an election, so the follower also needs the leader's own
    /// epoch, or all that the leader has.
    pub(super) fn has_caught_up(self) -> bool {
        self.has_committed_records && (self.has_leader_epoch || self.is_at_end)
    }
}
