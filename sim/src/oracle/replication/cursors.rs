//! The offsets of a leader's log are ordered: log start <= high watermark <= promised <= written <=
//! assigned. None of them decreases within one process and leader epoch.

use std::collections::BTreeMap;

use ottla_broker::ReplicaView;

use crate::history::Partition;
use crate::oracle::{Oracle, Scene, Verdict, fired};
use crate::readers::observer::ReplicaState;
use ottla_machine::{LeaderEpoch, NodeId};

#[derive(Clone, Debug, Default)]
pub struct Cursors {
    /// The last seen log start, high watermark, flushed and written offsets of each replica.
    seen: BTreeMap<(NodeId, Partition), (Term, [i64; 4])>,
}

/// A process, and the epoch in which it leads the partition.
type Term = (u32, Option<LeaderEpoch>);

const NAME: &str = "cursors";

impl Oracle for Cursors {
    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        let mut replicas = scene.broker.into_iter().flat_map(|it| it.touched());
        replicas.try_for_each(|held| self.check(scene, &held))
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        let mut replicas = scene.broker.into_iter().flat_map(|it| it.logs());
        replicas.try_for_each(|held| self.check(scene, &held))
    }
}

impl Cursors {
    fn check(&mut self, scene: &Scene<'_>, held: &ReplicaView<'_>) -> Verdict {
        if !held.is_open() {
            return Ok(());
        }
        let now = [
            held.log_start.0,
            held.high_watermark.0,
            held.flushed.0,
            held.written.0,
        ];
        let [start, high, flushed, written] = now;
        let is_synced = scene.script.flushes_on_ack() && !scene.ledger.is_relaxed(held.topic);
        let promised = if is_synced { flushed } else { written };
        let led = held.leader_epoch.is_some();
        let ordered =
            start <= high && high <= promised && flushed <= written && written <= held.assigned.0;
        if led && !ordered {
            return fired!(
                "{}-{}: offsets out of order: log start {start}, high watermark {high}, flushed {flushed}, written {written}, assigned {}",
                held.topic,
                held.id.index,
                held.assigned.0
            );
        }
        let partition = Partition::of(held);
        let term = (scene.life, held.leader_epoch);
        let before = self.seen.insert((scene.node, partition), (term, now));
        let before = before
            .filter(|(earlier, _)| *earlier == term)
            .map(|(_, before)| before);
        match before {
            Some(before) if led && now.iter().zip(before).any(|(now, before)| *now < before) => {
                fired!(
                    "{}-{}: log start, high watermark, flushed, written were {before:?} and are {now:?}",
                    held.topic,
                    held.id.index
                )
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::Offset;

    use super::{Cursors, ReplicaView};
    use crate::oracle::rig::{Rig, create, fires, node, passes, script, write};

    #[test]
    fn offsets_of_a_real_log_are_ordered() {
        let (broker, _) = node(script(vec![create(2), write()]));
        let mut rig = Rig::<Cursors>::new();
        passes(rig.settled(Some(&broker)));
        passes(rig.sweep(Some(&broker)));
        assert_eq!(rig.oracle.seen.len(), 2);
        assert!(
            rig.oracle
                .seen
                .values()
                .any(|seen| seen.1 == [0, 10, 10, 10])
        );
    }

    /// Checks a real log of ten records, and then the same log with `change` applied.
    fn now(flush_on_ack: bool, change: impl FnOnce(&mut ReplicaView<'_>)) -> super::Verdict {
        let (broker, _) = node(script(vec![create(1), write()]));
        let held = broker.logs().next().expect("one log");
        let mut rig = Rig::<Cursors>::with("log.flush.on.ack", &flush_on_ack.to_string());
        passes(rig.judge(Some(&broker), |oracle, scene| oracle.check(scene, &held)));
        let mut doctored = held;
        change(&mut doctored);
        rig.judge(Some(&broker), |oracle, scene| {
            oracle.check(scene, &doctored)
        })
    }

    #[test]
    fn each_offset_is_checked() {
        passes(now(true, |_| {}));
        fires(
            now(true, |held| held.log_start = Offset(11)),
            "log start 11",
        );
        fires(
            now(true, |held| held.high_watermark = Offset(11)),
            "high watermark 11",
        );
        fires(now(true, |held| held.flushed = Offset(11)), "flushed 11");
        fires(now(true, |held| held.written = Offset(11)), "written 11");
    }

    #[test]
    fn high_watermark_is_flushed_with_flush_on_ack() {
        let ahead = |held: &mut ReplicaView<'_>| {
            held.high_watermark = Offset(12);
            held.written = Offset(12);
            held.assigned = Offset(12);
        };
        fires(now(true, ahead), "high watermark 12, flushed 10");
        passes(now(false, ahead));
    }

    #[test]
    fn offsets_do_not_decrease_within_a_process() {
        let back = |held: &mut ReplicaView<'_>| held.high_watermark = Offset(9);
        fires(
            now(true, back),
            "were [0, 10, 10, 10] and are [0, 9, 10, 10]",
        );
        let on = |held: &mut ReplicaView<'_>| held.log_start = Offset(9);
        passes(now(true, on));
    }
}
