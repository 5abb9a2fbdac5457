//! Whether this broker may still serve clients from its metadata. A broker that has lost the quorum
//! cannot learn that it was replaced, and would keep naming itself as leader and coordinator.
//!
//! Metadata fetches renew the lease. Without them, the broker asks the other brokers whether they
//! still list it. If most of them do, or are not running, only the quorum is down.
//!
//! | last renewal | the broker | its clients |
//! |---|---|---|
//! | recent | | are served |
//! | older than [`INQUIRY_AFTER_MS`] | queries the other brokers | are served |
//! | older than [`LEASE_MS`] | keeps querying | wait |
//! | none after [`INQUIRY_MS`] of queries, or a broker reports it fenced | keeps querying | are closed |
//!
//! - Pauses: a fetch renews the lease as of the time at which it was sent, so a response that has
//!   waited in a socket proves nothing. A process that resumes serves no client before it checks.
//! - Applied metadata: a fetch counts once this node has reached the leader's high watermark.
//! - Safety: `acks=all` does not depend on the lease, but on leader epochs.

use std::collections::BTreeMap;

use ottla_machine::{NodeId, Offset, Time};
use ottla_protocol::ErrorCode;
use ottla_quorum::{PeerResponse, ResponseBody};

use super::failure_detector::silence;

/// An idle quorum holds a fetch for 500 ms, so a healthy lease is up to a second old.
const INQUIRY_AFTER_MS: i64 = 1_250;
/// It ends before the controller can fence this broker for silence.
const LEASE_MS: i64 = silence::DETECTION_MS;
/// How long the other brokers have to respond. It exceeds the timeout of one query.
const INQUIRY_MS: i64 = 2_250;
/// How long a confirmation takes to reopen a closed broker. The controller may have unfenced it
/// before it has fetched the metadata about its replacement.
const REOPEN_MS: i64 = 2_000;
const QUERY_INTERVAL_MS: i64 = 250;
/// How long the metadata log may lack space.
const FULL_DISK_MS: i64 = 2_000;

/// How the requests of clients are treated. Those of other nodes are always served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientGate {
    Open,
    /// No further request starts for now.
    Waiting,
    /// A request closes its connection.
    Closed,
}

/// What another broker knows about this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// It knows of no replacement.
    Live,
    Fenced,
    /// It refuses connections.
    NotRunning,
    /// It has not responded.
    Unknown,
}

/// The state of the queries to one broker.
#[derive(Clone, Copy, Debug, Default)]
struct Witness {
    is_in_flight: bool,
    confirmed_at: Option<Time>,
    reports_fenced: bool,
    /// A fenced broker may be outdated or gone for good, so only its refusals count.
    is_fenced: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Lease {
    /// The latest time at which the applied metadata is known to have been current.
    current_at: Time,
    /// The number of the latest metadata fetch, and when it was sent.
    fetch: Option<(u64, Time)>,
    /// The leader's high watermark that has yet to be applied, and when its fetch was sent.
    target: Option<(Offset, Time)>,
    /// The first failure for lack of space on the metadata log since the last renewal.
    full_since: Option<Time>,
    /// When a majority of the brokers had last confirmed this one.
    confirmed_at: Time,
    /// Since when the queries have found no such majority.
    unconfirmed_since: Option<Time>,
    /// The other brokers, while they are being queried.
    witnesses: BTreeMap<NodeId, Witness>,
    query_at: Time,
    /// The latest time in this inquiry at which its results closed the gate.
    closed_at: Option<Time>,
}

impl Lease {
    pub fn on_fetch_sent(&mut self, now: Time, number: u64) {
        self.fetch = Some((number, now));
    }

    /// Takes note of a response to one of the quorum's requests.
    pub fn on_response(&mut self, number: u64, response: &PeerResponse) {
        if let Some((_, sent_at)) = self.fetch.take_if(|(sent, _)| *sent == number)
            && response.error == ErrorCode::None
            && let ResponseBody::Fetch { high_watermark, .. } = response.body
            && Offset(0) <= high_watermark
        {
            self.target = Some((high_watermark, sent_at));
        }
    }

