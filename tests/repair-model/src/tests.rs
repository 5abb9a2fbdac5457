//! The searches: the proofs, the histories that no protocol can get right, and the need for each
//! rule.

use crate::{Absences, Bounds, Loss, Omission, Stall, Violation, check};

const CURRENT: Option<Omission> = None;

const ONE_FAULT: Bounds = Bounds {
    replicas: 3,
    min_isr: 2,
    records: 1,
    damages: 1,
    tears: Some(0),
    has_rollbacks: false,
    loses_inventories: false,
    has_one_faulty_disk: false,
    has_unclean_restarts: false,
    absences: Absences::Brief,
    searches: 0,
    reassignments: 0,
    has_operator: false,
};
const TWO_FAULTS: Bounds = Bounds {
    damages: 2,
    ..ONE_FAULT
};
const TWO_RECORDS: Bounds = Bounds {
    records: 2,
    ..ONE_FAULT
};
const MIN_ISR_1: Bounds = Bounds {
    min_isr: 1,
    ..TWO_RECORDS
};
const ALL_FAULTS: Bounds = Bounds {
    records: 2,
    has_rollbacks: true,
    ..TWO_FAULTS
};
const POWER_LOSSES: Bounds = Bounds {
    damages: 0,
    tears: None,
    ..TWO_RECORDS
};
const LOST_INVENTORY: Bounds = Bounds {
    loses_inventories: true,
    ..ALL_FAULTS
};

const ONE_NODE_GONE: Bounds = Bounds {
    absences: Absences::Permanent,
    tears: None,
    ..ONE_FAULT
};
const OPERATOR: Bounds = Bounds {
    has_operator: true,
    tears: Some(1),
    ..ONE_FAULT
};

const DELETED: Violation = Violation::Lost(Loss::Deleted);
const OVERLOOKED: Violation = Violation::Lost(Loss::Overlooked);
const STUCK: Violation = Violation::Stalled(Stall::Stuck);
const UNPROVABLE: Violation = Violation::Stalled(Stall::Unprovable);
const LEADERLESS: Violation = Violation::Stalled(Stall::Leaderless);
const AWAITED: Violation = Violation::Stalled(Stall::Awaited);
const WAIVED: Violation = Violation::Lost(Loss::Waived);
const UNAVOIDABLE: [Violation; 4] = [
    Violation::Lost(Loss::Undetectable),
    Violation::Lost(Loss::LooksTorn),
    Violation::Lost(Loss::Ambiguous),
    UNPROVABLE,
];

/// After a lost inventory, a partition may need an operator.
fn unavoidable_or_guessed() -> Vec<Violation> {
    [&UNAVOIDABLE[..], &[Violation::Stalled(Stall::Guessed)]].concat()
}

/// Returns the violations that a search finds.
fn search(omission: Option<Omission>, bounds: Bounds, wanted: &[Violation]) -> Vec<Violation> {
    let report = check(omission, bounds, wanted);
    println!("{omission:?}, {bounds:?}: {report}");
    report.found.into_iter().map(|(it, _)| it).collect()
}

fn assert_finds(omission: Option<Omission>, bounds: Bounds, wanted: &[Violation]) {
    let found = search(omission, bounds, wanted);
    assert!(
        wanted.iter().all(|it| found.contains(it)),
        "{omission:?}: {found:?}"
    );
}

/// Visits every state, for both values of `min.insync.replicas`.
fn assert_finds_only(bounds: Bounds, allowed: &[Violation]) {
    let mut found = Vec::new();
    for min_isr in [1, 2] {
        found.extend(search(CURRENT, Bounds { min_isr, ..bounds }, &[]));
    }
    found.retain(|it| !allowed.contains(it));
    assert_eq!(found, []);
}

/// The large bounds visit millions of states, so only `./test release` explores them.
fn explores_large_bounds() -> bool {
    std::env::var_os("OTTLA_TEST_ALL").is_some()
}

#[test]
fn power_losses_lose_nothing_and_need_no_operator() {
    assert_finds_only(POWER_LOSSES, &[]);
}

#[test]
fn two_faults_cause_only_unavoidable_violations() {
    assert_finds_only(ALL_FAULTS, &UNAVOIDABLE);
}

