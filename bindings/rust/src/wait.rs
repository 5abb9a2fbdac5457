//! Waits for what clients do: records in a topic, a group's assignment, a group's progress.
//!
//! A wait advances in short steps and keeps its own clock. Language bindings can therefore handle
//! signals and cancellation between steps, and fake timers in the host language cannot stall it.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;

use crate::broker::Broker;
use crate::error::{Error, ErrorKind};
use crate::group::{Group, Protocol};
use crate::message::{Record, RecordState};
use crate::records;
use crate::topics::{self, Partition};
use crate::transport::Transport;
use crate::{groups, modern_groups};

/// The interval between two checks.
const INTERVAL: Duration = Duration::from_millis(5);

/// How long a wait for an assignment waits for the members to fetch. A member that is paused, is
/// busy with a backlog or does not poll never shows a waiting fetch.
const FETCH_GRACE: Duration = Duration::from_secs(2);

/// A condition to wait for, with a timeout that starts when the wait is created.
///
/// ```
/// use std::time::Duration;
/// use ottla::{RecordState, Wait};
/// # let broker = ottla::Broker::new()?;
/// broker.produce("invoices", "an invoice")?;
/// let timeout = Duration::from_secs(30);
/// broker.wait(Wait::records("invoices", 1, Some(RecordState::Committed), timeout))?;
/// # Ok::<(), ottla::Error>(())
/// ```
#[derive(Debug)]
pub struct Wait {
    condition: Condition,
    started: Instant,
    timeout: Duration,
}

#[derive(Debug)]
enum Condition {
    Records(RecordCount),
    Assignment(Assignment),
    CaughtUp { group: String },
}

/// The result of one check.
enum Progress {
    Done,
    /// The condition holds, but waiting a little longer is safer.
    Settling,
    /// The condition does not hold. The text describes the current state for the timeout error.
    Pending(String),
}

impl Wait {
    /// Waits until a topic exists and has at least `count` records in `state`. `None` counts
    /// records in any state. A record written outside a transaction is committed.
    pub fn records(
        topic: &str,
        count: usize,
        state: Option<RecordState>,
        timeout: Duration,
    ) -> Wait {
        let condition = RecordCount {
            topic: topic.to_owned(),
            count,
            state,
            last_scan: None,
        };
        Wait::new(Condition::Records(condition), timeout)
    }

    /// See [`Broker::wait_for_assignment`].
    pub fn assignment(group: &str, members: usize, timeout: Duration) -> Wait {
        let condition = Assignment {
            group: group.to_owned(),
            members,
            complete_since: None,
        };
        Wait::new(Condition::Assignment(condition), timeout)
    }

    /// See [`Broker::wait_until_caught_up`].
    pub fn caught_up(group: &str, timeout: Duration) -> Wait {
        let group = group.to_owned();
        Wait::new(Condition::CaughtUp { group }, timeout)
    }

    fn new(condition: Condition, timeout: Duration) -> Wait {
        Wait {
            condition,
            started: Instant::now(),
            timeout,
        }
    }

    /// Checks the condition once, and sleeps briefly if it does not hold.
    pub(crate) fn step(&mut self, transport: &dyn Transport) -> Result<bool, Error> {
        let is_last = self.started.elapsed() >= self.timeout;
        let progress = match &mut self.condition {
            Condition::Records(records) => records.check(transport)?,
            Condition::Assignment(assignment) => assignment.check(transport)?,
            Condition::CaughtUp { group } => check_caught_up(transport, group)?,
        };
        match progress {
            Progress::Done => Ok(true),
            Progress::Settling if is_last => Ok(true),
            Progress::Pending(state) if is_last => {
                let seconds = self.timeout.as_secs_f32();
                let message = format!("{state} after {seconds} seconds");
                Err(Error::new(ErrorKind::TimedOut, message))
            }
            Progress::Settling | Progress::Pending(_) => {
                thread::sleep(INTERVAL);
                Ok(false)
            }
        }
    }

    pub(crate) fn finish(mut self, transport: &dyn Transport) -> Result<(), Error> {
        while !self.step(transport)? {}
        Ok(())
    }
}

impl Broker {
    /// Blocks until the condition holds. Fails with [`ErrorKind::TimedOut`] after its timeout.
    pub fn wait(&self, wait: Wait) -> Result<(), Error> {
        wait.finish(self)
    }

