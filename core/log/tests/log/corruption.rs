//! Opens random logs with random corruption, with and without peers, an inventory and a clean
//! shutdown. The assertions name each loss that the files cannot show.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::LogConfig;
use ottla_machine::{Offset, Rng};
use ottla_record::Header;
use ottla_testdisk::{Disk, sample, seed};

use crate::harness::{World, drop_file, plain, strays};
use crate::history::{Checkpoints, Stored, edit, named, path, stored};

/// The position and size of each header field: first those that the CRC does not cover.
const BASE_OFFSET: (usize, usize) = (0, 8);
const LEADER_EPOCH: (usize, usize) = (12, 4);
const OTHER_FIELDS: [(usize, usize); 11] = [
    (8, 4),
    (16, 1),
    (17, 4),
    (21, 2),
    (23, 4),
    (27, 8),
    (35, 8),
    (43, 8),
    (51, 2),
    (53, 4),
    (57, 4),
];

/// One log, and its files after the corruption.
struct Case {
    batches: Vec<Stored>,
    /// The offsets of the batches of aborted transactions.
    aborted: BTreeSet<i64>,
    checkpoints: Checkpoints,
    disk: Disk,
    /// The batch whose base offset or leader epoch has a flipped bit.
    wrong_offset: Option<usize>,
    wrong_epoch: Option<usize>,
    lost_transaction_index: bool,
}

/// The observable state of an open log.
#[derive(Debug, PartialEq)]
struct Outcome {
    offsets: (i64, i64),
    unconfirmed_end: Option<Offset>,
    missing: BTreeSet<i64>,
    served: BTreeMap<i64, Vec<u8>>,
}

fn pick(rng: &mut Rng, count: usize) -> usize {
    rng.below(count as u64) as usize
}

impl Case {
    fn written(rng: &mut Rng) -> Case {
        let mut world = World::new(LogConfig {
            segment_bytes: 400 + rng.below(900),
            index_interval_bytes: 150,
            compact: rng.below(6) == 0,
            ..LogConfig::default()
        });
        let mut checkpoints = Checkpoints {
            inventory: (rng.below(2) == 0).then(Default::default),
            has_peers: rng.below(2) == 0,
            ..Checkpoints::of(&world)
        };
        let count = 8 + rng.below(24);
        let checkpointed = rng.below(count + 4).min(count - 1);
        let mut producers: [(i32, Vec<i64>); 2] = Default::default();
        let (mut aborted, mut epoch) = (BTreeSet::new(), 0);
        for nth in 0..count {
            epoch += i32::from(rng.below(6) == 0);
            let id = pick(rng, 4);
            match producers.get_mut(id) {
                Some((_, open)) if !open.is_empty() && rng.below(2) == 0 => {
                    let commit = rng.below(2) == 0;
                    world.append_marker(id as i64, commit, epoch);
                    aborted.extend(open.drain(..).filter(|_| !commit));
                }
                Some((sequence, open)) => {
                    open.push(world.log.assigned().0);
                    world.append_transactional(id as i64, *sequence, epoch);
                    *sequence += 1;
                }
                None => {
                    let batch = plain(1 + pick(rng, 3), pick(rng, 60), 999_000 + nth as i64);
                    world.append(batch, epoch).expect("appended");
                }
            }
            if nth == checkpointed {
                world.run();
                checkpoints = checkpoints.updated(&world);
            }
        }
        world.run();
        if rng.below(2) == 0 {
            world.stop();
            checkpoints = checkpoints.updated(&world);
        }
        let disk = world.disk.killed();
        Case {
            batches: stored(&disk),
            aborted,
            checkpoints,
            disk,
            wrong_offset: None,
            wrong_epoch: None,
            lost_transaction_index: false,
        }
    }

