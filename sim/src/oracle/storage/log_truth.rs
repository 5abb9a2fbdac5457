//! The data at a fetched offset never changes. A fetch returns consecutive batches and records,
//! starting at its fetch offset. Compaction may leave gaps.

use crate::history::{FetchedBatch, FetchedRecord, Named, Reply, Seen};
use crate::oracle::{Oracle, Scene, Verdict, fetch_offset, fired};

#[derive(Clone, Debug, Default)]
pub struct LogTruth;

const NAME: &str = "log-truth";

impl Oracle for LogTruth {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let Seen::Responded(sent, Reply::Fetch { parts, .. }) = seen else {
            return Ok(());
        };
        for (named, fetched) in parts {
            let batches = scene.intact(sent, named, fetched);
            let compacted = scene.compacted(named);
            check_consecutive(named, batches, fetch_offset(sent, named), compacted)?;
            check_unchanged(scene, named, batches, compacted)?;
        }
        Ok(())
    }
}

/// Checks that the batches are consecutive, or only ordered if the log is `compacted`.
fn check_consecutive(
    named: &Named,
    batches: &[FetchedBatch],
    from: Option<i64>,
    compacted: bool,
) -> Verdict {
    let mut next: Option<i64> = None;
    for batch in batches {
        let holds = |offset: i64| (batch.base_offset..=batch.last_offset).contains(&offset);
        match (next, from) {
            (Some(next), _) if compacted && batch.base_offset > next => {}
            (None, Some(from)) if compacted && batch.last_offset >= from => {}
            (Some(next), _) if batch.base_offset != next => {
                return fired!(
                    "{named}: expected offset {next}, fetched {}",
                    batch.base_offset
                );
            }
            (None, Some(from)) if !holds(from) => {
                return fired!(
                    "{named}: a fetch from {from} returned {}..={}",
                    batch.base_offset,
                    batch.last_offset
                );
            }
            _ => {}
        }
        check_records_consecutive(named, batch, compacted)?;
        next = Some(batch.last_offset + 1);
    }
    Ok(())
}

fn check_records_consecutive(named: &Named, batch: &FetchedBatch, compacted: bool) -> Verdict {
    let mut offsets = batch.records.iter().map(|(offset, ..)| *offset);
    let range = batch.base_offset..=batch.last_offset;
    let fits = match compacted {
        true => {
            offsets.clone().is_sorted_by(|one, next| one < next)
                && offsets.all(|offset| range.contains(&offset))
        }
        false => offsets.eq(range),
    };
    if batch.crc_is_valid && !fits {
        return fired!(
            "{named}: the records of the batch at {} are not consecutive",
            batch.base_offset
        );
    }
    Ok(())
}

fn check_unchanged(
    scene: &Scene<'_>,
    named: &Named,
    batches: &[FetchedBatch],
    compacted: bool,
) -> Verdict {
    let Some((partition, book)) = scene.ledger.book(named) else {
        return Ok(());
    };
    for batch in batches {
        let before = book.shown.range(..=batch.last_offset).next_back();
        let Some((base, shown)) = before else {
            continue;
        };
        let apart = shown.batch.last_offset < batch.base_offset;
        let same = match compacted {
            true => same_records(&shown.batch, batch),
            false => shown.batch.hash == batch.hash,
        };
        if apart || (*base == batch.base_offset && same) {
            continue;
        }
        return fired!(
            "{}: an earlier fetch of {base}..={} differs from this one of {}..={}",
            scene.name(partition),
            shown.batch.last_offset,
            batch.base_offset,
            batch.last_offset
        );
    }
    Ok(())
}

/// Whether two versions of a batch have the same last offset and agree on their common records.
fn same_records(one: &FetchedBatch, other: &FetchedBatch) -> bool {
    let differs = |record: &FetchedRecord| {
        let twin = other
            .records
            .iter()
            .find(|(offset, ..)| *offset == record.0);
        twin.is_some_and(|twin| twin != record)
    };
    one.last_offset == other.last_offset && !one.records.iter().any(differs)
}

#[cfg(test)]
mod tests {
    use super::{LogTruth, Verdict};
    use crate::oracle::rig::{Rig, batch, fetched, fires, passes, shown, topic};

    #[test]
    fn fetched_batches_are_consecutive() {
        let (t, one, two) = (topic("t", 1), batch(1, 2), batch(2, 3));
        let reading = |base| {
            let both = vec![shown(&one, 0), shown(&two, base)];
            Rig::<LogTruth>::new().fetch(&t, 0, fetched(9, both))
        };
        passes(reading(2));
        fires(reading(3), "expected offset 2, fetched 3");
    }

    #[test]
    fn fetch_starts_at_its_offset() {
        let (t, one) = (topic("t", 1), batch(1, 2));
        let reading =
            |from| Rig::<LogTruth>::new().fetch(&t, from, fetched(9, vec![shown(&one, 2)]));
        passes(reading(3));
        fires(reading(1), "fetch from 1 returned 2..=3");
    }

    #[test]
    fn corruption_excuses_only_later_offsets() {
        let (t, one, two) = (topic("t", 1), batch(1, 2), batch(2, 3));
        let reading = |damage, base| {
            let mut rig = Rig::<LogTruth>::new();
            rig.damage(&t, damage);
            let both = vec![shown(&one, 0), shown(&two, base)];
            rig.fetch(&t, 0, fetched(9, both))
        };
        for base in [0, 3, 1 << 40] {
            passes(reading(2, base));
        }
        fires(reading(3, 3), "expected offset 2, fetched 3");
    }

    #[test]
    fn records_of_a_batch_are_consecutive() {
        let (t, one) = (topic("t", 1), batch(1, 3));
        let reading = |second| {
            let mut batch = shown(&one, 0);
            batch.records[1].0 = second;
            Rig::<LogTruth>::new().fetch(&t, 0, fetched(9, vec![batch]))
        };
        passes(reading(1));
        fires(reading(2), "are not consecutive");
    }

    #[test]
    fn fetched_bytes_never_change() {
        let (t, one) = (topic("t", 1), batch(1, 2));
        let twice = |hash| {
            let mut rig = Rig::<LogTruth>::new();
            let mut batch = shown(&one, 0);
            batch.hash = 7;
            passes(rig.fetch(&t, 0, fetched(2, vec![batch.clone()])));
            batch.hash = hash;
            rig.fetch(&t, 0, fetched(2, vec![batch]))
        };
        passes(twice(7));
        fires(twice(8), "differs from this one");
    }

    #[test]
    fn corrupt_batch_header_is_ignored() {
        let (t, one, two) = (topic("t", 1), batch(1, 2), batch(2, 3));
        let reading = |damaged: bool| {
            let mut rig = Rig::<LogTruth>::new();
            passes(rig.fetch(&t, 2, fetched(5, vec![shown(&two, 2)])));
            if damaged {
                rig.damage(&t, 0);
            }
            let mut far = shown(&one, 0);
            far.last_offset = 1 << 30;
            far.crc_is_valid = false;
            passes_or_fires(rig.fetch(&t, 0, fetched(5, vec![far])), damaged);
            rig.fetch(&t, 2, fetched(5, vec![shown(&two, 2)]))
        };
        passes(reading(false));
        passes(reading(true));
    }

    fn passes_or_fires(verdict: Verdict, damaged: bool) {
        match damaged {
            true => passes(verdict),
            false => fires(verdict, "differs from this one"),
        }
    }
}
