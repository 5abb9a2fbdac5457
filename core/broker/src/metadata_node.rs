//! The metadata node of the node: the metadata quorum (`raft`), the images that are made of its log (`loader`), the controller on top of it (`controller`),
//! and this node's own membership (`lifecycle`), which asks that controller like anybody else (`controller_channel`). Inputs come from the broker (completions
//! of parts [`QUORUM`] and [`QUORUM_LOG`], requests of the clients' side); what is committed and answered goes back as [`MetadataNodeEvent`].
//!
//! F1: the controller is asked at the log's tail, always: what it replayed is what the quorum has assigned.
//! F2: the image that is told is folded from committed records only.
//! F3: a controller begins as that image when its leader term does: all of the log is committed then, for one voter is the quorum.

mod acls;
mod altering;
mod controller;
mod controller_channel;
mod history;
mod lifecycle;
mod loader;
mod look;
mod membership;
mod raft;
mod snapshots;
mod upgrading;

pub use look::MetadataLogView;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_controller::{Controller, ControllerView, Response};
use ottla_machine::{Emit, Endpoint, Now, Offset, Rng, Ticket, Time};
use ottla_metadata::config::StaticConfig;
use ottla_metadata::{Broker, Image, ImageBuilder};
use ottla_protocol::Uuid;
use ottla_quorum::{
    Identity, LogSettings, PeerResponse, Place, Quorum, QuorumEvent, QuorumSettings, VoterEndpoint,
};
use ottla_replicated::Runtime;

use crate::boot::Booted;
use crate::config::ListenerAddress;
use crate::peers::PeerCall;
use altering::{Altered, Altering};
use history::SnapshotCheck;
use membership::Membership;
use raft::Shown;
use snapshots::Snapshots;
use upgrading::Upgrade;

/// The part of the machine that the quorum's own files answer to.
pub(crate) const QUORUM: u16 = 4;
/// The part that the metadata log's operations answer to.
pub(crate) const QUORUM_LOG: u16 = 5;

/// What the metadata node tells.
#[derive(Clone, Debug)]
pub(crate) enum MetadataNodeEvent {
    /// The committed metadata is this now.
    Image(Arc<Image>),
    /// The controller's answer.
    Answer(Ticket, Response),
    /// This broker is registered and unfenced.
    Serving,
    /// This broker leads nothing any more and is fenced.
    Left,
    /// The metadata log is closed and durable.
    Closed,
    /// The directory cannot be served with these settings, in a sentence.
    Refused(String),
    /// It can, but the operator should know this.
    Warning(String),
    /// The node can go on no more, in a sentence.
    Offline(String),
    /// Another node is to be asked this.
    Ask(Endpoint, PeerCall),
    /// The quorum's answer to another node.
    Raft(Ticket, PeerResponse),
    /// This node is the controller now.
    Leading,
    /// What became of an ISR that was wanted.
    Altered(Altered),
}

/// What the metadata node needs to know of the node.
#[derive(Clone, Debug)]
pub(crate) struct MetadataNodeSettings {
    pub(crate) booted: Booted,
    pub(crate) root: ottla_machine::Dir,
    pub(crate) statics: Arc<StaticConfig>,
    pub(crate) listeners: Vec<ListenerAddress>,
    pub(crate) controller_endpoint: VoterEndpoint,
    pub(crate) quorum: QuorumSettings,
}

/// Quorum, controller and membership.
#[derive(Clone)]
pub(crate) struct MetadataNode {
    settings: MetadataNodeSettings,
    quorum: Quorum,
    runtime: Runtime<Controller>,
    view: ControllerView,
    fold: ImageBuilder,
    /// The fold has moved since the image was told.
    stale: bool,
    membership: Membership,
    /// The registration waits for `may_register`.
    join_deferred: bool,
    /// The controller has unfenced this node, and `report_serving` waits for that record.
    serving_deferred: bool,
    /// The controller, when it is another node.
    elsewhere: Option<Endpoint>,
    /// How many controllers there have been.
    controllers: u32,
    altering: Altering,
    /// Log directories that have failed, of which the controller was not told yet.
    failed: Vec<Uuid>,
    snapshots: Snapshots,
    upgrade: Option<Upgrade>,
    /// The controllers that were reported to belong to another cluster.
    strangers: BTreeSet<Endpoint>,
    /// The check of the snapshot that is being downloaded from the leader.
    offered: SnapshotCheck,
    /// The operator knows that there are ACLs.
    acls_told: bool,
    /// Records of the snapshot that the log joins on to, so far.
    told: i64,
    /// High watermark, end of the log and leader as they were shown last, and when.
    shown: Option<(Shown, Time)>,
    events: Vec<QuorumEvent>,
    tells: VecDeque<MetadataNodeEvent>,
    /// When `settle` has something to do; at once after it was spoken to.
    due: Option<Time>,
}

