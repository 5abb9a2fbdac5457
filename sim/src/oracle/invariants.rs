//! The broker's own invariants: of the replicas that a settle touched after every settle, of all connections now and then, all of them at
//! every sweep. Where a bug is planted they are not asked: those who look from outside must find it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_broker::Broker;

use super::{Oracle, Scene, Verdict, fired};
use crate::observer::ReplicaState;

/// See above.
#[derive(Clone, Debug, Default)]
pub struct Invariants {
    settles: u64,
}

const NAME: &str = "invariants";
/// What is wrong among connections stays wrong, and looking at all of them costs as much as a step.
const CLIENTS_EVERY: u64 = 64;

impl Oracle for Invariants {
    fn name(&self) -> &'static str {
        NAME
    }

    fn settled(&mut self, scene: &Scene<'_>, _: &[ReplicaState]) -> Verdict {
        let Some(broker) = asked(scene) else {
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
        match asked(scene) {
            Some(broker) => holds(|| broker.check()),
            None => Ok(()),
        }
    }
}

fn asked<'a>(scene: &Scene<'a>) -> Option<&'a Broker> {
    scene.broker.filter(|_| scene.script.planted.is_none())
}

fn holds(check: impl FnOnce()) -> Verdict {
    match catch_unwind(AssertUnwindSafe(check)) {
        Ok(()) => Ok(()),
        Err(payload) => fired(NAME, crate::panics::words(&*payload)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::rig::{Rig, create, fires, node, passes, script, write};
    use super::{Invariants, holds};

    #[test]
    fn a_real_node_holds_them() {
        let (broker, media) = node(script(vec![create(1), write()]));
        let mut rig = Rig::<Invariants>::new();
        rig.media = media;
        passes(rig.settled(Some(&broker)));
        passes(rig.sweep(Some(&broker)));
    }

    #[test]
    fn an_assertion_that_fails_is_a_finding() {
        passes(holds(|| assert_eq!(1 + 1, 2, "N1: that is not so")));
        fires(
            holds(|| assert_eq!(1 + 1, 3, "N1: that is not so")),
            "N1: that is not so",
        );
    }

    /// Somebody waits for news, and its connection breaks: what it held is not given back.
    #[cfg(feature = "planted")]
    #[test]
    fn a_node_that_counts_wrong_is_found_but_where_that_was_planted() {
        use crate::script::{BreakHow, Fault, MS, Operation, Place, SECOND, TimedFault};

        let place = Place {
            topic: 0,
            partition: 0,
        };
        let wait = Operation::Fetch {
            places: vec![place],
            max_wait_ms: 10_000,
            min_bytes: 1_000,
            max_bytes: 1_000,
            partition_max_bytes: 1_000,
        };
        let mut planted = script(vec![create(1), wait]);
        planted.planted = Some("memory-budget-leak".to_owned());
        planted.faults = vec![TimedFault {
            at: 2 * SECOND + 500 * MS,
            what: Fault::Break {
                client: None,
                how: BreakHow::Reset,
            },
        }];
        let (broker, media) = node(planted.clone());
        let mut rig = Rig::<Invariants>::new();
        rig.media = media;
        let found = rig.sweep(Some(&broker));
        assert!(found.is_err());
        rig.script = Arc::new(planted);
        passes(rig.sweep(Some(&broker)));
    }
}
