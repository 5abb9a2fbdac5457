//! The request context: all that an API may use. Belongs to the [`front`](crate), which feeds it.
//!
//! Questions to the shard and to the controller are left in `asks` and `requests`, which [`crate::Broker`] carries down in the
//! same step; answers to clients go out through [`Connections`]. Knows no API, no log, no quorum and no disk.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_channel::Versions;
use ottla_controller::{Request, Response};
use ottla_machine::{Conn, Dir, Level, NodeId, Note, Now, Rng, Switch, Ticket, quoted};
use ottla_metadata::Image;
use ottla_protocol::{EncodeError, Reader, RequestHeader, Writer};
use ottla_quorum::{PeerRequest, PeerResponse};
use ottla_shard::ShardCommand;

use crate::calls::Calls;
use crate::config::BrokerConfig;
use crate::connection::Reply;
use crate::connections::Connections;
use crate::counters::Counters;
use crate::creating::Creating;
use crate::departures::Departures;
use crate::envelope;
use crate::fetch_session::Sessions;
use crate::forwarding::Forwarding;
use crate::partial_refusal::Refused;
use crate::pending_request::{Call, Home, PendingRequests};
use crate::producer_ids::ProducerIds;
use crate::quorum_view::QuorumView;
use crate::repeated_notes::RepeatedNotes;
use crate::waiter::Waiter;

/// An answer from below.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// Of the shard.
    Shard(ottla_shard::Answer),
    /// Of the controller.
    Controller(Response),
    /// Of the quorum.
    Raft(Box<PeerResponse>),
    /// Of the broker itself: what was known when the question was asked.
    Known(Arc<Image>),
}

/// What an API may use.
#[derive(Clone)]
pub(crate) struct RequestContext {
    /// What the operator has chosen.
    pub config: Arc<BrokerConfig>,
    /// The committed metadata.
    pub image: Arc<Image>,
    /// The log directories: their names in questions to the shard, and for people.
    pub log_dirs: Vec<(Dir, Arc<str>)>,
    /// The cluster's id, as text.
    pub cluster_id: Arc<str>,
    /// What DescribeQuorum shows.
    pub quorum: QuorumView,
    /// Questions to the shard, carried down in this step.
    pub asks: VecDeque<ShardCommand>,
    /// Questions to the controller, carried down in this step.
    pub requests: VecDeque<(Ticket, Request)>,
    /// What other nodes ask the quorum, carried down in this step.
    pub raft: VecDeque<(Ticket, PeerRequest)>,
    /// Clients' requests for the controller, which is not this node; carried there in this step.
    pub forwarded: Forwarding,
    /// Whether it is another one, or nobody just now.
    pub controller_is_elsewhere: bool,
    /// The API versions of the last other node that was the controller.
    pub controller_versions: Option<Versions>,
    /// The heartbeats that have arrived in this step, for the failure detector.
    pub heartbeats: VecDeque<(NodeId, Conn)>,
    /// Requests that wait for answers from below.
    pub pending: PendingRequests<Answer>,
    /// The fetches.
    pub sessions: Sessions,
    /// The leased block of producer ids.
    pub producer_ids: ProducerIds,
    /// Topics that are being created because they were asked for.
    pub creating: Creating,
    /// Brokers that have just gone, and who asks about them.
    pub departures: Departures,
    /// What partitions want done elsewhere.
    pub calls: Calls,
    /// What is put into answers to requests that were refused in part.
    pub refused: BTreeMap<(Conn, u64), Refused>,
    /// The accepted connections.
    pub connections: Connections,
    /// What is counted.
    pub counters: Counters,
    /// Sentences for the operator.
    pub notes: Vec<Note>,
    /// Which of them were written lately.
    pub repeated: RepeatedNotes,
    /// Which planted mistake is switched on.
    pub switch: Switch,
}

impl RequestContext {
    /// A request context on which nothing lies yet.
    pub fn new(
        config: Arc<BrokerConfig>,
        cluster_id: Arc<str>,
        image: Arc<Image>,
        rng: Rng,
        switch: Switch,
    ) -> RequestContext {
        RequestContext {
            connections: Connections::new(&config, switch),
            sessions: Sessions::new(&config, rng, switch),
            config,
            image,
            log_dirs: Vec::new(),
            cluster_id,
            quorum: QuorumView::default(),
            asks: VecDeque::new(),
            requests: VecDeque::new(),
            raft: VecDeque::new(),
            forwarded: Forwarding::default(),
            controller_is_elsewhere: false,
            controller_versions: None,
            heartbeats: VecDeque::new(),
            pending: PendingRequests::default(),
            producer_ids: ProducerIds::default(),
            creating: Creating::default(),
            departures: Departures::default(),
            calls: Calls::default(),
            refused: BTreeMap::new(),
            counters: Counters::default(),
            notes: Vec::new(),
            repeated: RepeatedNotes::default(),
            switch,
        }
    }

