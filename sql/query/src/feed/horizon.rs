//! Keeps a join from running ahead of the queries that write its sources.
//!
//! A source at its end may only be waiting for a slow or stopped writer. So the join takes a row
//! only once all earlier queries have committed their results for the input that existed with that
//! row, as if they were infinitely fast. A *round* establishes that with offsets, and no clock:
//!
//! 1. It notes the known ends of the join's own partitions.
//! 2. For each upstream topic, from the first to the last, it requests the high watermarks, and
//!    waits until the queries that read the topic have reported those offsets.
//! 3. It waits for new high watermarks of its own partitions, which the merge must then reach. The
//!    ends of step 1 become the horizon.
//!
//! A writer without unread input therefore delays nothing, even if it is paused.
//!
//! Steps 1 and 3 also matter without writers. A row can arrive before an earlier one of another
//! partition, whose last high watermark would still show it at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::FutureExt;
use ottla_operations::units::now_ms;
use ottla_sql_engine::{Dataflow, PartitionId};

use super::probe::Probe;
use super::topic::TopicFeed;
use crate::cluster::Cluster;
use crate::error::{ErrorKind, Result};
use crate::reader;
use crate::writers::{Holder, Upstream, Writers};

/// The least time between the starts of two rounds, which limits their requests.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A round repeats its request while it waits, because no reader reaches the ends of a topic that
/// has since been truncated or created again.
const GOAL_INTERVAL: Duration = Duration::from_secs(1);

type Ends = BTreeMap<PartitionId, i64>;
/// The id of a topic and its high watermarks, or `None` if it does not exist.
type Goal = Option<(String, Vec<i64>)>;

pub(super) struct Horizon {
    cluster: Cluster,
    /// `None` before the first round has finished.
    offsets: Option<Ends>,
    round: Option<Round>,
    next_round: Instant,
}

#[derive(Default)]
struct Round {
    ends: Ends,
    /// The upstream topics that it no longer waits for.
    passed: BTreeSet<String>,
    /// The next one.
    stage: Option<Stage>,
    holder: Option<Holder>,
    /// The time at which it passed the last one.
    passed_at: Option<Instant>,
}

/// The wait for one upstream topic.
struct Stage {
    topic: String,
    request: Probe<Result<Goal>>,
    /// `None` before the first response.
    goal: Option<Goal>,
    /// The error of the last request.
    obstacle: Option<String>,
}

impl Horizon {
    pub(super) fn new(cluster: &Cluster) -> Horizon {
        Horizon {
            cluster: cluster.clone(),
            offsets: None,
            round: None,
            next_round: Instant::now(),
        }
    }

    /// Continues the current round without waiting. It fails only for a missing permission.
    pub(super) fn advance(
        &mut self,
        writers: &Writers,
        topics: &mut [TopicFeed],
        dataflow: &mut Dataflow,
    ) -> Result {
        let upstream = match dataflow.needs_horizon() {
            true => writers.upstream(dataflow.sources().iter().map(|it| &it.relation)),
            false => Vec::new(),
        };
        let ends: Ends = topics.iter().flat_map(TopicFeed::known_ends).collect();
        let orders_partitions = dataflow.needs_fresh_ends() && 1 < ends.len();
        if upstream.is_empty() && !orders_partitions {
            (ends.keys()).for_each(|id| dataflow.set_horizon(*id, Some(i64::MAX)));
            self.offsets = None;
            self.round = None;
            return Ok(());
        }
        let has_new_rows = self.offsets.as_ref() != Some(&ends);
        if self.round.is_none() && has_new_rows && self.next_round <= Instant::now() {
            self.next_round = Instant::now() + ROUND_INTERVAL;
            self.round = Some(Round {
                ends: ends.clone(),
                ..Round::default()
            });
        }
        if let Some(round) = &mut self.round
            && round.advance(&self.cluster, &upstream, topics)?
        {
            self.offsets = self.round.take().map(|it| it.ends);
        }
        for id in ends.into_keys() {
            let offset = |all: &Ends| all.get(&id).copied().unwrap_or(0);
            dataflow.set_horizon(id, self.offsets.as_ref().map(offset));
        }
        Ok(())
    }

    /// Whether it awaits a response from a broker, which no consumer's wait would notice.
    pub(super) fn is_requesting(&self) -> bool {
        let has_no_goal = |stage: &Stage| stage.goal.is_none() && stage.obstacle.is_none();
        (self.round.as_ref()).is_some_and(|it| it.stage.as_ref().is_none_or(has_no_goal))
    }

    /// The query that the current round waits for.
    pub(super) fn holder(&self) -> Option<Holder> {
        self.round.as_ref()?.holder.clone()
    }

    /// The reason that the current round cannot check an upstream topic.
    pub(super) fn obstacle(&self) -> Option<&str> {
        self.round.as_ref()?.stage.as_ref()?.obstacle.as_deref()
    }
}

impl Round {
    /// Returns whether the round has finished.
    fn advance(
        &mut self,
        cluster: &Cluster,
        upstream: &[Upstream<'_>],
        topics: &mut [TopicFeed],
    ) -> Result<bool> {
        while let Some(next) = upstream.iter().find(|it| !self.passed.contains(it.topic)) {
            self.passed_at = None;
            if !self.pass(cluster, next)? {
                return Ok(false);
            }
            self.passed.insert(next.topic.to_owned());
        }
        self.stage = None;
        self.holder = None;
        let passed_at = *self.passed_at.get_or_insert_with(Instant::now);
        topics
            .iter_mut()
            .for_each(|it| it.want_ends_after(passed_at));
        Ok(topics.iter().all(|it| it.has_ends_after(passed_at)))
    }

    /// Returns whether the readers of a topic have reached its ends.
    fn pass(&mut self, cluster: &Cluster, upstream: &Upstream<'_>) -> Result<bool> {
        let name = upstream.topic;
        self.stage.take_if(|it| it.topic != name);
        let stage = self.stage.get_or_insert_with(|| Stage {
            topic: name.to_owned(),
            request: Probe::urgent(),
            goal: None,
            obstacle: None,
        });
        stage.poll(cluster)?;
        let Some(goal) = &stage.goal else {
            return Ok(false);
        };
        // A deleted topic has no unread records.
        let laggard = |(id, ends): &(String, Vec<i64>)| upstream.laggard(id, ends, now_ms());
        self.holder = goal.as_ref().and_then(laggard);
        Ok(self.holder.is_none())
    }
}

impl Stage {
    fn poll(&mut self, cluster: &Cluster) -> Result {
        let send = || goal(cluster.clone(), self.topic.clone()).boxed();
        let Some((response, _)) = self.request.poll(GOAL_INTERVAL, send) else {
            return Ok(());
        };
        let context = format!(
            "cannot check how far the readers of topic {} are",
            self.topic
        );
        self.obstacle = None;
        match (response.map_err(|why| why.within(context)), &mut self.goal) {
            (Ok(Some((id, ends))), Some(Some((known_id, known)))) if id == *known_id => {
                (known.iter_mut().zip(ends)).for_each(|(known, end)| *known = end.min(*known));
            }
            (Ok(goal), known) => *known = Some(goal),
            (Err(error), _) if error.kind == ErrorKind::Denied => return Err(error),
            (Err(error), _) => self.obstacle = Some(error.to_string()),
        }
        Ok(())
    }
}

async fn goal(cluster: Cluster, topic: String) -> Result<Goal> {
    let Some(topic) = cluster.describe(&topic).await? else {
        return Ok(None);
    };
    let ends = reader::high_watermarks(&cluster, &topic).await?;
    Ok(Some((topic.id, ends)))
}
