//! Generates corruption of the metadata log, often when the other replicas are behind or away.

use super::cluster::{Focus, STARTUP};
use crate::draw::Stream;
use crate::script::{Aim, Fault, MS, SECOND, Script, TimedFault};

pub(super) fn add(stream: &mut Stream, focus: Focus, script: &mut Script) {
    let odds = if focus == Focus::Metadata { 2 } else { 6 };
    if !stream.one_in(odds) || script.is_lossy() || script.topology.exceeds_tolerance {
        return;
    }
    let nodes = script.topology.nodes.len() as u64;
    for _ in 0..stream.size(1, 6) {
        let at = stream.within(STARTUP, script.horizon);
        let node = Aim::Node(stream.within(1, nodes) as i32);
        let mut add = |at, aim, down, what| {
            script.faults.push(TimedFault {
                aim,
                down,
                ..TimedFault::new(at, what)
            });
        };
        let corruption = Fault::CorruptMetadata {
            place: stream.bits(),
            running: stream.one_in(4),
        };
        let soon = stream.size(10 * MS, SECOND);
        let late = stream.within(2 * SECOND, 5 * SECOND);
        match stream.below(5) {
            0 => add(at, Aim::Controller, soon, corruption),
            1 => add(at, node, soon, corruption),
            2 => {
                add(at, Aim::All, 0, Fault::PowerCut { effects: None });
                add(at + 1, node, soon, corruption);
            }
            3 => {
                let (patience, power) = (30 * SECOND, false);
                add(at, node, late, Fault::Stop { patience, power });
                add(at + late - MS, node, soon, corruption);
            }
            _ => {
                // The corrupt voter meets a stale one, while the leader is away.
                let nth = stream.below(1_000) as u32;
                let kill = Fault::Kill { effects: None };
                add(at, Aim::Standby(nth), late, kill.clone());
                add(at + late - 2 * MS, Aim::Standby(nth + 1), soon, corruption);
                add(at + late - MS, Aim::Controller, late, kill);
            }
        }
    }
}
