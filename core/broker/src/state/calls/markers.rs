//! The transaction markers that this node's coordinators still have to write, and the requests they
//! are batched into.
//!
//! A decision is written in attempts. An attempt splits the remaining partitions by leader. It ends
//! when every part has a response or has failed, and the next attempt starts after a backoff.
//!
//! Below `transaction.version` 2 a producer keeps its epoch, so a partition would apply a late copy
//! of a marker to the producer's next transaction. These rules keep copies from being late:
//!
//! - Complete decisions: a decision is complete only when no request for it is queued or in flight,
//!   and every partition that still exists has its marker.
//! - Shared attempts: calls for the same decision share their attempts, however often the
//!   coordinator reloads.
//! - One request in flight: at most one request is in flight to each other broker. Markers that
//!   arrive meanwhile wait here, not in a socket, and go into the next request together.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_coordinator::transaction::{Markers, Partitions, Producer};
use ottla_machine::{NodeId, Time, Timers};
use ottla_shard::CallId;

use crate::limits;

/// Everything by which a partition can identify a marker: the producer, whether it commits, and the
/// coordinator epoch.
pub(crate) type Decision = (Producer, bool, i32);

/// The decision that these markers carry out.
pub(crate) fn decision(markers: &Markers) -> Decision {
    (markers.producer, markers.commit, markers.coordinator_epoch)
}

/// A decision whose markers are not all written.
#[derive(Clone, Debug)]
struct Unwritten {
    /// Lists only the partitions that have no marker yet.
    markers: Markers,
    callers: Vec<CallId>,
    /// Parts of the current attempt that are queued or in flight.
    open_parts: usize,
    /// The backoff after the current attempt.
    backoff_ms: i64,
}

/// The unwritten markers of all coordinators on this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct MarkerQueue {
    unwritten: BTreeMap<Decision, Unwritten>,
    retries: Timers<Decision>,
    /// Parts that wait for the next request to another broker.
    queued: BTreeMap<NodeId, VecDeque<Markers>>,
    /// The brokers to which a request is in flight.
    busy: BTreeSet<NodeId>,
}

impl MarkerQueue {
    /// Registers a coordinator's call. Returns the decision if it is new and needs an attempt.
    pub fn add(&mut self, caller: CallId, markers: Markers) -> Option<Decision> {
        let key = decision(&markers);
        let unwritten = self.unwritten.entry(key).or_insert(Unwritten {
            markers,
            callers: Vec::new(),
            open_parts: 0,
            backoff_ms: limits::CALL_BACKOFF_MS,
        });
        unwritten.callers.push(caller);
        (unwritten.callers.len() == 1).then_some(key)
    }

    /// The markers of a decision that remain to be written.
    pub fn remaining(&mut self, key: Decision) -> &mut Markers {
        &mut self.unwritten(key).markers
    }

    /// Starts an attempt that consists of this many parts.
    pub fn start_attempt(&mut self, key: Decision, parts: usize) {
        let unwritten = self.unwritten(key);
        unwritten.open_parts = parts;
        unwritten.backoff_ms = limits::CALL_BACKOFF_MS;
    }

    /// Records that a partition needs no further marker of this decision.
    pub fn set_written(&mut self, key: Decision, topic: &str, index: i32) {
        let partitions: &mut Partitions = &mut self.remaining(key).partitions;
        if let Some(indexes) = partitions.get_mut(topic)
            && indexes.remove(&index)
            && indexes.is_empty()
        {
            partitions.remove(topic);
        }
    }

    /// Lengthens the next backoff, after an error that a prompt retry will not clear.
    pub fn slow_down(&mut self, key: Decision) {
        self.unwritten(key).backoff_ms = limits::REJECTED_MARKER_BACKOFF_MS;
    }

    /// Ends one part of an attempt. Returns whether it was the last one.
    pub fn end_part(&mut self, key: Decision) -> bool {
        let unwritten = self.unwritten(key);
        unwritten.open_parts -= 1;
        unwritten.open_parts == 0
    }

    /// Schedules the next attempt.
    pub fn retry_later(&mut self, now: Time, key: Decision) {
        let at = now.after_ms(self.unwritten(key).backoff_ms);
        self.retries.set(key, Some(at));
    }

    /// Takes a decision whose backoff has passed.
    pub fn due(&mut self, now: Time) -> Option<Decision> {
        self.retries.due(now)
    }

    /// When the next backoff ends.
    pub fn deadline(&self) -> Option<Time> {
        self.retries.next()
    }

    /// Removes a decision between two attempts, and returns the calls that wait for it.
    pub fn remove(&mut self, key: Decision) -> Vec<CallId> {
        let removed = self.unwritten.remove(&key);
        removed.map_or_else(Vec::new, |it| it.callers)
    }

    /// Queues a part for the broker that leads its partitions.
    pub fn enqueue(&mut self, leader: NodeId, part: Markers) {
        self.queued.entry(leader).or_default().push_back(part);
    }

    /// Takes the queued parts that `is_stale` selects, given the broker they are queued for.
    pub fn take_stale(&mut self, is_stale: impl Fn(NodeId, &Markers) -> bool) -> Vec<Markers> {
        let mut stale = Vec::new();
        for (leader, queue) in &mut self.queued {
            for part in std::mem::take(queue) {
                match is_stale(*leader, &part) {
                    true => stale.push(part),
                    false => queue.push_back(part),
                }
            }
        }
        stale
    }

    /// Takes the next request for a broker, unless one is in flight to it.
    pub fn next_request(&mut self, leader: NodeId) -> Option<Vec<Markers>> {
        let queue = self.queued.get_mut(&leader)?;
        if queue.is_empty() || !self.busy.insert(leader) {
            return None;
        }
        // The response identifies a marker by its producer id alone.
        let mut producers = BTreeSet::new();
        let distinct = queue.iter().take(limits::MARKERS_PER_REQUEST);
        let count = distinct
            .take_while(|part| producers.insert(part.producer.0))
            .count();
        Some(queue.drain(..count).collect())
    }

    /// The request to this broker has its response or has failed.
    pub fn on_request_ended(&mut self, leader: NodeId) {
        self.busy.remove(&leader);
    }

    fn unwritten(&mut self, key: Decision) -> &mut Unwritten {
        let unwritten = self.unwritten.get_mut(&key);
        unwritten.expect("a decision is removed only between its attempts")
    }
}
