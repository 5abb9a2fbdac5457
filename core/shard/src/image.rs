//! Applies metadata changes: creates replicas, changes their roles and removes them, one slice of
//! changed topics per settle. A request for a partition applies its pending change immediately.
//!
//! - G1: the newest image is always the one applied. Pending changes are tracked by topic, not by
//!   image.
//! - H5: a log is removed only if the metadata has taken its partition away from this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_log::LogPhase;
use ottla_machine::{Effects, Emit, LeaderEpoch, Level, Name, NodeId, Now, Spend, sometimes};
use ottla_metadata::{Delta, Image, Resource, Topic, TopicChange, resource_type};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replica::{Leader, LeaderTerm};

use crate::partition::append_queue::AppendQueue;
use crate::partition::open::log_config;
use crate::partition::sync::Unflushed;
use crate::partition::verification::Verifications;
use crate::partition::watches::Watches;
use crate::partition::{Partition, Stage};
use crate::settings::Settings;
use crate::traffic::Traffic;
use crate::{PartitionId, Shard, limits};

/// Topics whose change is still to be applied, each with the partition to go on with.
#[derive(Clone, Debug, Default)]
pub(crate) struct Changes {
    topics: BTreeMap<Uuid, i32>,
}

impl Changes {
    /// Whether there are any.
    pub fn any(&self) -> bool {
        !self.topics.is_empty()
    }
}

impl Shard {
    /// The metadata is this now.
    pub(crate) fn on_image(&mut self, now: Now, image: Arc<Image>) {
        let nothing = Image::new();
        let before = self.image.as_deref().unwrap_or(&nothing);
        let delta = Delta::between(before, &image);
        for change in &delta.topics {
            let (TopicChange::Created(topic)
            | TopicChange::Changed { to: topic, .. }
            | TopicChange::Deleted(topic)) = change;
            self.coordinators.topics_gone |= matches!(change, TopicChange::Deleted(_));
            self.changes.topics.insert(topic.id, 0);
        }
        for resource in &delta.configs {
            match resource.kind {
                resource_type::TOPIC => {
                    if let Some(topic) = image.topic_named(&resource.name) {
                        self.settings.remove(&topic.id);
                        self.changes.topics.insert(topic.id, 0);
                    }
                }
                // A broker's settings are the defaults of every topic.
                resource_type::BROKER => {
                    self.settings.clear();
                    let topics = image.topics().map(|topic| (topic.id, 0));
                    self.changes.topics.extend(topics);
                }
                _ => {}
            }
        }
        let is_broker = |resource: &Resource| resource.kind == resource_type::BROKER;
        let reconfigured = delta.configs.iter().any(is_broker);
        self.image = Some(image);
        if reconfigured {
            self.reconfigure(now);
        }
    }

    /// What is set for this broker while it runs, or for all of them, holds from now on.
    fn reconfigure(&mut self, now: Now) {
        let image = self.image.clone().unwrap_or_default();
        let layers = image.layers(None, self.node(), &self.statics);
        let running = self.statics.running(&layers);
        self.cordon(&running);
        self.throttle(now, &running);
        let Some(start) = &mut self.start else {
            return;
        };
        start.producer_id_expiration_ms = running.integer("producer.id.expiration.ms");
        start.cleaner_bytes =
            usize::try_from(running.integer("log.cleaner.dedupe.buffer.size")).unwrap_or(0);
        let backoff_ms = running.integer("log.cleaner.backoff.ms");
        if start.cleaner_backoff_ms != backoff_ms {
            start.cleaner_backoff_ms = backoff_ms;
            self.wake_cleaner(now);
        }
    }

    /// Applies a slice of what changed.
    pub(crate) fn follow_image(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if self.stage != crate::Stage::Running {
            return;
        }
        let mut left = match self.changes.any() {
            true => limits::SLICE.of(self.switch),
            false => 0,
        };
        while left > 0
            && let Some((id, from)) = self.changes.topics.pop_first()
        {
            let (applied, next) = self.follow_topic(now, id, from, left, fx);
            fx.spend(Spend::Partitions, applied);
            left -= applied.clamp(1, left);
            if let Some(next) = next {
                self.changes.topics.insert(id, next);
            }
        }
        self.caught_up |= self.image.is_some() && !self.changes.any();
    }

