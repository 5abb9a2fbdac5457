//! Crashes a single node while a log has a segment for each batch: in a burst of rolls, and between
//! the removals of one retention pass. A segment may also be corrupted once it is durable.
//!
//! The other workloads rarely have several segments in such a state at once.

use super::cluster::add_client;
use crate::draw::Stream;
use crate::script::{
    Damage, DamageKind, Fault, MS, Nanos, Operation, Place, SECOND, Script, Target, TimedFault, US,
};

const KEPT: u32 = 98;
const TRIMMED: u32 = 99;

/// Adds the crashes after the script's other faults, and extends its horizon.
pub(super) fn add(stream: &mut Stream, script: &mut Script) {
    let mut plan = Plan {
        now: script.horizon,
        ops: Vec::new(),
        faults: Vec::new(),
    };
    plan.create(KEPT, "-1");
    plan.create(TRIMMED, "1000");
    plan.now += SECOND;
    for _ in 0..4 {
        plan.write(KEPT, 1, 1, SECOND / 2);
        plan.write(KEPT, 1, 6, US);
        plan.now += stream.size(MS, 60 * MS);
        plan.inject(Fault::PowerCut { effects: None }, SECOND);
    }
    let (power, files) = (stream.coin(), stream.within(1, 6) as u32);
    plan.inject(Fault::DieRemoving { power, files }, 0);
    plan.write(TRIMMED, -1, 40, 50 * MS);
    // A transaction whose marker is corrupt could never end.
    if stream.coin() && script.transacted().is_none() {
        let (patience, power) = (30 * SECOND, false);
        plan.inject(Fault::Stop { patience, power }, 2 * SECOND);
        let damage = Damage {
            target: Target::Segment,
            place: stream.bits(),
            kind: DamageKind::Rot,
        };
        plan.inject(Fault::Damage(damage), 0);
    }
    let name = "log.retention.check.interval.ms".to_owned();
    script.settings.insert(name, "1000".to_owned());
    script.horizon = plan.now + SECOND;
    script.faults.append(&mut plan.faults);
    add_client(script, false, plan.ops);
}

/// Operations and faults, in the order of time.
struct Plan {
    now: Nanos,
    ops: Vec<(Nanos, Operation)>,
    faults: Vec<TimedFault>,
}

impl Plan {
    fn create(&mut self, topic: u32, retention_bytes: &str) {
        let settings = [
            ("internal.segment.bytes", "300"),
            ("retention.bytes", retention_bytes),
            ("retention.ms", "-1"),
        ];
        let create = Operation::CreateTopic {
            topic,
            partitions: 1,
            replicas: 0,
            settings: Vec::from(settings.map(|(name, value)| (name.into(), value.into()))),
        };
        self.ops.push((self.now, create));
    }

    fn write(&mut self, topic: u32, acks: i16, count: u32, interval: Nanos) {
        for _ in 0..count {
            let produce = Operation::Produce {
                places: vec![Place::new(topic, 0)],
                acks,
                records: 1,
                bytes: 200,
                codec: 0,
                skew: 0,
            };
            self.ops.push((self.now, produce));
            self.now += interval;
        }
    }

    fn inject(&mut self, what: Fault, then_wait: Nanos) {
        self.faults.push(TimedFault {
            down: 50 * MS,
            ..TimedFault::new(self.now, what)
        });
        self.now += then_wait;
    }
}
