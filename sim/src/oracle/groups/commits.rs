//! Checks OffsetFetch responses against the history of OffsetCommit requests. A commit that
//! OffsetFetch has returned once counts as acknowledged. If several have the same offset and
//! metadata, one of them must satisfy the rules.
//!
//! - A returned offset was committed with that value, and the commit was not rejected.
//!   The offset 0 that a coordinator gives to a new partition counts as no offset.
//! - Its record is not above the high watermark.
//! - It does not certainly precede a commit that was acknowledged before the fetch was sent.
//! - It does not precede an acknowledged deletion.
//! - An acknowledged commit is missing only if it may have expired, or a deletion of the offset,
//!   group or topic was requested. It does not expire while a member subscribes to the topic, which
//!   that member's next heartbeat proves.
//! - The same rules apply to the log after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::messages::GroupRecord;

use crate::history::groups::{Commit, GroupRequest, GroupResponse, Who};
use crate::history::{Named, Reply, Request, Seen, SentRequest};
use crate::oracle::groups::forgotten::Forgotten;
use crate::oracle::{Oracle, Rehearsal, Scene, Verdict, Violation, excuses, fired};
use crate::readers::group_log;
use crate::readers::observer::{Guarantee, LogCursor};
use crate::script::Nanos;

/// A group, a topic and a partition.
type Key = (Arc<str>, Arc<str>, i32);

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const UNKNOWN_TOPIC_ID: i16 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// It may have been stored, or may be later.
    Open,
    /// A response at this time showed that it was stored.
    Known(Nanos),
    /// It was rejected.
    Rejected,
}

/// One commit.
#[derive(Clone, Debug)]
struct SentCommit {
    number: u64,
    link: u64,
    sent: Nanos,
    member: Arc<str>,
    generation: i32,
    commit: Commit,
    outcome: Outcome,
}

impl SentCommit {
    /// Whether it may have expired at `now`. Any commit that replaced it is newer than its request.
    fn may_have_expired(&self, scene: &Scene<'_>, now: Nanos) -> bool {
        let to = match self.outcome {
            Outcome::Known(at) => at,
            Outcome::Open | Outcome::Rejected => scene.at,
        };
        excuses::may_have_expired(scene, self.sent, to, now)
    }
}

/// When a deletion was requested, and when it was acknowledged.
#[derive(Clone, Copy, Debug)]
struct Deleted {
    sent: Nanos,
    done: Option<Nanos>,
}

#[derive(Clone, Debug, Default)]
pub struct Commits {
    /// The commits of each partition, by request number.
    made: BTreeMap<Key, BTreeMap<u64, SentCommit>>,
    /// The OffsetDelete requests. `ended` has the DeleteGroups requests.
    deleted: BTreeMap<Key, BTreeMap<u64, Deleted>>,
    ended: BTreeMap<Arc<str>, BTreeMap<u64, Deleted>>,
    /// The topics that each member has subscribed to in all of its joins.
    wants: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// Missing offsets that may have expired, by member: when that was seen, and the violation to
    /// report if the member turns out to be still in the group.
    missing: BTreeMap<Arc<str>, (Nanos, String)>,
    forgotten: Forgotten,
    /// When a process last started.
    started: Nanos,
}

const NAME: &str = "commits";

