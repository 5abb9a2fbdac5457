//! Replays the batches of a coordinator's log into its state.
//!
//! A corrupt batch stops the load: an earlier offset, or none, could make a group skip records.
//! An intact record that cannot be decoded is logged, because no repair would change it. Its key
//! keeps the earlier value, unless that could change a transaction's outcome
//! ([`CoordinatorRuntime::skips_unreadable_records`]). As in Kafka, a value of an unknown version
//! never stops the load.

use bytes::{Buf, Bytes};
use ottla_machine::{Emit, Level, Offset, ProducerId, Spend, plant};
use ottla_protocol::DecodeError;
use ottla_record::{ABORT, Batch, COMMIT, Header, control_kind};

use super::runtime::CoordinatorRuntime;
use crate::{ShardEffects, limits};

impl CoordinatorRuntime {
    /// Replays batches from the front of `bytes` and removes them: at least one batch, and a
    /// bounded number of records. The log ends at `log_end`.
    pub fn replay_batches(
        &mut self,
        bytes: &mut Bytes,
        log_end: Offset,
        name: &str,
        fx: &mut ShardEffects,
    ) -> Result<(), String> {
        let mut left = limits::LOAD_RECORDS.of(fx.switch());
        let before = self.end_offset();
        while left > 0 {
            let batch = Batch::parse(bytes);
            let batch = batch.map_err(|why| format!("the batch at offset {before}: {why}"))?;
            let header = *batch.header();
            if header.next_offset() > log_end.0 {
                // No checksum covers the base offset.
                return Err(format!(
                    "the batch at offset {} extends beyond the log end offset",
                    self.end_offset()
                ));
            }
            if header.next_offset() > self.end_offset().0 {
                let records_seen = self.replay_batch(&batch, name, fx)?.max(1);
                fx.spend(Spend::Records, records_seen);
                fx.spend(Spend::Bytes, header.size());
                left = left.saturating_sub(records_seen);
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

    /// Returns the number of records that it has examined.
    fn replay_batch(
        &mut self,
        batch: &Batch<'_>,
        name: &str,
        fx: &mut ShardEffects,
    ) -> Result<usize, String> {
        let header = batch.header();
        let mut records_seen = 0;
        if !batch.crc_is_right() {
            let offset = self.end_offset();
            return Err(format!("the batch at offset {offset}: CRC mismatch"));
        }
        let producer = (ProducerId(header.producer_id), header.producer_epoch);
        let records = match batch.records(limits::DECOMPRESSED_BYTES) {
            Ok(records) => records,
            Err(why) => {
                self.skip_unreadable(name, header, &why.to_string(), fx)?;
                return Ok(records_seen);
            }
        };
        for record in &records {
            records_seen += 1;
            let record = match record {
                Ok(record) => record,
                Err(why) => {
                    self.skip_unreadable(name, header, &why.to_string(), fx)?;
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
                        self.skip_unreadable(name, header, &why.to_string(), fx)?;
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
                plant!(fx, "unreadable-transaction-record-skipped" => continue);
                if !is_newer && !self.skips_unreadable_records() {
                    return Err(format!("the record at offset {offset}: {why}"));
                }
                let text = format!(
                    "{name}: skipping the unreadable record at offset {offset} ({why}); its key \
                     keeps its previous value"
                );
                fx.note(Level::Error, text);
            }
        }
        Ok(records_seen)
    }

    /// Logs an intact batch that cannot be decoded, or fails if this coordinator needs it.
    fn skip_unreadable(
        &self,
        name: &str,
        header: &Header,
        why: &str,
        fx: &mut ShardEffects,
    ) -> Result<(), String> {
        let offsets = format!("offsets {} to {}", header.base_offset, header.last_offset());
        if !self.skips_unreadable_records() {
            return Err(format!("{offsets}: {why}"));
        }
        let text = format!(
            "{name}: skipping the unreadable batch at {offsets} ({why}); its keys keep their \
             previous values"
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

    use super::CoordinatorRuntime;
    use crate::Shard;

    fn groups() -> CoordinatorRuntime {
        CoordinatorRuntime::of_topic("__consumer_offsets", Offset(0))
            .expect("the topic has a coordinator")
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

    /// Returns the committed offset, the end of the replay and the number of log lines.
    fn load(batches: Vec<Bytes>) -> (Option<i64>, Offset, usize) {
        let mut coordinator = groups();
        let mut fx: Effects<Shard> = Effects::new();
        let mut bytes = Bytes::from(batches.concat());
        while !bytes.is_empty() {
            let loaded = coordinator.replay_batches(&mut bytes, Offset(100), "offsets-0", &mut fx);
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
    fn unreadable_record_is_logged_and_affects_only_its_key() {
        let good = batch(0, -1, &[(&key(1), &commit(5))]);
        let newer = batch(1, -1, &[(&key(1), &[0x7f, 0]), (&key(99), &[1])]);
        assert_eq!(load(vec![good.clone(), newer]), (Some(5), Offset(3), 1));
        let after = batch(9, -1, &[(&key(99), &[1])]);
        let all = vec![good, after];
        assert_eq!(
            load(all),
            (Some(5), Offset(10), 0),
            "offset gaps are allowed"
        );
    }

    #[test]
    fn transaction_coordinator_does_not_skip_an_unreadable_record() {
        let load = |key: &[u8], value: &[u8]| {
            let runtime = CoordinatorRuntime::of_topic("__transaction_state", Offset(0));
            let mut coordinator = runtime.expect("the topic has a coordinator");
            let mut bytes = batch(0, -1, &[(key, value)]);
            let mut fx: Effects<Shard> = Effects::new();
            coordinator.replay_batches(&mut bytes, Offset(1), "transactions-0", &mut fx)
        };
        let id = [0, 0, 0, 1, b'x'];
        assert!(load(&id, &[0, 1, 0]).is_err(), "a truncated value");
        assert_eq!(load(&id, &[0, 99]), Ok(()), "an unknown value version");
        assert_eq!(load(&[0, 99], &[0, 0]), Ok(()), "an unknown record type");
    }

    #[test]
    fn corrupt_batch_stops_the_load() {
        let misplaced = batch(1 << 20, -1, &[(&key(1), &commit(6))]);
        let mut flipped = batch(0, -1, &[(&key(1), &commit(5))]).to_vec();
        // The first byte of the number of records, the header's last field.
        flipped[HEADER_LEN - 4] ^= 0x10;
        for mut bytes in [misplaced, Bytes::from(flipped)] {
            let mut fx: Effects<Shard> = Effects::new();
            let loaded = groups().replay_batches(&mut bytes, Offset(100), "offsets-0", &mut fx);
            assert!(loaded.is_err());
        }
    }

    #[test]
    fn transactional_offsets_apply_at_the_marker() {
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
    fn partial_batch_is_read_again_and_garbage_is_an_error() {
        let whole = batch(0, -1, &[(&key(1), &commit(5))]);
        let next = batch(1, -1, &[(&key(1), &commit(6))]);
        let torn = next.slice(..next.len() - 3);
        assert_eq!(load(vec![whole, torn]), (Some(5), Offset(1), 0));
        let mut coordinator = groups();
        let mut fx: Effects<Shard> = Effects::new();
        let mut junk = Bytes::from_static(&[7; 100]);
        assert!(
            coordinator
                .replay_batches(&mut junk, Offset(100), "offsets-0", &mut fx)
                .is_err()
        );
    }
}
