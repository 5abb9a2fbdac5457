//! When faults have stopped, does the node recover? The phases' bounds in virtual time, what may be an excuse, and the last client.

use std::collections::BTreeSet;

use crate::atlas::Atlas;
use crate::history::Death;
use crate::oracle::{Verdict, Violation};
use crate::script::{ClientScript, MS, Nanos, Operation, SECOND, Script, Span, TimedOp, Versions};

/// Where a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Things go wrong.
    Faulty,
    /// Nothing goes wrong any more; what was under way must end.
    Healing,
    /// A last client writes everywhere and reads everything.
    Checking,
    /// Nobody asks for anything; what is left is the node's own: logs to open, topics of clients that are gone.
    Resting,
    /// The node was asked to stop.
    Stopping,
    /// The run has ended.
    Over,
}

/// The interval of a cluster's periodic checks.
pub const TICK: Nanos = 250 * MS;
/// From the horizon until the node serves and no call is open: a recovery, plus the longest patience of a client.
pub const HEALING: Nanos = 180 * SECOND;
/// Until the last client has written everywhere and read everything.
pub const CHECKING: Nanos = 180 * SECOND;
/// How long nothing is asked at least before the node is asked to stop ..
const REST: Nanos = SECOND;
/// .. and, after that, until it has opened every log.
pub const RESTING: Nanos = 60 * SECOND;
/// Until the node has stopped cleanly, when nothing is left to be written.
const STOPPING: Nanos = 60 * SECOND;
/// What a node does again and again, each time after so many milliseconds. A turn comes for it even when there is nothing to do.
const BUSY: [&str; 4] = [
    "broker.heartbeat.interval.ms",
    "log.cleaner.backoff.ms",
    "log.retention.check.interval.ms",
    "offsets.retention.check.interval.ms",
];
/// What comes so many milliseconds after something else.
const LATER: [&str; 4] = [
    "log.flush.interval.ms",
    "log.flush.offset.checkpoint.interval.ms",
    "log.retention.ms",
    "metadata.log.max.snapshot.interval.ms",
];
/// The longest of them comes so often while nobody asks for anything,
const TIMES: u64 = 8;
/// and the shortest at most so often: that is what it costs.
const MOST: u64 = 1_000;

/// How long nothing is asked before the node is asked to stop.
pub fn rest(script: &Script) -> Nanos {
    let set = |name: &&str| script.settings.get(*name)?.parse::<u64>().ok();
    let busy = BUSY.iter().filter_map(set);
    let shortest = busy.clone().min().unwrap_or(u64::MAX);
    let longest = busy.chain(LATER.iter().filter_map(set)).max().unwrap_or(0);
    let wanted = longest.saturating_mul(TIMES);
    let ms = wanted.min(shortest.saturating_mul(MOST)).min(LONGEST_MS);
    if script.is_cluster() {
        return REST.max(ms.min(LONGEST_IN_CLUSTER_MS) * MS);
    }
    // A slow disk is busy for a while with the logs of transactions, of which there are more than others.
    let more = script.transacted().map_or(0, |_| TRANSACTED);
    let sync = &script.weather.sync;
    REST.max(ms * MS) + more * SIDECARS * SYNCS * (sync.least + sync.spread)
}

/// Logs that are there for transactions, at most.
const TRANSACTED: u64 = 12;

/// What takes longer than this comes in nobody's run.
const LONGEST_MS: u64 = 600_000;
/// An idle cluster still exchanges fetches and heartbeats, which takes CPU time.
const LONGEST_IN_CLUSTER_MS: u64 = 6_000;

/// Files that recovery makes anew beside a segment, and what each waits for: it is synced, and so is its name.
const SIDECARS: u64 = 3;
const SYNCS: u64 = 2;

/// Until the node has stopped cleanly: a log writes what its recovery has found one file after the other, and a disk may be slow.
pub fn stopping(segments: u64, sync: &Span) -> Nanos {
    STOPPING + segments * SIDECARS * SYNCS * (sync.least + sync.spread)
}

const ORACLE: &str = "liveness";

/// A phase did not end in time.
pub fn late(phase: Phase, pending: &str) -> Violation {
    let what = match phase {
        Phase::Healing => "faults have stopped, and the node does not come to rest",
        Phase::Checking => "faults have stopped, and fresh calls do not all succeed",
        Phase::Resting => "nobody asks for anything, and the node does not open its logs",
        Phase::Stopping => "the node was asked to stop, and does not",
        Phase::Faulty | Phase::Over => "a phase without a bound was late",
    };
    Violation {
        oracle: ORACLE,
        what: format!("{what}: {pending}"),
    }
}

/// Nothing is on the agenda any more.
pub fn stuck(phase: Phase) -> Violation {
    Violation {
        oracle: ORACLE,
        what: format!("nothing will ever happen again, in phase {phase:?}"),
    }
}

/// Whether the last stop may end like this: cleanly, unless something was made to fail before and only came back now. A node that `refuses` a
/// log does not say of it that it is well.
pub fn may_stop(how: &Death, refuses: bool, atlas: &Atlas) -> Verdict {
    let excused = match how {
        Death::Stopped { clean } => {
            *clean || refuses && atlas.damaged_partitions().next().is_some()
        }
        Death::Offline(_) => atlas.failed_in_last_life(),
        _ => false,
    };
    if excused {
        return Ok(());
    }
    Err(not_clean(how))
}

/// The last stop was no clean one.
pub fn not_clean(how: &Death) -> Violation {
    Violation {
        oracle: ORACLE,
        what: format!("with nothing going wrong, a stop did not end cleanly: {how:?}"),
    }
}

