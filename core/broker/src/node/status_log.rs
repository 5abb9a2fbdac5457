//! Logs the state of other nodes at the default level: which ones this node waits for or cannot
//! reach, and brokers that fail or return. It runs once a second and on new images, and makes no
//! decisions.
//!
//! | this node | logs, after five seconds and then once a minute |
//! |---|---|
//! | has a new directory, and no node knows its cluster | that it does not serve yet |
//! | is a controller that started on an empty disk | that it does not vote yet |
//! | has a corrupt or shortened metadata log | that it waits for a leader to repair it from |
//! | knows of no controller | that there is none |
//! | stops, and leads partitions that no other replica can lead yet | how long it waits |
//!
//! Only the controller logs brokers that fail or return, so each event appears once.

use std::collections::BTreeSet;

use ottla_channel::Failure;
use ottla_machine::{Effects, Emit, Endpoint, Level, NodeId, Now, Time};
use ottla_metadata::Image;

use super::NodeState;
use crate::Broker;
use crate::limits;
use crate::metadata_node::MetadataNode;

/// The state of the status messages.
#[derive(Clone, Debug, Default)]
pub(super) struct StatusLog {
    /// When to check again whether this node is waiting.
    check_at: Time,
    /// The reason for waiting, and when to log it next.
    waits: Option<(WaitReason, Time)>,
    /// Whether the wait has been logged.
    logged: bool,
    /// The brokers that were logged as failed.
    gone: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitReason {
    ClusterId,
    CatchUp,
    Repair,
    Controller,
    NewLeaders,
}

impl Broker {
    /// Logs that this node is waiting for others. It needs no timer, because a waiting node retries
    /// continually.
    pub(super) fn log_waiting(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if self.status_log.check_at > now.mono {
            return;
        }
        self.status_log.check_at = now.mono.after_ms(limits::STATUS_CHECK_MS);
        let Some(waits) = self.waits() else {
            let status_log = &mut self.status_log;
            let over = status_log.waits.take().filter(|_| status_log.logged);
            status_log.logged = false;
            if matches!(over, Some((WaitReason::Controller, _))) {
                fx.note(Level::Warn, "the cluster has a controller again".to_owned());
            }
            return;
        };
        match self.status_log.waits {
            Some((known, log_at)) if known == waits => {
                if log_at > now.mono {
                    return;
                }
                let next = now.mono.after_ms(limits::LOG_THROTTLE_MS);
                self.status_log.waits = Some((waits, next));
                self.status_log.logged = true;
                let text = self.waiting_text(now, waits);
                fx.note(Level::Warn, text);
            }
            _ => {
                let first = now.mono.after_ms(limits::STATUS_LOG_DELAY_MS);
                self.status_log.waits = Some((waits, first));
            }
        }
    }

    fn waits(&self) -> Option<WaitReason> {
        let start = self.start.as_ref()?;
        match self.state {
            NodeState::Booting(_) if self.discovery.is_some() => Some(WaitReason::ClusterId),
            NodeState::Opening | NodeState::Serving if start.quorum.is_multi_node() => {
                let node = self.metadata_node.as_ref()?;
                if node.has_lost_metadata() {
                    return Some(WaitReason::Repair);
                }
                if node.is_catching_up() {
                    return Some(WaitReason::CatchUp);
                }
                let peers = self.peers.as_ref()?;
                let answers = node
                    .remote_controller()
                    .is_some_and(|at| peers.last_failure(at).is_none());
                let is_there = node.leads() || answers;
                (!is_there).then_some(WaitReason::Controller)
            }
            NodeState::HandingOver(_) => Some(WaitReason::NewLeaders),
            _ => None,
        }
    }

    fn waiting_text(&self, now: Now, waits: WaitReason) -> String {
        let serves = matches!(self.state, NodeState::Serving);
        let text = match waits {
            WaitReason::ClusterId => {
                return self.with_unreached(&self.empty_directory_text());
            }
            WaitReason::CatchUp => {
                "this controller does not vote yet: it started without metadata, and waits for \
                 the other voters to elect a leader that it can copy from. If a majority of the \
                 voters has lost its disks, see docs/controllers.md"
            }
            WaitReason::Repair => {
                "this node does not serve yet: its metadata log is corrupt or has lost records, \
                 and no voter with a complete log has been elected. Start all voters. If each of \
                 them reports this or lacks those records, see ottla log repair in \
                 docs/controllers.md"
            }
            WaitReason::Controller if serves => {
                "the cluster has no controller: topic changes and leader elections are impossible \
                 until a majority of the voters is up"
            }
            WaitReason::Controller => {
                "this node does not serve yet: the cluster has no controller, which needs a \
                 majority of the voters to be up"
            }
            WaitReason::NewLeaders => {
                let NodeState::HandingOver(until) = self.state else {
                    unreachable!("the node is handing over its partitions");
                };
                let seconds = until.since(now.mono).as_secs();
                return format!(
                    "controlled shutdown is waiting for other replicas to catch up and take over \
                     this broker's partitions, for at most {seconds} seconds"
                );
            }
        };
        self.with_unreached(text)
    }