    /// Renews the lease if the metadata below `applied` is current. The active controller's was
    /// current at `led_at`, when a majority of the voters last supported it.
    pub fn on_applied(&mut self, now: Time, applied: Offset, led_at: Option<Time>) {
        if let Some((_, sent_at)) = self.target.take_if(|(target, _)| *target <= applied) {
            self.current_at = self.current_at.max(sent_at);
            self.full_since = None;
        }
        if let Some(led_at) = led_at {
            self.current_at = self.current_at.max(led_at);
            self.full_since = None;
        }
        if now < self.current_at.after_ms(INQUIRY_AFTER_MS) {
            self.end_inquiry();
        }
    }

    pub fn on_disk_full(&mut self, now: Time) {
        self.full_since.get_or_insert(now);
    }

    /// Whether the metadata log has lacked space since the metadata was last current.
    pub fn lacks_space(&self) -> bool {
        self.full_since.is_some()
    }

    /// Whether that has lasted. A single failure may be that of an optional preallocation.
    pub fn is_blocked_by_full_disk(&self, now: Time) -> bool {
        let since = self.full_since;
        since.is_some_and(|it| it.after_ms(FULL_DISK_MS) <= now)
    }

    /// Forgets the other brokers' responses.
    pub fn end_inquiry(&mut self) {
        self.witnesses.clear();
        self.unconfirmed_since = None;
        self.closed_at = None;
    }

    /// When [`Lease::due_queries`] is due.
    pub fn deadline(&self) -> Time {
        self.query_at
            .max(self.current_at.after_ms(INQUIRY_AFTER_MS))
    }

    /// Returns the brokers to query now, among the other `live` ones and the `fenced` ones.
    pub fn due_queries(&mut self, now: Time, live: &[NodeId], fenced: &[NodeId]) -> Vec<NodeId> {
        self.query_at = now.after_ms(QUERY_INTERVAL_MS);
        self.witnesses
            .retain(|id, _| live.contains(id) || fenced.contains(id));
        let mut due = Vec::new();
        for id in live.iter().chain(fenced) {
            let witness = self.witnesses.entry(*id).or_default();
            witness.is_fenced = fenced.contains(id);
            if !std::mem::replace(&mut witness.is_in_flight, true) {
                due.push(*id);
            }
        }
        self.count_confirmations(now);
        due
    }

    /// Handles the outcome of a query.
    pub fn on_standing(&mut self, now: Time, broker: NodeId, standing: Standing) {
        if self.gate_by_results(now) == ClientGate::Closed {
            self.closed_at = Some(now);
        }
        let Some(witness) = self.witnesses.get_mut(&broker) else {
            return;
        };
        witness.is_in_flight = false;
        match standing {
            Standing::NotRunning => witness.confirmed_at = Some(now),
            _ if witness.is_fenced => {
                witness.confirmed_at = None;
                witness.reports_fenced = false;
            }
            Standing::Live => {
                witness.confirmed_at = Some(now);
                witness.reports_fenced = false;
            }
            Standing::Fenced => witness.reports_fenced = true,
            Standing::Unknown => {}
        }
        self.count_confirmations(now);
    }

    fn count_confirmations(&mut self, now: Time) {
        let counts = |it: &&Witness| !it.is_fenced || it.confirmed_at.is_some();
        let others = self
            .witnesses
            .values()
            .filter(counts)
            .map(|it| it.confirmed_at);
        let mut times: Vec<Option<Time>> = others.chain([Some(now)]).collect();
        times.sort_unstable();
        // More than half of the brokers have confirmed at or after this time.
        if let Some(at) = times[(times.len() - 1) / 2] {
            self.confirmed_at = self.confirmed_at.max(at);
        }
        if now < self.confirmed_at.after_ms(INQUIRY_AFTER_MS) {
            self.unconfirmed_since = None;
        } else {
            self.unconfirmed_since.get_or_insert(now);
        }
    }