/// Whether a process may end like this: by itself it may only for what the atlas says was done to its disk while it lived.
pub fn may_end(how: &Death, atlas: &Atlas) -> Verdict {
    let excused = match how {
        Death::Kill | Death::PowerCut | Death::Stopped { .. } => true,
        Death::Offline(_) | Death::Refused(_) => {
            atlas.failed_in_last_life() || atlas.full_in_last_life()
        }
        Death::Panicked(_) => false,
    };
    if excused {
        return Ok(());
    }
    Err(Violation {
        oracle: ORACLE,
        what: format!("the node gave up by itself, and nothing was done to it: {how:?}"),
    })
}

/// The script with one more client, which begins now: it writes everywhere and reads everything. Where there may be transactions, another reads
/// all that is committed.
pub fn last_clients(script: &Script, now: Nanos) -> Script {
    let mut script = script.clone();
    let id = script.clients.iter().map(|client| client.id).max();
    let op = |number, what| TimedOp {
        at: now,
        number,
        what,
    };
    let mut ops = vec![
        op(1, Operation::ProduceEverywhere),
        op(2, Operation::ReadEverything),
    ];
    // Behind what it reads it asks every group what was committed.
    let groups = groups(&script).into_iter().zip(3..);
    ops.extend(groups.map(|(group, number)| {
        let places = None;
        op(number, Operation::FetchOffsets { group, places })
    }));
    let last = ClientScript {
        id: id.unwrap_or(0) + 1,
        idempotent: true,
        in_flight: 1,
        versions: Versions::Newest,
        sessions: false,
        committed: false,
        retries: u32::MAX,
        patience: CHECKING,
        listener: 0,
        padding: 0,
        ops,
    };
    // When all transactions are over, it asks which offsets they have committed.
    let transacted = script.transacted();
    let offsets = transacted.iter().flatten().zip(2..);
    let offsets = offsets.map(|(group, number)| {
        let (group, places) = (*group, None);
        op(number, Operation::FetchOffsets { group, places })
    });
    let reads = [op(1, Operation::ReadEverything)];
    let reader = ClientScript {
        id: last.id + 1,
        committed: true,
        ops: reads.into_iter().chain(offsets).collect(),
        ..last.clone()
    };
    script.clients.push(last);
    if transacted.is_some() || script.has_visits() {
        script.clients.push(reader);
    }
    script
}

/// The groups that anybody uses.
fn groups(script: &Script) -> BTreeSet<u32> {
    let ops = script.clients.iter().flat_map(|client| &client.ops);
    let groups = ops.filter_map(|op| match op.what {
        Operation::JoinGroup { group, .. } | Operation::CommitAlone { group, .. } => Some(group),
        _ => None,
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::{Atlas, Death, may_end, may_stop};
    use crate::atlas::Entry;
    use crate::history::Partition;
    use crate::oracle::rig::{fires, passes};
    use crate::script::{Damage, DamageKind, Target};

    fn atlas(entries: &[Entry]) -> Atlas {
        let mut atlas = Atlas::new(true);
        for entry in entries {
            atlas.note(1, entry.clone());
        }
        atlas
    }

    fn failed() -> Entry {
        let what = "a sync of t0-0".to_owned();
        Entry::Failed { what }
    }

    fn damaged() -> Entry {
        Entry::Damaged {
            damage: Damage {
                target: Target::Segment,
                place: 0,
                kind: DamageKind::Rot,
            },
            path: "t0-0/00000000000000000000.log".to_owned(),
            from: 0,
            partition: Some(Partition {
                topic: [1; 16],
                index: 0,
            }),
            offset: Some(0),
        }
    }

    #[test]
    fn a_node_gives_up_only_for_what_was_done_to_its_disk() {
        let by_itself = "the node gave up by itself";
        let why = || "no such file".to_owned();
        for how in [Death::Offline(why()), Death::Refused(why())] {
            fires(may_end(&how, &atlas(&[])), by_itself);
            fires(may_end(&how, &atlas(&[Entry::Wiped])), by_itself);
            passes(may_end(&how, &atlas(&[failed()])));
            passes(may_end(&how, &atlas(&[Entry::Full { until: 2 }])));
            // What was done to one life is no excuse for the next.
            let ended = |life| Entry::Died {
                life,
                how: Death::Kill,
            };
            let late = [failed(), ended(1), ended(2)];
            fires(may_end(&how, &atlas(&late)), by_itself);
        }
        fires(
            may_end(&Death::Panicked(why()), &atlas(&[failed()])),
            by_itself,
        );
        for how in [
            Death::Kill,
            Death::PowerCut,
            Death::Stopped { clean: false },
        ] {
            passes(may_end(&how, &atlas(&[])));
        }
    }

    #[test]
    fn the_last_stop_is_clean() {
        let not_clean = "a stop did not end cleanly";
        let offline = Death::Offline("a sync failed".to_owned());
        let stop = |how: &Death, entries: &[Entry]| may_stop(how, false, &atlas(entries));
        passes(stop(&Death::Stopped { clean: true }, &[]));
        let unclean = Death::Stopped { clean: false };
        fires(stop(&unclean, &[]), not_clean);
        fires(stop(&offline, &[]), not_clean);
        passes(stop(&offline, &[failed()]));
        // A damaged log that is refused costs the marker, one that is served does not.
        let damaged = atlas(&[damaged()]);
        passes(may_stop(&unclean, true, &damaged));
        fires(may_stop(&unclean, false, &damaged), not_clean);
        fires(may_stop(&unclean, true, &atlas(&[])), not_clean);
    }
}