    /// Neighbors confirm the fields without a CRC, so such a flip is the only fault of its case.
    fn corrupt(&mut self, rng: &mut Rng) {
        let nth = pick(rng, self.batches.len());
        let field = match rng.below(8) {
            0 => BASE_OFFSET,
            1 => LEADER_EPOCH,
            _ => return (0..=rng.below(3)).for_each(|_| self.add_fault(rng)),
        };
        self.wrong_offset = (field == BASE_OFFSET).then_some(nth);
        self.wrong_epoch = (field == LEADER_EPOCH).then_some(nth);
        // A flip in the last byte gives the most plausible value.
        let at = field.0 + pick(rng, 2 * field.1).min(field.1 - 1);
        println!("flipping byte {at} of batch {nth}");
        self.batches[nth].flip(&mut self.disk, at, 1 << rng.below(8));
    }

    fn add_fault(&mut self, rng: &mut Rng) {
        // Prefer the end of the log, where most decisions are made.
        let count = self.batches.len();
        let nth = pick(rng, count + 4).min(count - 1);
        let (batch, disk) = (&self.batches[nth], &mut self.disk);
        let inside = pick(rng, batch.bytes.len());
        let kind = rng.below(9);
        let (offsets, base) = (batch.offsets(), batch.segment);
        println!("fault {kind} at byte {inside} of {offsets:?} in segment {base}");
        let mut remove = |suffix: &str| {
            let exists = disk.bytes(&path(base, suffix)).is_some();
            exists
                .then(|| drop_file(disk, &path(base, suffix)))
                .is_some()
        };
        match kind {
            0 | 1 => {
                let (at, len) = OTHER_FIELDS[pick(rng, OTHER_FIELDS.len())];
                batch.flip(disk, at + pick(rng, len), 1 << rng.below(8));
            }
            2 => batch.flip(disk, inside.max(61), 1 << rng.below(8)),
            3 => edit(disk, base, |file| {
                let zeroed = file.iter_mut().skip(batch.position + inside);
                zeroed.take(20 + pick(rng, 300)).for_each(|it| *it = 0);
            }),
            4 => edit(disk, base, |file| file.truncate(batch.position + inside)),
            5 => edit(disk, base, |file| file.truncate(batch.position)),
            6 => _ = remove("log"),
            _ => {
                for suffix in ["index", "timeindex", "snapshot"] {
                    _ = rng.below(3) > 0 && remove(suffix);
                }
                self.lost_transaction_index |= remove("txnindex");
                _ = kind == 8 && remove("log");
            }
        }
    }

    /// Whether the batch is in a missing end of its file, which looks like a gap from compaction.
    /// Only an inventory shows that in a compacted log, or below the recovery point.
    fn looks_compacted(&self, batch: &Stored) -> bool {
        let len = self.disk.bytes(&path(batch.segment, "log"));
        let len = len.map_or(0, |it| it.len());
        let mut in_segment = self.batches.iter().filter(|it| it.segment == batch.segment);
        let Some(first) = in_segment.find(|it| it.position == len && len <= batch.position) else {
            return false;
        };
        let inventory = self.checkpoints.inventory.iter();
        let mut listed = inventory.flat_map(|it| &it.segments);
        let is_listed = listed.any(|it| it.base.0 == batch.segment && (len as u64) < it.bytes);
        let is_skipped = first.header.base_offset < self.checkpoints.recovery_point.0;
        let has_file = |suffix| self.disk.bytes(&path(batch.segment, suffix)).is_some();
        let has_trace = len == 0 && (has_file("log") || has_file("index"));
        !is_listed && (self.checkpoints.config.compact || is_skipped && !has_trace)
    }

    /// Whether a flipped base offset can pass for a gap: no later batch or checkpoint refutes it.
    fn has_plausible_offset(&self) -> bool {
        let Some(nth) = self.wrong_offset else {
            return false;
        };
        let checkpoints = &self.checkpoints;
        let is_durable = self.batches[nth].header.base_offset < checkpoints.durable_end();
        let is_checked = checkpoints.has_peers && checkpoints.inventory.is_some()
            || is_durable && !checkpoints.config.compact;
        nth + 1 == self.batches.len() && !is_checked
    }

