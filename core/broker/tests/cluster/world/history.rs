//! What clients did and were told, in the form of `jepsen/history.py`: the checkers of runs with real processes judge a seed, too, and draw it.
//!
//! It holds what their promises are about: of the topic that stays, what idempotent and transactional producers wrote and nobody deleted, as readers of
//! committed records saw it; and the group's commits.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_machine::Time;

use super::commits::Mark;
use super::truth::{LETTERS, Place, Truth, records};
use super::{World, transactions};

/// A record that was sent.
struct Write {
    began: Time,
    /// When, and at which offset.
    acknowledged: Option<(Time, i64)>,
}

/// A record that was shown.
struct Read {
    at: Time,
    /// `None`: it is what the leader's log holds in the end.
    reader: Option<usize>,
    place: Place,
    offset: i64,
    number: u64,
}

/// See above.
#[derive(Default)]
pub struct History {
    writes: BTreeMap<(Place, u64), Write>,
    reads: Vec<Read>,
    /// Commits and answers about them, each with its `op`.
    offsets: Vec<(&'static str, Range<Time>, Mark)>,
    faults: Vec<(&'static str, i32, Range<Time>)>,
}

impl History {
    /// A record is sent, perhaps once more.
    pub fn sent(&mut self, began: Time, place: Place, number: u64) {
        let acknowledged = None;
        self.writes.entry((place, number)).or_insert(Write {
            began,
            acknowledged,
        });
    }

    pub fn acknowledged(&mut self, at: Time, place: Place, number: u64, offset: i64) {
        if let Some(write) = self.writes.get_mut(&(place, number)) {
            write.acknowledged = Some((at, offset));
        }
    }

    pub fn read(
        &mut self,
        at: Time,
        reader: Option<usize>,
        place: Place,
        (offset, number): (i64, u64),
    ) {
        self.reads.push(Read {
            at,
            reader,
            place,
            offset,
            number,
        });
    }

    /// The committed records of a leader's log, when all is over.
    pub fn read_all(&mut self, at: Time, place: Place, log: &[u8]) -> Result<(), String> {
        let (committed, _) = transactions::read(place, log)?;
        records(log, place.0, |_, offset, number| {
            if committed.contains(&offset) {
                self.read(at, None, place, (offset, number));
            }
            Ok(())
        })
    }

    pub fn committed(&mut self, at: Time, mark: Mark) {
        self.offsets.push(("commit", at..at, mark));
    }

    /// A member asked what is committed.
    pub fn shown(&mut self, during: Range<Time>, mark: Mark) {
        self.offsets.push(("committed", during, mark));
    }

    /// Something is done to a node until then, or until it is [`History::over`].
    pub fn fault(&mut self, kind: &'static str, node: i32, during: Range<Time>) {
        self.faults.push((kind, node, during));
    }

    /// These faults, by kind and node, end now at the latest.
    pub fn over(&mut self, now: Time, which: impl Fn(&str, i32) -> bool) {
        for (kind, node, during) in &mut self.faults {
            if which(kind, *node) {
                during.end = during.end.min(now);
            }
        }
    }
}

impl World {
    /// The history so far, a line of JSON for each operation. No text in it needs escaping.
    #[allow(
        dead_code,
        reason = "the simulator prints it, which compiles this file, too"
    )]
    pub fn history(&self) -> Vec<String> {
        let history = &self.truth.history;
        let mut lines = writes(&self.truth, self.now);
        lines.extend(reads(&self.truth));
        for (op, during, Mark { partition, offset }) in &history.offsets {
            let during = span(during.start, during.end);
            lines.push(format!(r#"{{"op":"{op}","group":"members",{during},"offsets":{{"{LETTERS}-{partition}":{offset}}}}}"#));
        }
        for (kind, node, during) in &history.faults {
            let during = span(during.start, during.end.min(self.now));
            lines.push(format!(
                r#"{{"op":"fault","kind":"{kind}","nodes":[{node}],{during}}}"#
            ));
        }
        lines
    }
}

/// Writes, and the transactions that they belong to.
fn writes(truth: &Truth, now: Time) -> Vec<String> {
    let (mut lines, mut transactions) = (Vec::new(), BTreeMap::new());
    for ((place, number), write) in &truth.history.writes {
        let (ended, offset) = write.acknowledged.unwrap_or((now, -1));
        if !stays(
            truth,
            *place,
            write.acknowledged.map_or(i64::MAX, |_| offset),
        ) {
            continue;
        }
        let (index, during) = (place.1, span(write.began, ended));
        let whose = format!(
            r#""who":"writer-{:x}","number":{number},{during}"#,
            number >> 32
        );
        let mut transaction = -1;
        if let Some(outcome) = truth.transactions.outcome(*number) {
            transaction = *number as i64;
            let outcome = outcome.map_or(
                "unknown",
                |commits| if commits { "committed" } else { "aborted" },
            );
            transactions.insert(
                number,
                format!(r#"{{"op":"transaction",{whose},"outcome":"{outcome}"}}"#),
            );
        }
        let outcome = write.acknowledged.map_or("unknown", |_| "ok");
        let record = format!(r#""partition":"{LETTERS}-{index}","value":"{number:x}/{index}""#);
        lines.push(format!(r#"{{"op":"write",{whose},{record},"outcome":"{outcome}","offset":{offset},"transaction":{transaction}}}"#));
    }
    lines.extend(transactions.into_values());
    lines
}

fn reads(truth: &Truth) -> impl Iterator<Item = String> {
    let History { reads, writes, .. } = &truth.history;
    let counts = |it: &&Read| {
        stays(truth, it.place, it.offset) && writes.contains_key(&(it.place, it.number))
    };
    reads.iter().filter(counts).map(|read| {
        let Read { at, reader, place: (_, index), offset, number } = read;
        let who = reader.map_or("final".to_owned(), |nth| format!("reader-{nth}"));
        let (ended, last) = (seconds(*at), reader.is_none());
        format!(r#"{{"op":"read","who":"{who}","ended":{ended},"records":[["{LETTERS}-{index}",{offset},"{number:x}/{index}"]],"final":{last}}}"#)
    })
}

/// Whether what lies there has to be there in the end.
fn stays(truth: &Truth, place: Place, offset: i64) -> bool {
    let (trimmed, _) = truth.trimmed.get(&place).copied().unwrap_or_default();
    truth.topics[0].id == Some(place.0) && trimmed <= offset
}

fn span(began: Time, ended: Time) -> String {
    format!(r#""began":{},"ended":{}"#, seconds(began), seconds(ended))
}

fn seconds(time: Time) -> f64 {
    time.0 as f64 / 1e9
}
