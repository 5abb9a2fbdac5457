//! Loads a coordinator's state by replaying its log, one slice per turn so that other requests are
//! still served. The loader reads like a consumer, below the high watermark. Nothing is appended
//! while it loads, so the high watermark eventually reaches the log end.
//!
//! | state | event | next |
//! |---|---|---|
//! | Ready | its turn | Reading |
//! | Reading | verified batches | Replaying |
//! | Reading | no records below the high watermark | AwaitingHighWatermark, or done at the log end |
//! | AwaitingHighWatermark | the high watermark advances | Ready |
//! | Reading | an unreadable or corrupt batch | Unreadable |
//! | Reading | the log is closing | failed, without an error message |
//! | Unreadable | no replica can repair it | failed, until the hole is filled or an operator gives it up |
//! | Unreadable | otherwise | Ready, after a backoff or a repair |
//! | Replaying | its turns, until the bytes are replayed | Ready |
//!
//! No batch is skipped: the bytes of a read start at the first batch that was not replayed
//! yet, and a read of an earlier leader epoch is discarded. Only then is a gap in the offsets known
//! to be the work of compaction.

use ottla_machine::{Emit, LeaderEpoch, Level, Now, Offset};

use ottla_protocol::ErrorCode;

use super::CoordinatorHost;
use crate::partition::coordinator::{CoordinatorStage, LoadState};
use crate::partition::query::{PendingQuery, QueryKind, Requester};
use crate::state::timers::ShardTimer;
use crate::{Answer, Isolation, Read, ShardEffects, Source, limits};

