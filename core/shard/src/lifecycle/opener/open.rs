//! Opens one replica: checks its directory, decides between a clean start and recovery, and creates
//! its log.

use ottla_log::files::StrayKind;
use ottla_log::{Log, Place, Start};
use ottla_machine::{Emit, Fault, Level, Name, Now, Spend, sometimes};
use ottla_replica::Replica;

use super::{OpenFailure, Opener};
use crate::ShardEffects;
use crate::log_dirs::checkpoints::CheckpointedOffsets;
use crate::log_dirs::log_dir::LogDirs;
use crate::partition::directory::{CheckOutcome, DirectoryCheck};
use crate::partition::stray::StrayName;
use crate::partition::truncation::TruncationTarget;
use crate::partition::{Partition, PartitionStage, Partitions};

fn was_set_aside(name: &Name, stray: &StrayName) -> OpenFailure {
    let stray = &stray.name;
    OpenFailure::Unusable(format!(
        "{name} was renamed to {stray} while the metadata did not assign it to this node. Stop \
         the node, and rename it back, or remove it to start empty"
    ))
}

impl Opener {
    /// Starts opening the next queued replica. Fails with its slot.
    pub fn open_next(
        &mut self,
        now: Now,
        partitions: &mut Partitions,
        dirs: &LogDirs,
        fx: &mut ShardEffects,
    ) -> Result<(), (u32, OpenFailure)> {
        let truncated = self.next_truncated();
        let urgent = truncated.or_else(|| self.urgent.pop_front());
        let Some(slot) = urgent.or_else(|| self.next_in_background()) else {
            return Ok(());
        };
        let (owner, partition) = (partitions.log_owner(slot), partitions.get_mut(slot));
        let Some(partition) = partition.filter(|it| matches!(it.stage, PartitionStage::Queued))
        else {
            return Ok(()); // it was also in the other queue, or its topic was deleted
        };
        fx.spend(Spend::Partitions, 1);
        sometimes!(fx, "a log was opened while others were deferred", if !self.deferred.is_empty());
        let (dir, name) = (&dirs[partition.dir], partition.dir_name.clone());
        if dir.offline {
            partitions.mark_dirty(slot);
            return Ok(());
        }
        let openings = &mut self.by_dir[partition.dir];
        if truncated.is_none() && !openings.has_capacity(self.switch) {
            match urgent {
                Some(_) => openings.waiting.push_front(slot),
                None => openings.waiting.push_back(slot),
            }
            return Ok(());
        }
        partition.opening.begin();
        openings.count += 1;
        if partition.integrity.is_replacement() && self.found.contains_key(&name) {
            // The rename has failed, and the new log must not start among the old segments.
            partition.set_lost_files_aside(now, owner, dir.dir, fx);
        } else if partition.integrity.is_replacement() {
            self.open_log(now, slot, Start::Absent, partitions, dirs, fx);
        } else if self.found.contains_key(&name) && partition.may_be_outdated_copy(dirs) {
            return Err((slot, OpenFailure::Elsewhere));
        } else if self.found.contains_key(&name) || self.has_lost_directory(partition, dirs) {
            // The check creates a missing directory, and the log then finds its holes.
            self.found.insert(name.clone(), partition.dir);
            let topic_id = Some(partition.id.topic_id.0);
            let check = DirectoryCheck::begin(
                owner,
                dir.dir,
                name,
                topic_id,
                &mut partition.opening.names,
                fx,
            );
            partition.stage = PartitionStage::Checking(check);
        } else if self.is_missing(partition, dirs) {
            let why = format!("{name} is missing, and may be in a log directory that is absent");
            return Err((slot, OpenFailure::Unusable(why)));
        } else if partition.is_elsewhere(dirs) || partition.may_be_on_failed_dir(dirs) {
            return Err((slot, OpenFailure::Elsewhere));
        } else if let Some(stray) = self.hidden_records(partition, dirs) {
            return Err((slot, was_set_aside(&name, stray)));
        } else {
            self.open_log(now, slot, Start::Absent, partitions, dirs, fx);
        }
        Ok(())
    }

    /// Handles the progress of a replica's directory check.
    pub fn on_checked(
        &mut self,
        now: Now,
        slot: u32,
        outcome: CheckOutcome,
        partitions: &mut Partitions,
        dirs: &mut LogDirs,
        fx: &mut ShardEffects,
    ) -> Result<(), OpenFailure> {
        let partition = &mut partitions[slot];
        let (dir, name, key) = (partition.dir, partition.dir_name.clone(), partition.key());
        match outcome {
            CheckOutcome::Pending => {}
            CheckOutcome::Other(id) => {
                sometimes!(fx, "the directory of an earlier topic was set aside");
                partition.rename_directory(StrayKind::Unassigned.id(id, now.wall), fx);
            }
            CheckOutcome::Ours if self.reassigned.contains(&slot) => {
                let id = partition.id.topic_id.0;
                partition.rename_directory(StrayKind::Unassigned.id(id, now.wall), fx);
            }
            CheckOutcome::Ours => self.open_checked(now, slot, partitions, dirs, fx),
            CheckOutcome::SetAside(_) => {
                partition.stage = PartitionStage::AwaitingName;
                self.found.remove(&name);
                self.finish_opening(partition);
                dirs[dir].checkpoints.forget(&key);
                if partition.leaving {
                    return Err(OpenFailure::Deleted);
                }
                self.claim_name(slot, partitions, dirs);
            }
            CheckOutcome::Unnamed(why) => self.on_unnamed(now, slot, why, partitions, dirs, fx),
            CheckOutcome::Unreadable if partition.opening.count_failure() => {
                return Err(OpenFailure::Transient(Fault::Broken));
            }
            CheckOutcome::Unreadable => {
                let why = Some(Fault::Broken.to_string());
                self.on_unnamed(now, slot, why, partitions, dirs, fx);
            }
            CheckOutcome::Failed(Fault::Broken) => {
                return Err(OpenFailure::DiskFailed(dir, format!("cannot read {name}")));
            }
            CheckOutcome::Failed(fault) => return Err(OpenFailure::Transient(fault)),
        }
        Ok(())
    }