impl Oracle for Commits {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        self.forgotten.see(scene, seen);
        match seen {
            Seen::SentRequest(sent) if let Request::Group(body) = &sent.body => {
                self.on_request(sent, body)
            }
            Seen::Responded(sent, Reply::Group(reply)) if let Request::Group(body) = &sent.body => {
                return self.on_response(scene, sent, body, reply);
            }
            Seen::Died { how, .. } if excuses::loses(scene, how) => self.forget(|_| true),
            Seen::Started { .. } => {
                let since = self.started;
                self.forget(|group| excuses::group_corrupted_since(scene, group, since));
                self.started = scene.at;
            }
            _ => {}
        }
        Ok(())
    }

    fn rehearsed(&mut self, scene: &Scene<'_>, rehearsal: &Rehearsal<'_>) -> Verdict {
        if self.made.is_empty() {
            return Ok(());
        }
        // The disk belongs to the restarted node, which has finished recovery.
        let groups = group_log::groups(scene.media).map_err(|what| Violation::new(NAME, what))?;
        // Include every acknowledgement so far.
        let sent = scene.at + 1;
        let now = scene.at + rehearsal.lasted;
        for key in self.made.keys() {
            let (group, topic, index) = key;
            if excuses::group_corrupted_since(scene, group, 0)
                || !excuses::has_replica_of(scene, group)
            {
                continue;
            }
            let of = (Arc::clone(topic), *index);
            let shown = groups.get(group).and_then(|group| group.commits.get(&of));

            let shown = shown.map(|it| Commit {
                offset: it.offset,
                metadata: Arc::from(&*it.metadata),
            });
            let shown = shown.filter(|it| !self.is_initial(scene, key, sent, it));
            if let Some(Err(what)) = shown
                .as_ref()
                .map(|it| self.check_offset(scene, key, sent, it))
            {
                return fired!("after a restart {what}");
            }
            let missing = shown.is_none().then(|| self.missing(scene, key, sent));
            if let Some(made) = missing.flatten()
                && !made.may_have_expired(scene, now)
            {
                let what = format!("{} was acknowledged but is missing", made.number);
                return fired!("after a restart commit #{what}");
            }
        }
        Ok(())
    }
}

fn key(group: &Arc<str>, named: &Named) -> Key {
    (Arc::clone(group), Arc::clone(&named.topic), named.index)
}

/// Whether a replica has the record of this commit beyond the committed end of its log.
fn is_pending(scene: &Scene<'_>, (group, topic, index): &Key, commit: &Commit) -> bool {
    if scene.observer.guarantee != Guarantee::Full {
        return false;
    }
    let is_it = |(key, value): &(Vec<u8>, Option<Vec<u8>>)| {
        let record = GroupRecord::decode(key, value.as_deref());
        matches!(record, Ok(GroupRecord::OffsetCommit(of, Some(it)))
            if (&*of.group, &*of.topic, of.partition) == (&**group, &**topic, *index)
                && (it.offset, &*it.metadata) == (commit.offset, &*commit.metadata))
    };
    let partitions = scene.observer.partitions.values();
    let mut partitions = partitions.filter(|it| *it.topic == *group_log::TOPIC && !it.unclean);
    partitions.any(|truth| {
        scene.nodes.iter().any(|node| {
            let mut cursor = LogCursor::at(truth.highest_watermark.max(truth.log.end()));
            let tail = cursor.read(node.media, &truth.log.dir, i64::MAX);
            let mut intact = tail.iter().filter(|it| it.is_intact(node.media));
            intact.any(|batch| batch.records(node.media).iter().any(is_it))
        })
    })
}

impl Commits {
    /// Records that the acknowledged commits and deletions of these groups may be lost.
    fn forget(&mut self, which: impl Fn(&str) -> bool) {
        let made = self.made.iter_mut().filter(|((group, ..), _)| which(group));
        for made in made.flat_map(|(_, made)| made.values_mut()) {
            if let Outcome::Known(_) = made.outcome {
                made.outcome = Outcome::Open;
            }
        }
        let of_groups = self.ended.iter_mut().filter(|(group, _)| which(group));
        let of_groups = of_groups.flat_map(|(_, deleted)| deleted.values_mut());
        let deleted = self.deleted.iter_mut();
        let deleted = deleted.filter(|((group, ..), _)| which(group));
        let deleted = deleted.flat_map(|(_, deleted)| deleted.values_mut());
        for deleted in deleted.chain(of_groups) {
            deleted.done = None;
        }
    }

