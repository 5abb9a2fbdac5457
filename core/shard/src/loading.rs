//! Loads a coordinator's state by replaying its log, one slice per turn so that other requests are
//! still served. The loader reads like a consumer, below the high watermark. Nothing is appended
//! while it loads, so the high watermark eventually reaches the log end.
//!
//! | state | on | becomes |
//! |---|---|---|
//! | Asking | its turn | Waiting |
//! | Waiting | bytes from memory or from disk | Held |
//! | Waiting | no records below the high watermark | Starved, or done at the log end |
//! | Starved | the high watermark moves | Asking |
//! | Held | its turns, until the bytes are replayed | Asking |
//!
//! Invariants
//! - No batch is skipped: the bytes of a read start at the first batch that was not replayed yet,
//!   and a read of an earlier leader epoch is discarded. Only then is a gap in the offsets known
//!   to be the work of compaction.
//! - A corrupt batch or an unreadable record is always logged. Earlier values of its keys stay in
//!   force, unless that could change a transaction's outcome ([`Hosted::bears_damage`]): then the
//!   coordinator does not serve. As in Kafka, a value of an unknown version never stops it.

use bytes::{Buf, Bytes};
use ottla_machine::{
    DiskOp, DiskOutput, Effects, Emit, Fault, LeaderEpoch, Level, Now, Offset, Part, ProducerId,
    Spend, plant, sometimes,
};
use ottla_protocol::DecodeError;
use ottla_record::{ABORT, Batch, COMMIT, Header, control_kind};

use crate::coordinator::{Hosted, Loading, Stage};
use crate::operations::OpKind;
use crate::question::{Asked, Asker, What};
use crate::{Answer, Isolation, Read, Shard, Timer, limits};

impl Shard {
    /// A slice of loading, of one coordinator.
    pub(crate) fn load_some(&mut self, now: Now, fx: &mut Effects<Shard>) {
        if self.stage != crate::Stage::Running {
            return;
        }
        let Some(slot) = self.coordinators.loading.pop_front() else {
            return;
        };
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        let assigned = partition.replica().map(|replica| replica.log().assigned());
        let name = partition.dir_name.clone();
        let (Some(coordinator), Some(assigned)) = (&mut partition.coordinator, assigned) else {
            return;
        };
        let Stage::Loading(loading) = &mut coordinator.stage else {
            return;
        };
        match loading {
            Loading::Held(bytes) => {
                let mut bytes = std::mem::take(bytes);
                let loaded =
                    coordinator
                        .hosted
                        .load_batches(&mut bytes, assigned, name.as_str(), fx);
                if let Err(why) = loaded {
                    return self.fail(slot, &why, fx);
                }
                let next = match bytes.is_empty() {
                    true => Loading::Asking,
                    false => Loading::Held(bytes),
                };
                coordinator.stage = Stage::Loading(next);
                self.coordinators.loading.push_back(slot);
            }
            Loading::Asking if coordinator.hosted.end_offset() >= assigned => {
                self.activate(now, slot, fx);
            }
            Loading::Asking => {
                let from = coordinator.hosted.end_offset();
                self.ask_for(now, slot, from, fx);
            }
            Loading::Waiting(_) | Loading::Starved => {}
        }
    }

    fn ask_for(&mut self, now: Now, slot: u32, from: Offset, fx: &mut Effects<Shard>) {
        let number = self.number();
        self.set_loading(slot, Loading::Waiting(number));
        let Some(partition) = self.partitions.get(slot) else {
            return;
        };
        let read = Read {
            partition: partition.id,
            current_leader_epoch: LeaderEpoch::NONE,
            from,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            max_bytes: limits::LOAD_BYTES.of(self.switch),
            at_least_one: true,
            isolation: Isolation::ReadUncommitted,
            source: crate::Source::Leader,
            watch: None,
        };
        let asked = Asked {
            asker: Asker::Loader(slot, number),
            what: What::Read(read),
            faults: 0,
            warmed: None,
            end: None,
            start: None,
        };
        self.ask(now, asked, fx);
    }

