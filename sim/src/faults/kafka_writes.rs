//! Simulates a visit: Apache Kafka runs on a stopped node's log directory, serves transactions, and
//! is killed.
//!
//! Like Kafka, it durably appends batches and markers, and leaves no clean shutdown file. A later
//! visit may end the transactions that stay open.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_media::Node;
use ottla_record::{ABORT, Batch, BuilderSettings, COMMIT, control_batch, end_transaction_value};

use crate::draw::{Domain, Draw, Stream, entity};
use crate::environment::storage::Storage;
use crate::history::batch::{self, Recipe};
use crate::history::kafka_transactions::KAFKA_PRODUCERS;
use crate::history::{Appended, Partition, Producer, What};
use crate::readers::on_disk;

/// The client id in the visitor's records. No client of a script has it.
const CLIENT: u32 = 0;

/// The number of producers of one visit.
const PER_VISIT: u64 = 3;

/// A few keys that no client writes, so aborted records often share one with a committed record
/// that nothing else supersedes.
const OWN_KEYS: (char, u64) = ('v', 3);

/// The clean shutdown file.
const CLEAN: &str = ".kafka_cleanshutdown";

/// Returns what was appended, in order. `nth` must be unique in the run. `is_spared` selects the
/// partitions to leave alone, and also gets their topic's name.
pub(crate) fn visit(
    media: &mut Storage,
    draw: Draw,
    nth: u32,
    wall: i64,
    is_spared: impl Fn(Partition, &str) -> bool,
) -> Vec<Appended> {
    let mut visitor = Visitor {
        draw,
        nth,
        wall,
        made: 0,
        left: Vec::new(),
    };
    for dir in on_disk::names(media, "") {
        let mut stream = draw.stream(Domain::Visit, entity(&dir) ^ u64::from(nth));
        let tail = Tail::of(media, &dir).filter(|tail| !is_spared(tail.partition, &tail.topic));
        if let Some(mut tail) = tail.filter(|_| !stream.one_in(3)) {
            visitor.serve(&mut tail, &mut stream);
            let writable = "the disk was writable before the stop";
            media.write(tail.node, tail.at, &tail.new).expect(writable);
            media.sync(tail.node).expect(writable);
        }
    }
    if media.unlink(CLEAN).is_ok() {
        media.sync_dir("").expect("the root exists");
    }
    visitor.left
}

/// The end of a log.
struct Tail {
    partition: Partition,
    topic: Arc<str>,
    /// The last segment, and the end of its last batch.
    node: Node,
    at: u64,
    /// The bytes to append.
    new: Vec<u8>,
    /// The next offset.
    next: i64,
    epoch: i32,
    /// Producers with an open transaction, and their epochs.
    open: BTreeMap<i64, i16>,
}

impl Tail {
    /// Returns `None` for an empty log or an internal topic.
    fn of(media: &Storage, dir: &str) -> Option<Tail> {
        let (topic, index) = dir.rsplit_once('-')?;
        let partition = Partition::new(on_disk::topic_id(media, dir)?, index.parse().ok()?);
        let mut tail = Tail {
            partition,
            topic: topic.into(),
            node: Node(0),
            at: 0,
            new: Vec::new(),
            next: 0,
            epoch: -1,
            open: BTreeMap::new(),
        };
        for (base, name) in on_disk::segments(media, dir) {
            let path = format!("{dir}/{name}");
            let bytes = on_disk::file(media, &path)?;
            tail.node = media.status(&path).ok()?.node;
            tail.at = 0;
            tail.next = tail.next.max(base);
            while let Ok(batch) = Batch::parse(&bytes[tail.at as usize..]) {
                tail.pass(&batch);
            }
        }
        // The latest leader epoch may have no records.
        let epochs = on_disk::file(media, &format!("{dir}/leader-epoch-checkpoint"));
        let epochs = String::from_utf8_lossy(&epochs.unwrap_or_default()).into_owned();
        let begun = epochs
            .lines()
            .last()
            .and_then(|line| line.split(' ').next()?.parse().ok());
        let holds = tail.epoch >= 0;
        tail.epoch = tail.epoch.max(begun.unwrap_or(0));
        (holds && !topic.starts_with("__")).then_some(tail)
    }

    fn pass(&mut self, batch: &Batch<'_>) {
        let header = batch.header();
        self.at += header.size() as u64;
        self.next = header.next_offset();
        self.epoch = header.partition_leader_epoch;
        if header.is_control() {
            self.open.remove(&header.producer_id);
        } else if header.is_transactional() && header.records_count > 0 {
            self.open.insert(header.producer_id, header.producer_epoch);
        }
    }
}

