//! Generates fault sequences in which each fault hits the state that the previous one left.
//!
//! Independent faults would line up like this only once in thousands of seeds.

use super::Profile;
use crate::draw::Stream;
use crate::script::{Damage, DamageKind, Fault, MS, Nanos, SECOND, Target, TimedFault};

/// A sequence of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// The node is asked to stop while it recovers from a crash.
    StopWhileRecovering,
    /// The data of a failed sync is readable after a restart, and then the node loses power.
    PowerCutAfterLostSync,
    /// The process crashes between two of retention's file removals.
    CrashInRetention,
    /// Data from a clean shutdown is corrupted, and the next process crashes.
    DamageAfterStop,
    /// The node loses power during a disk stall, so no write since the stall is durable.
    PowerCutInStall,
    /// The process crashes while it swaps in a compacted segment.
    CrashInSwap,
    /// A simulated Apache Kafka broker leaves transactions in the logs.
    Visit,
    /// A shutdown times out, and the node loses power.
    StopTimesOut,
    /// The process crashes, and a group member does not reconnect.
    CrashWithMember,
    /// The disk is briefly full, and the process crashes then or soon after.
    BriefDiskFull,
    /// Fetches wait for the disk while retention deletes their segments.
    StallInRetention,
}

/// Each scenario, and `n` if one seed in `n` has it.
const SCENARIOS: [(Scenario, u64); 11] = [
    (Scenario::StopWhileRecovering, 3),
    (Scenario::PowerCutAfterLostSync, 6),
    (Scenario::CrashInRetention, 4),
    (Scenario::DamageAfterStop, 12),
    (Scenario::PowerCutInStall, 8),
    (Scenario::CrashInSwap, 3),
    (Scenario::Visit, 6),
    (Scenario::StopTimesOut, 4),
    (Scenario::CrashWithMember, 1),
    (Scenario::BriefDiskFull, 8),
    (Scenario::StallInRetention, 8),
];

/// The features of a workload that scenarios depend on.
#[derive(Clone, Debug, Default)]
pub struct Has {
    /// Whether a topic is compacted.
    pub compacted: bool,
    /// Whether a topic has a retention limit.
    pub retained: bool,
    /// Clients that are members of groups.
    pub members: Vec<u32>,
}

/// Generates the faults of a seed's scenarios.
pub fn faults(stream: &mut Stream, profile: Profile, horizon: Nanos, has: &Has) -> Vec<TimedFault> {
    let mut faults = Vec::new();
    let fits = matches!(profile, Profile::Crashes | Profile::Mixed);
    for (scenario, one_in) in SCENARIOS {
        // Few seeds have compaction, retention or members, so use most of those that do.
        let (one_in, most) = match scenario {
            Scenario::CrashInSwap if has.compacted => (1, 6),
            Scenario::CrashInRetention | Scenario::StallInRetention if has.retained => (1, 6),
            Scenario::PowerCutInStall | Scenario::BriefDiskFull if !has.members.is_empty() => {
                (2, 3)
            }
            Scenario::Visit if has.compacted => (2, 3),
            _ => (one_in, 3),
        };
        let (enabled, times) = (stream.one_in(one_in), stream.within(1, most));
        if !enabled || !fits || scenario == Scenario::CrashWithMember && has.members.is_empty() {
            continue;
        }
        for _ in 0..times {
            let mut at = stream.below(horizon);
            for (later, what) in sequence(scenario, stream, has) {
                at += later;
                faults.push(TimedFault::new(at, what));
            }
        }
    }
    faults.retain(|fault| fault.at < horizon);
    faults
}

/// A scenario's faults, each with its delay after the previous one.
fn sequence(scenario: Scenario, stream: &mut Stream, has: &Has) -> Vec<(Nanos, Fault)> {
    let patience = 30 * SECOND;
    match scenario {
        Scenario::StopWhileRecovering => {
            let after = stream.size(MS, 200 * MS);
            let power = !stream.one_in(4);
            // A short timeout expires while requests still wait for a log.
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
        Scenario::PowerCutAfterLostSync => vec![
            (0, Fault::SyncFails),
            (
                stream.size(100 * MS, 8 * SECOND),
                Fault::PowerCut { effects: None },
            ),
        ],
        Scenario::CrashInRetention => {
            let (power, files) = (stream.coin(), stream.within(0, 5) as u32);
            vec![(0, Fault::DieRemoving { power, files })]
        }
        Scenario::DamageAfterStop => {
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
        Scenario::PowerCutInStall => {
            let lasts = stream.within(200 * MS, 3 * SECOND);
            let after = stream.within(lasts / 2, lasts);
            vec![
                (0, Fault::DiskStall { lasts }),
                (after, Fault::PowerCut { effects: None }),
            ]
        }
        Scenario::CrashInSwap => {
            let (power, names) = (!stream.one_in(4), stream.within(0, 6) as u32);
            vec![(0, Fault::DieSwapping { power, names })]
        }
        Scenario::Visit => vec![(0, Fault::Visit { patience })],
        Scenario::StopTimesOut => {
            let patience = stream.size(MS, 50 * MS);
            let power = true;
            vec![(0, Fault::Stop { patience, power })]
        }
        Scenario::BriefDiskFull => {
            let lasts = stream.size(50 * MS, SECOND);
            let after = stream.within(lasts / 2, 2 * lasts);
            vec![
                (0, Fault::DiskFull { lasts }),
                (after, Fault::Kill { effects: None }),
            ]
        }
        Scenario::StallInRetention => {
            let lasts = stream.size(10 * MS, SECOND);
            vec![(0, Fault::DiskStall { lasts })]
        }
        Scenario::CrashWithMember => {
            let client = Some(*stream.pick(&has.members));
            let lasts = stream.within(5, 20) * SECOND;
            let power = stream.one_in(4);
            let crash = if power {
                Fault::PowerCut { effects: None }
            } else {
                Fault::Kill { effects: None }
            };
            vec![(0, Fault::Cut { client, lasts }), (MS, crash)]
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
    fn each_scenario_occurs_in_a_minority_of_seeds() {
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
    fn no_scenario_occurs_in_calm_runs_or_after_the_horizon() {
        assert!((0..200).all(|seed| drawn(seed, Profile::Calm).is_empty()));
        let of_all = (0..200).flat_map(|seed| drawn(seed, Profile::Mixed));
        assert!(of_all.into_iter().all(|fault| fault.at < 10 * SECOND));
    }
}
