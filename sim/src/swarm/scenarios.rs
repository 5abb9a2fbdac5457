//! What goes wrong in a row: faults at drawn distances from each other, where the second meets what the first has left. Drawn apart from each
//! other they meet once in thousands of seeds. Each row is off in most seeds.

use super::Profile;
use crate::draw::Stream;
use crate::script::{Damage, DamageKind, Fault, MS, Nanos, SECOND, Target, TimedFault};

/// A row of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Row {
    /// It is asked to stop while it still reads what a crash has left.
    StopWhileRecovering,
    /// What a sync should have covered reads well after a restart, and then the power goes.
    PowerCutAfterLostSync,
    /// It dies between the removals of what retention drops.
    DeathWhileRetaining,
    /// What a clean stop made durable is damaged, and the next life dies as well.
    DamageAfterStop,
    /// The power goes while the disk does nothing: nothing of what was said meanwhile is durable.
    PowerCutInStall,
    /// It dies while a compacted segment takes the place of others.
    DeathWhileSwapping,
    /// Another broker leaves transactions in its logs.
    Visit,
    /// It is asked to stop, is not given the time, and the power goes.
    StopInHaste,
    /// It dies, and a member of a group does not come back to it.
    DeathWithMember,
    /// There is no room for a moment, and it dies then or soon after.
    DiskFullAWhile,
    /// Readers wait for the disk, and meanwhile what they have found is dropped.
    StallWhileRetaining,
}

/// Each with how seldom it is drawn.
const ROWS: [(Row, u64); 11] = [
    (Row::StopWhileRecovering, 3),
    (Row::PowerCutAfterLostSync, 6),
    (Row::DeathWhileRetaining, 4),
    (Row::DamageAfterStop, 12),
    (Row::PowerCutInStall, 8),
    (Row::DeathWhileSwapping, 3),
    (Row::Visit, 6),
    (Row::StopInHaste, 4),
    (Row::DeathWithMember, 1),
    (Row::DiskFullAWhile, 8),
    (Row::StallWhileRetaining, 8),
];

/// What a seed has.
#[derive(Clone, Debug, Default)]
pub struct Has {
    /// Logs that are compacted.
    pub compacted: bool,
    /// Logs of which the oldest is dropped.
    pub retained: bool,
    /// Clients that are members of groups.
    pub members: Vec<u32>,
}

/// The faults of all rows of a seed.
pub fn faults(stream: &mut Stream, profile: Profile, horizon: Nanos, has: &Has) -> Vec<TimedFault> {
    let mut faults = Vec::new();
    let fits = matches!(profile, Profile::Crashes | Profile::Mixed);
    for (row, seldom) in ROWS {
        // Seeds that compact, drop, or have members are few enough.
        let (seldom, most) = match row {
            Row::DeathWhileSwapping if has.compacted => (1, 6),
            Row::DeathWhileRetaining | Row::StallWhileRetaining if has.retained => (1, 6),
            Row::PowerCutInStall | Row::DiskFullAWhile if !has.members.is_empty() => (2, 3),
            Row::Visit if has.compacted => (2, 3),
            _ => (seldom, 3),
        };
        let (wanted, times) = (stream.one_in(seldom), stream.within(1, most));
        if !wanted || !fits || row == Row::DeathWithMember && has.members.is_empty() {
            continue;
        }
        for _ in 0..times {
            let mut at = stream.below(horizon);
            for (later, what) in in_a_row(row, stream, has) {
                at += later;
                faults.push(TimedFault::new(at, what));
            }
        }
    }
    faults.retain(|fault| fault.at < horizon);
    faults
}