    fn on_request(&mut self, sent: &SentRequest, body: &GroupRequest) {
        let deletion = Deleted {
            sent: sent.at,
            done: None,
        };
        match body {
            GroupRequest::Commit { who, parts } => {
                for (named, commit) in parts {
                    let of = self.made.entry(key(&who.group, named)).or_default();
                    let made = SentCommit {
                        number: sent.number,
                        link: sent.link,
                        sent: sent.at,
                        member: Arc::clone(&who.member),
                        generation: who.generation,
                        commit: commit.clone(),
                        outcome: Outcome::Open,
                    };
                    of.insert(sent.number, made);
                }
            }
            GroupRequest::DeleteOffsets { group, parts } => {
                for named in parts {
                    let of = self.deleted.entry(key(group, named)).or_default();
                    of.insert(sent.number, deletion);
                }
            }
            GroupRequest::Delete { group } => {
                let of = self.ended.entry(Arc::clone(group)).or_default();
                of.insert(sent.number, deletion);
            }
            GroupRequest::Join { who, topics, .. } if !who.member.is_empty() => {
                let topics: BTreeSet<Arc<str>> = topics.iter().cloned().collect();
                let wants = self.wants.entry(Arc::clone(&who.member));
                let wants = wants.or_insert_with(|| topics.clone());
                wants.retain(|topic| topics.contains(topic));
            }
            _ => {}
        }
    }

    fn on_response(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        body: &GroupRequest,
        reply: &GroupResponse,
    ) -> Verdict {
        match (body, reply) {
            (
                GroupRequest::Commit { who, .. },
                GroupResponse::Commit {
                    parts: notifications,
                },
            ) => {
                for (named, error) in notifications {
                    self.decided(scene, &key(&who.group, named), sent.number, *error);
                }
                let succeeded = notifications.iter().any(|(_, error)| *error == 0);
                self.check_member(sent, who, succeeded)
            }
            (GroupRequest::Heartbeat { who }, GroupResponse::Heartbeat { error }) => {
                self.check_member(sent, who, *error == 0)
            }
            (
                GroupRequest::DeleteOffsets { group, .. },
                GroupResponse::DeleteOffsets { error: 0, parts },
            ) => {
                for (named, _) in parts.iter().filter(|(_, error)| *error == 0) {
                    let of = self.deleted.entry(key(group, named)).or_default();
                    if let Some(deleted) = of.get_mut(&sent.number) {
                        deleted.done = Some(scene.at);
                    }
                }
                Ok(())
            }
            (GroupRequest::Delete { group }, GroupResponse::Delete { error: 0 }) => {
                let of = self.ended.entry(Arc::clone(group)).or_default();
                if let Some(deleted) = of.get_mut(&sent.number) {
                    deleted.done = Some(scene.at);
                }
                Ok(())
            }
            (
                GroupRequest::Fetch {
                    group, parts, who, ..
                },
                GroupResponse::Fetch {
                    error: 0,
                    parts: notifications,
                },
            ) => self.shown(
                scene,
                sent,
                group,
                parts.as_deref(),
                who.as_ref(),
                notifications,
            ),
            _ => Ok(()),
        }
    }

    fn decided(&mut self, scene: &Scene<'_>, key: &Key, number: u64, error: i16) {
        let of = self.made.get_mut(key);
        let Some(made) = of.and_then(|of| of.get_mut(&number)) else {
            return;
        };
        let topic = matches!(error, UNKNOWN_TOPIC_OR_PARTITION | UNKNOWN_TOPIC_ID);
        let known = ottla_protocol::ErrorCode::from_code(error);
        let perhaps = known.is_none_or(ottla_protocol::ErrorCode::is_retriable);
        // A crash since the request may have lost the commit.
        let late = excuses::lossy_since(scene, made.sent);
        made.outcome = match error {
            0 if late => Outcome::Open,
            0 => Outcome::Known(scene.at),
            _ if perhaps && !topic => made.outcome,
            _ => Outcome::Rejected,
        };
    }

