//! Every replica knows the transactions of its log, so that any of them could serve
//! `read_committed` consumers.
//!
//! - Its last stable offset is the first offset of the oldest transaction that is open at its high
//!   watermark. In a compacted log, a transaction may stay open if the replica may have missed its
//!   expired marker ([`Scene::may_have_missed`]).
//! - It lists exactly the aborted transactions. Compacted logs are exempt, because compaction
//!   removes entries.
//!
//! Both are checked whenever all records of a replica are committed.

use std::collections::BTreeMap;

use ottla_machine::Offset;

use super::{Oracle, Scene, Verdict, fired};
use crate::history::{Partition, Seen};
use crate::observer::{ClusterEvent, LogCursor, ReplicaState};
use crate::topology::MAX_NODES;

const NAME: &str = "transaction-index";

/// A transaction in one partition.
#[derive(Clone, Copy, Debug)]
struct Span {
    producer: i64,
    first: i64,
    /// The offset of its marker, or `i64::MAX`.
    end: i64,
    is_aborted: bool,
}

/// The transactions of one partition.
#[derive(Clone, Debug, Default)]
struct Log {
    /// In the order of their first offsets.
    spans: Vec<Span>,
    /// The process and the high watermark at which each node was last checked.
    checked: [(u32, i64); MAX_NODES],
}

/// See the module documentation.
#[derive(Clone, Debug, Default)]
pub struct TransactionIndex {
    logs: BTreeMap<Partition, Log>,
}

impl Oracle for TransactionIndex {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        let Seen::Cluster(ClusterEvent::Committed(partition, batches)) = seen else {
            return Ok(());
        };
        for batch in batches.iter().filter(|it| it.header.is_transactional()) {
            let (producer, offset) = (batch.header.producer_id, batch.header.base_offset);
            let spans = &mut self.logs.entry(*partition).or_default().spans;
            let open = spans
                .iter_mut()
                .rfind(|it| it.producer == producer && it.end == i64::MAX);
            match (open, batch.header.is_control()) {
                (Some(open), true) => {
                    (open.end, open.is_aborted) = (offset, !batch.commits(scene.media))
                }
                (None, false) => spans.push(Span {
                    producer,
                    first: offset,
                    end: i64::MAX,
                    is_aborted: false,
                }),
                _ => {}
            }
        }
        Ok(())
    }

    fn settled(&mut self, scene: &Scene<'_>, replicas: &[ReplicaState]) -> Verdict {
        for replica in replicas
            .iter()
            .filter(|it| it.high_watermark == it.assigned)
        {
            let state = (scene.life, replica.high_watermark);
            if let Some(log) = self.logs.get_mut(&replica.partition)
                && std::mem::replace(&mut log.checked[crate::topology::index(scene.node)], state)
                    != state
            {
                check(scene, replica, &log.spans)?;
            }
        }
        Ok(())
    }
}

fn check(scene: &Scene<'_>, replica: &ReplicaState, spans: &[Span]) -> Verdict {
    let (partition, end) = (replica.partition, replica.high_watermark);
    let truth = scene.observer.partitions.get(&partition);
    // Each replica applies retention by itself.
    let truth = truth.filter(|it| it.highest_start == 0 && replica.log_start == 0);
    let Some(truth) = truth.filter(|it| !it.unclean) else {
        return Ok(());
    };
    let (dir, spans) = (&truth.log.dir, spans.iter().filter(|it| it.first < end));
    let expected = spans
        .clone()
        .find(|it| it.end >= end)
        .map_or(end, |it| it.first);
    // Compaction may have removed all records of a transaction that has ended.
    let is_compacted = scene.ledger.compacted.contains(&truth.topic);
    let mut open = spans.clone().filter(|it| it.end == i64::MAX);
    let highest = if is_compacted {
        open.next().map_or(end, |it| it.first)
    } else {
        expected
    };
    let is_missed =
        |it: &&Span| is_compacted && it.end < end && scene.may_have_missed(partition, it.end);
    let mut missed = spans.clone().filter(is_missed);
    if !missed.any(|it| (it.first..it.end).contains(&replica.last_stable))
        && !(expected..=highest).contains(&replica.last_stable)
    {
        let mut cursor = LogCursor::default();
        cursor.offset = expected;
        let batches = cursor
            .read(scene.media, dir, end)
            .into_iter()
            .map(|it| it.header);
        let batches: Vec<_> = batches
            .map(|it| (it.base_offset, it.producer_id, it.is_control()))
            .collect();
        let actual = replica.last_stable;
        return fired(
            NAME,
            format!(
                "{dir}: the last stable offset is {actual}, not in {expected}..={highest}; up to the high watermark {end}, the offsets, producers and markers are {batches:?}"
            ),
        );
    }
    // The node may still be deleting its replica of an earlier assignment.
    let views = scene.broker.iter().flat_map(|it| it.logs());
    let mut views = views.filter(|it| !it.leaving);
    let view =
        views.find(|it| (it.id.topic_id.0, it.id.index) == (partition.topic, partition.index));
    let Some(view) = view.filter(|_| !is_compacted) else {
        return Ok(());
    };
    let mut listed = view.aborted(Offset(0), Offset(end));
    listed.sort_unstable_by_key(|(_, first)| *first);
    let aborted = spans.filter(|it| it.is_aborted && it.end < end);
    let aborted: Vec<_> = aborted.map(|it| (it.producer, it.first)).collect();
    match listed == aborted {
        true => Ok(()),
        false => fired(
            NAME,
            format!("{dir}: {listed:?} are listed as aborted, not {aborted:?}"),
        ),
    }
}
