//! Generates the produce and fetch workload: producers, consumers and occasional invalid requests.
//!
//! Topics exist before most of the operations that use them, and consumers read the partitions that
//! producers write to.

mod writer;

use writer::{Role, Writer};

use super::topics::{Topic, Topics};
use crate::draw::Stream;
use crate::script::{ClientScript, MS, Nanos, Operation, SECOND, TimedOp, Versions};

/// The optional features of a workload. Each seed enables a random subset.
#[derive(Clone, Debug)]
struct Features {
    idempotence: bool,
    pipelining: bool,
    sessions: bool,
    committed: bool,
    acks_0: bool,
    acks_1: bool,
    random_versions: bool,
    times: bool,
    invalid: bool,
    large: bool,
    compressed: bool,
    wide: bool,
    skew: bool,
    reconnects: bool,
    configs: bool,
    short_timeout: bool,
    bursts: bool,
    long_polls: bool,
    deletions: bool,
    /// Small batches arrive about a millisecond apart, and clients look them up by timestamp.
    lookups: bool,
    /// Consumers rewind and wait for more bytes than exist, while retention deletes segments.
    laggards: bool,
    /// Frequent DeleteRecords requests overtake the consumers.
    trims: bool,
}

impl Features {
    fn draw(stream: &mut Stream, topics: &[Topic]) -> Features {
        let mut features = Features {
            idempotence: stream.coin(),
            pipelining: stream.coin(),
            sessions: stream.coin(),
            committed: stream.coin(),
            acks_0: stream.coin(),
            acks_1: stream.coin(),
            random_versions: stream.one_in(4),
            times: stream.coin(),
            invalid: stream.coin(),
            large: stream.coin(),
            compressed: stream.coin(),
            wide: stream.coin(),
            skew: stream.coin(),
            reconnects: stream.coin(),
            configs: stream.coin(),
            short_timeout: stream.coin(),
            bursts: stream.coin(),
            long_polls: stream.coin(),
            // Rare, because it removes records that oracles could check.
            deletions: stream.one_in(4),
            lookups: stream.one_in(8),
            laggards: !stream.one_in(4) && topics.iter().any(Topic::trims_large_segments),
            trims: stream.one_in(12),
        };
        features.bursts |= features.lookups;
        features.pipelining |= features.lookups;
        features
    }
}

/// Generates the producers and consumers of a script, with one `share`th of the usual number of
/// operations. They also create and delete the topics.
pub(super) fn clients(
    stream: &mut Stream,
    horizon: Nanos,
    topics: &Topics,
    share: u64,
) -> Vec<ClientScript> {
    let features = Features::draw(stream, &topics.all);
    let count = stream.within(2, 6) as u32;
    let all = stream.size(50, 400) / share;
    // Leave time to start and to create the topics.
    let begin = (horizon / 10).min(300 * MS);
    let mut clients = Vec::with_capacity(count as usize);
    for id in 1..=count {
        let mut client = client(stream, &features, id);
        let mut writer = Writer {
            features: &features,
            topics: &topics.all,
            client: &client,
            role: *stream.pick(&[Role::Writes, Role::Reads, Role::Both]),
            reads: Vec::new(),
        };
        if id == 1 {
            writer.role = Role::Both;
        }
        writer.reads = writer.assignment(stream);
        let mut ops = Vec::new();
        if id == 1 {
            ops.extend(topics.creations());
        }
        for at in times(stream, &features, all / u64::from(count), begin, horizon) {
            ops.push((at, writer.operation(stream)));
        }
        if features.long_polls {
            // The last fetch delays no other operation, so it may wait long.
            let mut last = writer.fetch(stream);
            if let Operation::Fetch { max_wait_ms, .. } = &mut last {
                *max_wait_ms = stream.size(500, 8_000) as i32;
            }
            ops.push((horizon - horizon / 20, last));
        }
        if id == 1 || stream.one_in(4) {
            ops.extend(topics.deletions(stream, horizon));
        }
        client.ops = TimedOp::numbered(ops);
        clients.push(client);
    }
    clients
}

