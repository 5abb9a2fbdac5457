//! Ends deliveries that their members have not acknowledged, and decides whether they count.
//!
//! A record is exhausted only if nothing else explains the failure of its last attempt. That
//! attempt is therefore alone in its response, and its member acquires nothing more until it ends.
//! An *excused* last attempt is repeated if it fails.
//!
//! | event | the member's last attempt | its other records |
//! |---|---|---|
//! | it closes its connection | counts, unless it has other records | count |
//! | it closes its session | the same, but is excused once per record | count |
//! | the broker closes either | does not count | do not count |
//! | it replaces its session, and may have lost a response | is excused | stay locked |
//! | the lock of another record expires | is excused | count as they expire |
//! | a lock expires while the broker delays the connection | is excused | count as they expire |

use std::collections::BTreeSet;

use ottla_machine::{Conn, Time, plant};

use super::Shares;
use super::failure::Failure;
use super::sessions::{Member, SessionId};
use crate::network::connections::Connections;

/// The side that has ended a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClosedBy {
    /// The member, or the network. The broker cannot tell those apart.
    Member,
    Broker,
}

impl Shares {
    /// Opens a session in place of the member's previous one. The member keeps its locks.
    pub fn open_session(&mut self, member: &Member, conn: Conn) -> Result<SessionId, Failure> {
        self.excuse(member);
        self.sessions.open(member, conn)
    }

    /// Ends a session at its member's request. The member may have prefetched its last attempt and
    /// never processed it.
    pub fn leave(&mut self, member: &Member) {
        let index = self.last_attempt(member);
        if let Some(partition) = index.and_then(|it| self.table.get_mut(it).partition_mut()) {
            partition.excuse_once(&member.id);
        }
        self.close_session(member, ClosedBy::Member);
    }

    /// Ends a member's session, and releases its records.
    pub fn close_session(&mut self, member: &Member, by: ClosedBy) {
        plant!(self.switch, "share-interrupted-delivery-counts" => let by = ClosedBy::Member);
        let indexes = self.table.of_group(&member.group);
        let locks = indexes.iter().flat_map(|it| self.table.get(*it).locks());
        if 1 < locks.filter(|it| it.owner == member.id).count() {
            self.excuse(member);
        }
        self.sessions.remove(member);
        for index in indexes {
            let hosted = self.table.touch(index);
            let settings = hosted.settings.partition;
            match (hosted.partition_mut(), by) {
                (Some(it), ClosedBy::Member) => it.release_member(&member.id, &settings),
                (Some(it), ClosedBy::Broker) => it.recall(&member.id),
                (None, _) => {}
            }
        }
    }

    /// Cancels the requests of a closed connection, and ends the sessions that it opened.
    pub fn on_closed(&mut self, conn: Conn, by: ClosedBy) {
        while let Some(&(_, number)) =
            (self.by_connection.range((conn, 0)..=(conn, u64::MAX))).next()
        {
            if let Some(request) = self.remove(number)
                && request.fetch.is_some_and(|it| it.has_records())
            {
                // The member never got these records.
                self.excuse(&request.member);
            }
        }
        for member in self.sessions.opened_on(conn) {
            self.close_session(&member, by);
        }
    }

    /// Expires the locks that are due by `time`, which may be in the future.
    pub fn expire_locks(&mut self, time: Time, connections: &Connections) {
        let all: Vec<u32> = self.table.iter().map(|it| it.handle.index).collect();
        self.expire_locks_of(&all, time, connections);
    }

    pub(super) fn expire_locks_of(
        &mut self,
        indexes: &[u32],
        time: Time,
        connections: &Connections,
    ) {
        let mut excused = BTreeSet::new();
        for hosted in indexes.iter().map(|it| self.table.get(*it)) {
            for lock in hosted.locks().filter(|it| it.until <= time) {
                let (group, id) = (hosted.group.clone(), lock.owner.clone());
                let member = Member { group, id };
                let conn = self.sessions.connection(&member);
                if !lock.is_last_attempt || conn.is_some_and(|it| connections.is_delayed(it)) {
                    excused.insert(member);
                }
            }
        }
        for member in &excused {
            self.excuse(member);
        }
        for index in indexes {
            self.table.touch(*index).expire_locks(time);
        }
    }

    /// The share partition in which a member holds a last attempt.
    pub(super) fn last_attempt(&self, member: &Member) -> Option<u32> {
        let index = self
            .table
            .find(&member.group, self.sessions.last_attempt(member)?)?;
        let mut locks = self.table.get(index).locks();
        locks
            .any(|it| it.is_last_attempt && it.owner == member.id)
            .then_some(index)
    }

    fn excuse(&mut self, member: &Member) {
        let index = self.last_attempt(member);
        if let Some(partition) = index.and_then(|it| self.table.get_mut(it).partition_mut()) {
            partition.excuse(&member.id);
        }
    }
}
