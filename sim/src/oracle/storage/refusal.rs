//! A node never silently truncates durable data that is corrupt. If it still serves the partition,
//! it reports an end offset of at least the recovery point that was on the disk at the corruption.
//!
//! This covers changed bytes only. A node cannot detect a truncated or deleted file.

use ottla_log::checkpoint::RECOVERY_POINTS;

use crate::history::fault_log::Entry;
use crate::history::{Death, Named, Partition, Seen, SentRequest};
use crate::oracle::{LATEST, Oracle, Scene, Verdict, fetches, fired, lookups};
use crate::readers::on_disk;
use crate::script::{DamageKind, Nanos, Target};

/// A partition with corruption below its recovery point.
#[derive(Clone, Debug)]
struct Corruption {
    partition: Partition,
    dir: String,
    /// When the next process started.
    at: Nanos,
    /// The first offset that may be lost.
    from: i64,
    /// The recovery point.
    durable: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Refusal {
    /// The number of fault log entries already processed.
    processed: usize,
    corrupt: Vec<Corruption>,
    /// The partitions with a truncated or deleted file. Also those with a corrupt leader epoch
    /// checkpoint: the node rescans them, and treats durable data as unsynced.
    excused: Vec<Partition>,
    /// Whether there was a power loss since the last start.
    power: bool,
}

const NAME: &str = "refusal";

impl Oracle for Refusal {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Died {
                how: Death::PowerCut,
                ..
            } => self.power = true,
            Seen::Started { .. } => self.on_start(scene),
            _ => {}
        }
        for (sent, named, fetched) in fetches(seen).filter(|(.., it)| it.error == 0) {
            self.check(scene, sent, named, fetched.high_watermark)?;
        }
        for (sent, named, timestamp, listed) in lookups(seen) {
            // A `read_committed` request gets the last stable offset.
            if timestamp == LATEST && !sent.reads_committed() {
                self.check(scene, sent, named, listed.offset)?;
            }
        }
        Ok(())
    }
}

impl Refusal {
    /// Records the corruption since the last start.
    fn on_start(&mut self, scene: &Scene<'_>) {
        let new = Vec::from_iter(scene.fault_log.entries().skip(self.processed));
        self.processed += new.len();
        let durable = on_disk::checkpoint(scene.media, RECOVERY_POINTS);
        if std::mem::take(&mut self.power) {
            // The checkpoint itself may not have been durable.
            for corrupt in &mut self.corrupt {
                let recovery_point = durable.get(&corrupt.dir).copied().unwrap_or(0);
                corrupt.durable = corrupt.durable.min(recovery_point);
            }
            self.corrupt
                .retain(|corrupt| corrupt.from < corrupt.durable);
        }
        for (_, entry) in new {
            if *entry == Entry::Wiped {
                self.corrupt.clear();
            }
            let Entry::Damaged {
                damage,
                path,
                partition: Some(partition),
                offset,
                ..
            } = entry
            else {
                continue;
            };
            if damage.target == Target::LeaderEpochs {
                self.excused.push(*partition);
            }
            let Some(from) = offset else {
                continue;
            };
            if !matches!(damage.kind, DamageKind::Rot | DamageKind::Misdirected) {
                self.excused.push(*partition);
                continue;
            }
            let dir = path.split('/').next().unwrap_or_default();
            let durable = durable.get(dir).copied().unwrap_or(0);
            if *from < durable {
                self.corrupt.push(Corruption {
                    partition: *partition,
                    dir: dir.to_owned(),
                    at: scene.at,
                    from: *from,
                    durable,
                });
            }
        }
    }

    fn check(&self, scene: &Scene<'_>, sent: &SentRequest, named: &Named, end: i64) -> Verdict {
        let Some(partition) = scene.ledger.unambiguous(named) else {
            return Ok(());
        };
        let lower = |corrupt: &&Corruption| {
            corrupt.partition == partition && corrupt.at <= sent.at && end < corrupt.durable
        };
        let excused =
            self.excused.contains(&partition) || scene.ledger.may_be_deleted(&partition.topic);
        match self.corrupt.iter().find(lower).filter(|_| !excused) {
            Some(Corruption { from, durable, .. }) => fired!(
                "{}: everything below {durable} was durable, but after corruption at {from} the log is served and ends at {end}",
                scene.name(partition)
            ),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{LATEST, RECOVERY_POINTS, Refusal, Verdict};
    use crate::history::fault_log::Entry;
    use crate::history::{Death, Partition, Reply};
    use crate::oracle::rig::{self, Rig, fetched, fires, passes, topic};
    use crate::readers::on_disk::made::put;
    use crate::script::{Damage, DamageKind, Target};

    /// Corrupts a log with recovery point 20 at offset `from`, and restarts the node.
    fn damaged(kind: DamageKind, from: i64) -> Rig<Refusal> {
        let mut rig = Rig::<Refusal>::new();
        rig.die(Death::Kill);
        put(&mut rig.media, RECOVERY_POINTS, b"0\n1\nt1 0 20\n");
        let entry = Entry::Damaged {
            damage: Damage {
                target: Target::Segment,
                place: 0,
                kind,
            },
            path: format!("t1-0/{:020}.log", 0),
            from: 0,
            partition: Some(Partition::new([1; 16], 0)),
            offset: Some(from),
        };
        rig.fault_log.record(rig.at, entry);
        // Add the topic to the ledger before the restart.
        let t = topic("t1", 1);
        passes(rig.produce(&t, &rig::batch(1, 2), 0));
        rig.start();
        rig
    }

    fn read(mut rig: Rig<Refusal>, high_watermark: i64, error: i16) -> Verdict {
        let mut part = fetched(high_watermark, Vec::new());
        part.error = error;
        rig.fetch(&topic("t1", 1), 0, part)
    }

    #[test]
    fn corrupt_durable_data_is_kept_or_rejected() {
        let rig = || damaged(DamageKind::Rot, 10);
        passes(read(rig(), 20, 0));
        // KAFKA_STORAGE_ERROR.
        passes(read(rig(), -1, 56));
        fires(read(rig(), 19, 0), "is served and ends at 19");
    }

    #[test]
    fn list_offsets_is_checked_too() {
        let listed = |offset| rig::offset(offset, -1);
        let body = |timestamp, offset, committed| {
            let mut rig = damaged(DamageKind::Misdirected, 10);
            let t = topic("t1", 1);
            let body = rig::list_offsets(&t, timestamp, committed);
            let parts = vec![(t, listed(offset))];
            rig.exchange(body, &Reply::ListOffsets { parts })
        };
        passes(body(LATEST, 20, false));
        passes(body(-2, 0, false));
        fires(body(LATEST, 10, false), "corruption at 10");
        // A transaction may be open there.
        passes(body(LATEST, 10, true));
    }

    #[test]
    fn power_loss_may_lower_the_recovery_point() {
        let left = |durable: &[u8]| {
            let mut rig = damaged(DamageKind::Rot, 10);
            rig.die(Death::PowerCut);
            put(&mut rig.media, RECOVERY_POINTS, durable);
            rig.start();
            read(rig, 10, 0)
        };
        passes(left(b"0\n1\nt1 0 10\n"));
        fires(left(b"0\n1\nt1 0 15\n"), "everything below 15 was durable");
    }

    #[test]
    fn unsynced_or_missing_data_may_be_truncated() {
        passes(read(damaged(DamageKind::Rot, 20), 20, 0));
        passes(read(damaged(DamageKind::Cut, 10), 10, 0));
    }
}
