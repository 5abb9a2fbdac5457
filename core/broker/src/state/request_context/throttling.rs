//! Charges requests to their clients' quotas, and reports the delays.
//!
//! | request | charged | over the quota |
//! |---|---|---|
//! | Produce | when it starts | it is served, and later requests wait |
//! | Fetch | when it responds | it gets an empty response, and is not charged |
//! | ShareFetch | when it responds | it is served without records |
//! | any other | when it starts, and for its response | it is served, and later requests wait |
//!
//! - One delay: every response reports how long its connection remains muted.
//! - Turns: a connection that has waited for `consumer_byte_rate` gets its next fetch, even if
//!   others have used the quota meanwhile. Otherwise the first of them to resume would always win.
//!   Turns end at [`limits::FETCH_TURN_EXCESS_MS`], so more connections do not get more bytes.
//! - Forwarding: the broker charges `request_percentage` and mutes the client. The controller
//!   charges `controller_mutation_rate`, and never mutes the broker.
//! - Exempt: logins, authorized requests that only nodes send, and a node's handshake and probes.

use bytes::Bytes;
use ottla_machine::Conn;
use ottla_metadata::quota::QuotaKey;
use ottla_protocol::{ApiKey, Reader, RequestHeader};

use super::RequestContext;
use crate::limits;
use crate::network::quota::{Account, Payer, Throttle, cost, throttle_field};
use crate::network::request_class::is_node_api;
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::security::authorization::{Operation, Resource};

impl RequestContext {
    /// Whether any quota is configured. The other methods need to be called only if so.
    pub fn has_quotas(&self) -> bool {
        !self.image.quotas().is_empty()
    }

