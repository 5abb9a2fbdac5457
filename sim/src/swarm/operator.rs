//! Generates the operator of a seed, who moves partitions, deletes records and changes configs,
//! and a producer whose steady load keeps replication busy while faults occur.

use super::cluster::{Focus, STARTUP, add_client, partitions};
use super::topics::{Topic, Topics};
use crate::draw::Stream;
use crate::script::{
    Aim, ConfigResource, Fault, MS, Nanos, Operation, Place, SECOND, Script, TimedFault, US,
    Versions,
};

/// Configs that may change at any time without deleting data: the topic's name, the broker's name,
/// and the range of values.
const DYNAMIC: [(&str, &str, u64, u64); 3] = [
    ("segment.ms", "log.roll.ms", 500, 60_000),
    ("index.interval.bytes", "log.index.interval.bytes", 1, 8_192),
    ("flush.messages", "log.flush.interval.messages", 1, 100),
];

pub(super) fn add(stream: &mut Stream, focus: Focus, topics: &Topics, script: &mut Script) {
    let places = partitions(script);
    let moves = stream.one_in(if focus.writes_records() { 2 } else { 3 });
    let (elects, alters) = (stream.coin(), stream.coin());
    let mut ops = Vec::new();
    let mut repeat = |stream: &mut Stream, count, make: &dyn Fn(&mut Stream) -> Operation| {
        let mut at = 0;
        for _ in 0..count {
            // Half of the requests arrive while the previous one may still be taking effect.
            at = match at > 0 && stream.coin() {
                true => at + stream.size(MS, SECOND),
                false => stream.within(script.horizon / 8, script.horizon),
            };
            ops.push((at, make(stream)));
        }
    };
    let count = match focus {
        Focus::Metadata => stream.size(30, 400),
        _ => stream.size(1, 20) * u64::from(alters),
    };
    repeat(stream, count, &|stream| {
        alter_config(stream, script, &places)
    });
    if script.is_cluster() {
        let has_older = script.topology.nodes.iter().any(|node| node.older);
        let upgrades = stream.one_in(if has_older { 2 } else { 6 });
        repeat(stream, u64::from(upgrades), &|stream| Operation::Upgrade {
            level: stream.within(31, 33) as i16,
        });
        let count = stream.size(1, 10) * u64::from(elects);
        repeat(stream, count, &|_| Operation::ElectLeaders);
        let count = stream.size(1, 30) * u64::from(moves && !places.is_empty());
        repeat(stream, count, &|stream| {
            reassign(stream, script, &places, 0)
        });
    }
    if focus == Focus::Coordinators {
        let (count, hot) = (stream.size(16, 100), internal_partitions(stream, script));
        // A coordinator whose broker stays a replica reloads in a new epoch each time.
        let fixed = usize::from(!stream.one_in(3));
        repeat(stream, count, &|stream| {
            reassign(stream, script, &hot, fixed)
        });
        if stream.coin() {
            move_during_transactions(stream, script, hot[0], &mut ops);
        }
    } else if focus == Focus::Groups && script.is_cluster() && stream.coin() {
        let (topic, count) = (Place::OFFSETS, stream.size(2, 16));
        let hot = [0, 1].map(|partition| Place { topic, partition });
        repeat(stream, count, &|stream| reassign(stream, script, &hot, 0));
    }
    add_cancellations(stream, script, &mut ops);
    let has_load = match focus {
        Focus::Everything | Focus::Replication => true,
        Focus::Transactions => stream.coin(),
        _ => false,
    };
    if script.is_cluster() && has_load {
        add_load(stream, focus, script, topics, &mut ops);
    }
    add_operators(stream, focus, script, &ops);
    if focus.writes_records() && stream.one_in(4) {
        add_trimmer(stream, topics, script);
    }
    reconfigure_after_quorum_loss(stream, script);
}

/// Adds the clients that send these requests.
fn add_operators(
    stream: &mut Stream,
    focus: Focus,
    script: &mut Script,
    ops: &[(Nanos, Operation)],
) {
    // A connection runs one request at a time, so a long uncommitted tail needs several clients.
    let clients = match focus {
        Focus::Metadata => stream.size(1, 16) as usize,
        _ => 1,
    };
    for first in 0..clients.min(ops.len()) {
        let own = ops[first..].iter().step_by(clients).cloned();
        let operator = add_client(script, false, own.collect());
        if stream.one_in(4) {
            operator.versions = Versions::Drawn;
        }
    }
}

