//! Runs the broker's own invariant checks: on the changed replicas after every settle, on all
//! connections periodically, and on everything at each sweep. They are skipped if a bug is planted,
//! so that the other oracles have to find it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_broker::Broker;

use super::{Oracle, Scene, Verdict, fired};
use crate::readers::observer::ReplicaState;

#[derive(Clone, Debug, Default)]
pub struct Invariants {
    settles: u64,
}

const NAME: &str = "invariants";
/// A broken connection invariant persists, and checking all connections costs as much as a step.
const CLIENTS_EVERY: u64 = 64;

impl Oracle for Invariants {
    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        let Some(broker) = broker_to_check(scene) else {
            return Ok(());
        };
        self.settles += 1;
        holds(|| broker.check_touched())?;
        match self.settles.is_multiple_of(CLIENTS_EVERY) {
            true => holds(|| broker.check_clients()),
            false => Ok(()),
        }
    }

    fn sweep(&mut self, scene: &Scene<'_>) -> Verdict {
        holds(|| scene.media.check())?;
        match broker_to_check(scene) {
            Some(broker) => holds(|| broker.check()),
            None => Ok(()),
        }
    }
}

fn broker_to_check<'a>(scene: &Scene<'a>) -> Option<&'a Broker> {
    scene.broker.filter(|_| scene.script.planted.is_none())
}

fn holds(check: impl FnOnce()) -> Verdict {
    match catch_unwind(AssertUnwindSafe(check)) {
        Ok(()) => Ok(()),
        Err(payload) => fired(NAME, crate::oracle::panics::message(&*payload)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::rig::{Rig, create, fires, passes, script, write};
    use super::{Invariants, holds};

    #[test]
    fn real_node_passes() {
        let (mut rig, broker) = Rig::<Invariants>::after(script(vec![create(1), write()]));
        passes(rig.settled(Some(&broker)));
        passes(rig.sweep(Some(&broker)));
    }

    #[test]
    fn failed_assertion_is_a_violation() {
        passes(holds(|| assert_eq!(1 + 1, 2, "the sum is wrong")));
        fires(
            holds(|| assert_eq!(1 + 1, 3, "the sum is wrong")),
            "the sum is wrong",
        );
    }

    /// A connection is reset during a fetch, and the planted bug leaks its memory budget.
    #[cfg(feature = "planted")]
    #[test]
    fn checks_are_skipped_for_a_planted_bug() {
        use crate::oracle::rig::PLACE;
        use crate::script::{BreakHow, Fault, MS, Operation, SECOND, TimedFault};

        let wait = Operation::Fetch {
            places: vec![PLACE],
            max_wait_ms: 10_000,
            min_bytes: 1_000,
            max_bytes: 1_000,
            partition_max_bytes: 1_000,
        };
        let mut planted = script(vec![create(1), wait]);
        planted.planted = Some("memory-budget-leak".to_owned());
        let reset = Fault::Break {
            client: None,
            how: BreakHow::Reset,
        };
        planted.faults = vec![TimedFault::new(2 * SECOND + 500 * MS, reset)];
        let (mut rig, broker) = Rig::<Invariants>::after(planted.clone());
        let found = rig.sweep(Some(&broker));
        assert!(found.is_err());
        rig.script = Arc::new(planted);
        passes(rig.sweep(Some(&broker)));
    }
}