impl MetadataNode {
    /// A metadata node that begins to read its log.
    pub(crate) fn begin(
        settings: MetadataNodeSettings,
        mut rng: Rng,
        fx: &mut impl Emit,
    ) -> MetadataNode {
        let meta = &settings.booted.meta;
        let identity = Identity {
            node: meta.node_id,
            directory_id: meta.directory_id,
            endpoint: settings.controller_endpoint.clone(),
        };
        let place = Place {
            root: settings.root,
            part: QUORUM,
            log_part: QUORUM_LOG,
        };
        let log = LogSettings {
            was_durable: settings.booted.clean,
            durable: settings.booted.durable,
            ..MetadataNode::log_settings(&settings.statics)
        };
        let mut quorum = Quorum::new(identity, place, log);
        if settings.quorum.is_multi_node() {
            quorum = quorum.with_peers(settings.quorum.clone(), rng.child(2));
        }
        quorum.start(fx);
        let view = ControllerView {
            node: meta.node_id,
            with_broker: !settings.listeners.is_empty(),
            statics: Arc::clone(&settings.statics),
            rng: rng.child(1),
            switch: fx.switch(),
        };
        let incarnation = Uuid::from_random(rng.next_16());
        MetadataNode {
            membership: Membership::new(meta.node_id, incarnation, !settings.listeners.is_empty()),
            join_deferred: false,
            serving_deferred: false,
            elsewhere: None,
            controllers: 0,
            altering: Altering::default(),
            failed: Vec::new(),
            snapshots: Snapshots::new(&settings.statics, fx.switch()),
            upgrade: None,
            strangers: BTreeSet::new(),
            offered: SnapshotCheck::default(),
            acls_told: false,
            told: 0,
            settings,
            quorum,
            runtime: Runtime::new(Controller::new(), Offset(0)),
            view,
            fold: ImageBuilder::new(),
            stale: false,
            shown: None,
            events: Vec::new(),
            tells: VecDeque::new(),
            due: Some(Time::ZERO),
        }
    }

    /// Ends a turn: timers, then the log writes and syncs what was decided.
    pub(crate) fn settle(&mut self, now: Now, fx: &mut impl Emit) {
        if self.due.is_none_or(|due| due > now.mono) {
            return;
        }
        self.settle_controller(now, fx);
        self.settle_membership(now, fx);
        self.quorum.settle(now, fx, &mut self.events);
        self.on_events(now, fx);
        self.settle_snapshot(now, fx);
        self.due = [
            self.quorum.deadline(),
            self.runtime.deadline(),
            self.membership.deadline(),
            self.snapshot_deadline(),
        ]
        .into_iter()
        .flatten()
        .min();
    }

    /// When `settle` is due next.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.due
    }

    /// What is to be told, in order.
    pub(crate) fn tell(&mut self) -> Option<MetadataNodeEvent> {
        // Not while the log is folded: an image that somebody has is copied by the next change.
        if self.stale && self.events.is_empty() && self.membership.has_served() {
            self.stale = false;
            self.warn_of_acls();
            let image = Arc::new(self.fold.image().clone());
            // Who wants to stop waits until everybody knows where its partitions are now.
            let leaving = |broker: &Broker| broker.in_controlled_shutdown && !broker.fenced;
            if image.brokers().any(|broker| leaving(broker)) && self.membership.has_news() {
                self.due = Some(Time::ZERO);
            }
            self.tells.push_front(MetadataNodeEvent::Image(image));
        }
        self.tells.pop_front()
    }
}