/// Each with how long it comes after the one before.
fn in_a_row(row: Row, stream: &mut Stream, has: &Has) -> Vec<(Nanos, Fault)> {
    let patience = 30 * SECOND;
    match row {
        Row::StopWhileRecovering => {
            let after = stream.size(MS, 200 * MS);
            let power = !stream.one_in(4);
            // With little patience it does not wait for those who wait for a log.
            let patience = stream.size(2 * MS, patience);
            let files = stream.within(0, 5) as u32;
            vec![(
                0,
                Fault::StopRecovering {
                    power,
                    syncing: stream.coin(),
                    after,
                    files,
                    serving: stream.coin(),
                    patience,
                },
            )]
        }
        Row::PowerCutAfterLostSync => vec![
            (0, Fault::SyncFails),
            (
                stream.size(100 * MS, 8 * SECOND),
                Fault::PowerCut { effects: None },
            ),
        ],
        Row::DeathWhileRetaining => {
            let (power, files) = (stream.coin(), stream.within(0, 5) as u32);
            vec![(0, Fault::DieRemoving { power, files })]
        }
        Row::DamageAfterStop => {
            let kinds = [DamageKind::Rot, DamageKind::Misdirected];
            let power = stream.coin();
            let stop = Fault::Stop { patience, power };
            let damage = Damage {
                target: Target::Segment,
                place: stream.bits(),
                kind: *stream.pick(&kinds),
            };
            vec![
                (0, stop),
                (stream.size(100 * MS, 6 * SECOND), Fault::Damage(damage)),
            ]
        }
        Row::PowerCutInStall => {
            let lasts = stream.within(200 * MS, 3 * SECOND);
            let after = stream.within(lasts / 2, lasts);
            vec![
                (0, Fault::DiskStall { lasts }),
                (after, Fault::PowerCut { effects: None }),
            ]
        }
        Row::DeathWhileSwapping => {
            let (power, names) = (!stream.one_in(4), stream.within(0, 6) as u32);
            vec![(0, Fault::DieSwapping { power, names })]
        }
        Row::Visit => vec![(0, Fault::Visit { patience })],
        Row::StopInHaste => {
            let patience = stream.size(MS, 50 * MS);
            vec![(
                0,
                Fault::Stop {
                    patience,
                    power: true,
                },
            )]
        }
        Row::DiskFullAWhile => {
            let lasts = stream.size(50 * MS, SECOND);
            let after = stream.within(lasts / 2, 2 * lasts);
            vec![
                (0, Fault::DiskFull { lasts }),
                (after, Fault::Kill { effects: None }),
            ]
        }
        Row::StallWhileRetaining => {
            let lasts = stream.size(10 * MS, SECOND);
            vec![(0, Fault::DiskStall { lasts })]
        }
        Row::DeathWithMember => {
            let client = Some(*stream.pick(&has.members));
            let lasts = stream.within(5, 20) * SECOND;
            let power = stream.one_in(4);
            let death = if power {
                Fault::PowerCut { effects: None }
            } else {
                Fault::Kill { effects: None }
            };
            vec![(0, Fault::Cut { client, lasts }), (MS, death)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw::{Domain, Draw};

    fn drawn(seed: u64, profile: Profile) -> Vec<TimedFault> {
        let mut stream = Draw::new(seed).stream(Domain::Script, 9);
        faults(&mut stream, profile, 10 * SECOND, &Has::default())
    }

    #[test]
    fn every_row_is_drawn_in_some_seeds_and_none_in_most() {
        let all: Vec<Vec<TimedFault>> =
            (0..500).map(|seed| drawn(seed, Profile::Crashes)).collect();
        let drawn_often = |least: usize, is: &dyn Fn(&Fault) -> bool| {
            let has = |faults: &&Vec<TimedFault>| faults.iter().any(|fault| is(&fault.what));
            let many = all.iter().filter(has).count();
            assert!((least..250).contains(&many), "{many}");
        };
        drawn_often(40, &|fault| matches!(fault, Fault::StopRecovering { .. }));
        drawn_often(40, &|fault| matches!(fault, Fault::SyncFails));
        drawn_often(60, &|fault| matches!(fault, Fault::DieRemoving { .. }));
        drawn_often(80, &|fault| matches!(fault, Fault::DieSwapping { .. }));
        drawn_often(15, &|fault| matches!(fault, Fault::Damage(_)));
        drawn_often(30, &|fault| matches!(fault, Fault::DiskStall { .. }));
        drawn_often(40, &|fault| matches!(fault, Fault::Visit { .. }));
    }

    #[test]
    fn nothing_of_a_row_comes_where_nothing_may_go_wrong() {
        assert!((0..200).all(|seed| drawn(seed, Profile::Calm).is_empty()));
        let of_all = (0..200).flat_map(|seed| drawn(seed, Profile::Mixed));
        assert!(of_all.into_iter().all(|fault| fault.at < 10 * SECOND));
    }
}