    /// Whether a flipped leader epoch can pass: neither the inventory nor both neighbors refute it.
    fn has_plausible_epoch(&self) -> bool {
        self.wrong_epoch.is_some_and(|nth| {
            let key = |it: &Stored| (it.segment, it.header.partition_leader_epoch);
            let around = self.batches.get(nth.saturating_sub(1)..nth + 2);
            let is_outlier = nth > 0 && around.is_some_and(|it| key(&it[0]) == key(&it[2]));
            let listed = self.checkpoints.inventory.as_ref().map_or(0, |it| it.end.0);
            let is_unlisted = |nth: usize| listed <= self.batches[nth].header.base_offset;
            !is_outlier && is_unlisted(nth) || self.frames_predecessor(nth) && is_unlisted(nth - 1)
        })
    }

    /// Whether the flip has made an outlier of the previous batch too. In the epochs 0, 1, 0, 1,
    /// either of the inner two may be the wrong one.
    fn frames_predecessor(&self, nth: usize) -> bool {
        let Some([before, previous, flipped]) = self.batches[..=nth].last_chunk() else {
            return false;
        };
        let file = self.disk.bytes(&path(flipped.segment, "log"));
        let file = file.expect("the flip is the only fault");
        let header = Header::parse(&file[flipped.position..]).expect("a header");
        let epoch = before.header.partition_leader_epoch;
        epoch == header.partition_leader_epoch && epoch != previous.header.partition_leader_epoch
    }

    fn check_batch(&self, nth: usize, world: &World, outcome: &Outcome) {
        let batch = &self.batches[nth];
        let Stored { header, bytes, .. } = batch;
        let (offset, (start, end)) = (header.base_offset, outcome.offsets);
        if let Some(served) = outcome.served.get(&offset) {
            let is_same = served[..12] == bytes[..12] && served[16..] == bytes[16..];
            let is_exact = served == bytes
                || (self.wrong_epoch == Some(nth) || self.has_plausible_epoch()) && is_same;
            assert!(is_exact, "offset {offset} has changed");
            let epoch = world.log.epoch_at(Offset(offset)).0;
            assert!(
                epoch == header.partition_leader_epoch || self.has_plausible_epoch(),
                "offset {offset} has epoch {epoch}"
            );
            return;
        }
        let is_intact = |nth: usize| self.batches[nth].is_intact(&self.disk);
        if is_intact(nth) {
            let segments = named(&world.disk, "log").into_iter();
            let segments = segments.filter_map(|it| world.disk.bytes(&path(it, "log")));
            let mut files = segments.chain(strays(&world.disk));
            let is_kept = files.any(|file| file.windows(bytes.len()).any(|it| it == bytes));
            assert!(is_kept, "the intact offset {offset} was discarded");
            let is_isolated = batch.position > 0
                && !is_intact(nth - 1)
                && (nth + 1 == self.batches.len() || !is_intact(nth + 1));
            let is_truncated = end <= offset && !self.checkpoints.has_peers;
            assert!(
                is_isolated || is_truncated || self.has_plausible_epoch(),
                "the intact offset {offset} is not served"
            );
        }
        let checkpoints = &self.checkpoints;
        let is_explained = if offset < start {
            let is_listed = checkpoints.inventory.is_some() && offset < checkpoints.durable_end();
            !is_listed && (!checkpoints.has_peers || world.log.recorded_start() == Offset(0))
        } else if end <= offset {
            checkpoints.durable_end() <= offset || outcome.unconfirmed_end.is_some()
        } else {
            batch.offsets().all(|it| outcome.missing.contains(&it)) || self.looks_compacted(batch)
        };
        assert!(is_explained, "offset {offset} is lost silently");
    }

    /// A `read_committed` consumer skips exactly the aborted records.
    fn check_transactions(&self, world: &World, outcome: &Outcome) {
        let has_gap = self.batches.iter().any(|it| self.looks_compacted(it));
        if has_gap || self.lost_transaction_index && self.checkpoints.inventory.is_none() {
            return;
        }
        let stable = world.log.first_unstable_offset();
        for header in self.batches.iter().map(|it| it.header) {
            let offset = Offset(header.base_offset);
            let is_read = stable.is_none_or(|it| offset < it);
            let is_data = header.is_transactional() && !header.is_control();
            if is_read && is_data && outcome.served.contains_key(&offset.0) {
                let aborted = world.log.aborted(offset, offset.plus(1));
                let is_skipped = aborted.iter().any(|it| it.0 == header.producer_id);
                let is_aborted = self.aborted.contains(&offset.0);
                assert_eq!(is_skipped, is_aborted, "the outcome of offset {offset}");
            }
        }
    }

