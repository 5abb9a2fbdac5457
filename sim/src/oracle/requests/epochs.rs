//! The leader epochs in ListOffsets and OffsetForLeaderEpoch responses match those of the batches.
//! They are checked at the end of the run, when the remaining log is known.

use crate::history::ledger::{Book, Shown, requested};
use crate::history::{Partition, Reply, Request, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::script::Nanos;

/// The epoch information in one response.
#[derive(Clone, Copy, Debug)]
enum Reported {
    /// The record at this offset was appended in this epoch.
    At { offset: i64, epoch: i32 },
    /// `epoch` is the largest epoch up to `sent`, and ends at `end`.
    Ends {
        requested: i32,
        epoch: i32,
        end: i64,
    },
}

#[derive(Clone, Debug, Default)]
pub struct Epochs {
    responses: Vec<(Nanos, Partition, Reported)>,
}

const NAME: &str = "epochs";
/// The most responses to keep.
const MAX_RESPONSES: usize = 2_000;
/// The first version of ListOffsets with epochs.
const WITH_EPOCHS: i16 = 4;

impl Oracle for Epochs {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Responded(sent, Reply::ListOffsets { parts }) if sent.version >= WITH_EPOCHS => {
                for (named, listed) in parts {
                    let Some(partition) = scene.ledger.unambiguous(named) else {
                        continue;
                    };
                    // An offset at or above the high watermark has no batch to compare with.
                    let book = scene.ledger.books.get(&partition);
                    let known = book.map_or(0, |book| book.offsets_seen_before(sent.at).1);
                    // The last stable offset is reported with the leader's current epoch.
                    let is_checked = listed.error == 0
                        && !scene.may_stop_at_open_transaction(sent, named)
                        && scene.is_from_leader(sent, named);
                    if is_checked && (0..known).contains(&listed.offset) {
                        let reported = Reported::At {
                            offset: listed.offset,
                            epoch: listed.leader_epoch,
                        };
                        self.keep(sent.at, partition, reported);
                    }
                }
            }
            Seen::Responded(sent, Reply::EpochEnd { parts: responses }) => {
                let Request::EpochEnd { parts, .. } = &sent.body else {
                    return Ok(());
                };
                for (named, ended) in responses
                    .iter()
                    .filter(|(named, _)| scene.is_from_leader(sent, named))
                {
                    let wanted = requested(parts, named);
                    if let (Some(partition), Some(wanted), 0) =
                        (scene.ledger.unambiguous(named), wanted, ended.error)
                    {
                        let reported = Reported::Ends {
                            requested: *wanted,
                            epoch: ended.leader_epoch,
                            end: ended.end_offset,
                        };
                        self.keep(sent.at, partition, reported);
                    }
                }
            }
            Seen::Over => {
                for (at, partition, reported) in &self.responses {
                    check(scene, *at, *partition, reported)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Epochs {
    fn keep(&mut self, at: Nanos, partition: Partition, reported: Reported) {
        if self.responses.len() < MAX_RESPONSES {
            self.responses.push((at, partition, reported));
        }
    }
}

fn check(scene: &Scene<'_>, at: Nanos, partition: Partition, reported: &Reported) -> Verdict {
    let Some(book) = scene.ledger.books.get(&partition) else {
        return Ok(());
    };
    let struck = book.struck.is_some_and(|struck| struck >= at);
    let gone = scene.ledger.may_be_deleted(&partition.topic);
    let damaged = scene.fault_log.damaged_from(partition).is_some();
    if struck || gone || damaged || scene.fault_log.has_corrupt_epoch_checkpoint() {
        return Ok(());
    }
    let odd = match *reported {
        // A replica that fetched a compacted log has no epoch for offsets before its first batch.
        Reported::At { epoch: -1, .. }
            if scene.script.is_cluster() && scene.ledger.is_compacted(partition) =>
        {
            None
        }
        Reported::At { offset, epoch } => at_offset(book, offset, epoch),
        // The newest epoch ends at the log end offset, which a crash may lower.
        Reported::Ends { .. } if scene.ledger.died_since(at) => None,
        Reported::Ends {
            requested,
            epoch,
            end,
        } => ends(book, requested, epoch, end),
    };
    match odd {
        Some(what) => fired!(
            "{}: a response has {reported:?}, but {what}",
            scene.name(partition)
        ),
        None => Ok(()),
    }
}

fn at_offset(book: &Book, offset: i64, epoch: i32) -> Option<String> {
    let (base, shown) = book.shown.range(..=offset).next_back()?;
    let there = shown.batch.last_offset >= offset && *base >= book.log_start;
    let differs = there && shown.batch.leader_epoch != epoch;
    differs.then(|| describe(*base, shown))
}

fn ends(book: &Book, sent: i32, epoch: i32, end: i64) -> Option<String> {
    if epoch < 0 {
        return None;
    }
    if epoch > sent {
        return Some("that epoch is newer than requested".to_owned());
    }
    let newer = |base: &i64, of: i32| of > epoch && *base < end;
    // An epoch whose records retention has deleted ends at the log start offset.
    let (base, shown) = book
        .shown
        .range(book.log_start..)
        .find(|(base, shown)| newer(base, shown.batch.leader_epoch))?;
    Some(describe(*base, shown))
}

fn describe(base: i64, shown: &Shown) -> String {
    let epoch = shown.batch.leader_epoch;
    format!("the batch at {base} is of epoch {epoch}")
}

#[cfg(test)]
mod tests {
    use super::{Epochs, Seen};
    use crate::history::{Death, Listed};
    use crate::oracle::rig::{self, Rig, batch, fetched, fires, offset, passes, shown, topic};

    /// A log with a batch of epoch 0 at 0..2 and one of epoch 3 at 2..4.
    fn log() -> Rig<Epochs> {
        let t = topic("t", 1);
        let mut rig = Rig::<Epochs>::new();
        rig.know(&t);
        let mut newer = shown(&batch(2, 2), 2);
        newer.leader_epoch = 3;
        let all = fetched(4, vec![shown(&batch(1, 2), 0), newer]);
        passes(rig.fetch(&t, 0, all));
        rig
    }

    #[test]
    fn listed_offset_has_the_epoch_of_its_batch() {
        let listed = |at, epoch| {
            let mut rig = log();
            let listed = Listed {
                leader_epoch: epoch,
                ..offset(at, -1)
            };
            passes(rig.list(&topic("t", 1), -2, listed));
            rig.see(&Seen::Over)
        };
        passes(listed(0, 0));
        passes(listed(3, 3));
        fires(listed(0, -1), "the batch at 0 is of epoch 0");
        fires(listed(3, 0), "the batch at 2 is of epoch 3");
    }

    #[test]
    fn an_epoch_ends_before_the_first_batch_of_a_newer_one() {
        let ended = |sent, epoch, end, dies: bool| {
            let mut rig = log();
            let t = topic("t", 1);
            let reply = rig::epoch_reply(&t, 0, epoch, end);
            passes(rig.exchange(rig::epoch_end(&t, sent, -1), &reply));
            if dies {
                rig.die(Death::Kill);
            }
            rig.over()
        };
        passes(ended(0, 0, 2, false));
        passes(ended(2, 0, 2, false));
        passes(ended(3, 3, 4, false));
        fires(ended(0, 0, 4, false), "the batch at 2 is of epoch 3");
        fires(ended(0, 3, 4, false), "newer than requested");
        passes(ended(0, 0, 4, true));
    }
}
