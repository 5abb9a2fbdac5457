//! Checks the requests of the users of a secured run against [`model`].
//!
//! A node may decide with any metadata from what it had when the request was sent up to what is
//! committed now. For a forwarded request, this *window* starts at the node that lags most.
//!
//! - Authentication: A login succeeds only with a password of its window, and is not rejected if
//!   it has the only one. It never changes a connection's user. A request without a session, or
//!   after its expiry, gets no response and has no effect.
//! - Authorization: A request that its whole window denies is rejected and has no effect. One
//!   that its whole window allows is not denied. A denied request returns no records and has no
//!   effect, except that a broker may forward a request again after it was executed.
//!   A regular expression resolves only to topics that its subscriber may describe.
//! - Changes: An acknowledged change is committed. ACLs, passwords, quotas and the
//!   users' topics change only as requested, so acknowledged changes survive.
//! - Quotas: While a quota does not change, a connection transfers in any period at most the
//!   quota for that period and for `quota.window.num` windows, plus two requests.
//!
//! An effect is a change of the metadata, or a request's tag in any committed batch.

mod model;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::GroupRecord;

use super::{Oracle, Scene, Verdict, fired};
use crate::environment::net::Link;
use crate::history::Seen;
use crate::history::security::{Body, Outcome, UserRequest, tags};
use crate::readers::group_log;
use crate::readers::observer::{ClusterEvent, NodeView, StoredBatch};
use crate::script::accounts::{self, QUOTA_WINDOW_SECONDS};
use crate::script::security::{Action, FetchKind};
use crate::script::{MS, Nanos, SECOND};
pub(super) use model::facts;
use model::{Fact, Facts, Subject};

const NAME: &str = "security";

/// The errors that Kafka may return before it authorizes a request, or instead of a denial.
const INCONCLUSIVE: [ErrorCode; 6] = [
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotController,
];

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Security {
    /// Each state of the facts, with the offset of the metadata record that it starts at.
    states: Vec<(i64, Facts)>,
    /// The user of each connection that has logged in, and the latest end of its session.
    sessions: BTreeMap<Link, (String, Nanos)>,
    requests: BTreeMap<u32, Sent>,
    /// Each effect, with the requests that may have caused it.
    effects: Vec<(String, Vec<u32>)>,
    /// The transfers under the current quota, by connection and direction.
    transfers: BTreeMap<(Link, bool), Vec<Transfer>>,
}

#[derive(Clone, Debug)]
struct Sent {
    request: Arc<UserRequest>,
    /// The start of its window.
    offset: i64,
    /// The user of its session, unless there was none or it had expired.
    user: Option<String>,
    /// Whether its response rules out any effect.
    is_denied: bool,
}

#[derive(Clone, Copy, Debug)]
struct Transfer {
    at: Nanos,
    offset: i64,
    bytes: u64,
}

impl Oracle for Security {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            _ if scene.script.security.is_none() => Ok(()),
            Seen::User(request, None) => {
                self.on_sent(scene, request);
                Ok(())
            }
            Seen::User(request, Some(outcome)) => {
                let sent = self.requests[&request.id].clone();
                match &request.body {
                    Body::Login(user, password) => {
                        self.on_login(scene, &sent, (user, *password), outcome.error)
                    }
                    Body::Action(action) => self.on_response(scene, &sent, action, *outcome),
                }
            }
            Seen::Cluster(ClusterEvent::MetadataCommitted(commit)) => {
                self.on_facts(scene, commit.after.offset.0, model::facts(&commit.after))
            }
            Seen::Cluster(ClusterEvent::Committed(partition, batches)) => {
                let truth = scene.truth(*partition);
                if scene.is_of_topic(*partition, group_log::TOPIC) {
                    batches
                        .iter()
                        .try_for_each(|it| self.check_regexes(scene, it))?;
                }
                let mut ids = batches.iter().flat_map(|it| tags(&it.bytes(scene.media)));
                ids.try_for_each(|id| {
                    let log = truth.map(|it| &it.log.dir);
                    self.on_effect(scene, format!("a record in {log:?}"), vec![id])
                })
            }
            _ => Ok(()),
        }
    }
}

impl Security {
    /// The states from this metadata offset on.
    fn window(&self, offset: i64) -> impl Iterator<Item = &Facts> + Clone {
        static EMPTY: Facts = Facts::new();
        let begun = self.states.partition_point(|(from, _)| *from <= offset);
        let states = self.states.iter().map(|(_, facts)| facts);
        [&EMPTY].into_iter().chain(states).skip(begun)
    }