/// Adds a client that deletes all but the newest records of some partitions.
fn add_trimmer(stream: &mut Stream, topics: &Topics, script: &mut Script) {
    let places: Vec<Place> = topics.all.iter().flat_map(Topic::places).collect();
    let mut ops = Vec::new();
    for _ in 0..stream.size(2, 12) {
        let at = stream.within(script.horizon / 4, script.horizon);
        let place = *stream.pick(&places);
        let to_end = true;
        ops.push((at, Operation::Seek { place, to_end }));
        let back = Some(stream.size(1, 60) as u32 - 1);
        let later = at + stream.size(20 * MS, SECOND);
        ops.push((later, Operation::DeleteRecords { place, back }));
    }
    add_client(script, false, ops);
}

/// Adds automation that keeps changing configs after all voters have lost their disks. Their new
/// history then outgrows the one that the other nodes know.
fn reconfigure_after_quorum_loss(stream: &mut Stream, script: &mut Script) {
    let is_loss = |it: &&TimedFault| it.aim == Aim::Voters && it.what != Fault::Backup;
    let Some(lost_at) = script.faults.iter().filter(is_loss).map(|it| it.at).min() else {
        return;
    };
    for _ in 0..4 {
        let mut at = stream.within(lost_at, script.horizon);
        let changes = (0..stream.size(10, 100)).map(|_| {
            at += stream.size(MS, 20 * MS);
            (at, alter_config(stream, script, &[]))
        });
        let changes = changes.collect();
        add_client(script, false, changes);
    }
}

/// Adds a client that searches all brokers for hanging transactions.
pub(super) fn add_inspector(stream: &mut Stream, script: &mut Script) {
    let places = partitions(script);
    if places.is_empty() {
        return;
    }
    let brokers: Vec<_> = script.topology.brokers().collect();
    let ops = (0..stream.size(1, 8)).map(|_| {
        let (place, broker) = (*stream.pick(&places), stream.pick(&brokers).0);
        let at = stream.within(script.horizon / 8, script.horizon);
        (at, Operation::DescribeProducers { place, broker })
    });
    let ops = ops.collect();
    add_client(script, false, ops);
}

/// Moves a coordinator's partition several times in a row while a transaction is in progress.
fn move_during_transactions(
    stream: &mut Stream,
    script: &Script,
    place: Place,
    ops: &mut Vec<(Nanos, Operation)>,
) {
    let all = script.clients.iter().flat_map(|client| &client.ops);
    let transactions = all.filter(|op| matches!(op.what, Operation::Transact { .. }));
    let starts: Vec<Nanos> = transactions.map(|op| op.at).collect();
    for _ in 0..starts.len().min(16) {
        let mut at = *stream.pick(&starts);
        for _ in 0..4 {
            at += stream.size(5 * MS, 200 * MS);
            ops.push((at, reassign(stream, script, &[place], 1)));
        }
    }
}

/// A partition of the transaction log, and sometimes one of the offsets topic.
fn internal_partitions(stream: &mut Stream, script: &Script) -> Vec<Place> {
    let topics = [
        (Place::TRANSACTIONS, "transaction.state.log.num.partitions"),
        (Place::OFFSETS, "offsets.topic.num.partitions"),
    ];
    let topics = &topics[..stream.within(1, 2) as usize];
    let choose = |&(topic, count): &(u32, &str)| {
        let partition = stream.below(script.setting(count).unwrap_or(1)) as i32;
        Place { topic, partition }
    };
    topics.iter().map(choose).collect()
}