    /// The client that pays for a request on its own connection, or `None` if it is exempt.
    fn payer<'a>(&self, call: &'a ApiCall) -> Option<(Conn, Payer<'a>)> {
        let ReplyTarget::Slot(conn, _) = call.reply_to else {
            return None;
        };
        let has_replica_id = || {
            call.body
                .first_chunk()
                .is_some_and(|it| 0 <= i32::from_be_bytes(*it))
        };
        let is_node_request = match call.key {
            ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => return None,
            _ if self.config.is_controller_listener(call.listener) => true,
            // Without logins, nodes and clients share the quota of the anonymous user.
            ApiKey::ApiVersions | ApiKey::DescribeConfigs => {
                self.connections.get(conn)?.role().is_node()
            }
            ApiKey::AddPartitionsToTxn => call.version >= 4,
            ApiKey::ListOffsets => has_replica_id(),
            ApiKey::OffsetForLeaderEpoch => call.version >= 3 && has_replica_id(),
            key => is_node_api(key),
        };
        let is_node = || (self.guard(call)).allows(Operation::ClusterAction, Resource::Cluster);
        if !self.connections.get(conn)?.peer().admission().is_admitted()
            || (is_node_request && is_node())
        {
            return None;
        }
        Some((conn, sender(call)?))
    }

    fn account(&mut self, payer: &Payer<'_>, key: QuotaKey) -> Option<Account<'_>> {
        (self.usage).account(self.counters.now, self.image.quotas(), payer, key)
    }

    /// The `controller_mutation_rate` account of a request's client, which may be behind a broker.
    pub fn mutation_account(&mut self, call: &ApiCall) -> Option<Account<'_>> {
        let payer = match call.reply_to {
            ReplyTarget::Enveloped(..) => sender(call)?,
            _ => self.payer(call)?.1,
        };
        self.account(&payer, QuotaKey::ControllerMutationRate)
    }

    fn charge(&mut self, payer: &Payer<'_>, key: QuotaKey, amount: f64) -> (i32, QuotaKey) {
        let account = self.account(payer, key);
        (account.map_or(0, |mut it| it.charge(amount)), key)
    }

    fn delay(&mut self, payer: &Payer<'_>, key: QuotaKey, amount: f64) -> (i32, QuotaKey) {
        let account = self.account(payer, key);
        (account.map_or(0, |it| it.delay_ms(amount)), key)
    }

    fn throttle(&mut self, conn: Conn, payer: &Payer<'_>, (delay_ms, key): (i32, QuotaKey)) {
        if delay_ms > 0 {
            let throttle = Throttle::new(self.image.quotas(), payer, key, delay_ms);
            self.connections.throttle(self.counters.now, conn, throttle);
        }
    }

    /// Charges a request that is about to start. Produce and fetches charge their own.
    pub fn charge_request(&mut self, call: &ApiCall) {
        if !matches!(
            call.key,
            ApiKey::Produce | ApiKey::AppendStandby | ApiKey::Fetch | ApiKey::ShareFetch
        ) && let Some((conn, payer)) = self.payer(call)
        {
            let cost = cost::REQUEST_NS + cost::of_fields(call.body.len());
            let delay = self.charge(&payer, QuotaKey::RequestPercentage, cost);
            self.throttle(conn, &payer, delay);
        }
    }

    /// Charges a Produce. It mutes the connection before the next pipelined one can start.
    pub fn charge_produce(&mut self, call: &ApiCall, acks: i16, partitions: usize) {
        let Some((conn, payer)) = self.payer(call) else {
            return;
        };
        let bytes = call.head.len() + call.body.len();
        let mut delay = self.charge(&payer, QuotaKey::ProducerByteRate, bytes as f64);
        // As in Kafka, only the byte rate applies to acks=0.
        if acks != 0 {
            let cost = cost::of_records(partitions, bytes);
            delay = delay.max(self.charge(&payer, QuotaKey::RequestPercentage, cost));
        }
        self.throttle(conn, &payer, delay);
    }

    /// The largest fetch that the client's quota allows without a delay.
    pub fn fetch_limit(&mut self, call: &ApiCall) -> Option<usize> {
        let (_, payer) = self.payer(call)?;
        let account = self.account(&payer, QuotaKey::ConsumerByteRate)?;
        Some((account.burst() as usize).max(1))
    }

    /// Mutes the connection if a fetch with this many record bytes exceeds a quota, and returns the
    /// delay.
    pub fn throttle_fetch(&mut self, call: &ApiCall, bytes: usize) -> Option<i32> {
        let (conn, payer) = self.payer(call)?;
        let has_turn = self.connections.get(conn)?.mute().has_fetch_turn();
        let mut of_bytes = self.delay(&payer, QuotaKey::ConsumerByteRate, bytes as f64);
        if has_turn && of_bytes.0 <= limits::FETCH_TURN_EXCESS_MS {
            of_bytes.0 = 0;
        }
        let delay = of_bytes.max(self.delay(&payer, QuotaKey::RequestPercentage, 0.0));
        let has_turn = delay.0 > 0 && (has_turn || of_bytes.0 > 0);
        self.connections.set_fetch_turn(conn, has_turn);
        self.throttle(conn, &payer, delay);
        Some(delay.0).filter(|delay_ms| *delay_ms > 0)
    }

    /// Charges a fetch that was served. An excess delays the next fetch.
    pub fn charge_fetch(&mut self, call: &ApiCall, partitions: usize, bytes: usize) {
        if let Some((_, payer)) = self.payer(call) {
            self.charge(&payer, QuotaKey::ConsumerByteRate, bytes as f64);
            let cost = cost::of_records(partitions, bytes);
            self.charge(&payer, QuotaKey::RequestPercentage, cost);
        }
    }

    /// Charges an encoded response, and sets its `throttle_time_ms`.
    pub(super) fn charge_response(&mut self, call: &ApiCall, frame: Bytes) -> Bytes {
        let ReplyTarget::Slot(conn, _) = call.reply_to else {
            return frame;
        };
        // The length, the correlation id, and in version 1 an empty list of tagged fields.
        let header = 8 + usize::from(call.key.response_header_version(call.version) > 0);
        let (head, body) = frame.split_at(header);
        let reported_ms = throttle_field::read(call.key, call.version, body);
        if call.key != ApiKey::Produce
            && let Some((_, payer)) = self.payer(call)
        {
            let mut cost = cost::of_fields(body.len());
            if matches!(call.key, ApiKey::Fetch | ApiKey::ShareFetch) {
                // Only a rejected fetch gets here.
                cost += cost::REQUEST_NS;
            }
            let delay = self.charge(&payer, QuotaKey::RequestPercentage, cost);
            let delay = delay.max((reported_ms, QuotaKey::ControllerMutationRate));
            self.throttle(conn, &payer, delay);
        }
        let delay_ms = self.connections.muted_ms(self.counters.now, conn);
        if delay_ms <= reported_ms {
            return frame;
        }
        match throttle_field::with_delay(call.key, call.version, body, delay_ms) {
            Some(body) => [head, &body].concat().into(),
            None => frame,
        }
    }
}

/// The sender of a request. `None` if the request was stored without its header.
fn sender(call: &ApiCall) -> Option<Payer<'_>> {
    let header = RequestHeader::read(&mut Reader::new(&call.head)).ok()?;
    Some(Payer {
        principal: &call.caller.principal,
        client_id: header.client_id.unwrap_or_default(),
    })
}
