//! The searches. With `OTTLA_TEST_ALL`, the draft is checked with two records.

use crate::draft::Clause;
use crate::{Bounds, Loss, Protocol, Violation, check};

const ONE_FAULT: Bounds = Bounds {
    min_isr: 2,
    records: 1,
    crashes: 1,
    damages: 1,
    has_rollbacks: false,
};
const TWO_FAULTS: Bounds = Bounds {
    damages: 2,
    ..ONE_FAULT
};
const WITH_ROLLBACK: Bounds = Bounds {
    has_rollbacks: true,
    ..ONE_FAULT
};
const OVERLOOKED: Violation = Violation::Lost(Loss::Overlooked);
const UNDETECTABLE: Violation = Violation::Lost(Loss::Undetectable);

/// Returns the violations that a search finds.
fn search(protocol: Protocol, bounds: Bounds, wanted: &[Violation]) -> Vec<Violation> {
    let report = check(protocol, bounds, wanted);
    println!("{protocol:?}, {bounds:?}: {report}");
    report.found.into_iter().map(|(it, _)| it).collect()
}

fn assert_finds(protocol: Protocol, bounds: Bounds, violation: Violation) {
    assert!(search(protocol, bounds, &[violation]).contains(&violation));
}

#[test]
fn released_replica_leads_after_a_timeout_without_a_committed_record() {
    assert_finds(Protocol::Released, ONE_FAULT, OVERLOOKED);
}

#[test]
fn released_rules_fail_in_every_way_with_one_crash_and_one_corrupt_record() {
    let bounds = Bounds {
        min_isr: 1,
        records: 2,
        ..ONE_FAULT
    };
    let all = [
        Violation::Lost(Loss::Deleted),
        OVERLOOKED,
        Violation::Lost(Loss::Condemned),
        Violation::Stuck,
    ];
    assert_eq!(search(Protocol::Released, bounds, &all), all);
}

#[test]
fn draft_rules_lose_nothing_unless_a_rollback_leaves_no_trace() {
    let is_thorough = std::env::var_os("OTTLA_TEST_ALL").is_some();
    for min_isr in [1, 2] {
        let bounds = Bounds {
            min_isr,
            records: if is_thorough { 2 } else { 1 },
            crashes: 2,
            damages: 2,
            has_rollbacks: true,
        };
        assert_eq!(search(Protocol::Draft(None), bounds, &[]), [UNDETECTABLE]);
    }
}

/// The new leader and the replica that responds have the same files, and see the same metadata, as
/// if the record had never been appended. Waiting for a witness here too would save the record, but
/// a healthy restart would then wait for a node that is down.
#[test]
fn rollback_without_a_trace_loses_a_record_whose_other_copy_is_down() {
    assert_finds(Protocol::Draft(None), WITH_ROLLBACK, UNDETECTABLE);
}

#[test]
fn draft_loses_records_without_any_of_these_clauses() {
    let alone = Bounds {
        min_isr: 1,
        ..WITH_ROLLBACK
    };
    for (clause, bounds) in [
        (Clause::WaitForUnfenced, alone),
        (Clause::WaitForWitness, ONE_FAULT),
        (Clause::WitnessIsEligible, ONE_FAULT),
        (Clause::WitnessIsCertain, TWO_FAULTS),
    ] {
        assert_finds(Protocol::Draft(Some(clause)), bounds, OVERLOOKED);
    }
}