    fn set_loading(&mut self, slot: u32, loading: Loading) {
        if let Some(coordinator) = self.coordinator_mut(slot) {
            coordinator.stage = Stage::Loading(loading);
        }
    }

    /// Whether the coordinator in `slot` still waits for this read. It does not if it was unloaded
    /// meanwhile, even if its successor now waits for another read.
    fn expects_read(&self, slot: u32, number: u64) -> bool {
        let coordinator = self
            .partitions
            .get(slot)
            .and_then(|it| it.coordinator.as_ref());
        let stage = coordinator.map(|it| &it.stage);
        plant!(self.switch, "loader-accepts-read-of-earlier-epoch" => return matches!(stage, Some(Stage::Loading(Loading::Waiting(_)))));
        matches!(stage, Some(Stage::Loading(Loading::Waiting(expected))) if *expected == number)
    }

    /// Handles the log's response to a read.
    pub(crate) fn on_loader_read(
        &mut self,
        slot: u32,
        number: u64,
        answer: Answer,
        fx: &mut Effects<Shard>,
    ) {
        if !self.expects_read(slot, number) {
            return;
        }
        let read = match answer {
            Answer::Read(read) => read,
            Answer::Refused(refused) => {
                let why = refused.message;
                let why = why.unwrap_or_else(|| refused.error.name().to_owned());
                return self.fail(slot, &why, fx);
            }
            other => unreachable!("a read gets records or an error, not {other:?}"),
        };
        let log_end = self.partitions[slot]
            .replica()
            .map(|it| it.log().assigned());
        // Only the leading run of bytes, or the leading file range, is used. The next read starts
        // where that ends.
        let first = read.records.0.first();
        plant!(fx, "loader-drops-bytes-before-file-range" => let first = read.records.0.iter().find(|it| matches!(it, Part::File { .. })).or(first));
        let next = match first {
            Some(Part::Bytes(_)) => {
                let bytes = read.records.leading_bytes();
                plant!(fx, "loader-drops-batch-split-across-parts" => let bytes = read.records.0.iter().map_while(|it| match it { Part::Bytes(part) => Some(part), Part::File { .. } => None }).flat_map(|part| part.slice(..ottla_record::Batches::new(part).map_while(Result::ok).map(|it| it.header().size()).sum::<usize>())).collect());
                Loading::Held(bytes)
            }
            Some(&Part::File {
                file,
                position: at,
                length: len,
            }) => {
                let number = self.number();
                self.set_loading(slot, Loading::Waiting(number));
                self.coordinators.reads.insert(number, slot);
                return self.disk(
                    OpKind::GroupRead,
                    number,
                    DiskOp::Read { file, at, len },
                    fx,
                );
            }
            None if Some(read.high_watermark) == log_end => {
                // Compaction removed the last batches of the log.
                if let Some(coordinator) = self.coordinator_mut(slot) {
                    coordinator.hosted.skip(read.high_watermark);
                }
                Loading::Asking
            }
            None => return self.set_loading(slot, Loading::Starved),
        };
        self.set_loading(slot, next);
        self.coordinators.loading.push_back(slot);
    }

    /// Handles the result of reading a file range.
    pub(crate) fn on_loader_bytes(
        &mut self,
        now: Now,
        number: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut Effects<Shard>,
    ) {
        let slot = self.coordinators.reads.remove(&number);
        let Some(slot) = slot.filter(|slot| self.expects_read(*slot, number)) else {
            return;
        };
        let next = match result {
            Ok(DiskOutput::Read(bytes)) => Loading::Held(bytes),
            // Compaction replaced the file.
            Ok(_) | Err(Fault::Gone) => Loading::Asking,
            Err(Fault::Busy | Fault::Full) => {
                sometimes!(fx, "a coordinator could not read its log for now");
                let at = now.mono.after_ms(limits::BUSY_PAUSE_MS);
                self.schedule.timers.set(Timer::Coordinator(slot), Some(at));
                return self.set_loading(slot, Loading::Asking);
            }
            Err(Fault::Broken) => {
                let dir = self.partitions[slot].dir;
                return self.offline(dir, "a segment cannot be read".to_owned(), fx);
            }
        };
        self.set_loading(slot, next);
        self.coordinators.loading.push_back(slot);
    }

