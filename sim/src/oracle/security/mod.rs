//! Checks the requests of the users of a secured run against [`model`], and what each node
//! enforces against the committed metadata ([`enforcement`]).
//!
//! A node may decide with any metadata from what it had when the request was sent up to what is
//! committed now. For a forwarded request, this *window* starts at the node that lags most.
//!
//! - Authentication: A login succeeds only with a password of its window, and is not rejected if
//!   it has the only one. The same holds for unexpired tokens, which log in as their owners.
//!   A login never changes a connection's user. A request without a session, or
//!   after its expiry, gets no response and has no effect.
//! - Authorization: A request that its whole window denies is rejected and has no effect. One
//!   that its whole window allows is not denied. A denied request returns no records and has no
//!   effect, except that a broker may forward a request again after it was executed.
//!   A regular expression resolves only to topics that its subscriber may describe.
//! - Changes: An acknowledged change is committed. ACLs, passwords, quotas, tokens and the
//!   users' topics change only as a valid entry of a request asks, so acknowledged changes survive.
//!   The controller may also remove an expired token.
//! - Results: A response about ACLs, credentials, quotas or tokens has exactly the errors and the
//!   items that the model gives for one state of its window.
//! - Quotas: While a quota does not change, a connection transfers in any period at most the
//!   quota for that period and for `quota.window.num` windows, plus two requests.
//!
//! An effect is a change of the metadata, or a request's tag in any committed batch.

mod changes;
mod enforcement;
mod facts;
mod model;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::GroupRecord;

use super::{Oracle, Scene, Verdict, fired, require};
use crate::environment::net::Link;
use crate::history::Seen;
use crate::history::security::{Body, Outcome, Token, UserRequest, tags};
use crate::readers::group_log;
use crate::readers::observer::{ClusterEvent, NodeView, ReplicaState, StoredBatch};
use crate::script::accounts::{self, CLIENT_ID, ITERATIONS, NODE, QUOTA_WINDOW_SECONDS};
use crate::script::security::{Action, FETCH_RATE, FetchKind, PRODUCE_RATE};
use crate::script::{MS, Nanos, SECOND};
use changes::Change;
use enforcement::Enforcement;
pub(super) use facts::facts;
use facts::{Fact, Facts};
use model::Subject;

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
#[derive(Clone, Default)]
pub struct Security {
    states: States,
    /// The sessions of the connections that have logged in.
    sessions: BTreeMap<Link, Session>,
    /// What has been checked of each process, by its id.
    processes: BTreeMap<u32, Enforcement>,
    requests: BTreeMap<u32, Sent>,
    /// Each effect, with the requests that may have caused it.
    effects: Vec<(String, Vec<u32>)>,
    /// The transfers under the current quota, by connection and direction.
    transfers: BTreeMap<(Link, bool), Vec<Transfer>>,
}

/// Each committed state of the facts, with the offset of the metadata record that it starts at.
#[derive(Clone, Default)]
struct States(Vec<(i64, Facts)>);

impl States {
    /// The states from this metadata offset on.
    fn window(&self, offset: i64) -> impl Iterator<Item = &Facts> + Clone {
        static EMPTY: Facts = Facts::new();
        let begun = self.0.partition_point(|(from, _)| *from <= offset);
        let states = self.0.iter().map(|(_, facts)| facts);
        [&EMPTY].into_iter().chain(states).skip(begun)
    }

    /// The state at this metadata offset.
    fn at(&self, offset: i64) -> &Facts {
        self.window(offset).next().expect("a window is never empty")
    }

    fn last_change(&self) -> i64 {
        self.0.last().map_or(-1, |(offset, _)| *offset)
    }
}

#[derive(Clone, Debug)]
struct Session {
    user: String,
    has_token: bool,
    /// Its latest end.
    end: Nanos,
}

