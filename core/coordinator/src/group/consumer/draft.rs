//! A consumer group as it will be after the current decision. A decision cannot change hard state,
//! so a [`Draft`] overlays it with the changes, and writes their records.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_machine::{CollectBTree, Emit};

use super::members::{Sender, log_member};
use super::settings::consumer_assignors;
use super::soft::ConsumerGroups;
use crate::group::modern;
use crate::group::record::{
    Consumer, ConsumerExtra, ConsumerMember, GroupEpoch, ModernRecord, Partitions, ResolvedRegex,
};
use crate::group::state::{ConsumerGroup, MemberIndex};
use crate::group::turn::Turn;
use crate::group::view::GroupView;

/// A stored group and the changes to it.
pub(super) struct Draft<'a> {
    pub id: &'a Arc<str>,
    pub stored: &'a ConsumerGroup,
    pub epoch: i32,
    pub assignment_epoch: i32,
    /// Whether the assignor's input has changed, apart from topic metadata.
    pub needs_new_epoch: bool,
    /// Whether a member's subscription has changed.
    pub has_new_subscription: bool,
    /// The members whose stored metadata no longer applies.
    outdated: BTreeSet<Arc<str>>,
    /// The member with new metadata, and the id under which the log has its target.
    updated: Option<(Arc<str>, Arc<ConsumerMember>, Arc<str>)>,
    resolved: Option<(Arc<str>, Arc<ResolvedRegex>)>,
}