    fn check(&self, world: &mut World) -> Outcome {
        assert!(!world.log.needs_replay(), "a replay would change nothing");
        world.scrub();
        let holes = world.holes();
        let mut outcome = Outcome {
            offsets: (world.log.start_offset().0, world.log.assigned().0),
            unconfirmed_end: world.log.unconfirmed_end(),
            missing: holes.iter().flat_map(|it| it.0..it.1).collect(),
            served: world.served().into_iter().collect(),
        };
        let doubt = outcome.unconfirmed_end;
        println!("opened {:?}, holes {holes:?}, {doubt:?}", outcome.offsets);
        assert!(self.checkpoints.has_peers || doubt.is_none());
        assert!(doubt.is_none_or(|it| it.0 == self.checkpoints.durable_end()));
        let is_written = |offset: &i64| self.batches.iter().any(|it| it.offsets().start == *offset);
        assert!(outcome.served.keys().all(is_written), "a batch has moved");
        (0..self.batches.len()).for_each(|nth| self.check_batch(nth, world, &outcome));
        self.check_transactions(world, &outcome);
        self.restore_headers(world, &mut outcome);
        outcome
    }

    /// Counts a batch as served if the owner can repair its header, as recovery would have done.
    fn restore_headers(&self, world: &World, outcome: &mut Outcome) {
        for (file, hole) in world.log.corrupt_ranges() {
            let bytes = world.disk.bytes(&path(file.base.0, "log"));
            let bytes = bytes.unwrap_or_default();
            let bytes = bytes.get(hole.bytes.start as usize..hole.bytes.end as usize);
            let fill = world.log.begin_fill(hole, None);
            if let Some(restored) = bytes.and_then(|it| fill.restore(it)) {
                let is_original = self.batches.iter().any(|it| it.bytes == restored);
                assert!(is_original || self.has_plausible_epoch(), "{hole:?}");
                let offsets = &hole.offsets;
                outcome.missing.retain(|it| !offsets.contains(&Offset(*it)));
                outcome.served.insert(offsets.start.0, restored.to_vec());
            }
        }
    }
}

fn run_case(rng: &mut Rng) {
    let mut case = Case::written(rng);
    println!("{:?}", named(&case.disk, "log"));
    case.corrupt(rng);
    let checkpoints = &case.checkpoints;
    println!("{checkpoints:?}");
    let mut disk = case.disk.clone();
    if !checkpoints.is_clean && rng.below(3) == 0 {
        let mut interrupted = checkpoints.begin(disk, rng.next_u64());
        interrupted.advance(rng.below(120));
        disk = interrupted.disk.cut(rng);
    }
    let mut world = checkpoints.open(disk, rng.next_u64());
    if case.has_plausible_offset() {
        return;
    }
    let first = case.check(&mut world);
    let next = match rng.below(3) {
        0 => Checkpoints {
            is_clean: false,
            ..checkpoints.clone()
        },
        1 => checkpoints.updated(&world),
        _ => {
            world.stop();
            checkpoints.updated(&world)
        }
    };
    println!("{next:?}");
    let mut world = next.open(world.disk.cut(rng), rng.next_u64());
    assert!(
        first == case.check(&mut world),
        "the second opening differs"
    );
    let served = world.served().len();
    let appended = world.append(plain(1, 5, 999_000), i32::MAX);
    assert_eq!(appended.expect("appended").base.0, first.offsets.1);
    world.run();
    assert_eq!(world.served().len(), served + 1);
}

#[test]
fn corrupt_log_opens_and_accounts_for_every_offset() {
    let rng = Rng::new([91; 32]).child(seed("corruption"));
    for case in sample(20_000, 400) {
        println!("case {case}");
        run_case(&mut rng.child(case as u64));
    }
}
