//! The consumer group that assigns queries to workers. Its members subscribe to the state topics,
//! and read nothing.
//!
//! The group only spreads the work. Fencing keeps the results exact while two workers both assume
//! that they own a query.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::admin::DescribeGroup;
use ottla_client::{Consumer, Error, Level, Polled, Rebalance, TopicPartition};

use crate::log;
use crate::worker::Worker;

const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// This worker's place in the group. Clones share it.
#[derive(Clone)]
pub(crate) struct Member(Consumer);

/// A change of the state topics that a member owns.
pub(crate) enum Change {
    Assigned(BTreeSet<String>),
    /// The member keeps these until its next poll.
    Revoked(BTreeSet<String>),
    /// Other workers may own these already.
    Lost(BTreeSet<String>),
}

impl Member {
    /// Starts to join the group. `topics` is not empty.
    pub fn join(worker: &Worker, topics: &BTreeSet<String>) -> Result<Member, Error> {
        let builder = (worker.cluster.consumer().group(&worker.group_id()))
            .set("client.id", &worker.name)
            // With the consumer protocol, the broker would choose the session timeout.
            .set("group.protocol", "classic")
            .set("partition.assignment.strategy", "cooperative-sticky")
            .set("session.timeout.ms", &worker.session_timeout_ms)
            .set("auto.offset.reset", "latest")
            .log(|level, text| {
                if Level::Warn <= level {
                    log::warn(text);
                }
            });
        builder
            .topics(topics)
            .listen_for_rebalances()
            .build()
            .map(Member)
    }

    pub fn subscribe(&self, topics: &BTreeSet<String>) -> Result<(), Error> {
        self.0.subscribe(topics.iter().map(String::as_str))
    }

    /// Gives up the topics that the last poll has revoked, and waits for the next change.
    pub async fn poll(&self, timeout: Duration) -> Result<Option<Change>, Error> {
        let Some(Polled::Rebalance(change)) = self.0.poll(1, timeout).await? else {
            return Ok(None);
        };
        let topics = |partitions: Vec<TopicPartition>| {
            let used = partitions.into_iter().filter(|it| it.partition == 0);
            used.map(|it| it.topic.to_string()).collect()
        };
        Ok(Some(match change {
            Rebalance::Assigned(partitions) => {
                self.0.pause(&self.0.assignment()?)?;
                Change::Assigned(topics(partitions))
            }
            Rebalance::Revoked(partitions) => Change::Revoked(topics(partitions)),
            Rebalance::Lost(partitions) => Change::Lost(topics(partitions)),
        }))
    }

    /// Whether the coordinator still lists this member, and the member has the topic. A worker that
    /// was frozen does not know that it has been replaced, and would fence its successor.
    pub async fn owns(&self, worker: &Worker, topic: &str) -> Result<bool, Error> {
        let group = worker.group_id();
        let described = worker.cluster.admin().run(DescribeGroup { group }).await?;
        let (id, mut members) = (self.0.member_id()?, described.members.into_iter());
        Ok(members.any(|it| Some(it.member_id) == id)
            && self
                .0
                .assignment()?
                .contains(&TopicPartition::new(topic, 0)))
    }

    pub async fn leave(self) {
        if let Err(error) = self.0.close(LEAVE_TIMEOUT).await {
            log::warn(format_args!("cannot leave the group of workers: {error}"));
        }
    }
}
