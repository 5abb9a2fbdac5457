//! Keeps standby topics up to date: their set, their group offsets, their status and the schemas.
//!
//! Each of those is a loop of its own beside the pump, so that a cluster that does not respond holds
//! up only what needs it.
//!
//! Invariant: group offsets never lead the data. They are read first, then the source's topics, and
//! then the ends of all partitions. They are committed when the target has reached all those ends.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::pin::pin;
use std::time::{Duration, Instant};

use ottla_client::TopicPartition;
use ottla_machine::{CollectBTree, Time, quoted};
use ottla_protocol::standby::SOURCE;
use ottla_standby::{Reached, Settings, Topic};

use super::compare::{self, Subject};
use super::group_offsets::{self, Groups, Positions};
use super::roles::{self, PROMOTING};
use super::runner::{Runner, first};
use super::status::{self, STATUS_GROUP, Status, read_status};
use super::watch::{Summary, Watch};
use crate::mirror::clusters::Side;
use crate::mirror::failure::{Failure, Result};
use crate::mirror::groups::GroupStatus;
use crate::mirror::options::{Event, Observer};
use crate::mirror::session::Setup;
use crate::mirror::topics::{self, Action, TopicPlan, Topics};
use crate::tiered;
use crate::units::{count, now_ms};

/// How often the groups and topics are read, unless that takes more than half of the time.
const ROUND: Duration = Duration::from_secs(1);
/// How often the progress is shown.
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// How often unchanged things are read or committed again: configs, and offsets that would expire.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The rate at which unchanged statuses are stored again, and the longest time between two.
const STATUSES_PER_SECOND: u32 = 200;
const STATUS_AGE: Duration = Duration::from_secs(15);
/// Group offsets that are older get a warning.
const GROUPS_LATE_MS: i64 = 30_000;

#[derive(Default)]
struct State {
    /// The topics that the pump copies, each with its id on the source.
    topics: BTreeMap<String, (String, Topic)>,
    /// The topics that are left out, because they have been promoted.
    promoted: BTreeSet<String>,
    configs_read: Option<Instant>,
    watch: Watch,
    /// The groups that wait for each mark, and when they were read.
    marked: BTreeMap<u64, (Groups, i64)>,
    /// The last warning about each subject, until its cause ends.
    warned: BTreeMap<String, String>,
}

/// The copy of one process.
pub(super) struct Copier<'a> {
    pub setup: &'a Setup,
    pub runner: Runner,
    observer: RefCell<Observer<'a>>,
    state: RefCell<State>,
    started_ms: i64,
}

