//! The transactions that clients made, against what the logs and the readers of committed records say. It judges:
//! - what a transaction wrote ends alike in all partitions: as its producer was told, aborted if it never asked for a commit, either way if it heard nothing;
//! - every transaction ends, and one of an id begins behind the end of the one before: who was fenced writes nothing more;
//! - readers of committed records are shown those, all of them, and no others;
//! - a group has the offsets of the last transaction that committed some;
//! - no producer id and epoch are given twice.

use std::collections::{BTreeMap, BTreeSet};

use ottla_record::{Batches, COMMIT, control_kind};

use super::truth::{Place, number};

/// One of them.
#[derive(Default)]
pub struct Transaction {
    id: String,
    /// A commit was asked for.
    pub asked: bool,
    /// How it ended, as its producer was told.
    pub ended: Option<bool>,
    /// Where its records were acknowledged.
    pub written: BTreeSet<i32>,
    /// It commits an offset of its group: its number.
    pub offsets: bool,
}

impl Transaction {
    fn outcome(&self) -> Option<bool> {
        self.ended.or((!self.asked).then_some(false))
    }
}

/// What a reader of committed records was shown of a partition, and how far it is.
#[derive(Default)]
pub struct Shown {
    pub to: i64,
    pub offsets: BTreeSet<i64>,
}

/// All of them.
#[derive(Default)]
pub struct Transactions {
    all: BTreeMap<u64, Transaction>,
    ids: Vec<String>,
    producers: BTreeSet<(i64, i16)>,
    /// By reader and partition.
    pub shown: BTreeMap<(usize, Place), Shown>,
    /// What was committed last for the group of an id.
    pub offsets: BTreeMap<String, i64>,
}

impl Transactions {
    /// A transaction's number is that of its records. Those of one id grow.
    pub fn begin(&mut self, id: &str) -> u64 {
        let known = self.ids.iter().position(|it| it == id);
        let nth = known.unwrap_or_else(|| {
            self.ids.push(id.to_owned());
            self.ids.len() - 1
        });
        let number = 1 << 48 | (nth as u64) << 32 | self.all.len() as u64;
        self.of(number).id = id.to_owned();
        number
    }

    pub fn of(&mut self, number: u64) -> &mut Transaction {
        self.all.entry(number).or_default()
    }

    /// Whether a transaction was committed, as far as its producer knows; `None`: this number is no transaction's.
    pub fn outcome(&self, number: u64) -> Option<Option<bool>> {
        self.all.get(&number).map(Transaction::outcome)
    }

    /// A producer was given an id and an epoch.
    pub fn given(&mut self, id: &str, producer: (i64, i16)) -> Result<(), String> {
        match self.producers.insert(producer) {
            true => Ok(()),
            false => Err(format!("{producer:?} was given twice, now to {id}")),
        }
    }

    /// Judges them by the copies of all partitions of their topic, each from where nothing was deleted.
    pub fn judge(&self, logs: &[(Place, i64, Vec<u8>)]) -> Result<(), String> {
        let mut ends: BTreeMap<u64, BTreeMap<i32, bool>> = BTreeMap::new();
        for (place, from, log) in logs {
            let (committed, ended) = read(*place, log)?;
            for (number, commits) in ended {
                ends.entry(number).or_default().insert(place.1, commits);
            }
            for ((reader, _), shown) in self.shown.iter().filter(|((_, of), _)| of == place) {
                let right = committed.range(*from..shown.to.max(*from));
                if !right.clone().eq(shown.offsets.range(from..)) {
                    let right: BTreeSet<i64> = right.copied().collect();
                    let differ: Vec<&i64> = right.symmetric_difference(&shown.offsets).collect();
                    return Err(format!(
                        "reader {reader} of {place:?} was shown too much or too little: {differ:?}"
                    ));
                }
            }
        }
        let mut offsets: BTreeMap<&str, i64> = BTreeMap::new();
        let trimmed = logs.iter().filter(|(_, from, _)| *from > 0);
        let trimmed: BTreeSet<i32> = trimmed.map(|(place, ..)| place.1).collect();
        // Whose end nobody heard of, and whose records are deleted.
        let mut unknown = BTreeSet::new();
        for (number, it) in &self.all {
            let ends = ends.get(number).cloned().unwrap_or_default();
            let told = it.outcome();
            let first = ends.values().next().copied();
            let whole = it
                .written
                .iter()
                .all(|partition| ends.contains_key(partition) || trimmed.contains(partition));
            let alike = ends.values().all(|end| Some(*end) == told.or(first));
            if !whole || !alike {
                return Err(format!(
                    "{number:x} of {} wrote to {:?}, its end is {told:?}, and in the logs {ends:?}",
                    it.id, it.written
                ));
            }
            if it.offsets && told.or(first).is_none() && !trimmed.is_empty() {
                unknown.insert(*number as i64);
            } else if it.offsets && told.or(first) == Some(true) {
                offsets.insert(&it.id, *number as i64);
            }
        }
        for (id, offset) in &self.offsets {
            let right = offsets.get(&**id).copied().unwrap_or(-1);
            if right != *offset && !(right < *offset && unknown.contains(offset)) {
                return Err(format!(
                    "the group of {id} is at {offset:x}, and the last transaction said {right:x}"
                ));
            }
        }
        Ok(())
    }
}

/// Offsets of records that are committed, or in no transaction; and how each transaction ended here.
type Read = (BTreeSet<i64>, BTreeMap<u64, bool>);

pub fn read(place: Place, log: &[u8]) -> Result<Read, String> {
    let (mut committed, mut ends) = Read::default();
    let mut open: BTreeMap<i64, (u64, Vec<i64>)> = BTreeMap::new();
    for batch in Batches::new(log) {
        let batch = batch.map_err(|why| format!("{why:?}"))?;
        let (header, records) = (batch.header(), batch.records(1 << 20));
        let records = records.map_err(|why| format!("{why:?}"))?;
        for record in records.iter() {
            let record = record.map_err(|why| format!("{why:?}"))?;
            let offset = header.offset_of(&record);
            if header.is_control() {
                let kind = control_kind(record.key).map_err(|why| format!("{why:?}"))?;
                if let Some((number, offsets)) = open.remove(&header.producer_id) {
                    ends.insert(number, kind == COMMIT);
                    committed.extend(offsets.into_iter().filter(|_| kind == COMMIT));
                }
            } else if header.is_transactional() {
                let number = number(record.value).unwrap_or_default();
                let going_on = open
                    .entry(header.producer_id)
                    .or_insert((number, Vec::new()));
                going_on.1.push(offset);
                if going_on.0 != number || ends.contains_key(&number) {
                    return Err(format!(
                        "{number:x} at {offset} of {place:?} is in another transaction"
                    ));
                }
            } else {
                committed.insert(offset);
            }
        }
    }
    match open.values().next() {
        Some((number, _)) => Err(format!("{number:x} never ended in {place:?}")),
        None => Ok((committed, ends)),
    }
}
