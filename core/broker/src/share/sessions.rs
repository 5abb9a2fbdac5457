//! Share sessions: the partitions that each member fetches from this broker.
//!
//! | request epoch | session | result |
//! |---|---|---|
//! | 0 | any | a new session with epoch 1 replaces it; the member keeps its locks |
//! | the session's | open | the next epoch |
//! | -1 | open | the caller closes it after the acknowledgements |
//! | other | open | INVALID_SHARE_SESSION_EPOCH |
//! | not 0 | none | SHARE_SESSION_NOT_FOUND |
//!
//! A session also ends with the connection that opened it. It is never evicted.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::Conn;
use ottla_protocol::ErrorCode;
use ottla_shard::PartitionId;

use super::failure::Failure;
use crate::limits;

/// The epoch that opens a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes a session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub group: Arc<str>,
    pub id: Arc<str>,
}

/// Distinguishes the successive sessions of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(u64);

#[derive(Clone, Debug)]
struct Session {
    id: SessionId,
    conn: Conn,
    epoch: i32,
    partitions: BTreeSet<PartitionId>,
    /// The partition that most recently had records for the member.
    last_served: Option<PartitionId>,
    /// Whether that delivery was a last attempt.
    was_last_attempt: bool,
}

/// All share sessions.
#[derive(Clone, Debug)]
pub(crate) struct ShareSessions {
    sessions: BTreeMap<Member, Session>,
    by_connection: BTreeMap<(Conn, SessionId), Member>,
    /// The number of partitions in all sessions.
    partitions: usize,
    opened: u64,
    max_sessions: usize,
}

impl ShareSessions {
    pub(super) fn new(max_sessions: usize) -> ShareSessions {
        ShareSessions {
            sessions: BTreeMap::new(),
            by_connection: BTreeMap::new(),
            partitions: 0,
            opened: 0,
            max_sessions,
        }
    }

    /// Opens a session without partitions, in place of the member's previous one.
    pub(super) fn open(&mut self, member: &Member, conn: Conn) -> Result<SessionId, Failure> {
        self.remove(member);
        if self.max_sessions <= self.sessions.len() {
            let message = format!(
                "The broker has reached its limit of {} share sessions \
                 (group.share.max.share.sessions).",
                self.max_sessions
            );
            return Err(Failure::new(ErrorCode::ShareSessionLimitReached, message));
        }
        self.opened += 1;
        let id = SessionId(self.opened);
        let session = Session {
            id,
            conn,
            epoch: 1,
            partitions: BTreeSet::new(),
            last_served: None,
            was_last_attempt: false,
        };
        self.sessions.insert(member.clone(), session);
        self.by_connection.insert((conn, id), member.clone());
        Ok(id)
    }

    /// Validates the epoch of a request in an existing session, and advances the session's epoch.
    pub fn resume(&mut self, member: &Member, epoch: i32) -> Result<SessionId, Failure> {
        if epoch == INITIAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch.into());
        }
        let session = self.sessions.get_mut(member);
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch == session.epoch {
            session.epoch = epoch.checked_add(1).unwrap_or(1);
        } else if epoch != FINAL_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch.into());
        }
        Ok(session.id)
    }

    /// Adds and removes partitions, and returns the new ones. After an error, the caller must close
    /// the session.
    pub fn update(
        &mut self,
        member: &Member,
        added: impl Iterator<Item = PartitionId>,
        forgotten: impl Iterator<Item = PartitionId>,
    ) -> Result<Vec<PartitionId>, Failure> {
        let session = self.sessions.get_mut(member);
        let partitions = &mut session.ok_or(ErrorCode::ShareSessionNotFound)?.partitions;
        self.partitions -= partitions.len();
        let new = added.filter(|id| partitions.insert(*id)).collect();
        for id in forgotten {
            partitions.remove(&id);
        }
        self.partitions += partitions.len();
        let (most, total) = (limits::SHARE_SESSION_PARTITIONS, limits::SESSION_PARTITIONS);
        if most < partitions.len() || total < self.partitions {
            let message = format!(
                "A share session may have {most} partitions, and a broker's share sessions may \
                 have {total} in total. Subscribe to fewer partitions."
            );
            return Err(Failure::new(ErrorCode::ShareSessionLimitReached, message));
        }
        Ok(new)
    }

    /// The partitions of a member's session, in the order in which to fetch them.
    pub fn partitions(&self, member: &Member) -> Vec<PartitionId> {
        let Some(session) = self.sessions.get(member) else {
            return Vec::new();
        };
        let all = &session.partitions;
        let Some(last) = session.last_served else {
            return all.iter().copied().collect();
        };
        let later = all.range((Bound::Excluded(last), Bound::Unbounded));
        later.chain(all.range(..=last)).copied().collect()
    }

    pub(super) fn on_served(&mut self, member: &Member, id: PartitionId, is_last_attempt: bool) {
        if let Some(session) = self.sessions.get_mut(member) {
            session.last_served = Some(id);
            session.was_last_attempt = is_last_attempt;
        }
    }

    /// The partition of a member's latest delivery, if that was a last attempt.
    pub(super) fn last_attempt(&self, member: &Member) -> Option<PartitionId> {
        let session = self.sessions.get(member)?;
        session.last_served.filter(|_| session.was_last_attempt)
    }

    pub(super) fn connection(&self, member: &Member) -> Option<Conn> {
        self.sessions.get(member).map(|it| it.conn)
    }

    pub(super) fn is_open(&self, member: &Member, id: SessionId) -> bool {
        self.sessions.get(member).is_some_and(|it| it.id == id)
    }

    pub(super) fn opened_on(&self, conn: Conn) -> Vec<Member> {
        let range = (conn, SessionId(0))..=(conn, SessionId(u64::MAX));
        let opened = self.by_connection.range(range);
        opened.map(|(_, member)| member.clone()).collect()
    }

    pub(super) fn remove(&mut self, member: &Member) {
        if let Some(session) = self.sessions.remove(member) {
            self.by_connection.remove(&(session.conn, session.id));
            self.partitions -= session.partitions.len();
        }
    }

    pub(super) fn check(&self) {
        let partitions = self.sessions.values().map(|it| it.partitions.len());
        assert_eq!(
            (self.partitions, self.by_connection.len()),
            (partitions.sum(), self.sessions.len()),
            "the indexes of the share sessions are exact"
        );
    }
}