    /// A request is answered.
    pub fn reply(&mut self, home: Home, reply: Reply) {
        match home {
            Home::Slot(conn, slot) | Home::Enveloped(conn, slot, _) => {
                let reply = match self.refused.remove(&(conn, slot)) {
                    Some(refused) => refused.beside(reply),
                    None => reply,
                };
                self.connections.answer(conn, slot, reply);
            }
            Home::Unheard(conn, slot) => self.connections.answer(conn, slot, Reply::Close),
            Home::Called(id) => self.calls.answered.push_back((id, reply)),
            Home::Nobody => {}
        }
    }

    /// A request waits for answers from below, as this; or elsewhere.
    pub fn waits(&mut self, home: Home, waiter: Option<Waiter>) {
        if let Home::Slot(conn, slot) | Home::Enveloped(conn, slot, _) | Home::Unheard(conn, slot) =
            home
        {
            self.connections.waits(conn, slot, waiter);
        }
    }

    /// The client of a request calls itself so.
    pub fn name(&mut self, home: Home, name: &str) {
        if let Some(conn) = home.conn() {
            let client = self.counters.client(name);
            self.connections.name(conn, client);
        }
    }

    /// An answer to this request has been made.
    pub fn answered(&mut self, call: &Call) {
        let connection = call.home.conn().and_then(|conn| self.connections.get(conn));
        let client = connection.and_then(|it| it.client);
        self.counters.answered(client, call);
    }

    /// Nobody waits for these answers any more.
    pub fn forget(&mut self, unanswered: Vec<Ticket>) {
        self.asks
            .extend(unanswered.into_iter().map(ShardCommand::Forget));
    }

    /// Says something to the operator.
    pub fn note(&mut self, level: Level, text: String) {
        self.notes.push(Note { level, text });
    }

    /// Who has sent a request, for the operator: its client id and its address.
    pub fn client(&self, call: &Call) -> String {
        let header = RequestHeader::read(&mut Reader::new(&call.head)).ok();
        let id = header.and_then(|header| header.client_id);
        let connection = call.home.conn().and_then(|conn| self.connections.get(conn));
        let peer = connection.map(|it| &*it.peer);
        let id = quoted(id.as_deref().unwrap_or_default());
        format!(
            "client {id} at {}",
            peer.unwrap_or("an address that is gone")
        )
    }

    /// Somebody joins a group in a way that is not served.
    pub fn no_consumer_protocol(&mut self, now: Now, call: &Call, group: &str) {
        let text = format!(
            "{} wants to join group {} with group.protocol=consumer, which this broker does not serve yet; set group.protocol=classic",
            self.client(call),
            quoted(group)
        );
        self.warn_sometimes(now, "group.protocol", text);
    }

    /// Warns, unless that was done lately for the same kind of cause.
    pub fn warn_sometimes(&mut self, now: Now, kind: &'static str, text: String) {
        if let Some(text) = self.repeated.line(now.mono, kind, text) {
            self.note(Level::Warn, text);
        }
    }

    /// An answer, encoded. What its version cannot carry ends the connection: it would be a lie.
    pub fn encode(
        &mut self,
        call: &Call,
        body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
    ) -> Reply {
        self.answered(call);
        let made = ottla_protocol::response(call.key, call.version, call.correlation_id, |w| {
            body(w, call.version)
        });
        let made = match call.home {
            Home::Enveloped(.., number) => {
                made.and_then(|frame| envelope::seal(call, number, &frame.bytes))
            }
            _ => made,
        };
        match made {
            Ok(frame) => Reply::Parts(frame.bytes.into()),
            Err(error) => self.unsayable(call, error),
        }
    }

    /// An answer that its version cannot carry.
    pub fn unsayable(&mut self, call: &Call, error: EncodeError) -> Reply {
        let text = format!(
            "an answer to {} version {} cannot be written: {error}",
            call.key, call.version
        );
        self.note(Level::Error, text);
        Reply::Close
    }
}
