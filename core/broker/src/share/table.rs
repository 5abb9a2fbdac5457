//! The share partitions of this broker, by index and by name, with their timers.
//!
//! Every change marks a share partition as dirty, and the owner settles it once. A share partition
//! is evicted when it has nothing in progress and has not been fetched for a while.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_machine::{Time, Timers};
use ottla_shard::PartitionId;
use slab::Slab;

use super::hosted::Hosted;
use super::outbox::{Handle, Outbox};
use crate::limits;

#[derive(Clone, Debug)]
struct Entry {
    hosted: Hosted,
    is_dirty: bool,
    /// When its timer fires. The timer only moves forward when it fires, which saves updates.
    timer: Option<Time>,
}

/// All share partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    entries: Slab<Entry>,
    by_group: BTreeMap<Arc<str>, BTreeMap<PartitionId, u32>>,
    dirty: VecDeque<u32>,
    timers: Timers<u32>,
    /// Exceeds the generation of every evicted share partition, whose index may be reused.
    first_generation: u32,
}

impl Table {
    pub fn find(&self, group: &str, id: PartitionId) -> Option<u32> {
        self.by_group.get(group)?.get(&id).copied()
    }

    pub fn of_group(&self, group: &str) -> Vec<u32> {
        let partitions = self.by_group.get(group).into_iter();
        partitions.flat_map(|it| it.values().copied()).collect()
    }

    pub fn groups(&self) -> Vec<Arc<str>> {
        self.by_group.keys().cloned().collect()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Hosted> {
        self.entries.iter().map(|(_, entry)| &entry.hosted)
    }

    /// Adds a share partition, unless the broker has too many.
    pub fn insert(&mut self, create: impl FnOnce(Handle) -> Hosted) -> Option<u32> {
        if limits::SHARE_PARTITIONS <= self.entries.len() {
            return None;
        }
        let (index, generation) = (self.entries.vacant_key() as u32, self.first_generation);
        let hosted = create(Handle { index, generation });
        let of_group = self.by_group.entry(hosted.group.clone()).or_default();
        of_group.insert(hosted.id, index);
        self.entries.insert(Entry {
            hosted,
            is_dirty: false,
            timer: None,
        });
        self.touch(index);
        Some(index)
    }

    pub fn get(&self, index: u32) -> &Hosted {
        &self.entries[index as usize].hosted
    }

    /// A share partition, for a change that needs no settling.
    pub fn get_mut(&mut self, index: u32) -> &mut Hosted {
        &mut self.entries[index as usize].hosted
    }

    /// A share partition, which is marked as dirty.
    pub fn touch(&mut self, index: u32) -> &mut Hosted {
        let entry = &mut self.entries[index as usize];
        if !std::mem::replace(&mut entry.is_dirty, true) {
            self.dirty.push_back(index);
        }
        &mut entry.hosted
    }

    /// Like [`Table::touch`], unless the share partition has been unloaded since.
    pub fn current(&mut self, handle: Handle) -> Option<&mut Hosted> {
        self.is_current(handle).then(|| self.touch(handle.index))
    }

    pub fn is_current(&self, handle: Handle) -> bool {
        let entry = self.entries.get(handle.index as usize);
        entry.is_some_and(|it| it.hosted.handle == handle)
    }

    pub fn take_dirty(&mut self) -> Option<u32> {
        let index = self.dirty.pop_front()?;
        self.entries[index as usize].is_dirty = false;
        Some(index)
    }

    /// Sets the timer of a share partition that was just settled, or evicts it.
    pub fn reschedule(&mut self, now: Time, index: u32, outbox: &mut Outbox) {
        let entry = &mut self.entries[index as usize];
        let mut check_at = entry.hosted.last_fetch.after_ms(limits::SHARE_IDLE_MS);
        if check_at <= now {
            if entry.hosted.is_idle() && !entry.is_dirty {
                return self.evict(index, outbox);
            }
            check_at = now.after_ms(limits::SHARE_IDLE_MS);
        }
        let due = entry
            .hosted
            .deadline()
            .map_or(check_at, |it| it.min(check_at));
        if entry.timer.is_none_or(|timer| due < timer) {
            entry.timer = Some(due);
            self.timers.set(index, entry.timer);
        }
    }

    fn evict(&mut self, index: u32, outbox: &mut Outbox) {
        let mut hosted = self.entries.remove(index as usize).hosted;
        hosted.unload(None, outbox);
        self.first_generation = self.first_generation.max(hosted.handle.generation);
        self.timers.set(index, None);
        if let Some(of_group) = self.by_group.get_mut(&hosted.group) {
            of_group.remove(&hosted.id);
            if of_group.is_empty() {
                self.by_group.remove(&hosted.group);
            }
        }
    }

    /// Marks the share partitions whose timers are due as dirty, and returns them.
    pub fn on_time(&mut self, now: Time) -> Vec<u32> {
        let mut due = Vec::new();
        while let Some(index) = self.timers.due(now) {
            self.entries[index as usize].timer = None;
            self.touch(index);
            due.push(index);
        }
        due
    }

    pub fn deadline(&self) -> Option<Time> {
        match self.dirty.is_empty() {
            true => self.timers.next(),
            false => Some(Time::ZERO),
        }
    }
}
