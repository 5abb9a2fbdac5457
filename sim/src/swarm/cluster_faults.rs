//! Generates the faults of a cluster.
//!
//! Independent faults rarely hit the short windows in which protocols are vulnerable. Most faults
//! therefore come in episodes: a few of them wait for the same event, such as an election or one
//! kind of request, and then hit the nodes that it involves.

use ottla_protocol::ApiKey;

use super::cluster::STARTUP;
use super::{Profile, faults};
use crate::draw::Stream;
use crate::node_config;
use crate::script::{
    Aim, Chance, Direction, Fault, MS, Nanos, Operation, SECOND, Script, Target, TimedFault,
    Trigger,
};

/// Kinds of fault. Each is off in half of the seeds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Kill,
    PowerCut,
    Stop,
    Pause,
    DiskStall,
    Isolate,
    Partition,
    StallPeers,
    BreakPeers,
    Refuse,
    Wipe,
    Unmount,
    Restore,
    LoseReplica,
}

const OF_MACHINES: [Kind; 9] = [
    Kind::Kill,
    Kind::PowerCut,
    Kind::Stop,
    Kind::Pause,
    Kind::DiskStall,
    Kind::Wipe,
    Kind::Unmount,
    Kind::Restore,
    Kind::LoseReplica,
];
const OF_NETWORK: [Kind; 5] = [
    Kind::Isolate,
    Kind::Partition,
    Kind::StallPeers,
    Kind::BreakPeers,
    Kind::Refuse,
];

/// The requests between nodes that start a change of state.
const REQUESTS: [ApiKey; 12] = [
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::FetchSnapshot,
    ApiKey::Fetch,
    ApiKey::AlterPartition,
    ApiKey::AlterPartition,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::Envelope,
    ApiKey::AllocateProducerIds,
    ApiKey::AddPartitionsToTxn,
    ApiKey::WriteTxnMarkers,
];

/// Spreads the script's faults over its nodes, and adds those that only a cluster can have.
pub(super) fn add(stream: &mut Stream, profile: Profile, script: &mut Script) {
    spread(stream, script);
    let machines = OF_MACHINES.iter().filter(|_| profile != Profile::Network);
    let network = OF_NETWORK.iter().filter(|_| profile != Profile::Crashes);
    let mut kinds: Vec<Kind> = machines
        .chain(network)
        .copied()
        .filter(|_| stream.coin())
        .collect();
    if script.topology.exceeds_tolerance {
        kinds.extend([Kind::Wipe, Kind::Unmount]);
    }
    if profile == Profile::Calm || kinds.is_empty() {
        return;
    }
    let longest = *stream.pick(&[SECOND, 4 * SECOND, 12 * SECOND]);
    let mut generator = Generator {
        stream,
        kinds,
        longest,
        nodes: script.topology.nodes.len() as u64,
        faults: Vec::new(),
    };
    for _ in 0..generator.stream.size(1, 16) {
        let earliest = if generator.stream.one_in(16) {
            0
        } else {
            STARTUP
        };
        let at = generator.stream.within(earliest, script.horizon);
        generator.episode(at, script);
    }
    if generator.kinds.contains(&Kind::Restore) {
        for _ in 0..generator.stream.within(1, 3) {
            let backup = TimedFault::new(
                generator.stream.within(STARTUP / 2, script.horizon / 2),
                Fault::Backup,
            );
            generator.faults.push(TimedFault {
                aim: Aim::All,
                ..backup
            });
        }
    }
    if generator.stream.one_in(5) {
        script.horizon = generator.outage(script);
    }
    script.faults.append(&mut generator.faults);
    script.faults.retain(|fault| fault.at < script.horizon);
    if script.is_lossy() {
        keep_guarded(script);
    }
}

/// Thins out the faults that were generated for one node, and aims them at all.
fn spread(stream: &mut Stream, script: &mut Script) {
    let (rate, nodes) = (stream.size(2, 16), script.topology.nodes.len() as u64);
    script.faults.retain(|fault| match &fault.what {
        Fault::Visit { .. } | Fault::Wipe => false,
        // `LoseReplica` corrupts records, and expects the cluster to repair them.
        Fault::Damage(damage) => !matches!(damage.target, Target::Segment | Target::LeaderEpochs),
        _ => stream.one_in(rate),
    });
    for fault in &mut script.faults {
        fault.at += STARTUP;
        fault.aim = Aim::Node(stream.within(1, nodes) as i32);
    }
    let is_benign = |chance: &Chance| {
        matches!(
            chance,
            Chance::ShortRead | Chance::ShortWrite | Chance::Interrupted
        )
    };
    let keeps_all = stream.one_in(4);
    script
        .chances
        .rates
        .retain(|chance, _| is_benign(chance) || keeps_all);
    // A cluster makes several times as many calls.
    script
        .chances
        .rates
        .values_mut()
        .for_each(|rate| *rate *= 4);
}

/// Without syncs, keeps only the crashes that can be skipped when the cluster cannot tolerate them.
fn keep_guarded(script: &mut Script) {
    script
        .chances
        .rates
        .retain(|chance, _| !faults::is_disk_fault(*chance));
    script.faults.retain_mut(|fault| match &mut fault.what {
        Fault::Kill { effects } | Fault::PowerCut { effects } => {
            *effects = None;
            true
        }
        Fault::Stop { patience, .. } => {
            *patience = 60 * SECOND;
            true
        }
        what => !matches!(
            what,
            Fault::StopRecovering { .. }
                | Fault::DieRemoving { .. }
                | Fault::DieSwapping { .. }
                | Fault::DieEnding { .. }
                | Fault::RestartLoop { .. }
                | Fault::SyncFails
                | Fault::DiskFull { .. }
                | Fault::Damage(_)
        ),
    });
}