fn client(stream: &mut Stream, features: &Features, id: u32) -> ClientScript {
    let idempotent = features.idempotence && !stream.one_in(4);
    let pipelined = features.pipelining && !stream.one_in(4);
    let most = if idempotent { 5 } else { 16 };
    let patience = if features.short_timeout {
        stream.size(SECOND, 8 * SECOND)
    } else {
        stream.within(8, 30) * SECOND
    };
    ClientScript {
        id,
        idempotent,
        in_flight: if pipelined {
            stream.within(2, most) as u32
        } else {
            1
        },
        versions: match features.random_versions {
            true => Versions::Drawn,
            false => Versions::Newest,
        },
        sessions: features.sessions && !stream.one_in(4),
        committed: features.committed && stream.coin(),
        retries: match idempotent {
            true => stream.within(3, 20) as u32,
            false if stream.coin() => 0,
            false => stream.size(1, 10) as u32,
        },
        patience,
        listener: stream.below(2) as u16,
        ..ClientScript::default()
    }
}

/// Generates the start times of a client's operations, either uniformly or in bursts.
fn times(
    stream: &mut Stream,
    features: &Features,
    count: u64,
    begin: Nanos,
    horizon: Nanos,
) -> Vec<Nanos> {
    let end = horizon - horizon / 20;
    let bursts =
        (features.bursts && (stream.coin() || features.lookups)).then(|| stream.size(1, 10));
    let starts: Vec<Nanos> = match bursts {
        Some(bursts) => (0..bursts).map(|_| stream.within(begin, end)).collect(),
        None => Vec::new(),
    };
    let length = if features.lookups { 10 * MS } else { 50 * MS };
    let times = (0..count).map(|_| match starts.is_empty() {
        true => stream.within(begin, end),
        false => stream.pick(&starts) + stream.below(length),
    });
    times.collect()
}

#[cfg(test)]
mod tests {
    use super::super::cluster::Focus;
    use super::super::topics::Context;
    use super::super::{Profile, without_workload};
    use super::*;
    use crate::draw::{Domain, Draw};

    fn drawn(seed: u64) -> Vec<ClientScript> {
        let mut stream = Draw::new(seed).stream(Domain::Script, 3);
        let script = without_workload(seed, Profile::Single, Profile::Calm, 10);
        let context = Context {
            profile: Profile::Single,
            focus: Focus::Everything,
            is_idle: false,
            is_ordinary: false,
            is_large: false,
            has_transactions: false,
        };
        let topics = Topics::draw(&mut stream, context, &script);
        clients(&mut stream, script.horizon, &topics, 1)
    }

    #[test]
    fn operations_are_ordered_and_bounded_in_number() {
        for seed in 0..300 {
            let clients = drawn(seed);
            assert!((2..=6).contains(&clients.len()));
            let ops: usize = clients.iter().map(|client| client.ops.len()).sum();
            assert!((40..=450).contains(&ops), "seed {seed}: {ops}");
            for client in &clients {
                assert!(client.ops.windows(2).all(|two| two[0].at <= two[1].at));
                let numbers = client.ops.iter().map(|op| op.number);
                assert!(numbers.eq(1..=client.ops.len() as u32));
            }
        }
    }

    #[test]
    fn every_operation_occurs_in_some_seeds() {
        let names = [
            "CreateTopic",
            "DeleteTopic",
            "Produce",
            "Fetch",
            "Seek",
            "ListOffsets",
            "ListTaken",
            "EpochEnd",
            "DeleteRecords",
            "Metadata",
            "DescribeConfigs",
            "InitProducerId",
            "Resend",
            "SequenceGap",
            "CorruptBatch",
            "Reconnect",
        ];
        let mut counts = vec![0; names.len()];
        for seed in 0..300 {
            let clients = drawn(seed);
            for (name, count) in names.iter().zip(&mut counts) {
                let is = |op: &TimedOp| format!("{:?}", op.what).starts_with(name);
                *count += usize::from(clients.iter().flat_map(|client| &client.ops).any(is));
            }
        }
        for (name, count) in names.iter().zip(counts) {
            assert!(count > 20, "{name}: {count} of 300 seeds");
        }
    }
}