    /// Reports a missing offset if a later request shows that its member is still in the group.
    fn check_member(&mut self, sent: &SentRequest, who: &Who, succeeded: bool) -> Verdict {
        let misses = self.missing.get(&who.member);
        if misses.is_none_or(|(since, _)| sent.at < *since) {
            return Ok(());
        }
        match self.missing.remove(&who.member).filter(|_| succeeded) {
            Some((_, what)) => fired(NAME, what),
            None => Ok(()),
        }
    }

    fn shown(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        group: &Arc<str>,
        wanted: Option<&[Named]>,
        who: Option<&Who>,
        notifications: &[(Named, Commit, i16)],
    ) -> Verdict {
        // The `transactions` oracle checks these groups.
        if scene.ledger.is_transacted(group) {
            return Ok(());
        }
        let mut absent: BTreeSet<Key> = BTreeSet::new();
        if wanted.is_none() {
            let all = self.made.keys().filter(|(of, ..)| of == group);
            absent.extend(all.cloned());
        }
        for (named, commit, error) in notifications {
            let key = key(group, named);
            if *error != 0 {
                absent.remove(&key);
                continue;
            }
            if commit.offset < 0 || self.is_initial(scene, &key, sent.at, commit) {
                absent.insert(key);
                continue;
            }
            absent.remove(&key);
            if let Err(what) = self.check_offset(scene, &key, sent.at, commit) {
                return fired!("#{}: {what}", sent.number);
            }
            let lossy = excuses::lossy_since(scene, sent.at);
            let made = self
                .made
                .get_mut(&key)
                .into_iter()
                .flat_map(BTreeMap::values_mut);
            let mut equal = made.filter(|made| made.commit == *commit);
            let is_certain =
                !excuses::is_initial_offset(scene, &named.topic, commit.offset, &commit.metadata);
            let made = equal
                .next()
                .filter(|_| is_certain && equal.next().is_none());
            if let Some(made) = made.filter(|made| made.outcome == Outcome::Open && !lossy) {
                if !excuses::group_corrupted_since(scene, group, 0)
                    && is_pending(scene, &key, commit)
                {
                    return fired!(
                        "#{}: commit #{} is above the high watermark",
                        sent.number,
                        made.number
                    );
                }
                made.outcome = Outcome::Known(scene.at);
            }
        }
        for key in absent {
            self.absent(scene, sent, who, &key)?;
        }
        Ok(())
    }

    /// Whether the coordinator may have written an offset, and no client's commit explains it.
    fn is_initial(&self, scene: &Scene<'_>, key: &Key, sent: Nanos, shown: &Commit) -> bool {
        excuses::is_initial_offset(scene, &key.1, shown.offset, &shown.metadata)
            && self.check_offset(scene, key, sent, shown).is_err()
    }

    /// Checks an offset that was returned for a request sent at `sent`.
    fn check_offset(
        &self,
        scene: &Scene<'_>,
        key: &Key,
        sent: Nanos,
        shown: &Commit,
    ) -> Result<(), String> {
        let mut result = Err(format!("{shown:?}, which was never committed"));
        let all = self.made.get(key).into_iter().flat_map(BTreeMap::values);
        for made in all.filter(|made| made.commit == *shown) {
            result = result.or_else(|_| self.check_commit(scene, key, sent, made));
        }
        let (group, topic, index) = key;
        result.map_err(|what| format!("for {topic}-{index}, {group} has {what}"))
    }