impl<'a> Draft<'a> {
    pub fn new(id: &'a Arc<str>, stored: &'a ConsumerGroup) -> Draft<'a> {
        Draft {
            id,
            stored,
            epoch: stored.epoch(),
            assignment_epoch: stored.assignment_epoch(),
            needs_new_epoch: false,
            has_new_subscription: false,
            outdated: BTreeSet::new(),
            updated: None,
            resolved: None,
        }
    }

    pub fn members(&self) -> impl Iterator<Item = (&Arc<str>, &ConsumerMember)> {
        let stored = self.stored.membership.members.iter();
        let stored = stored.filter(|(id, _)| !self.outdated.contains(*id));
        let updated = self.updated.iter().map(|(id, member, _)| (id, member));
        stored.chain(updated).map(|(id, member)| (id, &**member))
    }

    fn updated_member(&self) -> Option<&ConsumerMember> {
        self.updated.as_ref().map(|(_, member, _)| &**member)
    }

    /// The stored target of a member, or of the static member that it replaces.
    pub fn stored_target(&self, id: &str) -> Option<&'a Arc<Partitions>> {
        let updated = self.updated.as_ref().filter(|it| *it.0 == *id);
        let id = updated.map_or(id, |(.., stored_id)| stored_id);
        self.stored.membership.targets.get(id)
    }

    /// The topics that match a regular expression, if it is resolved.
    pub fn matches(&self, regex: Option<&Arc<str>>) -> Option<&BTreeSet<Arc<str>>> {
        let resolved = match &self.resolved {
            Some((new, resolved)) if Some(new) == regex => resolved,
            _ => self.stored.resolved.get(regex?)?,
        };
        Some(&resolved.topics)
    }

    /// The keys of an index that a member with unchanged metadata has.
    fn remaining(&self, index: &'a MemberIndex<Arc<str>>) -> impl Iterator<Item = &Arc<str>> {
        let keys = index.iter().filter(|it| !it.1.is_subset(&self.outdated));
        keys.map(|(key, _)| key)
    }

    fn subscribed_topics(&self) -> BTreeSet<&str> {
        let updated = self.updated_member();
        let regexes = self.remaining(&self.stored.regexes);
        let regexes = regexes.chain(updated.and_then(|it| it.regex.as_ref()));
        let matches = regexes.filter_map(|regex| self.matches(Some(regex)));
        let sets = matches.chain(updated.map(|it| &it.topics));
        let topics = self
            .remaining(&self.stored.subscribers)
            .chain(sets.flatten());
        topics.map(|it| &**it).collect_btree()
    }

    /// The enabled assignor that most members prefer, or the default one.
    pub fn assignor(&self, view: &GroupView) -> &'static str {
        let votes = |name: &&str| {
            let voters = self.stored.assignors.members(*name);
            let own = self.updated_member().and_then(|it| it.assignor.as_deref());
            voters.filter(|id| !self.outdated.contains(*id)).count()
                + usize::from(own == Some(name))
        };
        let enabled = consumer_assignors(&view.settings.statics).into_iter();
        let preferred = enabled.rev().max_by_key(votes);
        preferred.expect("an assignor is enabled")
    }

    /// Stores the sender's metadata, unless the log has it.
    pub fn update_member<E: Emit>(
        &mut self,
        soft: &mut ConsumerGroups,
        turn: &mut Turn<'_, E>,
        sender: &Sender,
        new: &Arc<ConsumerMember>,
    ) {
        if sender.replaces.is_none() && sender.metadata.as_ref() == Some(new) {
            return;
        }
        let (id, stored_id) = (&sender.id, sender.stored_id());
        let assignor = self.assignor(turn.view);
        self.outdated.insert(Arc::clone(stored_id));
        self.updated = Some((Arc::clone(id), Arc::clone(new), Arc::clone(stored_id)));
        if sender.replaces.is_some() {
            modern::remove_member::<Consumer, E>(turn, self.id, stored_id);
        }
        let record = ModernRecord::Member(Arc::clone(id), Some(Arc::clone(new)));
        turn.write::<Consumer>(self.id, record);
        if sender.replaces.is_some() {
            let target = self.stored_target(id).cloned().unwrap_or_default();
            turn.write::<Consumer>(self.id, ModernRecord::Target(Arc::clone(id), Some(target)));
            log_member(turn, self.id, id, "rejoined with its group.instance.id");
        } else if sender.metadata.is_none() {
            log_member(
                turn,
                self.id,
                id,
                &format!("joined from {}", new.client_host),
            );
        }
        let old = sender.metadata.clone().unwrap_or_default();
        let (has_new_topics, has_new_regex) = (old.topics != new.topics, old.regex != new.regex);
        self.has_new_subscription = has_new_topics || has_new_regex;
        // An unresolved expression adds no topics yet. Its resolution starts another epoch.
        let affects_topics = old.regex.is_some() || self.matches(new.regex.as_ref()).is_some();
        self.needs_new_epoch |= has_new_topics
            || (has_new_regex && affects_topics)
            || assignor != self.assignor(turn.view);
        if has_new_regex {
            self.release_regex(soft, turn, &old);
        }
    }

    /// Marks members as removed, without writing their tombstones.
    pub fn without(mut self, ids: BTreeSet<Arc<str>>) -> Draft<'a> {
        self.outdated = ids;
        self.needs_new_epoch = true;
        self
    }

    /// Writes the tombstones of the members that [`Draft::without`] has removed.
    pub fn write_removals<E>(&self, soft: &mut ConsumerGroups, turn: &mut Turn<'_, E>) {
        for id in &self.outdated {
            modern::remove_member::<Consumer, E>(turn, self.id, id);
        }
        let members = &self.stored.membership.members;
        for member in self.outdated.iter().filter_map(|id| members.get(id)) {
            self.release_regex(soft, turn, member);
        }
    }

    /// Deletes the resolution of a member's former regular expression if no other member uses it.
    fn release_regex<E>(
        &self,
        soft: &mut ConsumerGroups,
        turn: &mut Turn<'_, E>,
        member: &ConsumerMember,
    ) {
        let is_unused = |regex: &&Arc<str>| {
            let mut users = self.stored.regexes.members(*regex);
            users.all(|id| self.outdated.contains(id))
        };
        if let Some(regex) = member.regex.as_ref().filter(is_unused) {
            let tombstone = ConsumerExtra::Regex(Arc::clone(regex), None);
            turn.write::<Consumer>(self.id, ModernRecord::Extra(tombstone));
            soft.drop_search(turn, self.id, regex);
        }
    }

    /// Stores the topics that match a regular expression.
    pub fn resolve<E>(
        &mut self,
        turn: &mut Turn<'_, E>,
        regex: &Arc<str>,
        new: &Arc<ResolvedRegex>,
    ) {
        let old = self.matches(Some(regex));
        self.needs_new_epoch |= old.map_or(!new.topics.is_empty(), |old| *old != new.topics);
        self.resolved = Some((Arc::clone(regex), Arc::clone(new)));
        let record = ConsumerExtra::Regex(Arc::clone(regex), Some(Arc::clone(new)));
        turn.write::<Consumer>(self.id, ModernRecord::Extra(record));
    }

    /// The hash of the subscribed topics' metadata.
    pub fn metadata_hash(&self, soft: &mut ConsumerGroups, view: &GroupView) -> i64 {
        let names = || self.subscribed_topics().into_iter();
        match self.needs_new_epoch || self.has_new_subscription {
            true => soft.hashes.of_topics(&view.image, names()),
            false => soft
                .hashes
                .of_group(&view.image, self.id, self.epoch, names),
        }
    }

    /// Starts a new group epoch if members, subscriptions or topics have changed.
    pub fn update_epoch<E>(&mut self, soft: &mut ConsumerGroups, turn: &mut Turn<'_, E>) {
        let metadata_hash = self.metadata_hash(soft, turn.view);
        let stored_hash = self
            .stored
            .membership
            .group
            .map_or(0, |it| it.metadata_hash);
        if !self.needs_new_epoch && metadata_hash == stored_hash {
            return;
        }
        // Zero and negative epochs mean joining and leaving, so the counter restarts at 1.
        self.epoch = self.epoch.checked_add(1).unwrap_or(1).max(1);
        let epoch = GroupEpoch {
            epoch: self.epoch,
            metadata_hash,
        };
        turn.write::<Consumer>(self.id, ModernRecord::Group(Some(epoch)));
        if self.stored.has_topic_metadata {
            let tombstone = ConsumerExtra::TopicMetadata(false);
            turn.write::<Consumer>(self.id, ModernRecord::Extra(tombstone));
        }
    }
}
