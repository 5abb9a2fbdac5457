//! Each segment of a compacted log ends where the next one begins, so that a lost segment cannot pass
//! for a gap from compaction. The other logs have no gaps at all.
//!
//! The rule reads the disk, and applies above the log start offset. It skips a log that is being
//! compacted, and a damaged one until its node has caught up.

use ottla_record::Batches;

use crate::environment::storage::Storage;
use crate::history::{Partition, Seen};
use crate::oracle::{Oracle, Rest, Scene, Verdict, fired};
use crate::readers::on_disk;

const NAME: &str = "chain";

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct Chain;

impl Oracle for Chain {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::CaughtUp => self.sweep(scene),
            _ => Ok(()),
        }
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        let views = scene.broker.iter().flat_map(|it| it.logs());
        for view in views.filter(|it| it.is_open() && !it.leaving && !it.truncating) {
            let truth = scene.truth(Partition::of(&view));
            let Some((truth, replica)) = truth.zip(view.replica()) else {
                continue;
            };
            let (log, dir) = (replica.log(), &truth.log.dir);
            let is_compacted =
                scene.ledger.compacted.contains(&truth.topic) || truth.topic.starts_with("__");
            let is_damaged =
                log.holes().next().is_some() || scene.observer.awaits_repair(scene.node, dir);
            if !is_compacted || is_damaged || log.is_compacting() {
                continue;
            }
            let start = view.log_start.0.max(truth.highest_start);
            if let Some((end, base)) = find_break(scene.media, dir, start) {
                return fired!("{dir}: a segment ends at {end}, but the next one begins at {base}");
            }
        }
        Ok(())
    }

    fn rested(&mut self, scene: &Scene<'_>, _: Rest) -> Verdict {
        self.sweep(scene)
    }
}

/// The end of a segment and the base offset of the next one, if they differ above `start`.
fn find_break(media: &Storage, dir: &str, start: i64) -> Option<(i64, i64)> {
    let segments = on_disk::segments(media, dir);
    let mut pairs = segments.iter().zip(segments.keys().skip(1));
    pairs.find_map(|((base, name), next)| {
        let bytes = on_disk::content(media, dir, name);
        let last = Batches::new(&bytes).map_while(Result::ok).last();
        let end = last.map_or(*base, |it| it.header().next_offset());
        (end.max(start) < *next).then_some((end, *next))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::readers::on_disk::made::{put, segment};

    #[test]
    fn missing_segment_is_a_break_unless_its_records_are_deleted() {
        let mut media = Storage::new(1 << 20);
        media.make_dir("t-0").expect("the disk has space");
        for base in [0, 30, 90] {
            put(&mut media, &format!("t-0/{base:020}.log"), &segment(base));
        }
        assert_eq!(find_break(&media, "t-0", 0), Some((60, 90)));
        assert_eq!(find_break(&media, "t-0", 90), None);
    }
}