impl CoordinatorHost<'_> {
    /// Does one slice of one loader's work. Returns a read for the shard to execute, whose result
    /// goes to [`CoordinatorHost::on_log_read`].
    pub fn load_some(&mut self, now: Now, fx: &mut ShardEffects) -> Option<PendingQuery> {
        let slot = self.state.loading.pop_front()?;
        let partition = self.partitions.get_mut(slot)?;
        let log_end = partition.replica()?.log().assigned();
        let coordinator = partition.coordinator.as_mut()?;
        let CoordinatorStage::Loading(state) = &mut coordinator.stage else {
            return None;
        };
        let from = coordinator.runtime.end_offset();
        match state {
            LoadState::Replaying(bytes) => {
                let name = partition.dir_name.as_str();
                match coordinator.runtime.replay_batches(bytes, log_end, name, fx) {
                    Ok(()) if bytes.is_empty() => self.resume(slot, LoadState::Ready),
                    Ok(()) => self.state.loading.push_back(slot),
                    Err(why) => self.fail(slot, &why, fx),
                }
            }
            LoadState::Unreadable => self.await_repair(now, slot, from, fx),
            LoadState::Ready if from >= log_end => self.activate(now, slot, fx),
            LoadState::Ready => {
                let number = self.operations.next_number();
                *state = LoadState::Reading(number);
                let read = Read {
                    partition: partition.id,
                    current_leader_epoch: LeaderEpoch::NONE,
                    from,
                    last_fetched_epoch: LeaderEpoch::NONE,
                    log_start: Offset(-1),
                    max_bytes: limits::LOAD_BYTES.of(fx.switch()),
                    at_least_one: true,
                    counts_only: false,
                    isolation: Isolation::ReadUncommitted,
                    source: Source::Leader,
                    watch: None,
                };
                return Some(PendingQuery::new(
                    Requester::Loader(slot, number),
                    QueryKind::Read(read),
                ));
            }
            LoadState::Reading(_) | LoadState::AwaitingHighWatermark => {}
        }
        None
    }

    /// Handles the log's response to a read.
    pub fn on_log_read(&mut self, slot: u32, number: u64, answer: Answer, fx: &mut ShardEffects) {
        if !self.expects_read(slot, number) {
            return;
        }
        let read = match answer {
            Answer::Read(read) => read,
            Answer::Refused(it) if it.error == ErrorCode::KafkaStorageError => {
                return self.resume(slot, LoadState::Unreadable);
            }
            Answer::Refused(it) if it.error == ErrorCode::NotLeaderOrFollower => {
                return self.abandon(slot, fx);
            }
            Answer::Refused(refused) => {
                let why = refused
                    .message
                    .unwrap_or_else(|| refused.error.name().to_owned());
                return self.fail(slot, &why, fx);
            }
            other => unreachable!("a read returns records or an error, not {other:?}"),
        };
        let log_end = self.partitions[slot]
            .replica()
            .map(|it| it.log().assigned());
        if !read.records.is_empty() {
            self.resume(slot, LoadState::Replaying(read.records.leading_bytes()));
        } else if Some(read.high_watermark) == log_end {
            // Compaction removed the last batches of the log.
            if let Some(coordinator) = self.coordinator(slot) {
                coordinator.runtime.skip(read.high_watermark);
            }
            self.resume(slot, LoadState::Ready);
        } else {
            self.set_state(slot, LoadState::AwaitingHighWatermark);
        }
    }

    fn back_off(&mut self, now: Now, slot: u32) {
        let at = now.mono.after_ms(limits::BUSY_BACKOFF_MS);
        self.timers.set(ShardTimer::Coordinator(slot), Some(at));
        self.set_state(slot, LoadState::Ready);
    }

    /// Resumes a loader that waits for a repair, or starts a failed one again.
    pub fn on_corruption_changed(&mut self, slot: u32, fx: &mut ShardEffects) {
        let partition = &self.partitions[slot];
        let Some((coordinator, log)) = partition.coordinator.as_ref().zip(partition.open_log())
        else {
            return;
        };
        let has_failed = matches!(coordinator.stage, CoordinatorStage::Failed);
        if has_failed && log.corrupt_ranges().next().is_none() {
            self.reload(slot, fx);
        } else if coordinator.can_read() {
            self.state.loading.push_back(slot);
        }
    }

    /// Reads at `from` again later, unless it is known to be corrupt and no repair can be expected.
    fn await_repair(&mut self, now: Now, slot: u32, from: Offset, fx: &mut ShardEffects) {
        let partition = &self.partitions[slot];
        let is_final = partition.integrity.is_unrepairable();
        let hole = partition.open_log().and_then(|it| it.hole_at(from));
        match hole {
            Some(hole) if is_final => {
                let last = hole.offsets.end.plus(-1);
                let why = format!("offsets {from} to {last}: {}", hole.why);
                self.fail(slot, &why, fx);
            }
            _ => self.back_off(now, slot),
        }
    }

    /// Whether the coordinator in `slot` still waits for this read. It does not if it was unloaded
    /// meanwhile, even if its successor now waits for another read.
    fn expects_read(&mut self, slot: u32, number: u64) -> bool {
        let stage = self.coordinator(slot).map(|it| &it.stage);
        let Some(&CoordinatorStage::Loading(LoadState::Reading(expected))) = stage else {
            return false;
        };
        expected == number
    }

    fn set_state(&mut self, slot: u32, state: LoadState) {
        if let Some(coordinator) = self.coordinator(slot) {
            coordinator.stage = CoordinatorStage::Loading(state);
        }
    }

    /// Queues the loader for another turn in this state.
    fn resume(&mut self, slot: u32, state: LoadState) {
        self.set_state(slot, state);
        self.state.loading.push_back(slot);
    }

    /// Stops loading because the log is closing, as in a shutdown. The log itself is intact.
    fn abandon(&mut self, slot: u32, fx: &mut ShardEffects) {
        let partition = &mut self.partitions[slot];
        if let Some(coordinator) = &mut partition.coordinator {
            coordinator.stage = CoordinatorStage::Failed;
            let name = &partition.dir_name;
            let text = format!("{name}: the log has closed before its coordinator was loaded");
            fx.note(Level::Debug, text);
        }
    }

    fn fail(&mut self, slot: u32, why: &str, fx: &mut ShardEffects) {
        let partition = &mut self.partitions[slot];
        if let Some(coordinator) = &mut partition.coordinator {
            coordinator.stage = CoordinatorStage::Failed;
            let text = format!(
                "{}: cannot load the coordinator from its log ({why}). Its groups or transactions \
                 are unavailable; other partitions are unaffected. See ottla topic repair {}",
                partition.dir_name, partition.topic
            );
            fx.note(Level::Error, text);
        }
    }
}