    /// Applies up to `most` partitions of a topic from `from` on. How many, and where to go on.
    fn follow_topic(
        &mut self,
        now: Now,
        topic_id: Uuid,
        from: i32,
        most: usize,
        fx: &mut Effects<Shard>,
    ) -> (usize, Option<i32>) {
        let image = self.image.clone().unwrap_or_default();
        let here = |index| PartitionId { topic_id, index };
        let Some(topic) = image.topic(topic_id) else {
            self.settings.remove(&topic_id);
            let gone = self.by_id.range(here(i32::MIN)..=here(i32::MAX));
            let gone: Vec<u32> = gone.map(|(_, slot)| *slot).take(most).collect();
            for slot in &gone {
                self.dismiss(*slot, fx);
            }
            return (gone.len(), (gone.len() == most).then_some(0));
        };
        let end = topic.partitions.len() as i32;
        let until = from.saturating_add(most as i32).min(end);
        for index in from..until {
            self.follow(now, topic, index, fx);
        }
        (
            (until - from).max(0) as usize,
            (until < end).then_some(until),
        )
    }

    /// The replica that is asked for.
    pub(crate) fn find(
        &mut self,
        now: Now,
        id: PartitionId,
        fx: &mut Effects<Shard>,
    ) -> Result<u32, ErrorCode> {
        if self.stage != crate::Stage::Running {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let changed = self.changes.topics.contains_key(&id.topic_id);
        let known = self.by_id.get(&id).copied();
        if let Some(slot) = known.filter(|_| !changed) {
            return Ok(slot);
        }
        sometimes!(
            fx,
            "somebody asked for a partition before its change was applied"
        );
        let image = self.image.clone().unwrap_or_default();
        let Some(topic) = image.topic(id.topic_id) else {
            if let Some(slot) = known {
                self.dismiss(slot, fx);
            }
            return Err(ErrorCode::UnknownTopicId);
        };
        if image.partition(id.topic_id, id.index).is_none() {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        self.follow(now, topic, id.index, fx);
        let slot = self.by_id.get(&id).copied();
        slot.ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Brings one replica to what the image says of it.
    fn follow(&mut self, now: Now, topic: &Topic, index: i32, fx: &mut Effects<Shard>) {
        let id = PartitionId {
            topic_id: topic.id,
            index,
        };
        let node = self.node();
        let metadata = usize::try_from(index).ok();
        let metadata = metadata.and_then(|index| topic.partitions.get(index));
        let mine = metadata.filter(|metadata| metadata.replicas.contains(&node));
        let slot = self.by_id.get(&id).copied();
        match (mine, slot) {
            (None, None) => {}
            (None, Some(slot)) => self.dismiss(slot, fx),
            (Some(metadata), Some(slot)) => {
                let settings = self.settings_of(topic);
                let partition = &mut self.partitions[slot];
                let before = std::mem::replace(&mut partition.metadata, metadata.clone());
                self.isr_changes.count(node, &before, metadata);
                if partition.settings != settings {
                    partition.settings = settings;
                    let config = log_config(partition);
                    if let Some(replica) = partition.replica_mut() {
                        replica.log_mut().update(config);
                    }
                    // Who allows less to stay wants room now.
                    self.schedule.retaining = Some(0);
                }
                self.assume_role(now, slot, fx);
                self.replace_lost(now, slot, fx);
            }
            (Some(metadata), None) => self.admit(topic, id, metadata, fx),
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.start.as_ref().map_or(NodeId(-1), |start| start.node)
    }

    fn settings_of(&mut self, topic: &Topic) -> Arc<Settings> {
        if let Some(settings) = self.settings.get(&topic.id) {
            return settings.clone();
        }
        let image = self.image.clone().unwrap_or_default();
        let layers = image.layers(Some(&topic.name), self.node(), &self.statics);
        let start = self
            .start
            .as_ref()
            .expect("a shard that follows an image was started");
        let settings = Arc::new(Settings::resolve(&topic.name, &layers, start));
        self.settings.insert(topic.id, settings.clone());
        settings
    }

    fn admit(
        &mut self,
        topic: &Topic,
        id: PartitionId,
        metadata: &Arc<ottla_metadata::Partition>,
        fx: &mut Effects<Shard>,
    ) {
        let Ok(dir_name) = Name::new(&format!("{}-{}", topic.name, id.index)) else {
            let text = format!(
                "the topic {:?} has a name that no directory can have: it is not served",
                topic.name
            );
            return fx.note(Level::Error, text);
        };
        self.put_doubles_aside(&id, &dir_name, metadata, fx);
        let Some(dir) = self.choose_dir(&id, &dir_name, metadata) else {
            return;
        };
        self.relocations.forget_preferred(&id);
        self.dirs[dir].replicas += 1;
        let settings = self.settings_of(topic);
        let slot = self.partitions.insert(Partition {
            id,
            topic: topic.name.clone(),
            dir,
            dir_name,
            stage: Stage::Named,
            names: self.log_names.range(),
            metadata: metadata.clone(),
            settings,
            appends: AppendQueue::default(),
            unflushed: Unflushed::default(),
            watches: Watches::default(),
            parked: Vec::new(),
            leaving: false,
            reopening: None,
            start_before: None,
            anew: false,
            relocating: false,
            dirty: false,
            offsets_changed: false,
            opening: false,
            cached: 0,
            cached_at: 0,
            counted_at: 0,
            told: String::new(),
            flush_timer: false,
            traffic: Traffic::default(),
            verifications: Verifications::default(),
            coordinator: None,
        });
        self.by_id.insert(id, slot);
        self.try_name(slot);
    }

    /// The directory in which the metadata place this node's replica.
    pub(crate) fn assigned(&self, metadata: &ottla_metadata::Partition) -> Option<Uuid> {
        let node = self.node();
        let mut seats = metadata.replicas.iter();
        let seat = seats.position(|replica| *replica == node)?;
        metadata.directories.get(seat).copied()
    }

    /// Where it is, where the metadata says it is, or where the fewest are.
    fn choose_dir(
        &self,
        id: &PartitionId,
        name: &Name,
        metadata: &ottla_metadata::Partition,
    ) -> Option<usize> {
        let assigned = self.assigned(metadata);
        let assigned = || self.dirs.iter().position(|dir| Some(dir.id) == assigned);
        let emptiest = || {
            let online = self.dirs.iter().enumerate().filter(|(_, dir)| !dir.offline);
            let best = online.min_by_key(|(_, dir)| (dir.cordoned, dir.replicas));
            best.map(|(at, _)| at)
        };
        let anywhere = || (!self.dirs.is_empty()).then_some(0);
        let preferred = || {
            self.relocations
                .preferred(id)
                .filter(|at| !self.dirs[*at].offline)
        };
        self.opener
            .home(name)
            .or_else(preferred)
            .or_else(assigned)
            .or_else(emptiest)
            .or_else(anywhere)
    }

    /// The replica's log is open.
    pub(crate) fn on_opened(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        self.opened(slot);
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its last event came before
        };
        if partition.leaving {
            sometimes!(fx, "a topic was deleted while its log was being opened");
            if let Some(replica) = partition.replica_mut() {
                replica.log_mut().remove(fx);
            }
            return self.mark_dirty(slot);
        }
        partition.reopening = None;
        if self.stopping.waits_for(slot) {
            return self.stop_log(now, slot, fx);
        }
        self.note_opened(slot);
        self.relocate_again(slot, fx);
        self.assume_role(now, slot, fx);
        self.ask_again(now, slot, |wait| wait == crate::partition::Wait::Open, fx);
        if self.partitions.get(slot).is_none() {
            return; // who was asked again found that its topic is deleted
        }
        self.validate_appends(now, slot, fx);
        self.offsets_moved(slot);
        self.mark_dirty(slot);
    }

    /// For whoever looks into the log of the node.
    fn note_role(&self, slot: u32, epoch: LeaderEpoch, fx: &mut Effects<Shard>) {
        let partition = &self.partitions[slot];
        let (topic, index) = (&partition.topic, partition.id.index);
        let text = match epoch {
            LeaderEpoch::NONE => format!("{topic}-{index}: this node leads no longer"),
            epoch => format!("{topic}-{index}: this node leads in epoch {epoch}"),
        };
        fx.note(Level::Debug, text);
    }

    /// Leads or resigns as the image says, once the log is open.
    fn assume_role(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        let node = self.node();
        let partition = &mut self.partitions[slot];
        if !partition.is_open() {
            return; // it will have one when it is
        }
        let unstable = partition
            .replica()
            .and_then(|it| it.log().first_unstable_offset());
        sometimes!(fx, "a log was opened in which a transaction is open", if unstable.is_some());
        let metadata = partition.metadata.clone();
        let term = LeaderTerm {
            node,
            epoch: metadata.leader_epoch,
            isr: metadata.isr.clone(),
            partition_epoch: metadata.partition_epoch,
            replicas: metadata.replicas.clone(),
            min_insync_replicas: partition
                .settings
                .min_insync_replicas
                .min(metadata.replication_factor()),
        };
        let replica = partition.replica_mut().expect("an open one has a log");
        let epoch = |leader: Option<&Leader>| leader.map_or(LeaderEpoch::NONE, Leader::epoch);
        let before = epoch(replica.leader());
        let mut released = Vec::new();
        if metadata.leader == node {
            replica.lead(now, term, fx, &mut released);
        } else {
            replica.follow(metadata.leader_epoch, fx, &mut released);
        }
        let after = epoch(replica.leader());
        let start = replica.log().start_offset();
        if after == LeaderEpoch::NONE {
            self.refuse_writes(slot, ErrorCode::NotLeaderOrFollower, fx);
        }
        for released in released {
            self.release(released, start, fx);
        }
        self.leads_for_others(now, slot);
        self.follow_leader(slot);
        if before != after {
            self.note_role(slot, after, fx);
            self.end_coordinator(slot, fx);
            self.begin_coordinator(slot);
            // Whoever is answered now is told the high watermark of this leader term, not that of a checkpoint.
            self.advance(now, slot, fx);
            self.state_changed(now, slot, fx);
            if metadata.leader == node && metadata.replicas.len() > 1 {
                fx.reply(crate::ShardReply::Elected);
            }
        } else {
            self.wake_replicas(slot, fx);
            self.answer_deleted(now, slot, fx);
        }
        self.mark_dirty(slot);
    }

    /// Another epoch or state: whoever watches or waits has to look anew.
    fn state_changed(&mut self, now: Now, slot: u32, fx: &mut Effects<Shard>) {
        if let Some(partition) = self.partitions.get_mut(slot) {
            for key in partition.watches.all() {
                fx.reply(crate::ShardReply::Ready(key));
            }
        }
        self.ask_again(now, slot, |_| true, fx);
    }

    /// The metadata has taken the partition from this node: nobody finds it any more, and what is on disk goes (H5).
    pub(crate) fn dismiss(&mut self, slot: u32, fx: &mut Effects<Shard>) {
        self.hand_over_traffic(slot);
        let partition = &mut self.partitions[slot];
        partition.leaving = true;
        let (id, at, key) = (partition.id, partition.dir, partition.key());
        self.by_id.remove(&id);
        let image = self.image.as_ref();
        let moved = image.is_some_and(|image| image.topic(id.topic_id).is_some());
        let error = match moved {
            true => ErrorCode::NotLeaderOrFollower,
            false => ErrorCode::UnknownTopicOrPartition,
        };
        self.fail_waiters(slot, error, fx);
        let offline = self.dirs[at].offline;
        if !offline {
            self.dirs[at].checkpoints.forget(&key);
        }
        let partition = &mut self.partitions[slot];
        let mut released = Vec::new();
        let found = self.opener.home(&partition.dir_name).is_some();
        match &mut partition.stage {
            _ if offline => self.free(slot),
            Stage::Named | Stage::Damaged => self.free(slot),
            Stage::Queued if !found => self.free(slot),
            Stage::Held(replica) if replica.log().phase() == LogPhase::Open => {
                replica.resign(fx, &mut released);
                replica.log_mut().remove(fx);
                self.mark_dirty(slot);
            }
            Stage::Refused(_) => {
                if let Some(replica) = partition.resume() {
                    replica.log_mut().remove(fx);
                }
                self.mark_dirty(slot);
            }
            // They go when they are open.
            Stage::Queued | Stage::Looking(_) | Stage::Held(_) => {}
        }
        assert!(released.is_empty(), "G1: everybody was sent home before");
    }

    /// The slot is free, and so is its directory's name.
    pub(crate) fn free(&mut self, slot: u32) {
        self.opened(slot);
        self.opener.forget(slot);
        let Some(partition) = self.partitions.remove(slot) else {
            return;
        };
        self.dirs[partition.dir].replicas -= 1;
        self.tail.remove(slot, &partition);
        self.schedule.timers.set(crate::Timer::Log(slot), None);
        self.schedule.timers.set(crate::Timer::Flush(slot), None);
        self.follow_nobody(slot);
        let name = partition.dir_name;
        if self.directories.waiting.get(&name) == Some(&slot) {
            self.directories.waiting.remove(&name);
        }
        self.free_name(slot, &name);
    }

    /// A deleted topic's directory has another name: a new topic of the old one need not wait until it is removed.
    pub(crate) fn on_renamed(&mut self, slot: u32, to: Name) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return; // its last event came before
        };
        let name = std::mem::replace(&mut partition.dir_name, to.clone());
        self.directories.owners.insert(to, slot);
        self.free_name(slot, &name);
    }

    fn free_name(&mut self, slot: u32, name: &Name) {
        if self.directories.owners.get(name) == Some(&slot) {
            self.directories.owners.remove(name);
            if let Some(heir) = self.directories.waiting.remove(name) {
                self.try_name(heir);
            }
        }
    }
}
