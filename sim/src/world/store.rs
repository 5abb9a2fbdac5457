//! The requests to the object store that are in flight, and their faults.
//!
//! A request takes effect even if its process has died since.

use std::collections::BTreeMap;

use ottla_machine::{Op, StoreFault, StoreOp, StoreResult};
use ottla_metadata::Resource;
use ottla_metadata::config::{STORE_ID, StoreId};

use super::World;
use crate::draw::Domain;
use crate::environment::agenda::ScheduledEvent;
use crate::script::topology::node_of;
use crate::script::{MS, Nanos, SECOND};
use crate::world::trace::Lane;

/// A message between a process and the store.
enum Message {
    /// A request. Without an `Op`, the process has timed out and gets no response.
    Request {
        life: u32,
        op: Option<Op>,
        what: StoreOp,
    },
    Response {
        life: u32,
        op: Op,
        result: StoreResult,
    },
}

/// The messages in flight, by number.
#[derive(Default)]
pub(super) struct Traffic {
    messages: BTreeMap<u64, Message>,
    sent: u64,
    /// The last write of each key, if the store limits their rate.
    written: BTreeMap<String, Nanos>,
    /// When the store is mounted for each process that has used it.
    mounted: BTreeMap<u32, Nanos>,
}

impl World {
    fn send_store(&mut self, delay: u64, message: Message) {
        self.store.sent += 1;
        let number = self.store.sent;
        self.store.messages.insert(number, message);
        let store = self.script.store.as_ref().expect("the run has a store");
        let latency = store.latency.draw(self.env.draw, Domain::Store, 0, number);
        self.schedule(self.now + delay + latency, ScheduledEvent::Store(number));
    }

    /// Sends a request, and decides its fate.
    pub(super) fn call_store(&mut self, life: u32, op: Op, what: StoreOp) {
        let store = self.script.store.as_ref().expect("the run has a store");
        let (draw, n, now) = (self.env.draw, self.store.sent, self.now);
        let is_faulty = now < self.script.horizon;
        let happens =
            |kind, odds| is_faulty && odds > 0 && draw.one_in(Domain::Store, kind, n, odds);
        let mut outages = store.outages.iter();
        let is_down = is_faulty && outages.any(|(from, to)| (*from..*to).contains(&now));
        let timeout = draw.below(Domain::Store, 4, n, 500 * MS);
        let delay = match () {
            () if is_down || happens(1, store.fails) => None,
            () if happens(2, store.loses_reply) => Some(0),
            () if happens(3, store.lands_late) => {
                Some(timeout + draw.below(Domain::Store, 5, n, 3 * SECOND))
            }
            () => {
                let op = Some(op);
                return self.send_store(0, Message::Request { life, op, what });
            }
        };
        if let Some(delay) = delay {
            let op = None;
            self.send_store(delay, Message::Request { life, op, what });
        }
        let result = Err(StoreFault::Unknown("the request has timed out".into()));
        self.send_store(timeout, Message::Response { life, op, result });
    }

    /// Whether a process reaches the store, and not an empty mount point.
    fn is_mounted(&mut self, life: u32) -> bool {
        let store = self.script.store.as_ref().expect("the run has a store");
        let configs = self.observer.image().config(&Resource::cluster());
        let id = configs.and_then(|it| it.get(STORE_ID)).map(String::as_str);
        // Before that, no broker can tell a mount point from a new store.
        let is_recorded = matches!(StoreId::parse(id), Some(StoreId::Known(_)));
        let (draw, n) = (self.env.draw, u64::from(life));
        let is_late =
            is_recorded && store.unmounted > 0 && draw.one_in(Domain::Store, 6, n, store.unmounted);
        let delay = draw.below(Domain::Store, 7, n, 8 * SECOND) * u64::from(is_late);
        let at = self.store.mounted.entry(life).or_insert(self.now + delay);
        self.script.horizon.min(*at) <= self.now
    }

    fn perform_in_store(&mut self, what: StoreOp, is_late: bool) -> StoreResult {
        let store = self.script.store.as_ref().expect("the run has a store");
        let interval = store.write_interval;
        let (StoreOp::Put(key, ..), 1..) = (&what, interval) else {
            return self.observer.store.apply(what, is_late);
        };
        let last = self.store.written.get(key);
        if last.is_some_and(|at| self.now < at + interval) {
            return Err(StoreFault::Unknown("429 Too Many Requests".into()));
        }
        let key = key.clone();
        let output = self.observer.store.apply(what, is_late)?;
        self.store.written.insert(key, self.now);
        Ok(output)
    }

    /// A message arrives.
    pub(super) fn on_store(&mut self, number: u64) {
        match self.store.messages.remove(&number) {
            Some(Message::Request { life, op, what }) => {
                self.trace(Lane::Disk(node_of(life)), || {
                    format!("the store performs: {what:?}")
                });
                let result = match self.is_mounted(life) {
                    true => self.perform_in_store(what, op.is_none()),
                    false => self.observer.store.mount_point.apply(what),
                };
                if let Some(op) = op {
                    self.send_store(0, Message::Response { life, op, result });
                }
            }
            Some(Message::Response { life, op, result }) => {
                if let Some((process, _)) = self.outside_life(life) {
                    process.store_done(op, result);
                }
            }
            None => unreachable!("a message arrives once"),
        }
    }
}
