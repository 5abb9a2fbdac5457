//! What clients were told. It judges at once:
//! - what lies at an offset, by an acknowledgement or by what a reader was shown, is always the same;
//! - a record of a topic that was deleted is never shown under a new one of the same name.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Uuid;
use ottla_record::{Batches, Header};

use super::commits::Commits;
use super::history::History;
use super::transactions::Transactions;

/// The topic that stays.
pub const LETTERS: &str = "letters";

/// What a topic promises to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeps {
    /// All that was acknowledged and not deleted.
    All,
    /// The newest record of each [`key`]: it is compacted.
    Newest,
    /// Nothing for certain: `acks=1`, unclean elections, retention by size. Its copies come to be the same all the same.
    Some,
}

/// A topic, as the one who makes it knows it.
pub struct Topic {
    pub name: &'static str,
    /// Of the one that is there now.
    pub id: Option<Uuid>,
    pub partitions: i32,
    pub keeps: Keeps,
}

/// A partition by its topic's identity.
pub type Place = (Uuid, i32);

/// What is known of all that clients did.
#[derive(Default)]
pub struct Truth {
    pub topics: Vec<Topic>,
    /// Their topics were deleted, or may be.
    pub deleted: BTreeSet<Uuid>,
    /// Up to where records may have been deleted, and up to where they are for certain.
    pub trimmed: BTreeMap<Place, (i64, i64)>,
    /// Which record lies where.
    pub told: BTreeMap<Place, BTreeMap<i64, u64>>,
    pub history: History,
    pub commits: Commits,
    pub transactions: Transactions,
    /// The faults are over: nobody leaves any more.
    pub calm: bool,
}

/// A record of a client's: its number, and the topic that it was written to.
pub fn value(number: u64, topic: Uuid) -> Vec<u8> {
    [&number.to_be_bytes()[..], &topic.0].concat()
}

/// The key of a record in a compacted topic: most are soon superseded, one in sixteen never.
pub fn key(number: u64) -> u64 {
    if number.is_multiple_of(16) {
        number
    } else {
        number % 5
    }
}

/// The number of a record of a client's.
pub fn number(value: Option<&[u8]>) -> Option<u64> {
    Some(u64::from_be_bytes(*value?.first_chunk()?))
}

/// Calls `each` with every record of users in these bytes: its batch, its offset, its number.
pub fn records(
    bytes: &[u8],
    topic: Uuid,
    mut each: impl FnMut(&Header, i64, u64) -> Result<(), String>,
) -> Result<(), String> {
    for batch in Batches::new(bytes) {
        let batch = batch.map_err(|why| format!("a batch that cannot be read: {why:?}"))?;
        let header = batch.header();
        if header.is_control() {
            continue;
        }
        let records = batch.records(1 << 20).map_err(|why| format!("{why:?}"))?;
        for record in records.iter() {
            let record = record.map_err(|why| format!("{why:?}"))?;
            let (offset, value) = (header.offset_of(&record), record.value.unwrap_or_default());

            match number(Some(value)) {
                Some(number) if value[8..] == topic.0 => each(header, offset, number)?,
                _ => {
                    return Err(format!(
                        "at {offset} of {topic} lies another topic's {value:?}"
                    ));
                }
            }
        }
    }
    Ok(())
}

impl Truth {
    /// What a topic keeps.
    pub fn keeps(&self, id: Uuid) -> Keeps {
        let topic = self.topics.iter().find(|topic| topic.id == Some(id));
        topic.map_or(Keeps::All, |topic| topic.keeps)
    }

    /// A client was told that this record lies there.
    pub fn tell(&mut self, place: Place, offset: i64, number: u64) -> Result<(), String> {
        if self.keeps(place.0) == Keeps::Some {
            return Ok(());
        }
        let before = self.told.entry(place).or_default().insert(offset, number);
        match before.filter(|before| *before != number) {
            Some(before) => Err(format!(
                "at {offset} of {place:?} lay {before:x}, and then {number:x}"
            )),
            None => Ok(()),
        }
    }

    /// Whether all that clients were told lies in this copy, and every record of an idempotent producer once.
    pub fn judge(&self, place: Place, log: &[u8]) -> Result<(), String> {
        let mut there = BTreeMap::new();
        let mut last = BTreeMap::new();
        records(log, place.0, |header, offset, number| {
            there.insert(offset, number);
            let writer = number >> 32;
            let before = last.insert(writer, number);
            match before.filter(|before| header.has_producer_id() && *before >= number) {
                Some(before) => Err(format!(
                    "{number:x} at {offset} of {place:?} comes after {before:x}"
                )),
                None => Ok(()),
            }
        })?;
        let compacted = self.keeps(place.0) == Keeps::Newest;
        let keyed = there.iter().filter(|_| compacted);
        let newest: BTreeMap<u64, i64> = keyed.map(|(at, number)| (key(*number), *at)).collect();
        let told = self.told.get(&place).into_iter();
        let (trimmed, _) = self.trimmed.get(&place).copied().unwrap_or_default();
        for (offset, number) in told.flat_map(|told| told.range(trimmed..)) {
            let found = there.get(offset);
            let superseded = found.is_none() && newest.get(&key(*number)) > Some(offset);
            if found != Some(number) && !superseded {
                return Err(format!(
                    "{number:x} was at {offset} of {place:?}, where {found:x?} is now"
                ));
            }
        }
        Ok(())
    }
}