struct Visitor {
    draw: Draw,
    nth: u32,
    wall: i64,
    /// The number of batches built in this visit.
    made: u16,
    left: Vec<Appended>,
}

impl Visitor {
    /// Interleaves the writes of a few producers, and ends most of their transactions.
    fn serve(&mut self, tail: &mut Tail, stream: &mut Stream) {
        let mut sequences = [0; PER_VISIT as usize];
        for _ in 0..stream.size(1, 12) {
            let nth = stream.below(PER_VISIT);
            let id = KAFKA_PRODUCERS + i64::from(self.nth) * PER_VISIT as i64 + nth as i64;
            if tail.open.contains_key(&id) && stream.one_in(3) {
                self.end(tail, id, stream.coin());
            } else {
                let producer = Producer::new(id, 0, sequences[nth as usize]);
                sequences[nth as usize] += self.write(tail, producer, stream);
            }
        }
        for id in tail.open.keys().copied().collect::<Vec<_>>() {
            if !stream.one_in(4) {
                self.end(tail, id, stream.coin());
            }
        }
    }

    /// Writes a batch and returns its number of records.
    fn write(&mut self, tail: &mut Tail, producer: Producer, stream: &mut Stream) -> i32 {
        self.made += 1;
        let recipe = Recipe {
            client: CLIENT,
            op: self.nth,
            batch: self.made,
            records: stream.within(1, 4) as u32,
            bytes: stream.size(100, 1_000) as u32,
            codec: stream.below(5) as u8,
            time: self.wall,
            keyed: true,
            keys: OWN_KEYS,
            producer: Some(producer),
        };
        let (batch, bytes) = batch::make_in_transaction(self.draw, &recipe, tail.next, tail.epoch);
        self.append(tail, producer.id, What::Batch(Arc::new(batch)), &bytes);
        recipe.records as i32
    }

    fn end(&mut self, tail: &mut Tail, id: i64, committed: bool) {
        let settings = BuilderSettings {
            base_offset: tail.next,
            leader_epoch: tail.epoch,
            producer_id: id,
            producer_epoch: tail.open[&id],
            transactional: true,
            ..BuilderSettings::default()
        };
        let kind = if committed { COMMIT } else { ABORT };
        let bytes = control_batch(settings, self.wall, &[(kind, &end_transaction_value(0))]);
        self.append(tail, id, What::End { committed }, &bytes);
    }

    fn append(&mut self, tail: &mut Tail, producer: i64, what: What, bytes: &Bytes) {
        self.left.push(Appended {
            partition: tail.partition,
            topic: Arc::clone(&tail.topic),
            base: tail.next,
            producer,
            what,
        });
        tail.new.extend_from_slice(bytes);
        let at = tail.at;
        tail.pass(&Batch::parse(bytes).expect("a generated batch is valid"));
        tail.at = at;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::rig::{create, node, script, write};

    #[test]
    fn visit_appends_contiguously_and_leaves_some_transactions_open() {
        let (_, media) = node(script(vec![create(1), write()]));
        let (mut open, mut ended) = (0, 0);
        for nth in 1..40 {
            let mut media = media.clone();
            let left = visit(&mut media, Draw::new(nth.into()), nth, 5, |_, _| false);
            let log = on_disk::log(&media, "t0-0", false);
            assert!(!log.torn);
            let behind = log.batches.iter().skip(1).map(|batch| batch.base);
            assert!(behind.eq(left.iter().map(|left| left.base)));
            let tail = Tail::of(&media, "t0-0").expect("a log");
            open += tail.open.len();
            let is_end = |left: &&Appended| matches!(left.what, What::End { .. });
            ended += left.iter().filter(is_end).count();
            // The next visit finds the transactions that this one left open.
            let later = visit(&mut media, Draw::new(nth.into()), nth + 100, 5, |_, _| {
                false
            });
            let known = tail.open.keys();
            let end_of = |id: &&i64| later.iter().any(|left| left.producer == **id);
            ended += known.filter(end_of).count();
        }
        assert!(open > 5 && ended > 40, "{open} open, {ended} ended");
        let before = media.clone();
        let mut media = media;
        assert!(visit(&mut media, Draw::new(1), 1, 5, |_, _| true).is_empty());
        assert_eq!(
            on_disk::log(&media, "t0-0", false),
            on_disk::log(&before, "t0-0", false)
        );
    }
}