#[test]
fn two_faults_and_power_losses_cause_only_unavoidable_violations_with_one_record() {
    let bounds = Bounds {
        records: 1,
        tears: None,
        ..ALL_FAULTS
    };
    assert_finds_only(bounds, &UNAVOIDABLE);
}

#[test]
fn two_faults_and_a_torn_write_cause_only_unavoidable_violations() {
    if !explores_large_bounds() {
        return;
    }
    let bounds = Bounds {
        tears: Some(1),
        ..ALL_FAULTS
    };
    assert_finds_only(bounds, &UNAVOIDABLE);
}

/// A diverged replica, a torn record and an intact one after it take three records.
#[test]
fn torn_write_needs_no_operator_next_to_a_diverged_replica() {
    if !explores_large_bounds() {
        return;
    }
    let bounds = Bounds {
        min_isr: 1,
        records: 3,
        tears: Some(1),
        ..POWER_LOSSES
    };
    assert_finds(Some(Omission::Divergence), bounds, &[STUCK]);
    assert_eq!(search(CURRENT, bounds, &[]), []);
}

/// The candidate sees the files and the metadata of a healthy restart. Waiting for a witness would
/// save the record, but a healthy restart would then wait for a node that is down.
#[test]
fn rollback_without_a_trace_loses_a_record_whose_other_copy_is_down() {
    let bounds = Bounds {
        has_rollbacks: true,
        ..ONE_FAULT
    };
    assert_finds(CURRENT, bounds, &[Violation::Lost(Loss::Undetectable)]);
}

/// The only copy of a record is corrupt, and neither the inventory nor the stored high watermark
/// covers it yet. Keeping the records after it would make a power loss need an operator.
#[test]
fn corruption_that_looks_like_a_torn_write_loses_the_records_after_it() {
    assert_finds(CURRENT, MIN_ISR_1, &[Violation::Lost(Loss::LooksTorn)]);
}

/// The only ISR member has lost its end. Two outdated replicas continue its log with different
/// records, and the one from the earlier epoch was committed.
#[test]
fn lost_end_is_completed_from_the_wrong_one_of_two_diverged_replicas() {
    assert_finds(CURRENT, MIN_ISR_1, &[Violation::Lost(Loss::Ambiguous)]);
}

/// Leading without the record would silently reuse its offset if it had been committed.
#[test]
fn destroyed_record_that_may_be_committed_needs_an_operator() {
    assert_finds(CURRENT, TWO_FAULTS, &[UNPROVABLE]);
}

#[test]
fn lost_inventory_and_another_fault_cause_only_unavoidable_losses() {
    if !explores_large_bounds() {
        return;
    }
    assert_finds_only(LOST_INVENTORY, &unavoidable_or_guessed());
}

#[test]
fn lost_inventory_and_power_losses_cause_only_unavoidable_losses() {
    if !explores_large_bounds() {
        return;
    }
    let bounds = Bounds {
        tears: None,
        ..LOST_INVENTORY
    };
    assert_finds_only(bounds, &unavoidable_or_guessed());
}

/// The twins of the losses behind a guess rely on this.
#[test]
fn one_disk_that_loses_records_and_its_inventory_needs_no_operator() {
    let bounds = Bounds {
        has_rollbacks: false,
        has_one_faulty_disk: true,
        ..LOST_INVENTORY
    };
    assert_eq!(search(CURRENT, bounds, &[]), []);
}

/// The survivors wait only if they have not excluded that node before the torn write.
#[test]
fn power_losses_lose_nothing_and_wait_for_no_excluded_node() {
    let bounds = Bounds {
        records: if explores_large_bounds() { 2 } else { 1 },
        damages: 0,
        ..ONE_NODE_GONE
    };
    assert_eq!(search(CURRENT, bounds, &[]), [AWAITED]);
    let bounds = Bounds {
        min_isr: 1,
        ..bounds
    };
    assert_eq!(search(CURRENT, bounds, &[]), [LEADERLESS, AWAITED]);
}

#[test]
fn faults_lose_no_record_that_only_an_excluded_node_has() {
    let bounds = Bounds {
        damages: 2,
        tears: if explores_large_bounds() {
            None
        } else {
            Some(0)
        },
        ..ONE_NODE_GONE
    };
    assert_finds_only(bounds, &[UNPROVABLE, LEADERLESS, AWAITED]);
}