    /// Resumes loading after a backoff. Returns whether the coordinator was backing off.
    pub(crate) fn resume_loading(&mut self, slot: u32) -> bool {
        let coordinator = self.coordinator_mut(slot);
        let asks =
            coordinator.is_some_and(|it| matches!(it.stage, Stage::Loading(Loading::Asking)));
        if asks {
            self.coordinators.loading.push_back(slot);
        }
        asks
    }

    fn fail(&mut self, slot: u32, why: &str, fx: &mut Effects<Shard>) {
        let Some(partition) = self.partitions.get_mut(slot) else {
            return;
        };
        let name = partition.dir_name.clone();
        if let Some(coordinator) = &mut partition.coordinator {
            coordinator.stage = Stage::Failed;
            let text = format!(
                "the coordinator in {name} does not serve, those of other partitions do: its log cannot be read ({why})"
            );
            fx.note(Level::Error, text);
        }
    }
}

impl Hosted {
    /// Replays batches from the front of `bytes` and removes them: at least one batch, and a
    /// bounded number of records. The log ends at `log_end`.
    fn load_batches(
        &mut self,
        bytes: &mut Bytes,
        log_end: Offset,
        name: &str,
        fx: &mut Effects<Shard>,
    ) -> Result<(), String> {
        let mut left = limits::LOAD_RECORDS.of(fx.switch());
        let before = self.end_offset();
        while left > 0 {
            let batch = Batch::parse(bytes);
            let batch = batch.map_err(|why| format!("the batch at offset {before}: {why}"))?;
            let header = *batch.header();
            if header.next_offset() > log_end.0 {
                // No checksum covers where a batch says that it lies.
                self.pass_over(name, &header, "it lies beyond the log's end", fx)?;
                let end = self.end_offset();
                if end.plus(i64::from(header.last_offset_delta) + 1) == log_end {
                    self.skip(log_end);
                }
            } else if header.next_offset() > self.end_offset().0 {
                // What the header claims may be damaged.
                let looked_at = self.load_batch(&batch, name, fx)?.max(1);
                fx.spend(Spend::Records, looked_at);
                fx.spend(Spend::Bytes, header.size());
                left = left.saturating_sub(looked_at);
                self.skip(Offset(header.next_offset()));
            }
            bytes.advance(header.size());
            // A read may end inside a batch. The next read starts with that batch, and reports it
            // above if it still does not parse.
            if Batch::parse(bytes).is_err() {
                bytes.clear();
                break;
            }
        }
        if self.end_offset() == before {
            return Err(format!("there is no batch at offset {before}"));
        }
        Ok(())
    }

    /// How many records it has looked at.
    fn load_batch(
        &mut self,
        batch: &Batch<'_>,
        name: &str,
        fx: &mut Effects<Shard>,
    ) -> Result<usize, String> {
        let header = batch.header();
        let mut looked_at = 0;
        if !batch.crc_is_right() {
            self.pass_over(name, header, "its checksum is wrong", fx)?;
            return Ok(looked_at);
        }
        let producer = (ProducerId(header.producer_id), header.producer_epoch);
        let records = match batch.records(limits::UNPACKED_BYTES) {
            Ok(records) => records,
            Err(why) => {
                self.pass_over(name, header, &why.to_string(), fx)?;
                return Ok(looked_at);
            }
        };
        for record in &records {
            looked_at += 1;
            let record = match record {
                Ok(record) => record,
                Err(why) => {
                    self.pass_over(name, header, &why.to_string(), fx)?;
                    break;
                }
            };
            let offset = Offset(header.offset_of(&record));
            if offset < self.end_offset() {
                continue;
            }
            if header.is_control() {
                let commit = match control_kind(record.key) {
                    Ok(COMMIT) => true,
                    Ok(ABORT) => false,
                    Ok(_) => continue,
                    Err(why) => {
                        self.pass_over(name, header, &why.to_string(), fx)?;
                        continue;
                    }
                };
                plant!(fx, "aborted-offsets-loaded" => let commit = true);
                self.load_marker(offset, producer, commit);
                continue;
            }

            let key = record.key.unwrap_or_default();
            let producer = header.is_transactional().then_some(producer);
            if let Err(why) = self.load(offset, producer, key, record.value) {
                let is_newer = matches!(why, DecodeError::Version { .. });
                if !is_newer && !self.bears_damage() {
                    return Err(format!("the record at offset {offset}: {why}"));
                }
                let text = format!(
                    "{name}: the record at offset {offset} is not understood ({why}); what was known of its key before holds"
                );
                fx.note(Level::Error, text);
            }
        }
        Ok(looked_at)
    }

