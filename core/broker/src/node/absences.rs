//! Logs the state of other nodes at the default level: which ones this node waits for or cannot
//! reach, and brokers that fail or return. It runs once a second and on new images, and makes no
//! decisions.
//!
//! | this node | logs, after five seconds and then once a minute |
//! |---|---|
//! | has a new directory, and no node knows its cluster | that it does not serve yet |
//! | is a controller that started on an empty disk | that it does not vote yet |
//! | knows of no controller | that there is none |
//! | stops, and leads partitions that no other replica can lead yet | how long it waits |
//!
//! Only the controller logs brokers that fail or return, so each event appears once.

use std::collections::BTreeSet;

use ottla_channel::Failure;
use ottla_machine::{Effects, Emit, Endpoint, Level, NodeId, Now, Time};
use ottla_metadata::Image;

use super::Life;
use crate::Broker;
use crate::limits;
use crate::metadata_node::MetadataNode;

/// The state of the status messages.
#[derive(Clone, Debug, Default)]
pub(super) struct Absences {
    /// When to check again whether this node is waiting.
    look_at: Time,
    /// The reason for waiting, and when to log it next.
    waits: Option<(Waits, Time)>,
    /// Whether the wait has been logged.
    told: bool,
    /// The brokers that were logged as failed.
    gone: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Waits {
    ToBelong,
    ToCatchUp,
    ForAController,
    ForSuccessors,
}

impl Broker {
    /// Logs that this node is waiting for others. It needs no timer, because a waiting node retries
    /// continually.
    pub(super) fn tell_waiting(&mut self, now: Now, fx: &mut Effects<Broker>) {
        if self.absences.look_at > now.mono {
            return;
        }
        self.absences.look_at = now.mono.after_ms(limits::ABSENCES_LOOK_MS);
        let Some(waits) = self.waits() else {
            let absences = &mut self.absences;
            let over = absences.waits.take().filter(|_| absences.told);
            absences.told = false;
            if matches!(over, Some((Waits::ForAController, _))) {
                fx.note(Level::Warn, "the cluster has a controller again".to_owned());
            }
            return;
        };
        match self.absences.waits {
            Some((known, tell_at)) if known == waits => {
                if tell_at > now.mono {
                    return;
                }
                let next = now.mono.after_ms(limits::REPEATED_NOTES_MS);
                self.absences.waits = Some((waits, next));
                self.absences.told = true;
                let text = self.waiting_text(now, waits);
                fx.note(Level::Warn, text);
            }
            _ => {
                let first = now.mono.after_ms(limits::ABSENCES_SILENCE_MS);
                self.absences.waits = Some((waits, first));
            }
        }
    }

    fn waits(&self) -> Option<Waits> {
        let start = self.start.as_ref()?;
        match self.life {
            Life::Booting(_) if self.founding.is_some() => Some(Waits::ToBelong),
            Life::Opening | Life::Serving if start.quorum.is_multi_node() => {
                let node = self.metadata_node.as_ref()?;
                if node.is_catching_up() {
                    return Some(Waits::ToCatchUp);
                }
                let peers = self.peers.as_ref()?;
                let answers = node
                    .elsewhere()
                    .is_some_and(|at| peers.trouble(at).is_none());
                let is_there = node.leads() || answers;
                (!is_there).then_some(Waits::ForAController)
            }
            Life::HandingOver(_) => Some(Waits::ForSuccessors),
            _ => None,
        }
    }

    fn waiting_text(&self, now: Now, waits: Waits) -> String {
        let serves = matches!(self.life, Life::Serving);
        let text = match waits {
            Waits::ToBelong => {
                return self.with_unreached(&self.empty_directory_text());
            }
            Waits::ToCatchUp => {
                "this controller does not vote yet: it started without metadata, and waits for the other voters to elect a leader that it can copy from. \
                 If a majority of the voters has lost its disks, see docs/controllers.md"
            }
            Waits::ForAController if serves => {
                "the cluster has no controller: topic changes and leader elections are impossible until a majority of the voters is up"
            }
            Waits::ForAController => {
                "this node does not serve yet: the cluster has no controller, which needs a majority of the voters to be up"
            }
            Waits::ForSuccessors => {
                let Life::HandingOver(until) = self.life else {
                    unreachable!("the node is handing over its partitions");
                };
                let seconds = until.since(now.mono).as_secs();
                return format!(
                    "controlled shutdown is waiting for other replicas to catch up and take over this broker's partitions, for at most {seconds} seconds"
                );
            }
        };
        self.with_unreached(text)
    }

    fn empty_directory_text(&self) -> String {
        let members = self.founding.iter().flat_map(|it| it.members());
        let members = members.map(|(at, id)| format!("{}:{} is in {id}", at.host, at.port));
        let members: Vec<String> = members.collect();
        let why = if members.len() > 1 {
            format!(
                "the controllers belong to different clusters ({})",
                members.join(", ")
            )
        } else {
            "no controller has reported a cluster id. A new cluster starts when all of its controllers are up".to_owned()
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
        let by_metadata = front.context.quorum.nodes.iter();
        let by_metadata = by_metadata.flat_map(|node| &node.listeners);
        let by_metadata = by_metadata.map(|(_, host, port)| Endpoint {
            host: host.as_str().into(),
            port: *port,
        });
        let named = start.quorum.bootstrap_servers.iter().cloned();
        let mut all: Vec<Endpoint> = by_configuration.chain(by_metadata).chain(named).collect();
        all.sort();
        all.dedup();
        let unreached = all.iter().filter_map(|at| Some((at, peers.trouble(at)?)));
        let said = unreached.map(|(at, why)| format!("{}:{} ({})", at.host, at.port, word(why)));
        said.collect()
    }

    /// Logs the brokers that a new image fences or unfences, if this node is the controller.
    pub(super) fn tell_brokers(&mut self, image: &Image, fx: &mut Effects<Broker>) {
        let leads = self.metadata_node.as_ref().is_some_and(MetadataNode::leads);
        if !leads || !matches!(self.life, Life::Serving) {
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
                match self.absences.gone.remove(&id) {
                    true => (Level::Warn, format!("broker {id} is back")),
                    false => (Level::Info, format!("broker {id} is online")),
                }
            } else if stops || broker.in_controlled_shutdown {
                (Level::Info, format!("broker {id} has stopped"))
            } else {
                self.absences.gone.insert(id);
                let at = broker.endpoints.first();
                let at = at.map_or(String::new(), |at| format!(" ({}:{})", at.host, at.port));
                let text = format!(
                    "broker {id}{at} is gone: it was fenced without a controlled shutdown, because its process has ended or it is unreachable"
                );
                (Level::Warn, text)
            };
            fx.note(level, text);
        }
    }
}

fn word(why: Failure) -> &'static str {
    match why {
        Failure::Refused => "connection refused",
        Failure::Disconnected => "cannot connect; check the host name and the network",
        Failure::TimedOut | Failure::QueueFull => "timed out",
        Failure::Unsupported { offered: Some(_) } => "unsupported release",
        Failure::Unsupported { offered: None } | Failure::Malformed => "not a controller listener",
    }
}