    /// Whether some state of the request's window allows it, and whether all do.
    fn permission(&self, scene: &Scene<'_>, sent: &Sent) -> (bool, bool) {
        match &sent.request.body {
            Body::Action(action) => self.permits(scene, sent, action),
            Body::Login(..) => (false, false),
        }
    }

    /// As [`Security::permission`], for any action of the request's sender.
    fn permits(&self, scene: &Scene<'_>, sent: &Sent, action: &Action) -> (bool, bool) {
        let Some(user) = &sent.user else {
            return (false, false);
        };
        let host = &accounts::address(sent.request.client);
        let allow_everyone = scene.script.security.iter().any(|it| it.allow_everyone);
        let mut decisions = self.window(sent.offset).map(|facts| {
            let subject = Subject {
                user,
                host,
                facts,
                allow_everyone,
            };
            (subject.may_start(action), subject.may(action))
        });
        (decisions.clone().any(|it| it.0), decisions.all(|it| it.1))
    }

    fn check_regexes(&self, scene: &Scene<'_>, batch: &StoredBatch) -> Verdict {
        for (key, value) in batch.records(scene.media) {
            let record = GroupRecord::decode(&key, value.as_deref());
            let Ok(GroupRecord::ConsumerGroupRegularExpression(_, Some(resolved))) = record else {
                continue;
            };
            for (id, topic) in tags(&key)
                .iter()
                .flat_map(|id| resolved.topics.iter().map(move |it| (id, it)))
            {
                let describe = Action::Metadata(topic.to_string(), false);
                if !self.permits(scene, &self.requests[id], &describe).0 {
                    let what = format!("{:?} has matched {topic}", self.requests[id]);
                    return fired!("{what}, but may not describe it");
                }
            }
        }
        Ok(())
    }

    fn on_sent(&mut self, scene: &Scene<'_>, request: &Arc<UserRequest>) {
        let own = scene.broker.map_or(-1, |it| it.image().offset.0);
        let applied =
            |node: &NodeView<'_>| Some(node.broker?.committed_image().map_or(-1, |it| it.offset.0));
        let is_forwarded = matches!(&request.body, Body::Action(it) if model::is_forwarded(it));
        let others = scene
            .nodes
            .iter()
            .filter(|_| is_forwarded)
            .filter_map(applied);
        let session = self
            .sessions
            .get(&request.link)
            .filter(|(_, end)| scene.at < *end);
        let sent = Sent {
            request: Arc::clone(request),
            offset: others.fold(own, i64::min),
            user: session.map(|(user, _)| user.clone()),
            is_denied: false,
        };
        self.requests.insert(request.id, sent);
    }

