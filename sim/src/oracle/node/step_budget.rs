//! A step's work stays within its budget.

use ottla_machine::Spent;
use ottla_machine::limits::{STEP_BYTES, STEP_PARTITIONS, STEP_RECORDS};

use crate::oracle::{Verdict, require};

const NAME: &str = "step-budget";
/// A step may exceed its budget by one batch. No simulated client sends a larger one.
const BATCH: u64 = 4 << 20;

/// Checks the work of one step or settle.
pub fn step_budget(spent: Spent) -> Verdict {
    let within = spent.bytes <= STEP_BYTES as u64 + BATCH
        && spent.records <= STEP_RECORDS as u64 + BATCH / 8
        && spent.partitions <= 2 * STEP_PARTITIONS as u64;
    require!(within, "a step exceeded its budget: {spent:?}")
}

#[cfg(test)]
mod tests {
    use super::{STEP_PARTITIONS, Spent, step_budget};
    use crate::oracle::rig::{fires, passes};

    #[test]
    fn a_step_has_a_budget() {
        let spent = |bytes, records, partitions| {
            let spent = Spent {
                bytes,
                records,
                partitions,
            };
            step_budget(spent)
        };
        passes(spent(1 << 20, 1_000, 1));
        fires(spent(1 << 30, 1_000, 1), "bytes: 1073741824");
        fires(spent(1 << 20, 1 << 30, 1), "records: 1073741824");
        fires(
            spent(1 << 20, 1_000, 1 + 2 * STEP_PARTITIONS as u64),
            "exceeded its budget",
        );
    }
}