    /// Advances a wait by a few milliseconds and returns whether its condition holds. Use this
    /// instead of [`Broker::wait`] to stay responsive, for example to cancellation.
    pub fn poll(&self, wait: &mut Wait) -> Result<bool, Error> {
        wait.step(self)
    }

    /// Waits until a topic exists and has at least `count` committed records, then returns all of
    /// its records, including aborted and ongoing ones.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # let broker = ottla::Broker::new()?;
    /// # broker.produce("invoices", "an invoice")?;
    /// let invoices = broker.wait_for_records("invoices", 1, Duration::from_secs(30))?;
    /// # assert_eq!(invoices.len(), 1);
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn wait_for_records(
        &self,
        topic: &str,
        count: usize,
        within: Duration,
    ) -> Result<Vec<Record>, Error> {
        let committed = Some(RecordState::Committed);
        self.wait(Wait::records(topic, count, committed, within))?;
        match self.count(topic)? {
            Some(_) => self.records(topic),
            None => Ok(Vec::new()),
        }
    }

    /// Like [`Broker::wait_for_records`], but returns only the committed records.
    pub fn wait_for_committed_records(
        &self,
        topic: &str,
        count: usize,
        within: Duration,
    ) -> Result<Vec<Record>, Error> {
        let mut records = self.wait_for_records(topic, count, within)?;
        records.retain(|record| record.state == RecordState::Committed);
        Ok(records)
    }

    /// Waits until a group is stable with at least `members` members, and every partition of its
    /// topics is assigned.
    ///
    /// It then waits up to 2 more seconds for the members to fetch. A consumer that starts at the
    /// latest offset has chosen its position by then, so it receives what is produced next.
    pub fn wait_for_assignment(
        &self,
        group: &str,
        members: usize,
        within: Duration,
    ) -> Result<(), Error> {
        self.wait(Wait::assignment(group, members, within))
    }

    /// Waits until a group has committed offsets past every record of the topics it consumes.
    /// Transaction markers and aborted records do not count. A share group must have finished every
    /// record.
    pub fn wait_until_caught_up(&self, group: &str, within: Duration) -> Result<(), Error> {
        self.wait(Wait::caught_up(group, within))
    }
}

#[derive(Debug)]
struct RecordCount {
    topic: String,
    count: usize,
    state: Option<RecordState>,
    /// The offsets at the last scan, and how many of the records matched and did not match.
    last_scan: Option<(Vec<Partition>, usize, usize)>,
}

impl RecordCount {
    fn check(&mut self, transport: &dyn Transport) -> Result<Progress, Error> {
        let (matching, others) = match self.scan(transport) {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => (0, 0),
            counts => counts?,
        };
        if matching >= self.count {
            return Ok(Progress::Done);
        }
        let (topic, count) = (&self.topic, self.count);
        Ok(Progress::Pending(match self.state {
            Some(state) if others > 0 => format!(
                "{topic} has {matching} of {count} {} records (and {others} in other states)",
                state.name()
            ),
            _ => format!("{topic} has {matching} of {count} records"),
        }))
    }

    fn scan(&mut self, transport: &dyn Transport) -> Result<(usize, usize), Error> {
        let partitions = topics::one(transport, &self.topic)?.partitions;
        // A transaction's marker takes an offset, so no state changes while the offsets stand still.
        if let Some((scanned, matching, others)) = &self.last_scan
            && *scanned == partitions
        {
            return Ok((*matching, *others));
        }
        let (mut matching, mut others) = (0, 0);
        for record in records::read_ranges(transport, &self.topic, &partitions) {
            let found = record?.state;
            match self.state.is_none_or(|state| state == found) {
                true => matching += 1,
                false => others += 1,
            }
            if matching >= self.count {
                break;
            }
        }
        self.last_scan = Some((partitions, matching, others));
        Ok((matching, others))
    }
}

#[derive(Debug)]
struct Assignment {
    group: String,
    members: usize,
    complete_since: Option<Instant>,
}