    /// How a broker that could be replaced treats its clients.
    pub fn gate(&self, now: Time) -> ClientGate {
        match self.closed_at {
            Some(at) if now < at.after_ms(REOPEN_MS) => ClientGate::Closed,
            _ => self.gate_by_results(now),
        }
    }

    fn gate_by_results(&self, now: Time) -> ClientGate {
        let has_failed = |since: Time| since.after_ms(INQUIRY_MS) <= now;
        if self.witnesses.values().any(|it| it.reports_fenced) {
            ClientGate::Closed
        } else if now < self.current_at.max(self.confirmed_at).after_ms(LEASE_MS) {
            ClientGate::Open
        } else if self.unconfirmed_since.is_some_and(has_failed) {
            ClientGate::Closed
        } else {
            ClientGate::Waiting
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn at(ms: i64) -> Time {
        Time::ZERO.after_ms(ms)
    }

    /// The gate after ten seconds without the quorum, in which the other brokers respond so.
    fn gate_with(standings: &[Standing]) -> ClientGate {
        gate_with_fenced(standings, 0)
    }

    /// The same, if the first `fenced` of the other brokers are fenced.
    fn gate_with_fenced(standings: &[Standing], fenced: usize) -> ClientGate {
        let others: Vec<NodeId> = (0..standings.len() as i32).map(NodeId).collect();
        let (fenced, live) = others.split_at(fenced);
        let mut lease = Lease::default();
        while lease.deadline() < at(10_000) {
            let now = lease.deadline();
            for id in lease.due_queries(now, live, fenced) {
                lease.on_standing(now, id, standings[id.0 as usize]);
            }
        }
        lease.gate(at(10_000))
    }

    #[test]
    fn broker_serves_without_the_quorum_only_if_most_brokers_confirm_it() {
        use Standing::{Fenced, Live, NotRunning, Unknown};
        for serves in [&[][..], &[Live], &[Live, Unknown], &[NotRunning; 2]] {
            assert_eq!(gate_with(serves), ClientGate::Open, "{serves:?}");
        }
        let minority = [Live, Unknown, Unknown, Unknown];
        for closes in [&[Unknown][..], &[Unknown; 2], &[Live, Fenced], &minority] {
            assert_eq!(gate_with(closes), ClientGate::Closed, "{closes:?}");
        }
    }

    #[test]
    fn fenced_broker_counts_only_if_it_refuses_connections() {
        use Standing::{Fenced, Live, NotRunning, Unknown};
        let gate = |standings: [Standing; 2]| gate_with_fenced(&standings, 1);
        assert_eq!(gate([NotRunning, Unknown]), ClientGate::Open);
        assert_eq!(gate([Fenced, Live]), ClientGate::Open);
        assert_eq!(gate([Unknown, Live]), ClientGate::Open);
        assert_eq!(gate([Live, Unknown]), ClientGate::Closed);
    }

    #[test]
    fn only_a_recent_fetch_that_is_applied_renews_the_lease() {
        let mut response = PeerResponse::refusal(ErrorCode::None);
        response.body = ResponseBody::Fetch {
            diverging: None,
            snapshot: None,
            high_watermark: Offset(7),
            log_start: Offset(0),
            records: Bytes::new(),
        };
        let mut lease = Lease::default();
        lease.on_fetch_sent(at(0), 1);
        // The process was paused while the response arrived.
        let now = at(60_000);
        lease.on_response(1, &response);
        lease.on_applied(now, Offset(7), None);
        assert_eq!(lease.gate(now), ClientGate::Waiting);
        lease.on_fetch_sent(now, 2);
        lease.on_response(2, &response);
        lease.on_applied(now, Offset(6), None);
        assert_eq!(lease.gate(now), ClientGate::Waiting);
        lease.on_applied(now, Offset(7), None);
        assert_eq!(lease.gate(now), ClientGate::Open);
    }
}