struct Generator<'a> {
    stream: &'a mut Stream,
    kinds: Vec<Kind>,
    /// The longest that a fault of this seed lasts.
    longest: Nanos,
    nodes: u64,
    faults: Vec<TimedFault>,
}

impl Generator<'_> {
    /// Adds up to four faults that occur together, or wait for the same event.
    fn episode(&mut self, at: Nanos, script: &Script) {
        let transacts = script
            .operations()
            .any(|op| matches!(op, Operation::Transact { .. }));
        let trigger = match self.stream.below(10) {
            0 => Some(Trigger::LeaderChange),
            1 => Some(Trigger::IsrChange),
            2 => Some(Trigger::Election),
            3 => Some(Trigger::Start),
            4 if transacts => Some(Trigger::Request(ApiKey::WriteTxnMarkers.code())),
            4..=6 => Some(Trigger::Request(self.stream.pick(&REQUESTS).code())),
            _ => None,
        };
        let mut delay = 0;
        for nth in 0..self.stream.within(1, 4) {
            let kind = match trigger {
                Some(Trigger::Request(_)) if nth == 0 && self.stream.coin() => {
                    *self.stream.pick(&[Kind::StallPeers, Kind::BreakPeers])
                }
                _ => *self.stream.pick(&self.kinds),
            };
            let (what, aim) = (self.fault(kind), self.aim(kind, trigger.is_some()));
            let down = if self.stream.coin() { 0 } else { self.lasts() };
            self.faults.push(match trigger {
                Some(trigger) => TimedFault {
                    at,
                    after: Some((trigger, delay)),
                    aim,
                    down,
                    what,
                },
                None => TimedFault {
                    at: at + delay,
                    after: None,
                    aim,
                    down,
                    what,
                },
            });
            delay += self.stream.size(10_000, 2 * SECOND);
        }
    }

    /// After the other faults, takes a minority away for longer than a failover may take. Returns
    /// the new horizon.
    fn outage(&mut self, script: &Script) -> Nanos {
        let at = script.horizon + self.stream.size(MS, self.longest);
        let lasts = node_config::recovery_time(script) + self.longest + 4 * SECOND;
        for _ in 0..self.stream.within(1, (self.nodes - 1).div_euclid(2).max(1)) {
            let what = match self.stream.below(4) {
                0 => Fault::Kill { effects: None },
                1 => Fault::PowerCut { effects: None },
                2 => Fault::Pause { lasts },
                _ => Fault::Isolate {
                    peers: u8::MAX,
                    direction: Direction::Both,
                    clients: self.stream.coin(),
                    lasts,
                },
            };
            let aim = self.aim(Kind::Isolate, false);
            self.faults.push(TimedFault {
                at,
                after: None,
                aim,
                down: lasts,
                what,
            });
        }
        at + lasts
    }

    fn lasts(&mut self) -> Nanos {
        self.stream.size(self.longest / 16, self.longest)
    }

    fn aim(&mut self, kind: Kind, is_triggered: bool) -> Aim {
        let nth = self.stream.below(1_000) as u32;
        match self.stream.below(if is_triggered { 16 } else { 10 }) {
            0 if matches!(kind, Kind::Kill | Kind::PowerCut | Kind::Stop | Kind::Wipe) => Aim::All,
            0..=2 => Aim::Node(self.stream.within(1, self.nodes) as i32),
            3 => Aim::Controller,
            4 => Aim::Standby(nth),
            5 | 6 => Aim::Leader(nth),
            7 => Aim::Follower(nth),
            8 => Aim::Coordinator(nth),
            9 | 10 => Aim::OutOfSync(nth),
            11..=13 => Aim::Source,
            _ => Aim::Target,
        }
    }

    fn fault(&mut self, kind: Kind) -> Fault {
        let lasts = self.lasts();
        let stream = &mut *self.stream;
        let effects = stream.one_in(3).then(|| stream.size(1, 40) as u32 - 1);
        match kind {
            Kind::Kill => Fault::Kill { effects },
            Kind::PowerCut => Fault::PowerCut { effects },
            Kind::Stop => Fault::Stop {
                patience: stream.size(100 * MS, 30 * SECOND),
                power: stream.coin(),
            },
            Kind::Pause => Fault::Pause { lasts },
            Kind::DiskStall => Fault::DiskStall { lasts },
            Kind::Isolate => Fault::Isolate {
                peers: u8::MAX,
                direction: Direction::Both,
                clients: stream.coin(),
                lasts,
            },
            Kind::Partition => Fault::Isolate {
                peers: stream.bits() as u8,
                direction: *stream.pick(&[
                    Direction::Both,
                    Direction::Both,
                    Direction::In,
                    Direction::Out,
                ]),
                clients: false,
                lasts,
            },
            Kind::StallPeers => Fault::StallPeers {
                lasts: stream.size(200 * MS, 40 * SECOND),
            },
            Kind::BreakPeers => Fault::BreakPeers {
                how: faults::break_how(stream),
            },
            Kind::Refuse => Fault::Refuse { lasts },
            Kind::Wipe => Fault::Wipe,
            Kind::Unmount => Fault::Unmount { lasts },
            Kind::Restore => Fault::Restore,
            Kind::LoseReplica => Fault::LoseReplica {
                place: stream.bits(),
                corrupt: stream.coin(),
            },
        }
    }
}