    fn empty_directory_text(&self) -> String {
        let members = self.discovery.iter().flat_map(|it| it.members());
        let members = members.map(|(at, id)| format!("{}:{} is in {id}", at.host, at.port));
        let members: Vec<String> = members.collect();
        let why = if members.len() > 1 {
            format!(
                "the controllers belong to different clusters ({})",
                members.join(", ")
            )
        } else {
            "no controller has reported a cluster id. A new cluster starts when all of its \
             controllers are up"
                .to_owned()
        };
        format!("this node does not serve yet: its data directory is empty, and {why}")
    }

    fn with_unreached(&self, text: &str) -> String {
        let unreached = self.unreached_controllers();
        if unreached.is_empty() {
            return text.to_owned();
        }
        format!("{text}. Unreachable controllers: {}", unreached.join(", "))
    }

    /// The controller addresses that are unreachable, each with the reason.
    fn unreached_controllers(&self) -> Vec<String> {
        let (Some(start), Some(peers), Some(front)) = (&self.start, &self.peers, &self.front)
        else {
            return Vec::new();
        };
        let by_configuration = start.quorum.voters.iter().map(|(_, at)| at.clone());
        let voters = &front.context.quorum.nodes;
        let by_metadata = voters.iter().filter_map(|node| node.endpoint.clone());
        let named = start.quorum.bootstrap_servers.iter().cloned();
        let mut all: Vec<Endpoint> = by_configuration.chain(by_metadata).chain(named).collect();
        all.sort();
        all.dedup();
        let unreached = all
            .iter()
            .filter_map(|at| Some((at, peers.last_failure(at)?)));
        let said = unreached
            .map(|(at, why)| format!("{}:{} ({})", at.host, at.port, describe_failure(why)));
        let listener = &start.controller.name;
        let unlisted = voters.iter().filter(|node| node.endpoint.is_none());
        let unlisted = unlisted.map(|node| {
            format!(
                "node {} (the metadata log has no address for its listener {listener}: add that \
                 listener to every controller before you make it the first of \
                 controller.listener.names)",
                node.id
            )
        });
        said.chain(unlisted).collect()
    }

    /// Logs the brokers that a new image fences or unfences, if this node is the controller.
    pub(super) fn log_broker_changes(&mut self, image: &Image, fx: &mut Effects<Broker>) {
        let leads = self.metadata_node.as_ref().is_some_and(MetadataNode::leads);
        if !leads || !matches!(self.state, NodeState::Serving) {
            return;
        }
        for broker in image.brokers() {
            let id = broker.id;
            let before = self.image.broker(id);
            let was_there = before.is_some_and(|it| !it.fenced);
            if was_there != broker.fenced {
                continue;
            }
            let stops = before.is_some_and(|it| it.in_controlled_shutdown);
            let (level, text) = if !broker.fenced {
                match self.status_log.gone.remove(&id) {
                    true => (Level::Warn, format!("broker {id} is back")),
                    false => (Level::Info, format!("broker {id} is online")),
                }
            } else if stops || broker.in_controlled_shutdown {
                (Level::Info, format!("broker {id} has stopped"))
            } else {
                self.status_log.gone.insert(id);
                let at = broker.endpoints.first();
                let at = at.map_or(String::new(), |at| format!(" ({}:{})", at.host, at.port));
                let text = format!(
                    "broker {id}{at} is gone: it was fenced without a controlled shutdown, \
                     because its process has ended, it is unreachable or its disk is stalled"
                );
                (Level::Warn, text)
            };
            fx.note(level, text);
        }
    }
}

fn describe_failure(why: Failure) -> &'static str {
    match why {
        Failure::Refused => "connection refused",
        Failure::Disconnected => "cannot connect; check the host name and the network",
        Failure::TimedOut | Failure::QueueFull => "timed out",
        Failure::Unsupported { offered: Some(_) } => "unsupported release",
        Failure::Unsupported { offered: None } | Failure::Malformed => "not a controller listener",
        Failure::LoginRejected => "the SASL login was rejected",
        Failure::UnsupportedMechanism => "the SASL mechanism is not enabled there",
        Failure::Tls(_) => "TLS failed",
    }
}