impl Assignment {
    fn check(&mut self, transport: &dyn Transport) -> Result<Progress, Error> {
        let (protocol, group) = groups::describe(transport, &self.group)?;
        if let Some(missing) = self.missing(transport, &group)? {
            self.complete_since = None;
            return Ok(Progress::Pending(missing));
        }
        let since = self.complete_since.get_or_insert_with(Instant::now);
        let all_fetch = all_fetch(transport, protocol, &group)?;
        Ok(match all_fetch || since.elapsed() > FETCH_GRACE {
            true => Progress::Done,
            false => Progress::Settling,
        })
    }

    /// Describes why the assignment is incomplete, if it is.
    fn missing(&self, transport: &dyn Transport, group: &Group) -> Result<Option<String>, Error> {
        let (id, state, count) = (&group.id, &group.state, group.members.len());
        if !group.exists() {
            return Ok(Some(format!("group {id} does not exist")));
        }
        if state != "Stable" || count < self.members {
            let wanted = self.members;
            return Ok(Some(format!(
                "group {id} is {state} with {count} of {wanted} members"
            )));
        }
        let assigned = group.members.iter().flat_map(|member| &member.partitions);
        let assigned: BTreeSet<(&str, i32)> = assigned.map(|(it, at)| (&**it, *at)).collect();
        if assigned.is_empty() {
            return Ok(Some(format!("group {id} has no assigned partitions")));
        }
        // A cooperative rebalance is briefly stable while the partitions that move are unassigned.
        for topic in group.topics() {
            let mut partitions = 0..transport.count(topic)?.unwrap_or(0) as i32;
            if let Some(partition) = partitions.find(|at| !assigned.contains(&(topic, *at))) {
                return Ok(Some(format!(
                    "group {id} has not assigned {topic}-{partition}"
                )));
            }
        }
        Ok(None)
    }
}

/// Whether the group has chosen its position in every assigned partition.
fn all_fetch(transport: &dyn Transport, protocol: Protocol, group: &Group) -> Result<bool, Error> {
    let mut assigned = group.members.iter().flat_map(|member| {
        let partitions = member.partitions.iter();
        partitions.map(|(topic, partition)| (member.client_id.clone(), topic.clone(), *partition))
    });
    if protocol == Protocol::Share {
        // The first fetch stores the start offset.
        let offsets = modern_groups::share_offsets(transport, &group.id)?;
        let started: BTreeSet<_> = offsets
            .into_iter()
            .map(|it| (it.topic, it.partition))
            .collect();
        return Ok(assigned.all(|(_, topic, partition)| started.contains(&(topic, partition))));
    }
    let fetches = transport.waiting_fetches()?;
    Ok(assigned.all(|fetch| fetches.contains(&fetch)))
}

fn check_caught_up(transport: &dyn Transport, id: &str) -> Result<Progress, Error> {
    let group = groups::one(transport, id)?;
    let pending = |state: &str| Ok(Progress::Pending(format!("group {id} {state}")));
    if !group.exists() {
        return pending("does not exist");
    }
    if !["Stable", "Empty"].contains(&&*group.state) {
        return pending(&format!("is {}", group.state));
    }
    let mut consumed = group.assigned_topics();
    if consumed.is_empty() {
        consumed = group.topics();
    }
    if consumed.is_empty() {
        return pending("has no assigned partitions and no committed offsets");
    }
    for topic in consumed {
        match first_unconsumed(transport, &group, topic) {
            Ok(None) => {}
            Ok(Some(Record {
                partition, offset, ..
            })) => {
                return pending(&format!(
                    "has not committed past offset {offset} of {topic}-{partition}"
                ));
            }
            // Offsets and assignments can outlive their topic.
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Progress::Done)
}

fn first_unconsumed(
    transport: &dyn Transport,
    group: &Group,
    topic: &str,
) -> Result<Option<Record>, Error> {
    let mut partitions = topics::one(transport, topic)?.partitions;
    for committed in group.offsets.iter().filter(|it| it.topic == topic) {
        if let Some(partition) = partitions.get_mut(committed.partition as usize) {
            partition.start = partition.start.max(committed.offset);
        }
    }
    let is_aborted = |record: &Record| record.state == RecordState::Aborted;
    let mut rest = records::read_ranges(transport, topic, &partitions);
    rest.find(|record| !record.as_ref().is_ok_and(is_aborted))
        .transpose()
}