    /// Logs a corrupt batch, or fails if this coordinator cannot do without it.
    fn pass_over(
        &self,
        name: &str,
        header: &Header,
        why: &str,
        fx: &mut Effects<Shard>,
    ) -> Result<(), String> {
        let (from, to) = (header.base_offset, header.last_offset());
        if !self.bears_damage() {
            return Err(format!("offsets {from} to {to}: {why}"));
        }
        let text = format!(
            "{name}: what stands at offsets {from} to {to} is lost ({why}); what was known of it before holds"
        );
        fx.note(Level::Error, text);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_machine::{Effect, Effects, Offset};
    use ottla_record::{
        Builder, BuilderSettings, COMMIT, HEADER_LEN, control_batch, end_transaction_value,
    };

    use crate::Shard;
    use crate::coordinator::Hosted;

    fn hosted() -> Hosted {
        Hosted::of_topic("__consumer_offsets", Offset(0)).expect("groups live there")
    }

    fn key(record_type: i16) -> Vec<u8> {
        let mut key = record_type.to_be_bytes().to_vec();
        key.extend_from_slice(&[0, 1, b'g', 0, 1, b't', 0, 0, 0, 0]);
        key
    }

    fn commit(offset: u8) -> Vec<u8> {
        let mut value = vec![0, 3, 0, 0, 0, 0, 0, 0, 0, offset];
        value.extend_from_slice(&(-1_i32).to_be_bytes());
        value.extend_from_slice(&[0, 0]);
        value.extend_from_slice(&7_i64.to_be_bytes());
        value
    }

    fn batch(base_offset: i64, producer_id: i64, records: &[(&[u8], &[u8])]) -> Bytes {
        let mut builder = Builder::new(BuilderSettings {
            base_offset,
            producer_id,
            transactional: producer_id >= 0,
            ..BuilderSettings::default()
        });
        for (key, value) in records {
            builder.append(1, Some(key), Some(value), &[]);
        }
        builder.finish()
    }

    /// What is committed, and what the operator was told.
    fn load(batches: Vec<Bytes>) -> (Option<i64>, Offset, usize) {
        load_of(100, batches)
    }

    fn load_of(log_end: i64, batches: Vec<Bytes>) -> (Option<i64>, Offset, usize) {
        let mut coordinator = hosted();
        let mut fx: Effects<Shard> = Effects::new();
        let mut bytes = Bytes::from(batches.concat());
        while !bytes.is_empty() {
            let loaded =
                coordinator.load_batches(&mut bytes, Offset(log_end), "offsets-0", &mut fx);
            loaded.expect("there are batches");
        }
        let notes = fx
            .drain()
            .filter(|it| matches!(it, Effect::Note(_)))
            .count();
        let group = coordinator.groups().and_then(|it| it.group("g"));
        let commit = group.and_then(|it| it.commit("t", 0)).map(|it| it.offset);
        (commit, coordinator.end_offset(), notes)
    }

    #[test]
    fn what_cannot_be_understood_costs_its_own_key_and_is_told() {
        let good = batch(0, -1, &[(&key(1), &commit(5))]);
        let newer = batch(1, -1, &[(&key(1), &[0x7f, 0]), (&key(99), &[1])]);
        assert_eq!(load(vec![good.clone(), newer]), (Some(5), Offset(3), 1));
        let mut spoilt = batch(4, -1, &[(&key(1), &commit(6))]).to_vec();
        *spoilt.last_mut().expect("bytes") ^= 1;
        let after = batch(9, -1, &[(&key(99), &[1])]);
        let all = vec![good, spoilt.into(), after];
        assert_eq!(load(all), (Some(5), Offset(10), 1), "and there are holes");
    }

    #[test]
    fn transaction_coordinator_does_not_skip_an_unreadable_record() {
        let load = |key: &[u8], value: &[u8]| {
            let hosted = Hosted::of_topic("__transaction_state", Offset(0));
            let mut coordinator = hosted.expect("transactions live there");
            let mut bytes = batch(0, -1, &[(key, value)]);
            let mut fx: Effects<Shard> = Effects::new();
            coordinator.load_batches(&mut bytes, Offset(1), "transactions-0", &mut fx)
        };
        let id = [0, 0, 0, 1, b'x'];
        assert!(load(&id, &[0, 1, 0]).is_err(), "a truncated value");
        assert_eq!(load(&id, &[0, 99]), Ok(()), "an unknown value version");
        assert_eq!(load(&[0, 99], &[0, 0]), Ok(()), "an unknown record type");
    }

    #[test]
    fn a_batch_that_claims_to_lie_beyond_the_log_costs_itself() {
        let good = batch(0, -1, &[(&key(1), &commit(5))]);
        let harmed = batch(1 << 20, -1, &[(&key(1), &commit(6)), (&key(99), &[1])]);
        let after = batch(3, -1, &[(&key(99), &[1])]);
        let all = vec![good.clone(), harmed.clone(), after];
        assert_eq!(load_of(4, all), (Some(5), Offset(4), 1));
        assert_eq!(load_of(3, vec![good, harmed]), (Some(5), Offset(3), 1));
    }

    #[test]
    fn a_count_that_was_damaged_is_not_believed() {
        let mut lies = batch(0, -1, &[(&key(1), &commit(5))]).to_vec();
        // The first byte of the number of records, the header's last field.
        lies[HEADER_LEN - 4] ^= 0x10;
        let mut bytes = Bytes::from(lies);
        let mut fx: Effects<Shard> = Effects::new();
        let mut coordinator = hosted();
        coordinator
            .load_batches(&mut bytes, Offset(100), "offsets-0", &mut fx)
            .expect("a batch");
        assert_eq!(fx.spent().records, 1);
    }

    #[test]
    fn a_transaction_counts_at_its_marker() {
        let open = batch(0, 8, &[(&key(1), &commit(5))]);
        assert_eq!(load(vec![open.clone()]), (None, Offset(1), 0));
        let settings = BuilderSettings {
            base_offset: 1,
            producer_id: 8,
            producer_epoch: 0,
            transactional: true,
            ..BuilderSettings::default()
        };
        let marker = control_batch(settings, 1, &[(COMMIT, &end_transaction_value(0))]);
        assert_eq!(load(vec![open, marker]), (Some(5), Offset(2), 0));
    }

    #[test]
    fn what_a_read_cut_off_is_asked_for_again_and_junk_is_no_end() {
        let whole = batch(0, -1, &[(&key(1), &commit(5))]);
        let next = batch(1, -1, &[(&key(1), &commit(6))]);
        let torn = next.slice(..next.len() - 3);
        assert_eq!(load(vec![whole, torn]), (Some(5), Offset(1), 0));
        let mut coordinator = hosted();
        let mut fx: Effects<Shard> = Effects::new();
        let mut junk = Bytes::from_static(&[7; 100]);
        assert!(
            coordinator
                .load_batches(&mut junk, Offset(100), "offsets-0", &mut fx)
                .is_err()
        );
    }
}