#[derive(Clone, Debug)]
struct Sent {
    request: Arc<UserRequest>,
    /// The start of its window.
    offset: i64,
    /// Its session, unless there was none or it had expired.
    session: Option<Session>,
    changes: Vec<Change>,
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
                    Body::TokenLogin(id) => self.on_token_login(scene, &sent, id, outcome.error),
                    Body::Action(action) => self.on_response(scene, &sent, action, outcome),
                }
            }
            Seen::Cluster(ClusterEvent::MetadataCommitted(commit)) => {
                self.on_facts(scene, commit.after.offset.0, facts(&commit.after))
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

    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        let (Some(broker), Some(_)) = (scene.broker, &scene.script.security) else {
            return Ok(());
        };
        let process = self.processes.entry(scene.life);
        let process = process.or_insert_with(|| Enforcement::new(&self.states));
        process.check(scene, broker, &self.states)
    }
}

/// The action of a request that is not a login.
fn action_of(request: &UserRequest) -> Option<&Action> {
    match &request.body {
        Body::Action(action) => Some(action),
        Body::Login(..) | Body::TokenLogin(_) => None,
    }
}

impl Security {
    /// The request's sender in each state of its window. There are none without a session.
    fn subjects<'a>(&'a self, scene: &Scene<'_>, sent: &'a Sent) -> Vec<Subject<'a>> {
        let Some(session) = &sent.session else {
            return Vec::new();
        };
        let address = accounts::address(sent.request.client).parse().ok();
        let allow_everyone = scene.script.security.iter().any(|it| it.allow_everyone);
        let subject = |facts| Subject {
            user: &session.user,
            address,
            has_token: session.has_token,
            facts,
            allow_everyone,
        };
        self.states.window(sent.offset).map(subject).collect()
    }

    /// Whether some state of the request's window allows its sender an action, and whether all do.
    fn permits(&self, scene: &Scene<'_>, sent: &Sent, action: &Action) -> (bool, bool) {
        let subjects = self.subjects(scene, sent);
        let is_possible = subjects.iter().any(|it| it.may_start(action));
        let is_certain = sent.session.is_some() && subjects.iter().all(|it| it.may(action));
        (is_possible, is_certain)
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
        let action = action_of(request);
        let is_forwarded = action.is_some_and(changes::is_forwarded);
        let others = scene.nodes.iter().filter(|_| is_forwarded);
        let session = self.sessions.get(&request.link);
        let sent = Sent {
            request: Arc::clone(request),
            offset: others.filter_map(applied).fold(own, i64::min),
            session: session.filter(|it| scene.at < it.end).cloned(),
            changes: action.map_or(Vec::new(), |it| changes::changes(it, request.id)),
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
        let request = &sent.request;
        let security = scene.script.security.as_ref().expect("the run is secured");
        let stored = Fact::Password {
            user: user.to_owned(),
            mechanism: accounts::scram_mechanism(security),
            number: password,
            iterations: ITERATIONS,
        };
        let is_same = self
            .sessions
            .get(&request.link)
            .is_none_or(|it| it.user == user);
        let is_valid = |facts: &Facts| match accounts::uses_scram(user) {
            true => is_same && facts.contains(&stored),
            false => is_same && password == 0,
        };
        if error == 0 && !self.states.window(sent.offset).any(is_valid) {
            let why = if is_same {
                "the password is wrong"
            } else {
                "it changes the user"
            };
            return fired!("{request:?} succeeded, but {why}");
        }
        if error == 0 {
            self.start_session(scene, request.link, user, false);
        } else if error == ErrorCode::SaslAuthenticationFailed.code() {
            if self.states.window(sent.offset).all(is_valid) {
                return fired!("{request:?} is valid, but was rejected");
            }
            self.sessions.remove(&request.link);
        }
        Ok(())
    }

    fn on_token_login(&mut self, scene: &Scene<'_>, sent: &Sent, id: &str, error: i16) -> Verdict {
        let request = &sent.request;
        let walls = tokens::walls(scene, request.at);
        let states = self.states.window(sent.offset);
        let states: Vec<Option<&Token>> = states.map(|it| tokens::find(it, id)).collect();
        if error == 0 {
            let mut known = states.into_iter().flatten();
            let Some(token) = known.find(|it| *walls.start() <= it.expires) else {
                return fired!("{request:?} succeeded, but the token has expired or is unknown");
            };
            let owner = token.owner.trim_start_matches("User:").to_owned();
            self.start_session(scene, request.link, &owner, true);
            return Ok(());
        }
        let is_valid = states
            .iter()
            .all(|it| it.is_some_and(|it| *walls.end() < it.expires));
        let is_rejected = error == ErrorCode::SaslAuthenticationFailed.code();
        require!(
            !(is_valid && is_rejected),
            "{request:?} is valid, but was rejected"
        )
    }

    fn start_session(&mut self, scene: &Scene<'_>, link: Link, user: &str, has_token: bool) {
        let security = scene.script.security.as_ref().expect("the run is secured");
        let session = Session {
            user: user.to_owned(),
            has_token,
            end: scene.at + security.session_ms * MS,
        };
        self.sessions.insert(link, session);
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &Sent,
        action: &Action,
        outcome: &Outcome,
    ) -> Verdict {
        let (request, error) = (&sent.request, ErrorCode::from_code(outcome.error));
        let Some(Session { user, .. }) = &sent.session else {
            return fired!("{request:?} got {outcome:?}, but its connection has no valid session");
        };
        let fail = |why: &str| fired!("{request:?} of {user} got {outcome:?}, but {why}");
        let (is_possible, is_certain) = self.permits(scene, sent, action);
        let is_denied = outcome.is_denial();
        if is_denied && is_certain {
            return fail("the ACLs allow it");
        }
        let is_rejected =
            is_denied || outcome.is_withheld || error.is_some_and(|it| INCONCLUSIVE.contains(&it));
        if !is_possible && !is_rejected {
            return fail("the ACLs deny it");
        }
        if is_rejected && outcome.has_data() {
            return fail("a rejection must have no data");
        }
        // An ACL can change between an auto-creation and the response that describes the topic.
        let is_checked_twice = is_possible && matches!(action, Action::Metadata(_, true));
        let is_remote = changes::is_forwarded(action) && scene.script.is_cluster();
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
        if !is_rejected && let Err(why) = self.check_results(scene, sent, action, outcome) {
            return fail(&why);
        }
        if outcome.error != 0 {
            return Ok(());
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

    /// Checks that the results are those of one state, and that the successful changes are
    /// committed.
    fn check_results(
        &self,
        scene: &Scene<'_>,
        sent: &Sent,
        action: &Action,
        outcome: &Outcome,
    ) -> Result<(), String> {
        // The controller's disk or queue is full, whatever it has decided.
        if outcome.error == ErrorCode::KafkaStorageError.code() && changes::is_forwarded(action) {
            return Ok(());
        }
        if matches!(
            action,
            Action::CreateToken(_) | Action::ChangeToken(_) | Action::DescribeTokens(_)
        ) {
            return self.check_token_result(scene, sent, action, outcome);
        }
        let mut states = self.states.window(sent.offset);
        let results = |facts| changes::results(action, &sent.changes, facts);
        if let Some(latest) = results(self.states.at(i64::MAX))
            && !states
                .clone()
                .filter_map(results)
                .any(|it| it == outcome.parts)
        {
            return Err(format!(
                "no state has this result, and the latest has {latest:?}"
            ));
        }
        let error = |index: usize| {
            outcome
                .parts
                .get(index)
                .map_or(outcome.error, |it| it.error)
        };
        let is_done = |facts: &Facts| {
            let mut changes = sent.changes.iter().enumerate();
            changes.all(|(index, it)| error(index) != 0 || it.is_done(facts))
        };
        match states.any(is_done) {
            true => Ok(()),
            false => Err("its change is not committed".to_owned()),
        }
    }

    fn check_token_result(
        &self,
        scene: &Scene<'_>,
        sent: &Sent,
        action: &Action,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let is_enabled = scene.script.security.iter().any(|it| it.tokens);
        let walls = tokens::walls(scene, sent.request.at);
        let subjects = self.subjects(scene, sent);
        let mut errors = Vec::new();
        for wall in [*walls.start(), *walls.end()] {
            errors.extend(
                subjects
                    .iter()
                    .map(|it| tokens::error(it, action, is_enabled, wall)),
            );
        }
        errors.dedup();
        if !errors.iter().any(|it| it.code() == outcome.error) {
            return Err(format!("the model has {errors:?}"));
        }
        let agrees = |it| tokens::agrees(it, action, &outcome.parts[0]);
        if outcome.error == 0 && !subjects.iter().any(agrees) {
            return Err("no committed state has such tokens".to_owned());
        }
        Ok(())
    }

    fn on_facts(&mut self, scene: &Scene<'_>, offset: i64, after: Facts) -> Verdict {
        if *self.states.at(i64::MAX) == after {
            return Ok(());
        }
        let before = self.states.at(i64::MAX).clone();
        for fact in before.symmetric_difference(&after) {
            let is_new = after.contains(fact);
            let ids = match fact {
                // The cluster's first records and the operator's upgrades add these.
                Fact::Password { user, .. } if is_new && user == NODE => continue,
                Fact::CidrRanges if is_new => continue,
                Fact::Token(token) => {
                    let new = tokens::find(&after, &token.id);
                    let may_have_expired = token.expires < *tokens::walls(scene, scene.at).end();
                    if !is_new && (new.is_some() || may_have_expired) {
                        continue;
                    }
                    self.token_requests(scene, tokens::find(&before, &token.id), new)
                }
                _ if is_new => self.requests_with(|it| it.added.contains(fact)),
                _ => self.requests_with(|it| it.removes(fact)),
            };
            let change = if is_new { "creation" } else { "removal" };
            self.on_effect(scene, format!("the {change} of {fact:?}"), ids)?;
        }
        self.states.0.push((offset, after));
        Ok(())
    }

    /// The ids of the requests that have such a change.
    fn requests_with(&self, is_match: impl Fn(&Change) -> bool) -> Vec<u32> {
        let found = self
            .requests
            .iter()
            .filter(|(_, it)| it.changes.iter().any(&is_match));
        found.map(|(id, _)| *id).collect()
    }

    /// The ids of the requests that ask for this step of a token.
    fn token_requests(
        &self,
        scene: &Scene<'_>,
        before: Option<&Token>,
        after: Option<&Token>,
    ) -> Vec<u32> {
        let mut ids = Vec::new();
        for (id, sent) in &self.requests {
            if let (Body::Action(action), Some(session)) = (&sent.request.body, &sent.session)
                && matches!(
                    action,
                    Action::CreateToken(_) | Action::ChangeToken(_) | Action::Call(..)
                )
                && !session.has_token
                && tokens::explains(
                    &session.user,
                    action,
                    &tokens::walls(scene, sent.request.at),
                    before,
                    after,
                )
            {
                ids.push(*id);
            }
        }
        ids
    }

    /// Checks that one of the requests that ask for an effect may have it.
    fn on_effect(&mut self, scene: &Scene<'_>, effect: String, mut ids: Vec<u32>) -> Verdict {
        let Some(last) = ids.last().map(|id| &self.requests[id]) else {
            return fired!("{effect} is committed, but was not requested");
        };
        ids.retain(|id| {
            let sent = &self.requests[id];
            !sent.is_denied
                && action_of(&sent.request).is_some_and(|it| self.permits(scene, sent, it).0)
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
        let name = if is_fetch { FETCH_RATE } else { PRODUCE_RATE };
        let quota = |facts| model::quota(facts, user, CLIENT_ID, name);
        let Some(current @ (_, rate)) = quota(self.states.at(i64::MAX)) else {
            return Ok(());
        };
        transfers.retain(|it| {
            self.states
                .window(it.offset)
                .all(|facts| quota(facts) == Some(current))
        });
        let (mut total, mut largest) = (0, 0);
        for first in transfers.iter().rev() {
            (total, largest) = (total + first.bytes, largest.max(first.bytes));
            let period = scene.at - first.at;
            let seconds = (period + QUOTA_WINDOW_SECONDS * SECOND) as f64 / SECOND as f64;
            if total as f64 > rate * seconds + 2.0 * largest as f64 {
                let (ms, request) = (period / MS, &sent.request);
                let what = format!("{total} bytes in {ms} ms exceed {rate} bytes per second");
                return fired!("{what}, the quota of {user}, at {request:?}");
            }
        }
        self.transfers.insert(key, transfers);
        Ok(())
    }
}
