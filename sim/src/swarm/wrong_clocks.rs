//! Sets the wall clocks of a minority of nodes wrong by days, from the start or during the run.
//! The oracles excuse no loss for these.

use crate::draw::Stream;
use crate::script::{Aim, Fault, Script};

const DAY_MS: u64 = 86_400_000;

pub(super) fn add(stream: &mut Stream, script: &mut Script) {
    // Every node compares its clock with the voters', so their majority must stay right.
    let voters = script.topology.controllers().count() as u64;
    if script.topology.dynamic_quorum || voters < 3 {
        return;
    }
    let nodes: Vec<_> = script.topology.ids().collect();
    for _ in 0..stream.within(1, (voters - 1) / 2) {
        let node = *stream.pick(&nodes);
        for step in 0..stream.within(1, 4) {
            let at = match step == 0 && stream.coin() {
                true => 0,
                false => stream.below(script.horizon),
            };
            let size = stream.within(DAY_MS, 40 * DAY_MS) as i64;
            let ms = *stream.pick(&[size, size, -size, 0]);
            script.add_fault(at, Aim::Node(node.0), Fault::WrongClock { ms });
        }
    }
}
