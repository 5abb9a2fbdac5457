//! Generates fault sequences in which each fault hits the state that the previous one left.
//!
//! Independent faults would line up like this only once in thousands of seeds. A single fault in a
//! short window needs no scenario; see `strikes`.

use super::Profile;
use crate::draw::Stream;
use crate::script::{Damage, DamageKind, Fault, MS, Nanos, SECOND, Target, TimedFault};

/// Generates a sequence of faults, each with its delay after the previous one.
type Scenario = fn(&mut Stream) -> Vec<(Nanos, Fault)>;

/// Generates the faults of a seed's scenarios.
pub fn faults(
    stream: &mut Stream,
    profile: Profile,
    horizon: Nanos,
    has_compaction: bool,
) -> Vec<TimedFault> {
    let mut faults = Vec::new();
    let fits = matches!(profile, Profile::Crashes | Profile::Mixed);
    // Few seeds have compaction, so use many of those that do.
    let visit_odds = if has_compaction { 2 } else { 6 };
    let scenarios: [(Scenario, u64); 2] = [(damage_after_stop, 12), (visit, visit_odds)];
    for (scenario, one_in) in scenarios {
        let enabled = stream.one_in(one_in);
        let times = stream.within(1, 3);
        if !enabled || !fits {
            continue;
        }
        for _ in 0..times {
            let mut at = stream.below(horizon);
            for (later, what) in scenario(stream) {
                at += later;
                faults.push(TimedFault::new(at, what));
            }
        }
    }
    faults.retain(|fault| fault.at < horizon);
    faults
}

/// Data from a clean shutdown is corrupted, and the next process crashes.
fn damage_after_stop(stream: &mut Stream) -> Vec<(Nanos, Fault)> {
    let (patience, power) = (30 * SECOND, stream.coin());
    let damage = Damage {
        target: Target::Segment,
        place: stream.bits(),
        kind: *stream.pick(&[DamageKind::Rot, DamageKind::Misdirected]),
    };
    vec![
        (0, Fault::Stop { patience, power }),
        (stream.size(100 * MS, 6 * SECOND), Fault::Damage(damage)),
    ]
}

/// A simulated Apache Kafka broker leaves transactions in the logs.
fn visit(_: &mut Stream) -> Vec<(Nanos, Fault)> {
    let patience = 30 * SECOND;
    vec![(0, Fault::Visit { patience })]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw::{Domain, Draw};

    fn drawn(seed: u64, profile: Profile) -> Vec<TimedFault> {
        let mut stream = Draw::new(seed).stream(Domain::Script, 9);
        faults(&mut stream, profile, 10 * SECOND, false)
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
        drawn_often(15, &|fault| matches!(fault, Fault::Damage(_)));
        drawn_often(40, &|fault| matches!(fault, Fault::Visit { .. }));
    }

    #[test]
    fn no_scenario_occurs_in_calm_runs_or_after_the_horizon() {
        assert!((0..200).all(|seed| drawn(seed, Profile::Calm).is_empty()));
        let of_all = (0..200).flat_map(|seed| drawn(seed, Profile::Mixed));
        assert!(of_all.into_iter().all(|fault| fault.at < 10 * SECOND));
    }
}
