//! Subscribes and unsubscribes. With a group, the group assigns the partitions. Without one, the
//! consumer reads all partitions of its topics and follows their metadata.

use super::Consumer;
use super::assignment::Rebalance;
use super::discovery::compile;
use super::group::Group;
use super::membership::Subscription;
use crate::cluster::Response;
use crate::context::Context;
use crate::error::Error;
use crate::offsets::{Start, TopicPartition};

impl Consumer {
    /// Joins the group with these topics, or replaces the subscription. Without a group, the
    /// consumer reads all their partitions.
    pub fn subscribe<'a>(
        &mut self,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), Error> {
        self.begin_change()?;
        self.start_subscription(Subscription::of_topics(topics)?)
    }

    /// Like `subscribe`, for all topics whose whole name matches a regular expression in RE2
    /// syntax.
    pub fn subscribe_pattern(&mut self, pattern: &str) -> Result<(), Error> {
        self.begin_change()?;
        let subscription = Subscription::of_pattern(pattern)?;
        if self
            .subscribed()
            .is_some_and(|it| it.pattern == subscription.pattern)
        {
            return Ok(());
        }
        if self.matches_patterns() {
            compile(pattern)?;
        }
        self.discovery.restart();
        self.start_subscription(subscription)
    }

    /// Gives up all partitions and leaves the group, as `close` does. The unfinished records are
    /// not committed. The consumer is ready again once it has left.
    pub fn unsubscribe(&mut self) -> Result<(), Error> {
        self.begin_change()?;
        if self.subscribed().is_none() {
            return self.assign([]);
        }
        self.assignment.repeat(|_| 0);
        self.set_subscription(Subscription::default());
        (self.standalone, self.is_unsubscribing) = (None, self.group.is_some());
        Ok(())
    }

    /// The subscribed topics. For a pattern, these are the matches that the consumer knows of.
    pub fn subscription(&self) -> Vec<String> {
        let named = self.subscribed().into_iter().flat_map(|it| &it.topics);
        let is_remote = self.subscribed().is_some_and(Subscription::awaits_matches);
        let assigned = self.assignment.slots.keys().filter(|_| is_remote);
        let topics = named.chain(assigned.map(|id| &id.topic));
        let mut topics: Vec<_> = topics.map(|it| it.to_string()).collect();
        topics.dedup();
        topics
    }

    /// Whether the consumer reads a topic, or would if the topic existed.
    pub fn reads(&self, topic: &str) -> bool {
        let pattern = self.subscribed().and_then(|it| it.pattern.as_deref());
        // Only the coordinator can match a pattern that does not compile here.
        let pattern = pattern.and_then(|it| compile(it).ok());
        pattern.is_some_and(|it| it.is_match(topic))
            || self
                .subscribed()
                .is_some_and(|it| it.topics.contains(topic))
            || self.assignment.slots.keys().any(|id| &*id.topic == topic)
    }

    /// The id that the consumer has in its group, once it has joined.
    pub fn member_id(&self) -> Option<&str> {
        let (_, id) = self.group.as_ref()?.identity();
        Some(id).filter(|it| !it.is_empty())
    }

    pub(super) fn subscribed(&self) -> Option<&Subscription> {
        match &self.group {
            Some(group) => group.subscription.as_ref(),
            None => self.standalone.as_ref(),
        }
    }

    fn matches_patterns(&self) -> bool {
        !matches!(self.group, Some(Group::Modern(_)))
    }

    fn start_subscription(&mut self, subscription: Subscription) -> Result<(), Error> {
        let is_in_use = !self.assignment.slots.is_empty() || 0 < self.committer.len();
        if self.subscribed().is_none() && is_in_use {
            return Err(Error::invalid(
                "a consumer with assigned partitions cannot subscribe to topics",
            ));
        }
        self.is_unsubscribing = false;
        self.set_subscription(subscription);
        Ok(())
    }

    fn set_subscription(&mut self, subscription: Subscription) {
        if let Some(group) = &mut self.group {
            return group.subscribe(subscription, &mut self.assignment);
        }
        let removed = (self.assignment).remove(|it| !subscription.may_include(&it.id.topic));
        self.assignment.metrics.partitions_revoked += removed.len() as u64;
        self.assignment.announce(removed, Rebalance::Revoked);
        (self.standalone, self.followed) = (Some(subscription), None);
    }

    pub(super) fn on_topics_listed(&mut self, cx: &mut Context<'_>, response: &Response) {
        let Some(old) = self.subscribed().cloned() else {
            return;
        };
        let Some(pattern) = &old.pattern else { return };
        match self.discovery.on_response(cx, pattern, response) {
            Ok(Some(topics)) if !old.has_matches || topics != old.topics => {
                // With auto.offset.reset=latest, a topic that appears later is read from its start.
                let new = topics.difference(&old.topics).filter(|_| old.has_matches);
                new.for_each(|topic| cx.cluster.watch_new(topic));
                self.set_subscription(Subscription {
                    topics,
                    has_matches: true,
                    ..old
                });
            }
            Ok(_) => return,
            Err(error) => self.assignment.error = Some(error),
        }
        cx.notify();
    }

    pub(super) fn follow_subscription(&mut self, cx: &mut Context<'_>) {
        if self.matches_patterns() && self.subscribed().is_some_and(|it| it.pattern.is_some()) {
            self.discovery.poll(cx);
        }
        let Some(subscription) = self.standalone.as_ref().filter(|it| !it.awaits_matches()) else {
            return;
        };
        let topics = &subscription.topics;
        topics.iter().for_each(|topic| cx.cluster.watch(topic));
        if topics.iter().any(|it| cx.cluster.topics.count(it) == 0) {
            cx.cluster.keep_refreshing();
        }
        let known = &cx.cluster.topics;
        let is_known = |name| known.get(name).is_some_and(|it| it.is_looked_up());
        if self.followed == Some(cx.cluster.version) || !topics.iter().all(|it| is_known(it)) {
            return;
        }
        self.followed = Some(cx.cluster.version);
        // A recreated topic may have fewer partitions.
        let removed = (self.assignment)
            .remove(|it| (1..=it.id.partition as usize).contains(&known.count(&it.id.topic)));
        self.assignment.metrics.partitions_revoked += removed.len() as u64;
        self.assignment.announce(removed, Rebalance::Revoked);
        let all = topics.iter().flat_map(|name| {
            (0..known.count(name) as i32).map(|index| TopicPartition::new(name.clone(), index))
        });
        let added: Vec<_> = all.filter(|id| self.assignment.get(id).is_none()).collect();
        for id in &added {
            self.assignment.add(id.clone(), Start::Committed);
        }
        self.assignment.announce(added, Rebalance::Assigned);
        cx.notify();
    }

    pub(super) fn finish_unsubscribing(&mut self, cx: &mut Context<'_>) {
        if let Some(group) = &mut self.group
            && self.is_unsubscribing
            && self.assignment.slots.is_empty()
            && self.committer.len() == 0
        {
            group.leave(cx, &mut self.assignment, "the consumer has unsubscribed");
            (group.subscription, group.is_suspended) = (None, false);
            self.is_unsubscribing = false;
        }
    }
}
