//! Changes the `flush.on.ack` of topics at run time. Power losses follow the changes closely.

use super::cluster::add_client;
use super::topics::{Topics, flush_on_ack};
use crate::draw::Stream;
use crate::script::{
    Aim, ConfigResource, FLUSH_ON_ACK, Fault, MS, Nanos, Operation, SECOND, Script, US,
};

/// Adds the changes. This must precede the faults, which depend on [`Script::is_lossy`].
pub(super) fn add_changes(stream: &mut Stream, topics: &Topics, script: &mut Script) {
    let mut topics: Vec<u32> = topics.all.iter().map(|it| it.number).collect();
    // The other topics keep their setting, so that the oracles excuse nothing for the durable ones.
    topics.retain(|_| stream.coin());
    let mut changes = Vec::new();
    for topic in topics {
        for _ in 0..stream.size(1, 8) {
            let resource = ConfigResource::Topic(topic);
            let change = Operation::alter_config(resource, FLUSH_ON_ACK, flush_on_ack(stream));
            changes.push((stream.within(script.horizon / 8, script.horizon), change));
        }
    }
    if !changes.is_empty() {
        add_client(script, false, changes);
    }
}

/// Cuts the power of a broker just before or after some of the changes.
pub(super) fn add_power_cuts(stream: &mut Stream, script: &mut Script) {
    let ops = script.clients.iter().flat_map(|it| &it.ops);
    let changes = ops.filter(
        |op| matches!(&op.what, Operation::AlterConfig { name, .. } if name == FLUSH_ON_ACK),
    );
    let times: Vec<Nanos> = changes.map(|op| op.at).collect();
    let brokers: Vec<_> = script.topology.brokers().collect();
    for changed_at in times {
        let at = changed_at.saturating_sub(MS) + stream.size(100 * US, 200 * MS);
        if stream.one_in(3) && at < script.horizon {
            let aim = Aim::Node(stream.pick(&brokers).0);
            let cut = script.add_fault(at, aim, Fault::PowerCut { effects: None });
            cut.down = stream.size(MS, SECOND);
        }
    }
}
