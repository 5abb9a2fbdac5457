//! The rules for acquisition locks (`share-locks`). Within a leader epoch, and until a lock expires
//! or its owner acknowledges the record or loses its share session:
//!
//! - No other fetch acquires the record.
//! - The owner's acknowledgement is not rejected as invalid.
//!
//! Closing a session releases all of its records. The exception to all three is a leader that has
//! loaded the share partition again, after a fault or a reset. A failed write drops the locks
//! earlier, and the leader must then load the share partition before it delivers again.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_machine::NodeId;
use ottla_protocol::ErrorCode;

use super::partition::SharePartition;
use super::sources;
use crate::history::SentRequest;
use crate::history::share::{self, Acknowledge, CLOSE, Delivery, OPEN, SessionRequest};
use crate::oracle::Scene;
use crate::readers::share_log::Key;
use crate::script::Nanos;

/// The errors for an acknowledgement of records that the member does not hold.
const INVALID: [ErrorCode; 2] = [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest];

/// A member id and a broker.
type Owner = (Arc<str>, NodeId);

#[derive(Clone, Debug)]
struct Lock {
    owner: Owner,
    delivery_count: i16,
    /// When the fetch was sent, and when its response arrived.
    fetched: (Nanos, Nanos),
    /// It does not expire before this time.
    until: Nanos,
    is_acknowledged: bool,
}

#[derive(Clone, Debug, Default)]
struct Session {
    opened_at: Nanos,
    is_closing: bool,
    /// When its close was confirmed.
    closed_at: Option<Nanos>,
    /// When another member received one of its records. That is correct only if the broker had
    /// ended this session, which the session's next request shows.
    stolen: Option<(Nanos, String)>,
}

/// The last lock on each record, as clients know it.
#[derive(Clone, Debug, Default)]
pub(super) struct Locks {
    locks: BTreeMap<Key, BTreeMap<i64, Lock>>,
    sessions: BTreeMap<Owner, Session>,
    /// When a lock was found to be lost before any load, and the violation if none follows.
    dropped: BTreeMap<(Key, NodeId), (Nanos, String)>,
}

impl Locks {
    pub fn on_request(&mut self, group: &Arc<str>, sent: &SentRequest, request: &SessionRequest) {
        let owner = (Arc::clone(&request.member), sent.node);
        for (partition, acks) in &request.parts {
            let locks = self
                .locks
                .entry((Arc::clone(group), *partition))
                .or_default();
            for (offset, kind) in acks {
                if let Some(lock) = locks.get_mut(offset).filter(|it| it.owner == owner) {
                    lock.is_acknowledged |= *kind != Acknowledge::Renew;
                }
            }
        }
        let session = self.sessions.entry(owner).or_default();
        if request.epoch == OPEN {
            *session = Session::default();
            session.opened_at = sent.at;
        }
        session.is_closing = request.epoch == CLOSE;
    }

    /// Checks a response without a top-level error, which shows that the session still existed.
    /// Returns when the session was opened.
    pub fn on_served(
        &mut self,
        now: Nanos,
        sent: &SentRequest,
        request: &SessionRequest,
    ) -> Result<Nanos, String> {
        let owner = (Arc::clone(&request.member), sent.node);
        let session = self.sessions.entry(owner).or_default();
        session.closed_at = session.is_closing.then_some(now);
        match &session.stolen {
            Some((at, what)) if *at < sent.at => Err(what.clone()),
            _ => Ok(session.opened_at),
        }
    }

    /// Checks one partition of such a response.
    pub fn on_delivery(
        &mut self,
        scene: &Scene<'_>,
        (key, partition): (&Key, &SharePartition),
        (sent, request): (&SentRequest, &SessionRequest),
        acks: &[(i64, Acknowledge)],
        delivery: &Delivery,
    ) -> Result<(), String> {
        let locks = self.locks.entry(key.clone()).or_default();
        let sessions = &mut self.sessions;
        let owner = (Arc::clone(&request.member), sent.node);
        let until = sent.at + share::lock_duration(scene.script);
        let may_reload = partition.reset_at.is_some() || scene.fault_log.entries().next().is_some();
        let is_current = |lock: &Lock, sessions: &BTreeMap<Owner, Session>| {
            let since = lock.fetched.0;
            lock.owner.1 == sent.node
                && sessions[&lock.owner].opened_at <= since
                && scene.observer.has_led_since(sent.node, key.1, since)
                && partition.state_known_since(since).is_some()
                && !(may_reload && since <= partition.read_at)
        };
        let is_held =
            |lock: &Lock, sessions: &_| scene.at < lock.until && is_current(lock, sessions);
        let owns = |offset| {
            locks
                .get(offset)
                .is_some_and(|it| it.owner == owner && is_held(it, sessions))
        };
        let error = delivery.acknowledge_error;
        if INVALID.iter().any(|it| it.code() == error) && acks.iter().all(|it| owns(&it.0)) {
            let what = format!("{owner:?} has locked {acks:?}, but gets error {error}");
            if !may_reload {
                return Err(what);
            }
            self.dropped
                .insert((key.clone(), sent.node), (sent.at, what));
        } else if !delivery.acquired.is_empty()
            && let Some((at, what)) = self.dropped.get(&(key.clone(), sent.node))
            && *at < sent.at
            && partition.read_at < *at
        {
            return Err(what.clone());
        }
        for (offset, kind) in acks {
            match locks.get_mut(offset).filter(|it| it.owner == owner) {
                Some(lock) if *kind == Acknowledge::Renew && error == 0 => lock.until = until,
                Some(_) => drop(locks.remove(offset)),
                None => {}
            }
        }
        // The write of these acknowledgements follows those of earlier releases.
        if error == 0 && acks.iter().any(|it| it.1 != Acknowledge::Renew) {
            let is_closed = |lock: &Lock| {
                sessions[&lock.owner]
                    .closed_at
                    .is_some_and(|at| at < sent.at)
            };
            let closed = locks.extract_if(.., |_, lock| is_closed(lock));
            let closed = closed.filter(|it| is_current(&it.1, sessions));
            check_released(partition, sources::delivery_limits(scene, &key.0).0, closed)?;
        }
        for (offset, delivery_count) in delivery.offsets() {
            let lock = Lock {
                owner: owner.clone(),
                delivery_count,
                fetched: (sent.at, scene.at),
                until,
                is_acknowledged: false,
            };
            let old = locks.insert(offset, lock);
            let old = old.filter(|it| !it.is_acknowledged && it.fetched.1 <= sent.at);
            if let Some(old) = old.filter(|it| is_held(it, sessions))
                && let Some(session) = sessions.get_mut(&old.owner).filter(|it| !it.is_closing)
            {
                let what = || format!("{owner:?} acquired offset {offset} despite the {old:?}");
                session.stolen.get_or_insert_with(|| (scene.at, what()));
            }
        }
        Ok(())
    }
}

/// Checks that the ends of these locks are committed. A last attempt that is repeated leaves no
/// trace in the stored state.
fn check_released(
    partition: &SharePartition,
    delivery_limit: i16,
    mut locks: impl Iterator<Item = (i64, Lock)>,
) -> Result<(), String> {
    let is_kept = |(offset, lock): &(i64, Lock)| {
        let state = (partition.state.as_ref()).filter(|_| lock.delivery_count < delivery_limit);
        state.is_some_and(|it| !it.is_final(*offset) && it.mark(*offset).0 < lock.delivery_count)
    };
    match locks.find(is_kept) {
        Some((offset, lock)) => Err(format!(
            "offset {offset} keeps the {lock:?} of a closed session"
        )),
        None => Ok(()),
    }
}
