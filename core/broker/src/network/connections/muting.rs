//! Mutes throttled connections (KIP-219). A muted connection starts no request, but its responses
//! are sent.
//!
//! - Separate budget: the input that waits in a muted connection leaves the shared memory budget,
//!   so it never blocks others. When the muted connections' budget is full, the largest is closed.
//! - Visible close: a muted connection without buffered input still has one read outstanding, so a
//!   client that gives up does not occupy a connection until the delay ends.

use std::collections::BTreeMap;

use ottla_machine::{Conn, Inspect, Now, Time, Timers, sometimes};
use ottla_metadata::quota::{QuotaKey, Quotas};
use ottla_shard::report_pool;

use super::Connections;
use crate::config::BrokerConfig;
use crate::network::quota::Throttle;
use crate::{BrokerEffects, limits};

const LABELS: [(QuotaKey, &str); 4] = [
    (QuotaKey::ProducerByteRate, "producer_byte_rate"),
    (QuotaKey::ConsumerByteRate, "consumer_byte_rate"),
    (QuotaKey::RequestPercentage, "request_percentage"),
    (QuotaKey::ControllerMutationRate, "controller_mutation_rate"),
];

/// The state of all muted connections.
#[derive(Clone, Debug, Default)]
pub(super) struct Mutes {
    pub ends: Timers<Conn>,
    /// The quota behind each delay. A connection that waits for the creation rate has none.
    causes: BTreeMap<Conn, Throttle>,
    /// The input bytes that were moved out of the shared budget.
    pub held: usize,
    limit: usize,
    /// The throttled requests and the sum of their delays in milliseconds, by quota.
    totals: BTreeMap<QuotaKey, (u64, u64)>,
}

impl Mutes {
    pub fn new(config: &BrokerConfig) -> Mutes {
        let frame = config.socket_request_max_bytes.unsigned_abs() as usize + 4;
        let share = limits::MUTED_BYTES.min(config.queued_max_request_bytes / 4);
        Mutes {
            limit: share.max(frame + limits::RECEIVE_BUFFER_BYTES),
            ..Mutes::default()
        }
    }

    pub fn forget(&mut self, conn: Conn) {
        self.ends.set(conn, None);
        self.causes.remove(&conn);
    }

    /// Reports metrics.
    pub fn inspect(&self, out: &mut dyn Inspect) {
        for (key, name) in LABELS {
            let (requests, ms) = self.totals.get(&key).copied().unwrap_or_default();
            let labels = [("quota", name)];
            out.counter("ottla_throttled_requests_total", &labels, requests);
            out.counter("ottla_throttle_time_milliseconds_total", &labels, ms);
        }
        out.gauge("ottla_muted_connections", &[], self.ends.count() as i64);
        out.gauge("ottla_muted_bytes_held", &[], self.held as i64);
        report_pool("throttled_requests", self.held, Some(self.limit), out);
    }
}

impl Connections {
    /// Mutes a connection for a quota's delay, unless it is muted for longer.
    pub fn throttle(&mut self, now: Time, conn: Conn, throttle: Throttle) {
        let remaining_ms = self.muted_ms(now, conn);
        if throttle.delay_ms <= remaining_ms || !self.all.contains_key(&conn) {
            return;
        }
        // A request may be charged twice: when it starts and for its response.
        let (requests, ms) = self.mutes.totals.entry(throttle.key).or_default();
        *requests += u64::from(remaining_ms == 0);
        *ms += u64::from((throttle.delay_ms - remaining_ms).unsigned_abs());
        let until = now.after_ms(throttle.delay_ms.into());
        self.mute(conn, until, Some(throttle));
    }

    /// Records whether a connection's next fetch has waited for its turn.
    pub fn set_fetch_turn(&mut self, conn: Conn, has_turn: bool) {
        if let Some(connection) = self.all.get_mut(&conn) {
            connection.mute_mut().set_fetch_turn(has_turn);
        }
    }

    pub(super) fn mute(&mut self, conn: Conn, until: Time, cause: Option<Throttle>) {
        let Some(connection) = self.all.get_mut(&conn) else {
            return;
        };
        connection.mute_mut().start(until);
        self.mutes.ends.set(conn, Some(until));
        self.mutes.causes.extend(cause.map(|it| (conn, it)));
        self.set_input_aside(conn);
    }

    /// Moves a muted connection's waiting input to the budget of muted connections.
    pub(super) fn set_input_aside(&mut self, conn: Conn) {
        if let Some(connection) = self.all.get_mut(&conn) {
            let bytes = self
                .requests
                .cancel(conn, connection)
                .max(connection.input().buffered());
            self.mutes.held += connection.mute_mut().charge(bytes);
        }
    }

    /// How long a connection remains muted, rounded up.
    pub fn muted_ms(&self, now: Time, conn: Conn) -> i32 {
        let until = self.all.get(&conn).and_then(|it| it.mute().until());
        let remaining_ns = until.map_or(0, |it| it.0.saturating_sub(now.0));
        i32::try_from(remaining_ns.div_ceil(1_000_000)).unwrap_or(i32::MAX)
    }

    /// Ends the delays whose quota has been raised or removed.
    pub fn on_quotas(&mut self, now: Time, quotas: &Quotas) {
        let lifted = self.mutes.causes.iter().filter(|(conn, cause)| {
            let connection = self.all.get(conn);
            connection.is_some_and(|it| cause.is_lifted(quotas, &it.peer().caller().principal))
        });
        for conn in lifted.map(|(conn, _)| *conn).collect::<Vec<_>>() {
            self.unmute(now, conn);
        }
    }

    fn unmute(&mut self, now: Time, conn: Conn) {
        self.mutes.forget(conn);
        if let Some(connection) = self.all.get_mut(&conn) {
            connection.unmute(now);
            // A connection that was delayed during startup is read when its listener is served.
            if connection.input().is_served() {
                self.run(conn);
            }
        }
    }

    /// Resumes the connections whose delay has passed, and enforces the budget of the others.
    pub(super) fn settle_mutes(&mut self, now: Now, fx: &mut BrokerEffects) {
        while let Some(conn) = self.mutes.ends.due(now.mono) {
            sometimes!(fx, "a throttled connection was resumed");
            self.unmute(now.mono, conn);
        }
        while self.mutes.limit < self.mutes.held {
            let largest = self
                .all
                .iter_mut()
                .max_by_key(|(_, it)| it.mute().set_aside());
            let Some((&conn, connection)) = largest else {
                return;
            };
            self.mutes.held -= connection.mute_mut().release();
            let why = "it keeps sending while it is throttled, and throttled connections hold too \
                       much memory";
            self.evict(now, conn, why, fx);
        }
    }
}