#[test]
fn two_faults_lose_no_record_that_a_readmitted_node_has() {
    if !explores_large_bounds() {
        return;
    }
    let bounds = Bounds {
        absences: Absences::OneAtATime,
        ..TWO_FAULTS
    };
    assert_eq!(search(CURRENT, bounds, &[]), [UNPROVABLE]);
}

#[test]
fn operator_ends_every_stall_and_loses_only_the_records_of_silent_replicas() {
    assert_finds_only(OPERATOR, &[WAIVED]);
    let bounds = Bounds {
        absences: Absences::Permanent,
        tears: Some(0),
        ..OPERATOR
    };
    assert_eq!(search(CURRENT, bounds, &[]), [WAIVED]);
}

#[test]
fn outdated_search_loses_nothing() {
    let bounds = Bounds {
        searches: 1,
        tears: Some(u8::from(explores_large_bounds())),
        ..ONE_FAULT
    };
    assert_finds_only(bounds, &[UNPROVABLE]);
}

#[test]
fn leader_from_the_elr_or_the_last_known_one_loses_nothing() {
    let bounds = Bounds {
        has_unclean_restarts: true,
        ..TWO_FAULTS
    };
    assert_finds_only(bounds, &[UNPROVABLE]);
}

#[test]
fn reassignment_and_one_fault_lose_nothing() {
    for replicas in [2, 3] {
        let bounds = Bounds {
            replicas,
            reassignments: 1,
            tears: Some(u8::from(explores_large_bounds())),
            ..ONE_FAULT
        };
        assert_finds_only(bounds, &[UNPROVABLE]);
    }
}

/// Both remaining replicas lose the record after it was copied, and before the third is removed.
#[test]
fn reassignment_removes_the_last_copy_after_two_faults() {
    let bounds = Bounds {
        replicas: 2,
        reassignments: 1,
        ..TWO_FAULTS
    };
    assert_finds(CURRENT, bounds, &[Violation::Lost(Loss::Reassigned)]);
}

#[test]
fn each_rule_of_the_partners_is_needed() {
    let gone = Bounds {
        damages: 2,
        tears: Some(0),
        ..ONE_NODE_GONE
    };
    let returns = Bounds {
        absences: Absences::OneAtATime,
        ..TWO_FAULTS
    };
    let torn = Bounds {
        tears: None,
        ..gone
    };
    let mut rules = vec![
        (Omission::Partners, ONE_NODE_GONE, STUCK),
        (Omission::Exclusion, TWO_FAULTS, OVERLOOKED),
        (Omission::PartnersStart, gone, OVERLOOKED),
        (Omission::Relay, gone, OVERLOOKED),
    ];
    if explores_large_bounds() {
        rules.push((Omission::PartnersEpoch, torn, OVERLOOKED));
        rules.push((Omission::Readmission, returns, OVERLOOKED));
    }
    for (rule, bounds, violation) in rules {
        assert_finds(Some(rule), bounds, &[violation]);
    }
}

#[test]
fn each_rule_is_needed() {
    let torn = Bounds {
        tears: None,
        ..TWO_FAULTS
    };
    let torn_without_inventory = Bounds {
        min_isr: 1,
        tears: Some(1),
        has_rollbacks: false,
        ..LOST_INVENTORY
    };
    let mut rules = vec![
        (Omission::Waiting, ONE_FAULT, OVERLOOKED),
        (Omission::Eligibility, ONE_FAULT, OVERLOOKED),
        (Omission::Certainty, TWO_FAULTS, OVERLOOKED),
        (Omission::InventoryLimit, POWER_LOSSES, STUCK),
        (Omission::EpochStart, torn, OVERLOOKED),
        (Omission::Handover, ONE_FAULT, STUCK),
        (Omission::MinIsr, ONE_FAULT, OVERLOOKED),
    ];
    if explores_large_bounds() {
        rules.push((Omission::GuessCheck, torn_without_inventory, DELETED));
        rules.push((Omission::OverlookedCopies, torn_without_inventory, DELETED));
    }
    for (rule, bounds, violation) in rules {
        assert_finds(Some(rule), bounds, &[violation]);
    }
}
