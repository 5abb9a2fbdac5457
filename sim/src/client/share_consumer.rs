//! The state of a share consumer: its membership, its share sessions and the records it holds.
//!
//! | State | Event | Next state |
//! |---|---|---|
//! | Stopped | the script starts it, or the faults end | Running, with a new member id |
//! | Running | the script closes it, or the faults have ended and its group has no lag | Closing |
//! | Closing | it has closed its sessions and left, or that times out | Stopped |
//! | any | it crashes | Stopped |

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::draw::{Stream, mix};
use crate::history::Partition;
use crate::history::share::{Acknowledge, Delivery, OPEN};
use crate::script::share::{RecordOutcome, ShareConsumerScript};
use crate::script::topology::MAX_NODES;
use crate::script::{MS, Nanos, SECOND};

/// How long a consumer tries to close in order.
const CLOSE_TIMEOUT: Nanos = 2 * SECOND;

/// A share consumer that the script has started at least once.
#[derive(Clone, Debug)]
pub(crate) struct ShareConsumer {
    pub script: ShareConsumerScript,
    pub stream: Stream,
    /// `None` while it is stopped.
    pub member: Option<ShareMember>,
    /// Whether the faults have ended and it has not yet seen its group without lag.
    pub is_draining: bool,
}

/// A running share consumer.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShareMember {
    pub id: Arc<str>,
    pub epoch: i32,
    /// The subscription that the coordinator has confirmed.
    pub confirmed: Option<Vec<Arc<str>>>,
    pub assignment: Vec<Partition>,
    /// Whether a request to the coordinator is in flight.
    pub is_busy: bool,
    pub heartbeat_at: Nanos,
    pub describe_at: Nanos,
    /// While it closes, the time at which it stops in any case.
    pub closes_by: Option<Nanos>,
    /// One session per connection.
    pub sessions: [ShareSession; MAX_NODES],
}

/// A share session with one broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShareSession {
    /// The epoch of the next request.
    pub epoch: i32,
    pub partitions: BTreeSet<Partition>,
    pub is_busy: bool,
    pub fetch_at: Nanos,
    /// When and how to acknowledge each record. Records outlast the session that acquired them.
    pub held: BTreeMap<(Partition, i64), (Nanos, Acknowledge)>,
}

impl ShareConsumer {
    pub fn start(&mut self) {
        let id = format!("m{:x}", self.stream.bits() >> 16).into();
        self.member.get_or_insert(ShareMember {
            id,
            ..ShareMember::default()
        });
    }

    pub fn close(&mut self, now: Nanos) {
        if let Some(member) = &mut self.member {
            member.closes_by.get_or_insert(now + CLOSE_TIMEOUT);
        }
    }

    /// Makes it process all remaining records quickly.
    pub fn drain(&mut self) {
        self.is_draining = true;
        self.script = ShareConsumerScript {
            max_records: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            pause: 0,
            processing: 0,
            outcomes: vec![RecordOutcome::Accept],
            ..self.script.clone()
        };
    }

    pub fn is_idle(&self) -> bool {
        self.member.is_none() && !self.is_draining
    }

    /// The time of its first timer after `now`.
    pub fn wake_at(&self, now: Nanos) -> Option<Nanos> {
        let Some(member) = &self.member else {
            return self.is_draining.then_some(now);
        };
        let sessions = member.sessions.iter().filter(|it| !it.is_busy);
        let times = sessions.flat_map(|it| it.held.values().map(|it| it.0).chain([it.fetch_at]));
        let times = times.chain([member.heartbeat_at, member.describe_at]);
        times.chain(member.closes_by).filter(|at| now < *at).min()
    }

    /// Decides what to do with acquired records, whose locks last for `lock`.
    pub fn on_delivery(&mut self, now: Nanos, at: usize, lock: Nanos, delivery: &Delivery) {
        let (script, stream) = (&self.script, &mut self.stream);
        let Some(member) = &mut self.member else {
            return;
        };
        let mut chosen = None;
        for (offset, _) in delivery.offsets() {
            chosen.take_if(|_| stream.one_in(script.run.into()));
            let (outcome, after) = *chosen.get_or_insert_with(|| {
                let after = stream.size(0, script.processing / MS + 1) * MS;
                (*stream.pick(&script.outcomes), after)
            });
            let is_poison = mix(offset as u64).is_multiple_of(script.poison.into());
            let (after, kind) = match outcome {
                // A client may reject a whole range, including its gaps.
                RecordOutcome::Reject => (after, Acknowledge::Reject),
                _ if delivery.record(offset).is_none() => (after, Acknowledge::Gap),
                RecordOutcome::Ignore => continue,
                _ if is_poison => (after, Acknowledge::Release),
                RecordOutcome::Accept => (after, Acknowledge::Accept),
                RecordOutcome::Release => (after, Acknowledge::Release),
                RecordOutcome::Renew => (lock / 2, Acknowledge::Renew),
                RecordOutcome::AcceptLate => (lock - 20 * MS + after, Acknowledge::Accept),
            };
            let held = &mut member.sessions[at].held;
            held.insert((delivery.partition, offset), (now + after, kind));
        }
    }
}

impl ShareSession {
    /// Takes the acknowledgements that are due, by partition. It keeps the records that it renews.
    pub fn take_due(
        &mut self,
        now: Nanos,
        lock: Nanos,
    ) -> BTreeMap<Partition, Vec<(i64, Acknowledge)>> {
        let mut due = BTreeMap::<_, Vec<_>>::new();
        self.held.retain(|(partition, offset), (at, kind)| {
            if now < *at {
                return true;
            }
            due.entry(*partition).or_default().push((*offset, *kind));
            *at = now + lock * 2 / 3;
            std::mem::replace(kind, Acknowledge::Accept) == Acknowledge::Renew
        });
        due
    }

    /// Makes the next request open a new session.
    pub fn reset(&mut self) {
        self.epoch = OPEN;
        self.partitions.clear();
    }
}