    /// Checks that this commit may be the current one.
    fn check_commit(
        &self,
        scene: &Scene<'_>,
        key @ (group, ..): &Key,
        sent: Nanos,
        made: &SentCommit,
    ) -> Result<(), String> {
        let of = self.made.get(key);
        let notifications = format!("offset {} of commit #{}", made.commit.offset, made.number);
        if made.outcome == Outcome::Rejected {
            return Err(format!("{notifications}, which was rejected"));
        }
        let then = match made.outcome {
            Outcome::Known(at) => at,
            Outcome::Open | Outcome::Rejected => made.sent,
        };
        let reset = self.ended.contains_key(group) || self.forgotten.since(scene, group, then);
        let newer = of.into_iter().flat_map(BTreeMap::values).find(|other| {
            let known = matches!(other.outcome, Outcome::Known(since) if since < sent);
            known && certainly_before(made, other, reset)
        });
        if let Some(newer) = newer {
            let what = format!("{notifications}, but #{} came after it", newer.number);
            return Err(what);
        }
        let Outcome::Known(known) = made.outcome else {
            return Ok(());
        };
        let deletions = self.deleted.get(key).into_iter().flatten();
        let of_group = self.ended.get(group).into_iter().flatten();
        let deleted = deletions.chain(of_group).find(|(_, deleted)| {
            known < deleted.sent && deleted.done.is_some_and(|done| done < sent)
        });
        match deleted {
            Some((number, _)) => Err(format!("{notifications}, which #{number} has deleted")),
            None => Ok(()),
        }
    }

    /// The newest commit that must exist at `sent`, unless a deletion was requested.
    fn missing(&self, scene: &Scene<'_>, key: &Key, sent: Nanos) -> Option<&SentCommit> {
        let (group, topic, _) = key;
        let may_be_deleted = self.deleted.contains_key(key)
            || self.ended.contains_key(group)
            || scene.ledger.ambiguous.contains(topic);
        if may_be_deleted {
            return None;
        }
        let made = self.made.get(key)?.values();
        let known = made.filter(|made| matches!(made.outcome, Outcome::Known(at) if at < sent));
        known.max_by_key(|made| made.sent)
    }

    /// Checks a partition for which no offset was returned.
    fn absent(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        who: Option<&Who>,
        key: &Key,
    ) -> Verdict {
        let Some(made) = self.missing(scene, key, sent.at) else {
            return Ok(());
        };
        let (group, topic, index) = key;
        let what = format!(
            "#{}: {group} has nothing for {topic}-{index}, but commit #{} was acknowledged",
            sent.number, made.number
        );
        if !(excuses::may_have_checked_expiry(scene) && made.may_have_expired(scene, scene.at)) {
            return fired(NAME, what);
        }
        // The member was in the group when it committed.
        let of_member = who.filter(|who| {
            made.member == who.member
                && made.generation >= 0
                && self
                    .wants
                    .get(&who.member)
                    .is_some_and(|wants| wants.contains(topic))
        });
        if let Some(who) = of_member {
            let misses = (scene.at, what);
            self.missing.insert(Arc::clone(&who.member), misses);
        }
        Ok(())
    }
}