impl<'a> Copier<'a> {
    pub(super) fn new(setup: &'a Setup, observer: Observer<'a>) -> Result<Copier<'a>> {
        let settings = Settings {
            skips_lost: setup.options.skip_lost,
            rate: setup.options.throttle,
            ..Settings::default()
        };
        Ok(Copier {
            setup,
            runner: Runner::new(setup.sides(), settings)?,
            observer: RefCell::new(observer),
            state: RefCell::default(),
            started_ms: now_ms(),
        })
    }

    pub(super) fn show(&self, event: Event) {
        (self.observer.borrow_mut())(event);
    }

    /// Shows a warning, unless it is the last one about its subject. `None` ends the subject.
    fn warn_once(&self, subject: &str, text: Option<String>) {
        let warned = &mut self.state.borrow_mut().warned;
        match text {
            None => _ = warned.remove(subject),
            Some(text) if warned.get(subject) == Some(&text) => {}
            Some(text) => {
                warned.insert(subject.to_owned(), text.clone());
                self.show(Event::Warning(text));
            }
        }
    }

    /// Reports a failure that another attempt may not meet, and returns any other.
    fn tolerate<T>(&self, what: &str, result: Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => {
                self.warn_once(what, None);
                Ok(Some(value))
            }
            Err(failure) if failure.is_transient => {
                self.setup.metrics.values().errors += 1;
                self.warn_once(what, Some(format!("{what} is delayed: {failure}")));
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    pub(super) async fn run(&self) -> Result<Infallible> {
        let loops = async {
            first(&mut [
                pin!(self.follow_source()),
                pin!(self.follow_groups()),
                pin!(self.store_statuses()),
                pin!(self.audit_doubts()),
                pin!(self.follow_schemas()),
                pin!(self.keep_reporting()),
            ])
            .await
        };
        self.runner.during(loops).await
    }

    /// The topics that the pump copies.
    pub(super) fn topics(&self) -> Vec<Topic> {
        let topics = &self.state.borrow().topics;
        topics.values().map(|(_, it)| it.clone()).collect()
    }

    pub(super) fn topic_names(&self) -> Vec<String> {
        self.state.borrow().topics.keys().cloned().collect()
    }

    pub(super) fn partitions(&self) -> BTreeSet<TopicPartition> {
        self.runner.read(|pump| {
            let all = pump.partitions();
            all.map(|(topic, index, _)| TopicPartition::new(topic.name.clone(), index))
                .collect_btree()
        })
    }

    /// Leaves a topic out from now on.
    pub(super) fn leave_out(&self, topic: &str) {
        self.unfollow(topic);
        self.state.borrow_mut().promoted.insert(topic.to_owned());
    }

    fn unfollow(&self, topic: &str) {
        let mut state = self.state.borrow_mut();
        state.topics.remove(topic);
        state.watch.remove(topic);
        self.runner.change(|pump| pump.unfollow(topic));
    }

    pub(super) async fn read_groups(&self, side: &Side, require_stable: bool) -> Result<Groups> {
        let selects = |name: &str| name != STATUS_GROUP && self.setup.options.selects_group(name);
        Groups::read(side, selects, require_stable).await
    }

    async fn follow_source(&self) -> Result<Infallible> {
        let source = &self.setup.source;
        // The records wait neither for a coordinator nor for all brokers.
        self.follow_any_broker().await?;
        loop {
            let started = Instant::now();
            let read_ms = now_ms();
            // No failure of a group is a reason to stop copying records.
            let groups = self.read_groups(source, false).await;
            let groups = groups.map_err(|it| Failure::retry(it.message));
            let groups = self.tolerate("reading the groups", groups)?;
            let changed = self.tolerate("the search for topics", self.follow_topics().await)?;
            if changed.is_some() {
                self.setup.metrics.values().contact_ms = now_ms();
            } else {
                self.follow_any_broker().await?;
            }
            // A mark would leave out a promoted topic, although a group may still write to it.
            let is_complete = changed.is_some() && self.state.borrow().promoted.is_empty();
            if let Some(groups) = groups.filter(|_| is_complete)
                && let Some(mark) = self.runner.change(|pump| pump.mark(self.runner.now()))
            {
                let marked = &mut self.state.borrow_mut().marked;
                marked.retain(|it, _| self.runner.read(|pump| pump.has_mark(*it)));
                marked.insert(mark, (groups, read_ms));
            }
            let took = started.elapsed();
            self.runner
                .sleep(ROUND.saturating_sub(took).max(took.min(ROUND)))
                .await;
        }
    }

    /// Gives the pump the source's current topics. Returns whether any were added or have grown.
    pub(super) async fn follow_topics(&self) -> Result<bool> {
        let listed = topics::list_all(&self.setup.source).await?;
        self.follow_listed(listed).await
    }

    /// Follows the topics that one broker knows. A mark could then leave out the newest.
    async fn follow_any_broker(&self) -> Result {
        let source = &self.setup.source;
        let followed = async { self.follow_listed(topics::list(source).await?).await };
        self.tolerate("the copy of new topics", followed.await)
            .map(drop)
    }

    async fn follow_listed(&self, listed: Topics) -> Result<bool> {
        let mut selected = topics::select_among(listed, &self.setup.options)?;
        let known = self.topic_names();
        for name in known.iter().filter(|it| !selected.contains_key(*it)) {
            let text = format!("topic {name} was deleted on the source; its standby is kept");
            self.show(Event::Warning(text));
            self.unfollow(name);
        }
        let (is_due, has_changed) = {
            let state = self.state.borrow();
            selected.retain(|name, _| !state.promoted.contains(name));
            let is_same = |it: &ottla_client::admin::TopicDescription| {
                state.topics.get(&it.name).is_some_and(|(id, topic)| {
                    *id == it.id && it.partitions.len() <= topic.partitions as usize
                })
            };
            let is_due = state
                .configs_read
                .is_none_or(|it| REFRESH_INTERVAL <= it.elapsed());
            let has_changed = !selected.values().all(is_same);
            if !is_due {
                selected.retain(|_, it| !is_same(it));
            }
            (is_due, has_changed)
        };
        if !selected.is_empty() {
            // A topic that was just promoted must not pass for a mistake.
            self.check_roles().await?;
            selected.retain(|name, _| !self.state.borrow().promoted.contains(name));
            self.adopt(&selected).await?;
        }
        if is_due {
            self.state.borrow_mut().configs_read = Some(Instant::now());
        }
        Ok(has_changed)
    }

    /// Creates the standbys of these topics where necessary, and starts to copy them.
    async fn adopt(&self, selected: &Topics) -> Result {
        let [source, target] = self.setup.sides();
        let mut plans = roles::plan(self.setup, selected).await?;
        let names = ["cleanup.policy", "delete.retention.ms", tiered::ENABLE];
        let configs = roles::configs(source, selected.keys(), &names).await?;
        topics::apply(target, &mut plans).await?;
        // Without a status, compacted partitions are compared, so the records need not wait for it.
        let quick = target.admin.with_timeout(5 * ROUND);
        let stored = match plans.iter().all(|it| it.action == Action::Create) {
            true => None,
            false => self.tolerate(
                "reading the status",
                target.check(read_status(&quick).await),
            )?,
        };
        let stored = stored.unwrap_or_default();
        for plan in &plans {
            let Some(configs) = configs.get(&plan.topic) else {
                continue; // it was just deleted on the source
            };
            let has = |name, word| configs.get(name).is_some_and(|it| it.contains(word));
            // A tiered topic is never compacted, whatever the broker's default policy is.
            let is_compacted = has(names[0], "compact") && !has(names[2], "true");
            let tombstone_ms = configs.get(names[1]).and_then(|it| it.parse().ok());
            let described = &selected[&plan.topic];
            let topic = roles::pumped(described, &plan.configs[SOURCE], is_compacted);
            self.announce(plan);
            let tombstone_ms = is_compacted.then(|| tombstone_ms.unwrap_or(0));
            self.follow(plan, topic, tombstone_ms, &stored);
        }
        Ok(())
    }

    fn announce(&self, plan: &TopicPlan) {
        let (name, partitions) = (&plan.topic, count(plan.partitions, "partition"));
        match plan.action {
            Action::Create => self.show(Event::Note(format!(
                "Created standby topic {name} with {partitions}."
            ))),
            Action::AddPartitions => {
                self.show(Event::Note(format!("Topic {name} now has {partitions}.")))
            }
            Action::Keep => {}
        }
        let warnings = (!plan.warnings.is_empty()).then(|| plan.warnings.join("; "));
        self.warn_once(&format!("topic {name}"), warnings);
    }

    fn follow(
        &self,
        plan: &TopicPlan,
        topic: Topic,
        tombstone_ms: Option<i64>,
        stored: &BTreeMap<TopicPartition, Status>,
    ) {
        let is_replaced = |(id, _): &(String, Topic)| *id != plan.topic_ids[0];
        let was_replaced = self
            .state
            .borrow()
            .topics
            .get(&plan.topic)
            .is_some_and(is_replaced);
        if plan.action == Action::Create || was_replaced {
            self.unfollow(&plan.topic);
        }
        let mut state = self.state.borrow_mut();
        state.watch.configure(&plan.topic, tombstone_ms);
        self.runner.change(|pump| pump.follow(topic.clone()));
        for index in 0..topic.partitions {
            let id = TopicPartition::new(topic.name.clone(), index);
            let is_new = plan.target_partitions <= index as usize;
            let status = stored.get(&id).copied().filter(|_| !is_new);
            if status.is_some_and(|it| it.synced_ms.is_some()) {
                self.runner.change(|pump| pump.resume(&topic.name, index));
            }
            state.watch.add(id, status, is_new, now_ms());
        }
        (state.topics).insert(plan.topic.clone(), (plan.topic_ids[0].clone(), topic));
    }

    /// Leaves out the topics that have been promoted. An idle pump would not notice that.
    async fn check_roles(&self) -> Result {
        let topics = self.topics();
        let names = Vec::from_iter(topics.iter().map(|it| it.name.to_string()));
        let sources = roles::sources(&self.setup.target, &names).await?;
        let mut promoted = Vec::new();
        for (name, topic) in names.iter().zip(&topics) {
            if !self.state.borrow().topics.contains_key(name) {
                continue; // another loop has noticed it meanwhile
            }
            match sources.get(name) {
                Some(Some(source)) if **source == *topic.source => {}
                Some(None) => promoted.push(name),
                Some(Some(source)) if source.ends_with(PROMOTING) => promoted.push(name),
                // The next search creates it again, or explains what is wrong with it.
                _ => self.unfollow(name),
            }
        }
        promoted.iter().for_each(|it| self.leave_out(it));
        if !promoted.is_empty() && self.state.borrow().topics.is_empty() {
            return Err(Failure::stop(
                "the mirror's topics have been promoted on the target",
                "To keep a standby of them, run the mirror in the other direction.",
            ));
        }
        for name in promoted {
            let text = format!(
                "topic {name} has been promoted, and is no longer copied. Group offsets wait until \
                 you restart the mirror without it, because a group may still write to it"
            );
            self.show(Event::Warning(text));
        }
        Ok(())
    }

    async fn follow_groups(&self) -> Result<Infallible> {
        let mut committed = BTreeMap::new();
        let mut refreshed = Instant::now();
        loop {
            self.runner.sleep(REPORT_INTERVAL / 4).await;
            let Some(reached) = self.runner.change(|pump| pump.take_reached()) else {
                continue;
            };
            let marked = self.state.borrow_mut().marked.remove(&reached.mark);
            let (groups, read_ms) = marked.expect("a mark has its groups");
            if REFRESH_INTERVAL <= refreshed.elapsed() {
                committed.clear();
                refreshed = Instant::now();
            }
            let result = self.commit_changes(groups, &reached, &mut committed).await;
            if self.tolerate("the commit of group offsets", result)? == Some(true) {
                self.state.borrow_mut().watch.on_groups_committed(read_ms);
                self.setup.metrics.values().groups_ms = Some(read_ms);
            }
        }
    }

    /// Commits the offsets that differ from `committed`. Returns whether all groups have them.
    async fn commit_changes(
        &self,
        groups: Groups,
        reached: &Reached,
        committed: &mut BTreeMap<String, Positions>,
    ) -> Result<bool> {
        for group in &groups.share_groups {
            let text = format!(
                "group {} {}",
                quoted(group),
                GroupStatus::ShareGroup.describe()
            );
            self.warn_once(&format!("group {group}"), Some(text));
        }
        let wanted = within(groups, reached);
        let mut changes = wanted.positions.clone();
        changes.retain(|group, positions| committed.get(group) != Some(positions));
        self.check_roles().await?;
        let is_copied = |(topic, _): &(std::sync::Arc<str>, i32)| {
            self.state.borrow().topics.contains_key(&**topic)
        };
        if !reached.ends.keys().all(is_copied) {
            committed.clear();
            return Ok(false);
        }
        // After a failure, any of the commits may have happened.
        committed.retain(|group, _| {
            wanted.positions.contains_key(group) && !changes.contains_key(group)
        });
        let failures = group_offsets::commit(&self.setup.target, &changes).await;
        for (group, positions) in changes {
            self.warn_once(&format!("group {group}"), failures.get(&group).cloned());
            if !failures.contains_key(&group) {
                committed.insert(group, positions);
            }
        }
        Ok(failures.is_empty())
    }

    async fn store_statuses(&self) -> Result<Infallible> {
        let mut stored: BTreeMap<TopicPartition, (i64, bool)> = BTreeMap::new();
        let essence = |it: &Status| (it.source_end, it.checked_ms.is_some());
        let mut refreshed = Instant::now();
        loop {
            self.runner.sleep(ROUND).await;
            if self
                .tolerate("the check for promotions", self.check_roles().await)?
                .is_none()
            {
                continue;
            }
            if (ROUND * stored.len() as u32 / STATUSES_PER_SECOND).min(STATUS_AGE)
                <= refreshed.elapsed()
            {
                stored.clear();
                refreshed = Instant::now();
            }
            let changed: BTreeMap<_, _> = {
                let state = self.state.borrow();
                let changed = (state.watch.statuses())
                    .filter(|(id, it)| stored.get(*id) != Some(&essence(it)));
                changed.map(|(id, it)| (id.clone(), it)).collect_btree()
            };
            let result = status::write(&self.setup.target, &changed).await;
            if self.tolerate("storing the status", result)?.is_some() {
                stored.extend(changed.into_iter().map(|(id, it)| (id, essence(&it))));
            }
        }
    }

    async fn audit_doubts(&self) -> Result<Infallible> {
        loop {
            let started = Instant::now();
            let audited = self.audit(Duration::MAX).await;
            self.tolerate("the search for missed tombstones", audited)?;
            self.runner.sleep(ROUND.max(started.elapsed())).await;
        }
    }

    /// Whether the target has everything that the source had in some partitions at this time.
    pub(super) fn has_synced(
        &self,
        since: Time,
        includes: impl Fn(&TopicPartition) -> bool,
    ) -> bool {
        self.runner.read(|pump| {
            pump.partitions().all(|(topic, index, it)| {
                Some(since) <= it.synced_at
                    || !includes(&TopicPartition::new(topic.name.clone(), index))
            })
        })
    }

    /// Compares the partitions in doubt, once they have caught up. It waits at most `limit` for that.
    pub(super) async fn audit(&self, limit: Duration) -> Result {
        let doubts = self.state.borrow().watch.doubts();
        if doubts.is_empty() {
            return Ok(());
        }
        let [source, target] = self.setup.sides();
        let checked_ms = now_ms();
        let decided = source.stable_offsets(doubts.keys()).await?;
        let since = self.runner.now();
        let has_synced = || {
            self.has_synced(since, |id| doubts.contains_key(id))
                .then_some(())
        };
        if self.runner.until(limit, has_synced).await.is_none() {
            return Err(Failure::retry("a compacted partition does not catch up"));
        }
        let subjects = doubts.keys().map(|id| (id.clone(), Subject::whole(true)));
        let comparison = compare::run(self.setup, &subjects.collect_btree(), &mut drop).await?;
        let mut differences = comparison.differences;
        for (id, stable) in target.stable_offsets(doubts.keys()).await? {
            if stable < decided[&id] {
                let why = format!("the transaction at offset {stable} has no marker on the target");
                differences.insert(id, why);
            }
        }
        for (id, difference) in differences {
            let why = format!(
                "the source compacted {id} before its tombstones and markers were copied: {difference}"
            );
            if !self.setup.options.skip_lost {
                return Err(Failure::stop(
                    why,
                    roles::recopy_advice(self.setup, &id.topic),
                ));
            }
            self.show(Event::Warning(why));
        }
        self.state.borrow_mut().watch.clear(&doubts, checked_ms);
        Ok(())
    }

    async fn follow_schemas(&self) -> Result<Infallible> {
        loop {
            if let Some(schemas) = &self.setup.schemas {
                let result = schemas.follow(&mut |event| self.show(event)).await;
                self.tolerate("the copy of schemas", result)?;
            }
            self.runner.sleep(ROUND).await;
        }
    }

    async fn keep_reporting(&self) -> Result<Infallible> {
        loop {
            self.runner.sleep(REPORT_INTERVAL).await;
            self.report()?;
            let groups_ms = *self
                .setup
                .metrics
                .values()
                .groups_ms
                .get_or_insert(self.started_ms);
            let why = self.runner.read(|pump| pump.why_marks_wait());
            let is_late = GROUPS_LATE_MS <= now_ms() - groups_ms;
            let is_reported = self.state.borrow().warned.contains_key("late groups");
            if !is_late || !is_reported {
                let text = why
                    .filter(|_| is_late)
                    .map(|why| format!("group offsets are delayed: {why}"));
                self.warn_once("late groups", text);
            }
        }
    }

    /// Shows the progress and the warnings, and updates the metrics. Fails if the copy must stop.
    pub(super) fn report(&self) -> Result<Summary> {
        let mut warnings = self.runner.change(|pump| pump.take_warnings());
        let summary =
            (self.state.borrow_mut().watch).update(self.setup, &self.runner, &mut warnings);
        warnings
            .into_iter()
            .for_each(|it| self.show(Event::Warning(it)));
        let summary = summary?;
        let (totals, is_known) = self.runner.read(|pump| {
            (
                pump.totals(),
                pump.partitions().all(|(.., it)| it.lag().is_some()),
            )
        });
        let has_started = self.state.borrow().configs_read.is_some();
        let mut values = self.setup.metrics.values();
        values.records = totals.records;
        values.bytes = totals.bytes;
        values.stopped_partitions = summary.stopped_partitions;
        values.synced_ms = summary
            .synced_ms
            .filter(|_| has_started)
            .or(Some(self.started_ms));
        values.is_copying |=
            has_started && (is_known || 0 < totals.bytes || 0 < summary.stopped_partitions);
        if values.is_copying {
            values.lag = Some(summary.lag);
            drop(values);
            let (records, bytes, lag) = (totals.records, totals.bytes, summary.lag);
            self.show(Event::Copying {
                records,
                bytes,
                lag,
            });
        }
        Ok(summary)
    }
}

/// The groups' offsets in the partitions of a mark. One beyond the end was set by hand, and would
/// skip the records that the target gets after a promotion.
pub(super) fn within(mut groups: Groups, reached: &Reached) -> Groups {
    let end = |id: &TopicPartition| reached.ends.get(&(id.topic.clone(), id.partition));
    groups.retain(|id| end(id).is_some());
    for (id, (offset, _)) in groups.positions.values_mut().flatten() {
        *offset = end(id).map_or(*offset, |end| *end.min(offset));
    }
    groups
}