    /// The directory with the records of a replica that may lead, and has never opened since that
    /// was set aside. Metadata that was rolled back for a while causes this.
    fn hidden_records(&self, partition: &Partition, dirs: &LogDirs) -> Option<&StrayName> {
        let may_lead = partition.is_in_isr_or_elr() || partition.is_last_known_leader();
        let is_added = partition.metadata.adding.contains(&partition.node);
        let is_hidden = may_lead && !is_added && partition.inventory_entry(dirs).is_none();
        let strays = is_hidden.then_some(&self.unassigned)?;
        strays.iter().find(|it| it.belongs_to(partition))
    }

    /// Whether the replica had records in its log directory, and cannot be in another one.
    fn has_lost_directory(&self, partition: &Partition, dirs: &LogDirs) -> bool {
        let belongs_here = !partition.is_elsewhere(dirs) && !dirs.has_failed();
        belongs_here && self.is_missing(partition, dirs)
    }

    /// Adopts a directory without a usable topic id, unless the inventory shows another topic.
    fn on_unnamed(
        &mut self,
        now: Now,
        slot: u32,
        why: Option<String>,
        partitions: &mut Partitions,
        dirs: &LogDirs,
        fx: &mut ShardEffects,
    ) {
        sometimes!(fx, "a partition directory did not name its topic");
        let partition = &mut partitions[slot];
        let checkpoints = &dirs[partition.dir].checkpoints;
        if checkpoints.lists_other_topic(&partition.key(), partition.id)
            || self.reassigned.contains(&slot)
        {
            return partition.rename_directory(partition.id.topic_id.0, fx);
        }
        if let Some(why) = why {
            let name = &partition.dir_name;
            let text = format!("{name}/partition.metadata is corrupt ({why}); rewriting it");
            fx.note(Level::Warn, text);
        }
        self.open_checked(now, slot, partitions, dirs, fx);
        let replica = partitions[slot].replica_mut();
        (replica.expect("the log is opening").log_mut()).replace_partition_metadata();
    }

    fn open_checked(
        &mut self,
        now: Now,
        slot: u32,
        partitions: &mut Partitions,
        dirs: &LogDirs,
        fx: &mut ShardEffects,
    ) {
        let partition = &mut partitions[slot];
        self.found.remove(&partition.dir_name);
        let offsets = dirs[partition.dir].checkpoints.offsets_of(&partition.key());
        let (log_start, end) = (offsets.log_start, offsets.recovery_point);
        // A directory that an operator moved here may come from an unclean shutdown.
        let is_clean =
            dirs.was_clean() && !partition.was_moved(dirs) && !partition.opening.has_opened();
        let start = match partition.reopening.end_relocation() || is_clean {
            true => Start::Clean { log_start, end },
            false => Start::Recover {
                from: end,
                log_start,
                show: false,
            },
        };
        self.open_log(now, slot, start, partitions, dirs, fx);
    }

    fn open_log(
        &mut self,
        now: Now,
        slot: u32,
        start: Start,
        partitions: &mut Partitions,
        dirs: &LogDirs,
        fx: &mut ShardEffects,
    ) {
        self.reassigned.remove(&slot);
        let owner = partitions.log_owner(slot);
        let partition = &mut partitions[slot];
        let dir = &dirs[partition.dir];
        let place = Place {
            owner,
            names: partition.opening.names.clone(),
            parent: dir.dir,
            dir_name: partition.dir_name.clone(),
            topic_id: partition.id.topic_id.0,
        };
        let offsets = match start {
            Start::Absent => CheckpointedOffsets::default(),
            _ => dir.checkpoints.offsets_of(&partition.key()),
        };
        sometimes!(fx, "a log started to recover after a crash", if matches!(start, Start::Recover { .. }) && !partition.reopening.is_truncating());
        partition.integrity.on_log_created();
        let config = partition.settings.log_config(partition.id);
        let mut log = match partition.reopening.truncation_mut() {
            Some(truncation) => {
                truncation.started = true;
                let target = truncation.target;
                let mut log = Log::open_truncated(place, config, start, target.end(), now, fx);
                if let TruncationTarget::Recopy(_) = target {
                    log.keep_unconfirmed_end();
                }
                log
            }
            None => Log::open(place, config, start, now, fx),
        };
        if let Some(name) = partition.set_aside_name() {
            log.set_aside_in(name);
        }
        log.check_against(partition.stored_inventory(dirs));
        if partition.inventory_entry(dirs).is_none() {
            log.distrust_erased_offset();
        }
        if let Some(peers) = partition.peers(dirs) {
            log.rely_on(peers);
        }
        log.set_cleaned(offsets.cleaned);
        if partition.opening.is_last_attempt() {
            log.ignore_unreadable_files();
        }
        if let Some(state) = partition.reopening.remote_state() {
            log.continue_after(state.clone());
        }
        let mut high_watermark = offsets.high_watermark;
        if let Some(before) = partition.reopening.commits() {
            high_watermark = before.high_watermark;
            log.restore_uncommitted_markers(before.markers.clone());
        }
        let replica = Replica::new(log, partition.settings.durability, high_watermark);
        partition.stage = PartitionStage::HasLog(Box::new(replica));
        partitions.mark_dirty(slot);
    }
}