/// Whether `one` certainly precedes `other`. If `reset`, generations may have restarted in between.
fn certainly_before(one: &SentCommit, other: &SentCommit, reset: bool) -> bool {
    if one.number == other.number {
        return false;
    }
    let responded = matches!(one.outcome, Outcome::Known(at) if at < other.sent);
    let in_a_row = one.link == other.link && one.number < other.number;
    let older = !reset && one.generation >= 0 && one.generation < other.generation;
    responded || in_a_row || older
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Death;
    use crate::oracle::rig::{Rig, create, fires, node, passes, script};
    use crate::oracle::rig_groups::{
        commit, committed, heard, heartbeat, join, look, part, shows, who,
    };
    use crate::script::MS;

    fn none() -> Reply {
        shows(-1, "")
    }

    impl Rig<Commits> {
        fn fetch_offset(&mut self, offset: i64, metadata: &str) -> Verdict {
            self.exchange(look(None), &shows(offset, metadata))
        }
    }

    /// Two acknowledged commits of one member.
    fn two() -> Rig<Commits> {
        let mut rig = Rig::new();
        let a = who("a", 3);
        passes(rig.exchange(commit(&a, 5, "one"), &committed(0)));
        passes(rig.exchange(commit(&a, 9, "two"), &committed(0)));
        rig
    }

    #[test]
    fn latest_acknowledged_commit_is_returned() {
        passes(two().fetch_offset(9, "two"));
        fires(two().fetch_offset(5, "one"), "came after it");
        fires(two().exchange(look(None), &none()), "has nothing for t1-0");
        fires(two().fetch_offset(5, "two"), "which was never committed");
        fires(two().fetch_offset(9, "three"), "never committed");
    }

    #[test]
    fn commit_survives_a_power_loss() {
        let after = |flush: bool| {
            let mut rig = two();
            rig.fault_log.flush_on_ack = flush;
            rig.restart(Death::PowerCut);
            rig.fetch_offset(5, "one")
        };
        passes(after(false));
        fires(after(true), "came after it");
    }

    #[test]
    fn rejected_commit_is_never_returned_and_returned_commit_stays() {
        let mut rig = two();
        let body = commit(&who("a", 3), 11, "three");
        passes(rig.exchange(body, &committed(22)));
        fires(rig.fetch_offset(11, "three"), "was rejected");
        let mut rig = two();
        rig.send(commit(&who("b", 4), 11, "three"));
        passes(rig.fetch_offset(9, "two"));
        passes(rig.fetch_offset(11, "three"));
        fires(rig.fetch_offset(9, "two"), "came after it");
    }

    #[test]
    fn zombie_commit_does_not_replace_a_newer_generations() {
        let late = |generation: i32| {
            let mut rig = Rig::<Commits>::new();
            let lost = rig.send(commit(&who("a", 3), 5, "old"));
            passes(rig.see(&Seen::Lost(&lost)));
            let sent = rig.send(commit(&who("b", generation), 9, "new"));
            let sent = SentRequest { link: 2, ..sent };
            passes(rig.respond(&sent, &committed(0)));
            let of = rig.oracle.made.values_mut().flat_map(BTreeMap::values_mut);
            let lost = of.into_iter().find(|made| made.commit.offset == 5);
            lost.expect("the commit is recorded").link = 7;
            rig.fetch_offset(5, "old")
        };
        passes(late(3));
        fires(late(4), "came after it");
    }

    #[test]
    fn deleted_offset_does_not_reappear() {
        let mut rig = two();
        let group: Arc<str> = Arc::from("g1");
        let parts = vec![part()];
        let body = Request::Group(GroupRequest::DeleteOffsets { group, parts });
        let parts = vec![(part(), 0)];
        let done = Reply::Group(GroupResponse::DeleteOffsets { error: 0, parts });
        passes(rig.exchange(body, &done));
        passes(rig.exchange(look(None), &none()));
        rig.restart(Death::Kill);
        fires(rig.fetch_offset(9, "two"), "has deleted");
    }

    #[test]
    fn offset_does_not_expire_while_a_member_subscribes() {
        let mut rig = Rig::<Commits>::new();
        rig.set("offsets.retention.minutes", "1");
        rig.set("offsets.retention.check.interval.ms", "1");
        let a = who("a", 3);
        rig.send(join(&a));
        passes(rig.exchange(commit(&a, 5, "one"), &committed(0)));
        rig.at += 100_000 * MS;
        passes(rig.exchange(look(None), &none()));
        passes(rig.exchange(look(Some(&a)), &none()));
        let mut other = rig;
        passes(other.exchange(heartbeat(&a), &heard(25)));
        passes(other.exchange(look(Some(&a)), &none()));
        fires(other.exchange(heartbeat(&a), &heard(0)), "has nothing for");
    }

    #[test]
    fn commits_are_checked_after_a_restart() {
        let (broker, left) = node(script(vec![create(1)]));
        let shown = |commits: &[Option<(i64, &str)>]| {
            let mut rig = two();
            group_log::made::commits(&mut rig.media, commits);
            rig.rehearsed(&broker, &left)
        };
        passes(shown(&[Some((5, "one")), Some((9, "two"))]));
        fires(shown(&[Some((5, "one"))]), "after a restart");
        fires(shown(&[Some((9, "two")), None]), "is missing");
    }
}