    fn on_login(
        &mut self,
        scene: &Scene<'_>,
        sent: &Sent,
        (user, password): (&str, u8),
        error: i16,
    ) -> Verdict {
        let (request, stored) = (&sent.request, Fact::Password(user.to_owned(), password));
        let is_same = self
            .sessions
            .get(&request.link)
            .is_none_or(|(it, _)| it == user);
        let is_valid = |facts: &Facts| match accounts::uses_scram(user) {
            true => is_same && facts.contains(&stored),
            false => is_same && password == 0,
        };
        if error == 0 && !self.window(sent.offset).any(is_valid) {
            let why = if is_same {
                "the password is wrong"
            } else {
                "it changes the user"
            };
            return fired!("{request:?} succeeded, but {why}");
        }
        if error == 0 {
            let lifetime = scene
                .script
                .security
                .as_ref()
                .map_or(0, |it| it.session_ms * MS);
            self.sessions
                .insert(request.link, (user.to_owned(), scene.at + lifetime));
        } else if error == ErrorCode::SaslAuthenticationFailed.code() {
            if self.window(sent.offset).all(is_valid) {
                return fired!("{request:?} is valid, but was rejected");
            }
            self.sessions.remove(&request.link);
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &Sent,
        action: &Action,
        outcome: Outcome,
    ) -> Verdict {
        let (request, error) = (&sent.request, ErrorCode::from_code(outcome.error));
        let fail = |why: &str| {
            let user = sent.user.as_deref().unwrap_or("an unknown user");
            fired!("{request:?} of {user} got {outcome:?}, but {why}")
        };
        let Some(user) = &sent.user else {
            return fail("its connection has no valid session");
        };
        let (is_possible, is_certain) = self.permission(scene, sent);
        let is_denied = outcome.is_denial();
        if is_denied && is_certain {
            return fail("the ACLs allow it");
        }
        let is_rejected =
            is_denied || outcome.is_withheld || error.is_some_and(|it| INCONCLUSIVE.contains(&it));
        if !is_possible && !is_rejected {
            return fail("the ACLs deny it");
        }
        if is_rejected && outcome.records > 0 {
            return fail("a rejection must have no records");
        }
        // An ACL can change between an auto-creation and the response that describes the topic.
        let is_checked_twice = is_possible && matches!(action, Action::Metadata(_, true));
        let is_remote = model::is_forwarded(action) && scene.script.is_cluster();
        if is_denied && !is_checked_twice && !is_remote {
            self.requests
                .entry(request.id)
                .and_modify(|it| it.is_denied = true);
            for (effect, causes) in &mut self.effects {
                causes.retain(|id| *id != request.id);
                if causes.is_empty() {
                    return fail(&format!("it has caused {effect}"));
                }
            }
        }
        if outcome.error != 0 {
            return Ok(());
        }
        let added = model::added(action, request.id);
        let is_done = |facts: &Facts| {
            added.iter().all(|it| facts.contains(it))
                && facts
                    .iter()
                    .all(|it| added.contains(it) || !model::removes(action, it))
        };
        if !self.window(sent.offset).any(is_done) {
            return fail("its change is not committed");
        }
        match action {
            Action::Produce(_, bytes, _) => {
                self.on_transfer(scene, sent, (user, false), (*bytes).into())
            }
            // As in Kafka, client quotas do not apply to an authorized replica.
            Action::Fetch(_, FetchKind::Replica) => Ok(()),
            Action::Fetch(..) => {
                self.on_transfer(scene, sent, (user, true), outcome.records as u64)
            }
            _ => Ok(()),
        }
    }

    fn on_facts(&mut self, scene: &Scene<'_>, offset: i64, after: Facts) -> Verdict {
        let before = self
            .states
            .last()
            .map(|(_, it)| it.clone())
            .unwrap_or_default();
        for fact in before.symmetric_difference(&after) {
            let is_new = after.contains(fact);
            let explains = |(id, sent): &(&u32, &Sent)| match &sent.request.body {
                Body::Action(action) if is_new => model::added(action, **id).contains(fact),
                Body::Action(action) => model::removes(action, fact),
                Body::Login(..) => false,
            };
            let ids = self.requests.iter().filter(explains).map(|(id, _)| *id);
            let change = if is_new { "creation" } else { "removal" };
            self.on_effect(scene, format!("the {change} of {fact:?}"), ids.collect())?;
        }
        if before != after {
            self.states.push((offset, after));
        }
        Ok(())
    }

    /// Checks that one of the requests that ask for an effect may have it.
    fn on_effect(&mut self, scene: &Scene<'_>, effect: String, mut ids: Vec<u32>) -> Verdict {
        let Some(last) = ids.last().map(|id| &self.requests[id]) else {
            return fired!("{effect} is committed, but was not requested");
        };
        ids.retain(|id| {
            !self.requests[id].is_denied && self.permission(scene, &self.requests[id]).0
        });
        if ids.is_empty() {
            return fired!("{effect} is committed, but {last:?} is not allowed");
        }
        self.effects.push((effect, ids));
        Ok(())
    }

    fn on_transfer(
        &mut self,
        scene: &Scene<'_>,
        sent: &Sent,
        (user, is_fetch): (&str, bool),
        bytes: u64,
    ) -> Verdict {
        let (key, at, offset) = ((sent.request.link, is_fetch), sent.request.at, sent.offset);
        let mut transfers = self.transfers.remove(&key).unwrap_or_default();
        transfers.push(Transfer { at, offset, bytes });
        let quota = |facts| model::quota(facts, user, is_fetch);
        let Some(rate) = self.window(i64::MAX).find_map(quota) else {
            return Ok(());
        };
        transfers.retain(|it| {
            self.window(it.offset)
                .all(|facts| quota(facts) == Some(rate))
        });
        let (mut total, mut largest) = (0, 0);
        for first in transfers.iter().rev() {
            (total, largest) = (total + first.bytes, largest.max(first.bytes));
            let period = scene.at - first.at;
            let allowed = u64::from(rate) * (period + QUOTA_WINDOW_SECONDS * SECOND) / SECOND;
            if total > allowed + 2 * largest {
                let (ms, request) = (period / MS, &sent.request);
                let what = format!("{total} bytes in {ms} ms exceed {rate} bytes per second");
                return fired!("{what}, the quota of {user}, at {request:?}");
            }
        }
        self.transfers.insert(key, transfers);
        Ok(())
    }
}
