//! Lets a healthy cluster meet one silent broker or stalled disk before any other fault, because
//! only then can the `failover` oracle tell what has to happen.

use super::cluster::STARTUP;
use super::cluster_faults::cut_off;
use crate::draw::Stream;
use crate::script::topology::index;
use crate::script::{Aim, Fault, SECOND, Script};

/// Changes a script that has all its other faults, if its brokers can be fenced early.
pub(super) fn add(stream: &mut Stream, script: &mut Script) {
    let at = STARTUP + stream.within(SECOND, 2 * SECOND);
    let lasts = 3 * SECOND;
    let end = at + lasts;
    let brokers: Vec<_> = script.topology.brokers().collect();
    let has_default_session = script.setting("broker.session.timeout.ms").is_none();
    let is_aged = script.faults.iter().any(|it| it.what == Fault::Age);
    if brokers.len() < 2 || !has_default_session || is_aged || script.horizon <= end {
        return;
    }
    // Faults that wait for an event can start to wait later.
    script
        .faults
        .retain(|it| end <= it.at || it.after.is_some());
    for fault in &mut script.faults {
        fault.at = fault.at.max(end);
    }
    let broker = *stream.pick(&brokers);
    // A dedicated controller could not probe it.
    script.topology.nodes[index(broker)].firewalled = false;
    let what = match stream.below(4) {
        0 => Fault::Pause { lasts },
        1 => cut_off(u8::MAX, lasts),
        _ => {
            // With a shorter timeout, the broker itself may request its fencing.
            script.set("log.dir.stall.timeout.ms", 6_500);
            Fault::DiskStall { lasts }
        }
    };
    script.add_fault(at, Aim::Node(broker.0), what);
}