fn alter_config(stream: &mut Stream, script: &Script, places: &[Place]) -> Operation {
    let brokers: Vec<_> = script.topology.brokers().collect();
    let (of_topic, of_broker, least, most) = *stream.pick(&DYNAMIC);
    let (resource, name) = match stream.below(3) {
        0 if !places.is_empty() => (ConfigResource::Topic(stream.pick(places).topic), of_topic),
        1 => (ConfigResource::Broker(stream.pick(&brokers).0), of_broker),
        _ => (ConfigResource::Cluster, of_broker),
    };
    // Only values that leave the cluster as tolerant as it was.
    let usual = script
        .setting("min.insync.replicas")
        .filter(|_| stream.one_in(4));
    if let Some(usual) = usual.filter(|_| !matches!(resource, ConfigResource::Broker(_))) {
        let value = Some(stream.within(usual, usual + 1).to_string());
        return Operation::alter_config(resource, "min.insync.replicas", value);
    }
    let value = match stream.below(8) {
        0 => None,
        2 => Some("abc".to_owned()),
        1 => Some(format!(" {}", stream.size(least, most))),
        _ => Some(stream.size(least, most).to_string()),
    };
    Operation::alter_config(resource, name, value)
}

/// Moves a partition to the first `fixed` brokers and some others, or cancels its move.
pub(super) fn reassign(
    stream: &mut Stream,
    script: &Script,
    places: &[Place],
    fixed: usize,
) -> Operation {
    let mut replicas: Vec<i32> = script.topology.brokers().map(|id| id.0).collect();
    for last in (fixed..replicas.len()).rev() {
        replicas.swap(last, stream.within(fixed as u64, last as u64) as usize);
    }
    replicas.truncate(*stream.pick(&[0, 2, 2, 2, 3, 3, 3]));
    Operation::Reassign {
        place: *stream.pick(places),
        replicas,
    }
}

/// Cancels some of the moves while they may still be in progress, often because of a fault.
fn add_cancellations(stream: &mut Stream, script: &Script, ops: &mut Vec<(Nanos, Operation)>) {
    let mut cancellations = Vec::new();
    for (at, op) in ops.iter() {
        if let Operation::Reassign { place, replicas } = op
            && !replicas.is_empty()
            && stream.one_in(4)
        {
            let (place, replicas) = (*place, Vec::new());
            let outages = script.faults.iter().filter(|it| it.down > 0);
            let later: Vec<Nanos> = outages.map(|it| it.at).filter(|it| at < it).collect();
            let cause = match later.is_empty() || stream.coin() {
                true => *at,
                false => *stream.pick(&later),
            };
            let at = cause + stream.size(10 * MS, 5 * SECOND);
            cancellations.push((at, Operation::Reassign { place, replicas }));
        }
    }
    ops.append(&mut cancellations);
}

/// Adds a producer that keeps a few partitions busy. The operator may move their leaders, and a lag
/// monitor may list their offsets.
fn add_load(
    stream: &mut Stream,
    focus: Focus,
    script: &mut Script,
    topics: &Topics,
    ops: &mut Vec<(Nanos, Operation)>,
) {
    let places: Vec<Place> = topics.all.iter().flat_map(Topic::places).collect();
    let hot: Vec<Place> = (0..stream.within(1, 4))
        .map(|_| *stream.pick(&places))
        .collect();
    let interval = (script.horizon / stream.size(40, 400)).max(10 * MS);
    let times = (STARTUP..script.horizon).step_by(interval as usize);
    let mut writes: Vec<_> = times.map(|at| (at, *stream.pick(&hot))).collect();
    let moves_leaders = focus != Focus::Everything && stream.coin();
    for _ in 0..stream.size(4, 24) * u64::from(moves_leaders) {
        let (at, place) = (stream.within(STARTUP, script.horizon), *stream.pick(&hot));
        ops.push((at - 200 * MS, reassign(stream, script, &[place], 0)));
        ops.push((at, Operation::ElectLeaders));
        // A steady load alone rarely has a write in flight when the leader changes.
        writes.extend((0..6).map(|_| (at + stream.size(50 * US, 20 * MS), place)));
    }
    if stream.one_in(3) {
        let list = |&(at, place)| {
            let (places, timestamp) = (vec![place], -1);
            (at, Operation::ListOffsets { places, timestamp })
        };
        add_client(script, false, writes.iter().map(list).collect());
    }
    let produce = |(at, place)| {
        let bytes = stream.size(100, 400) as u32;
        (at, Operation::produce(vec![place], -1, 5, bytes))
    };
    let load = writes.into_iter().map(produce).collect();
    add_client(script, stream.coin(), load);
}
