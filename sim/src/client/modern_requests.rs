//! Runs the script's operations on consumer and streams groups, and sends their requests.
//!
//! A client is one process: joining with either protocol ends its previous membership silently.

use std::sync::Arc;

use ottla_protocol::ApiKey;

use super::Client;
use super::encode::Outgoing;
use super::group_requests::group_name;
use super::member::State;
use super::modern_member::ModernMember;
use super::task::{INTERNAL, Task, TaskKind};
use crate::history::consumer_and_streams::{
    self, Heartbeat, Held, LiveMember, ModernRequest, Protocol,
};
use crate::history::groups::{GroupResponse, Who};
use crate::history::{Reply, Request};
use crate::script::{Nanos, Operation, Place, Subscribed};

impl Client {
    /// Applies an operation to the modern member. Some operations also concern the classic one.
    pub(super) fn begin_modern_op(&mut self, number: u32, operation: &Operation) {
        match (operation, &mut self.modern) {
            (
                Operation::JoinModern {
                    group,
                    instance,
                    subscribed,
                    rebalance_ms,
                    revocation,
                },
                _,
            ) => {
                self.member.vanish();
                let who = Who {
                    group: group_name(*group),
                    generation: 0,
                    member: format!("m{}.{number}", self.id()).into(),
                    instance: instance.map(|number| format!("i{number}").into()),
                };
                let leave_epoch = match instance.is_none() || self.stream(number).one_in(4) {
                    true => consumer_and_streams::LEAVE,
                    false => consumer_and_streams::LEAVE_STATIC,
                };
                let times = (*rebalance_ms, *revocation);
                let member = ModernMember::new(who, subscribed.clone(), times, leave_epoch);
                self.modern = Some(member);
            }
            (Operation::SubscribeModern(subscribed), Some(member)) => {
                member.live.subscribed = subscribed.clone();
            }
            (Operation::RequestShutdown, Some(member)) => member.shutdown = true,
            (Operation::LeaveGroup, Some(member)) => member.leave(),
            (Operation::Vanish { .. } | Operation::JoinGroup { .. }, _) => self.modern = None,
            _ => {}
        }
    }

    /// Its membership in one of [`consumer_and_streams::GROUPS`], under any protocol.
    pub fn live_member(&self) -> Option<LiveMember> {
        if let Some(member) = &self.modern {
            return Some(member.live.clone());
        }
        let (who, config) = (self.member.who()?, self.member.config.as_ref()?);
        let topics = config
            .topics
            .iter()
            .filter_map(|it| Place::topic_number(it));
        consumer_and_streams::group_number(&who.group).map(|_| LiveMember {
            who,
            subscribed: Subscribed::Topics {
                topics: topics.collect(),
                matched: Vec::new(),
                assignor: None,
            },
            held: Held::default(),
            classic: Some(self.member.owned.clone()),
            statuses: Vec::new(),
        })
    }

    /// The identity with which it commits now, and the partitions that it consumes.
    pub(super) fn committer(&mut self) -> Option<(Who, Vec<Place>)> {
        let Some(member) = &self.modern else {
            let who = self.member.who().filter(|_| self.member.state == State::In);
            return Some((who?, self.owned())).filter(|(_, places)| !places.is_empty());
        };
        let (live, mut places) = (&member.live, Vec::new());
        for (key, partition) in live.held.active.iter().copied() {
            let topics = match &live.subscribed {
                Subscribed::Topology { sources, .. } if key == 0 => sources.clone(),
                Subscribed::Topology { .. } => {
                    vec![consumer_and_streams::internal_topics(&live.who.group)[0]]
                }
                Subscribed::Topics {
                    topics, matched, ..
                } => {
                    let candidates = || topics.iter().chain(matched).copied();
                    let found = candidates().find(|it| self.topics.id(*it) == key.to_be_bytes());
                    if found.is_none() {
                        candidates().for_each(|it| self.topics.refresh(it));
                    }
                    found.into_iter().collect()
                }
            };
            places.extend(topics.into_iter().map(|topic| Place { topic, partition }));
        }
        places.sort_unstable();
        (!places.is_empty()).then(|| (live.who.clone(), places))
    }

    /// Whether this identity is one that only a modern member can have.
    pub(super) fn is_modern(&self, who: &Who) -> bool {
        who.member.starts_with(&format!("m{}.", self.id()))
    }

    /// Sends the modern member's next request if it is due. Returns whether it did.
    pub(super) fn send_modern(&mut self) -> bool {
        let is_due = |it: &&ModernMember| it.wake_at().is_some_and(|at| at <= self.now);
        let Some(member) = self.modern.as_ref().filter(is_due) else {
            return false;
        };
        let (who, is_found) = (member.live.who.clone(), member.found);
        let is_found = is_found && self.coordinators.contains_key(&who.group);
        let is_ready = match is_found {
            true => self.select_coordinator(&who.group),
            false => self.select_any(),
        };
        let Some(member) = self.modern.as_mut().filter(|_| is_ready) else {
            return false;
        };
        member.busy = true;
        let heartbeat = is_found.then(|| member.heartbeat(self.now));
        let mut task = self.task(INTERNAL, Nanos::MAX, TaskKind::Modern(who.member));
        let request = match heartbeat {
            Some(heartbeat) => self.modern_heartbeat(&mut task, heartbeat),
            None => self.find_request(&mut task, who.group, false),
        };
        self.send_request(task, request);
        true
    }

    fn modern_heartbeat(&mut self, task: &mut Task, heartbeat: Heartbeat) -> Outgoing {
        // Version 0 of ConsumerGroupHeartbeat cannot remove a regular expression.
        let (key, least) = match heartbeat.protocol {
            Protocol::Consumer => (ApiKey::ConsumerGroupHeartbeat, 1),
            Protocol::Streams => (ApiKey::StreamsGroupHeartbeat, 0),
        };
        let frame = self.frame_since(key, least, task);
        frame.modern(ModernRequest::Heartbeat(Box::new(heartbeat)))
    }

    /// Handles the response to a request of the member `id`, or with `None`, its loss.
    pub(super) fn on_modern(&mut self, id: &Arc<str>, exchange: Option<(&Request, &Reply)>) {
        let Some(mut member) = self.modern.take_if(|it| it.live.who.member == *id) else {
            return;
        };
        member.busy = false;
        let retry_at = self.now + self.backoff(member.failures, self.orders);
        let continues = match exchange {
            Some((Request::Modern(ModernRequest::Heartbeat(request)), Reply::Modern(response))) => {
                member.on_response((self.now, retry_at), request.who.generation, response)
            }
            Some((_, Reply::Group(GroupResponse::FindCoordinator { error: 0, .. }))) => {
                member.found = true;
                true
            }
            _ => member.on_failure(retry_at),
        };
        self.modern = continues.then_some(member);
    }

    pub(super) fn modern_describe(
        &mut self,
        task: &mut Task,
        group: Arc<str>,
        streams: bool,
    ) -> Outgoing {
        let (key, protocol) = match streams {
            true => (ApiKey::StreamsGroupDescribe, Protocol::Streams),
            false => (ApiKey::ConsumerGroupDescribe, Protocol::Consumer),
        };
        let frame = self.frame_since(key, 0, task);
        frame.modern(ModernRequest::Describe(protocol, group))
    }
}
