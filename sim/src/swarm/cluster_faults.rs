//! Generates the faults of a cluster.
//!
//! Independent faults rarely hit the short windows in which protocols are vulnerable. Most faults
//! therefore come in episodes: a few of them wait for the same event, such as an election or one
//! kind of request, and then hit the nodes that it involves.

use ottla_protocol::ApiKey;

use super::cluster::{Focus, STARTUP, add_steady_writer};
use super::{Profile, corruption, faults};
use crate::draw::Stream;
use crate::environment::node_config;
use crate::script::{
    Aim, BreakHow, Chance, DirFault, Direction, Fault, MS, Nanos, SECOND, Script, Target,
    TimedFault, Trigger, US, is_compacted,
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
    ChangeVoter,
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

/// The requests between nodes that start a change of state, by the subsystem that sends them.
const OF_QUORUM: [ApiKey; 9] = [
    ApiKey::Vote,
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::FetchSnapshot,
    ApiKey::Fetch,
    ApiKey::AddRaftVoter,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
    ApiKey::IncrementalAlterConfigs,
];
const OF_REPLICATION: [ApiKey; 6] = [
    ApiKey::Fetch,
    ApiKey::AlterPartition,
    ApiKey::AlterPartition,
    ApiKey::AssignReplicasToDirs,
    ApiKey::BrokerRegistration,
    ApiKey::BrokerHeartbeat,
];
const OF_TRANSACTIONS: [ApiKey; 5] = [
    ApiKey::AllocateProducerIds,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddPartitionsToTxn,
    ApiKey::WriteTxnMarkers,
    ApiKey::WriteTxnMarkers,
];

const OF_SHARE_GROUPS: [ApiKey; 6] = [
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::DeleteShareGroupState,
    ApiKey::Produce,
];

/// Spreads the script's faults over its nodes, and adds those that only a cluster can have.
pub(super) fn add(stream: &mut Stream, profile: Profile, focus: Focus, script: &mut Script) {
    spread(stream, script);
    let machines = OF_MACHINES.iter().filter(|_| profile != Profile::Network);
    let network = OF_NETWORK.iter().filter(|_| profile != Profile::Crashes);
    let mut kinds: Vec<Kind> = machines
        .chain(network)
        .copied()
        .filter(|_| stream.coin())
        .collect();
    // Either all voters lose their history and the other disks are spared, or any disk is lost.
    let loses_quorum = script.topology.exceeds_tolerance && !stream.one_in(4);
    if loses_quorum {
        kinds.retain(|it| {
            ![Kind::Wipe, Kind::Unmount, Kind::Restore, Kind::LoseReplica].contains(it)
        });
    } else if script.topology.exceeds_tolerance {
        kinds.extend([Kind::Wipe, Kind::Unmount]);
    }
    if focus == Focus::Metadata && kinds.contains(&Kind::Wipe) {
        kinds.push(Kind::Wipe);
    }
    if script.topology.dynamic_quorum && stream.coin() {
        kinds.extend([Kind::ChangeVoter; 2]);
    }
    if profile == Profile::Calm || kinds.is_empty() {
        return;
    }
    let longest = *stream.pick(&[SECOND, 4 * SECOND, 12 * SECOND]);
    let mut generator = Generator {
        stream,
        kinds,
        longest,
        focus,
        nodes: script.topology.nodes.len() as u64,
        faults: Vec::new(),
    };
    // Outages starve the workload, so some coordinators move on nodes that are only slow.
    let is_only_slow = focus == Focus::Coordinators && generator.stream.coin();
    generator.slowness(script.horizon, is_only_slow);
    match is_only_slow {
        true => script.faults.clear(),
        false => generator.failures(profile, loses_quorum, script),
    }
    script.faults.append(&mut generator.faults);
    if profile != Profile::Network && !is_only_slow {
        corruption::add(stream, focus, script);
    }
    script.faults.retain(|fault| fault.at < script.horizon);
    if script.is_lossy() {
        keep_guarded(script);
    }
}

/// Thins out the faults that were generated for one node, and aims them at all.
fn spread(stream: &mut Stream, script: &mut Script) {
    let (rate, nodes) = (stream.size(4, 32), script.topology.nodes.len() as u64);
    script.faults.retain(|fault| match &fault.what {
        Fault::Visit { .. } | Fault::Wipe => false,
        // These would end most checks. `CorruptReplica` takes their place.
        Fault::Damage(it) if matches!(it.target, Target::Segment | Target::LeaderEpochs) => false,
        Fault::Damage(_) => true,
        _ => stream.one_in(rate),
    });
    for fault in &mut script.faults {
        fault.at += STARTUP;
        fault.aim = Aim::Node(stream.within(1, nodes) as i32);
    }
    let keeps_all = stream.one_in(4);
    let rates = &mut script.chances.rates;
    rates.retain(|chance, _| faults::is_benign(*chance) || keeps_all);
    // A cluster makes several times as many calls.
    rates.values_mut().for_each(|rate| *rate *= 4);
}

/// Without syncs, keeps only the crashes that can be skipped when the cluster cannot tolerate them.
fn keep_guarded(script: &mut Script) {
    faults::remove_disk_chances(script);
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
            Fault::RestartLoop { .. }
                | Fault::SyncFails
                | Fault::DiskFull { .. }
                | Fault::LogDir {
                    what: DirFault::Fills,
                    ..
                }
                | Fault::Damage(_)
        ),
    });
}

/// Partitions a node from these peers. Clients still reach it.
pub(super) fn cut_off(peers: u8, lasts: Nanos) -> Fault {
    Fault::isolate(peers, Direction::Both, lasts)
}

/// The event that replaces this leader, and how long the other nodes take to notice its failure.
fn election_of(leader: Aim, script: &Script) -> (Trigger, Nanos) {
    let (election, timeout) = match leader {
        Aim::Controller => (Trigger::Election, "controller.quorum.fetch.timeout.ms"),
        _ => (Trigger::LeaderChange, "broker.session.timeout.ms"),
    };
    let failover = script.setting(timeout).map_or(2 * SECOND, |ms| ms * MS);
    (election, failover)
}

struct Generator<'a> {
    stream: &'a mut Stream,
    kinds: Vec<Kind>,
    /// The longest that a fault of this seed lasts.
    longest: Nanos,
    focus: Focus,
    nodes: u64,
    faults: Vec<TimedFault>,
}

impl Generator<'_> {
    /// Adds the faults that take nodes, disks or connections away. They may extend the horizon.
    fn failures(&mut self, profile: Profile, loses_quorum: bool, script: &mut Script) {
        // A cluster that is down most of the time makes few decisions.
        let most = (2 + 2 * script.horizon / self.longest).min(16);
        for _ in 0..self.stream.size(2, most) {
            let earliest = if self.stream.one_in(16) { 0 } else { STARTUP };
            let at = self.stream.within(earliest, script.horizon);
            self.episode(at);
        }
        self.background(script);
        if profile != Profile::Network && !script.topology.exceeds_tolerance {
            self.degraded_losses(script.horizon);
        }
        let churn_odds = if self.focus == Focus::Metadata { 2 } else { 4 };
        if loses_quorum {
            self.lose_quorum(script);
        } else if self.stream.one_in(churn_odds) {
            match self.stream.coin() {
                true => self.churn(profile, script),
                false => self.succession(profile, script),
            }
        }
        let outage_odds = match self.focus {
            Focus::Share => 20,
            Focus::Metadata => 3,
            _ => 5,
        };
        if self.stream.one_in(outage_odds) {
            script.horizon = self.outage(script);
        }
        if profile == Profile::Mixed && self.stream.one_in(8) {
            script.horizon = self.late_registration(script.horizon + SECOND);
        }
        let topology = &script.topology;
        let has_spare_voters = topology.controllers().count() > 2 && !topology.exceeds_tolerance;
        if self.kinds.contains(&Kind::ChangeVoter) && has_spare_voters {
            script.horizon = self.interrupted_removal(script);
        }
    }

    /// Adds up to four faults that occur together, or wait for the same event.
    fn episode(&mut self, at: Nanos) {
        let trigger = match (self.stream.below(14), self.focus) {
            (0, _) => Trigger::LeaderChange,
            (1, _) => Trigger::IsrChange,
            (2, _) | (5, Focus::Metadata) => Trigger::Election,
            (3 | 4 | 13, _) | (5 | 6 | 8, Focus::Replication) => Trigger::IsrProposal,
            (7, _) => Trigger::Start,
            (5..=9, _) => Trigger::Request(self.request()),
            (10, _) if self.nodes > 3 && self.kinds.contains(&Kind::Partition) => {
                return self.split(at);
            }
            _ => return self.timed_episode(at),
        };
        // The trigger, and the timeouts that follow it, need time before the faults end.
        let at = at - at.saturating_sub(STARTUP) / 3;
        // Most of these events occur only while the cluster recovers from another fault.
        if trigger == Trigger::IsrProposal || self.stream.coin() {
            let kind = self.often_a_restart();
            let follower = Aim::Follower(self.stream.below(1_000) as u32);
            let cause = self.push(kind, at, None);
            if trigger == Trigger::IsrProposal {
                cause.aim = follower;
            }
        }
        let has_link = matches!(trigger, Trigger::Request(_) | Trigger::IsrProposal);
        let mut delay = 0;
        let most = self.stream.within(2, 4);
        for nth in 0..self.stream.within(1 + u64::from(has_link), most) {
            // A request is often held up while one of the nodes that it concerns restarts.
            let kind = match (nth, has_link, self.stream.below(6)) {
                (0, true, 0..=3) => Kind::StallPeers,
                (0, true, 4) => Kind::BreakPeers,
                (1, true, _) => self.often_a_restart(),
                _ => *self.stream.pick(&self.kinds),
            };
            let end = if self.stream.one_in(4) {
                Aim::Source
            } else {
                Aim::Target
            };
            let fault = self.push(kind, at, Some((trigger, delay)));
            if nth == 1 && has_link {
                // The node returns while the request is still pending.
                (fault.aim, fault.down) = (end, fault.down.min(SECOND));
            }
            delay += self.stream.size(10_000, 2 * SECOND);
        }
    }

    /// Adds an episode without a trigger. Half of them hit the voters or the followers in turn.
    fn timed_episode(&mut self, mut at: Nanos) {
        let (rolls, first) = (self.stream.coin(), self.stream.below(1_000) as u32);
        for nth in 0..self.stream.within(1 + u64::from(rolls), 4) as u32 {
            let (kind, focus) = (*self.stream.pick(&self.kinds), self.focus);
            let fault = self.push(kind, at, None);
            fault.aim = match (rolls, focus) {
                (true, Focus::Metadata) => Aim::Standby(first + nth),
                (true, _) => Aim::Follower(first + nth),
                (false, _) => fault.aim,
            };
            at += self.stream.size(10_000, 2 * SECOND);
        }
    }

    fn often_a_restart(&mut self) -> Kind {
        let is_restart = |kind: &Kind| matches!(kind, Kind::Kill | Kind::PowerCut | Kind::Stop);
        let restart = self.kinds.iter().copied().find(is_restart);
        let any = *self.stream.pick(&self.kinds);
        restart.filter(|_| !self.stream.one_in(6)).unwrap_or(any)
    }

    /// Adds the faults that are not part of an episode.
    fn background(&mut self, script: &Script) {
        let horizon = script.horizon;
        if self.kinds.contains(&Kind::Restore) {
            for _ in 0..self.stream.within(1, 3) {
                let at = self.stream.within(STARTUP / 2, horizon / 2);
                self.add(at, Aim::All, Fault::Backup);
            }
        }
        // The other faults hit a cluster that is already degraded.
        if self.nodes > 2 && self.stream.below(3) <= u64::from(self.focus == Focus::Replication) {
            let first = 1 + u64::from(script.topology.controllers().count() == 1);
            let aim = Aim::Node(self.stream.within(first, self.nodes) as i32);
            let at = self.stream.within(STARTUP, horizon);
            self.add(at, aim, Fault::Kill { effects: None }).down =
                self.stream.size(4 * SECOND, horizon);
        }
        // A broker is away for maintenance for longer than tombstones are retained.
        let has_compaction = script.created_topics().any(|(_, it)| is_compacted(it));
        if self.focus == Focus::Replication && has_compaction && !self.stream.one_in(4) {
            let (patience, power) = (30 * SECOND, false);
            let at = self.stream.within(STARTUP, horizon / 2);
            let last = Aim::Node(self.nodes as i32);
            self.add(at, last, Fault::Stop { patience, power }).down =
                self.stream.within(horizon / 3, horizon / 2);
        }
        // One or two kinds of request fail or stall again and again.
        for _ in 0..self.stream.below(3) + u64::from(self.focus == Focus::Transactions) {
            let trigger = Trigger::Request(self.request());
            for _ in 0..self.stream.size(8, 120) {
                let what = match self.stream.below(4) {
                    0 => Fault::StallPeers {
                        lasts: self.stream.size(10 * MS, self.longest),
                    },
                    1 => self.fault(Kind::BreakPeers),
                    _ => Fault::BreakPeers {
                        how: BreakHow::Reset,
                    },
                };
                let at = self.stream.within(STARTUP, horizon);
                self.add(at, Aim::Source, what).after = Some((trigger, 0));
            }
        }
    }

    /// Slows disk reads and some kinds of request, so that they overlap with other events.
    fn slowness(&mut self, lasts: Nanos, is_only_slow: bool) {
        let (kinds, has_slow_reads) = match self.focus {
            _ if is_only_slow => (3, self.stream.coin()),
            Focus::Coordinators => (self.stream.below(2), !self.stream.one_in(4)),
            Focus::Transactions => (self.stream.below(3), self.stream.one_in(12)),
            _ => (self.stream.one_in(6).into(), self.stream.one_in(12)),
        };
        if has_slow_reads {
            self.add(STARTUP, Aim::All, Fault::SlowReads { lasts });
        }
        for _ in 0..kinds {
            // Elections and heartbeats must still succeed within their timeouts.
            let key = self.request();
            let is_urgent = OF_QUORUM.iter().any(|it| it.code() == key);
            let most = if is_urgent { 60 * MS } else { SECOND };
            let delay = self.stream.size(30 * MS, most);
            self.add(STARTUP, Aim::All, Fault::SlowRequests { key, delay, lasts });
        }
    }

    /// Makes a node return without its disk while another one is down.
    fn degraded_losses(&mut self, horizon: Nanos) {
        let (aim, of_eight): (fn(u32) -> Aim, _) = match self.focus {
            Focus::Metadata => (Aim::Standby, 6),
            _ => (*self.stream.pick(&[Aim::Standby, Aim::Follower]), 1),
        };
        if self.nodes < 3 || self.stream.below(8) >= of_eight {
            return;
        }
        for _ in 0..self.stream.within(1, 2) {
            let at = self.stream.size(STARTUP, horizon);
            let nth = self.stream.below(1_000) as u32;
            self.add(at, aim(nth), Fault::Kill { effects: None }).down =
                self.stream.size(SECOND, 4 * SECOND);
            let kind = *self.stream.pick(&[Kind::Wipe, Kind::Unmount]);
            let (at, loss) = (at + self.stream.size(MS, SECOND), self.fault(kind));
            self.add(at, aim(nth + 1), loss).down = self.stream.size(10 * MS, SECOND);
        }
    }

    /// Deposes several leaders in a row, some just after their election. Their logs diverge, and
    /// each returns with uncommitted records while its successor is away.
    fn churn(&mut self, profile: Profile, script: &Script) {
        let nth = self.stream.below(1_000) as u32;
        let leader = match self.focus {
            Focus::Metadata => Aim::Controller,
            Focus::Replication => Aim::Leader(nth),
            _ => *self.stream.pick(&[Aim::Leader(nth), Aim::Coordinator(nth)]),
        };
        let (election, failover) = election_of(leader, script);
        let mut at = self.stream.within(STARTUP, script.horizon / 2);
        for round in 0..self.stream.within(3, 12) {
            // An outage may extend the horizon, and needs that time without other faults.
            let Some(left) = script.horizon.checked_sub(at) else {
                return;
            };
            let lasts = self.stream.within(failover, 5 * failover / 2).min(left);
            let what = match (profile, self.stream.below(4)) {
                (Profile::Crashes, 0 | 1) => Fault::Pause { lasts },
                (Profile::Crashes, _) | (Profile::Mixed, 0) => Fault::Kill { effects: None },
                _ => cut_off(u8::MAX, lasts),
            };
            let delay = self.stream.size(100 * US, 300 * MS);
            let follows_election = round > 0 && self.stream.coin();
            let interrupts_snapshot = leader == Aim::Controller && self.stream.one_in(4);
            let fault = self.add(at, leader, what);
            fault.down = lasts;
            if follows_election {
                fault.at -= failover / 2;
                (fault.aim, fault.after) = (Aim::Source, Some((election, delay)));
            } else if interrupts_snapshot {
                let download = Trigger::Request(ApiKey::FetchSnapshot.code());
                (fault.aim, fault.after) = (Aim::Target, Some((download, 0)));
            }
            at += self.stream.within(failover, 3 * failover / 2);
        }
    }

    /// Deposes a leader, and then each of its successors just after its election. Each leaves
    /// records of its own epoch that few or none of the others have.
    fn succession(&mut self, profile: Profile, script: &mut Script) {
        let nth = self.stream.below(1_000) as u32;
        let (first, longest_tenure) = match self.focus {
            Focus::Metadata => (Aim::Controller, 20 * MS),
            Focus::Replication => (Aim::Leader(nth), SECOND),
            _ => (Aim::Coordinator(nth), SECOND),
        };
        let (election, failover) = election_of(first, script);
        let lasts = self.stream.within(failover, 2 * failover);
        let what = match (profile, self.stream.below(4)) {
            (Profile::Crashes, _) | (Profile::Mixed, 0) => Fault::Kill { effects: None },
            // With five voters, one follower may keep fetching from the deposed controller.
            (_, 1) if self.nodes > 3 => cut_off(!(1 << self.stream.below(self.nodes)), lasts),
            _ => cut_off(u8::MAX, lasts),
        };
        let at = self.stream.within(STARTUP, script.horizon / 2);
        self.add(at, first, what.clone()).down = lasts;
        let tenure = self.stream.size(longest_tenure / 20, longest_tenure);
        let repeats = self.stream.within(2, 10) as u32;
        let fault = self.add(at, Aim::Source, what);
        (fault.after, fault.repeats, fault.down) = (Some((election, tenure)), repeats, lasts);
        let end = at + (u64::from(repeats) * lasts).min(20 * SECOND);
        if script.horizon < end && self.focus == Focus::Replication {
            add_steady_writer(script, script.horizon..end, 200 * MS);
        }
        script.horizon = script.horizon.max(end);
    }

    /// Restarts a broker twice, and delays the first registration until the second is complete.
    /// Returns the new horizon.
    fn late_registration(&mut self, at: Nanos) -> Nanos {
        let (kill, lasts) = (Fault::Kill { effects: None }, 3 * SECOND);
        let request = Trigger::Request(ApiKey::BrokerRegistration.code());
        self.add(at, Aim::Node(self.nodes as i32), kill.clone())
            .down = 100 * MS;
        self.add(at, Aim::Source, Fault::StallPeers { lasts }).after = Some((request, 0));
        let again = self.add(at, Aim::Source, kill);
        (again.after, again.down) = (Some((request, 10 * MS)), 100 * MS);
        at + lasts + 2 * SECOND
    }

    /// After the other faults, lets the controller remove itself from the voters, and cuts it off
    /// before it replicates that. If only two voters were left, it must lead again; otherwise its
    /// record is truncated. Returns the new horizon.
    fn interrupted_removal(&mut self, script: &Script) -> Nanos {
        let mut at = script.horizon + SECOND;
        if self.stream.coin() {
            for nth in 0..script.topology.controllers().count() as u32 - 2 {
                self.add(at, Aim::Standby(nth), Fault::ChangeVoter);
                at += SECOND / 2;
            }
        }
        let timeout = script.setting("controller.quorum.fetch.timeout.ms");
        let lasts = 3 * timeout.map_or(SECOND, |ms| ms * MS);
        let cut = Fault::isolate(u8::MAX, Direction::Out, lasts);
        self.add(at, Aim::Controller, Fault::ChangeVoter);
        // The controller appends the removal once the remaining voters have fetched.
        let fetch = Trigger::Request(ApiKey::Fetch.code());
        self.add(at, Aim::Controller, cut).after = Some((fetch, 0));
        at + lasts
    }

    /// Splits the network into two sides, each of which stays connected.
    fn split(&mut self, at: Nanos) {
        let side = self.stream.within(1, (1 << self.nodes) - 2) as u8;
        let lasts = self.lasts();
        for node in (0..self.nodes).filter(|node| side >> node & 1 == 1) {
            self.add(at, Aim::Node(node as i32 + 1), cut_off(!side, lasts));
        }
    }

    /// Makes all voters lose their disks together. Later restarts advance the epoch of their new
    /// history, which the other nodes would otherwise ignore.
    fn lose_quorum(&mut self, script: &Script) {
        let horizon = script.horizon;
        let at = self.stream.size(STARTUP, horizon / 2);
        let kind = match self.stream.below(5) {
            0..3 => Kind::Wipe,
            3 => Kind::Unmount,
            _ => Kind::Restore,
        };
        let (what, backup) = (self.fault(kind), self.stream.below(at));
        self.add(backup, Aim::Voters, Fault::Backup);
        self.add(at, Aim::Voters, what);
        // The other nodes may meet that history only after it has grown.
        if !self.stream.one_in(3) {
            let others = u8::MAX << script.topology.controllers().count();
            let lasts = self.stream.within(horizon / 4, horizon);
            self.add(at, Aim::Voters, cut_off(others, lasts));
        }
        for _ in 0..self.stream.within(1, 5) {
            let at = self.stream.within(at, horizon);
            self.add(at, Aim::Voters, Fault::Kill { effects: None });
        }
    }

    fn add(&mut self, at: Nanos, aim: Aim, what: Fault) -> &mut TimedFault {
        self.faults.push_mut(TimedFault::aimed(at, aim, what))
    }

    fn push(&mut self, kind: Kind, at: Nanos, after: Option<(Trigger, Nanos)>) -> &mut TimedFault {
        let (what, aim) = (self.fault(kind), self.aim(kind, after.is_some()));
        let down = match self.stream.below(3) {
            0 => 0,
            1 => self.stream.size(10 * MS, 500 * MS),
            _ => self.lasts(),
        };
        let fault = self.add(at, aim, what);
        (fault.after, fault.down) = (after, down);
        fault
    }

    /// The API key of a request between nodes, usually one of the subsystem in focus.
    fn request(&mut self) -> i16 {
        let any = *self
            .stream
            .pick(&[&OF_QUORUM[..], &OF_REPLICATION, &OF_TRANSACTIONS]);
        let requests = match self.focus {
            _ if self.stream.one_in(5) => any,
            Focus::Everything => any,
            Focus::Metadata => &OF_QUORUM,
            Focus::Replication | Focus::Groups => &OF_REPLICATION,
            Focus::Share => &OF_SHARE_GROUPS,
            Focus::Transactions | Focus::Coordinators => &OF_TRANSACTIONS,
        };
        self.stream.pick(requests).code()
    }

    /// After the other faults, leaves a minority away or half alive for longer than any timeout.
    /// Returns the new horizon.
    fn outage(&mut self, script: &mut Script) -> Nanos {
        const LAG_MS: u64 = 2_000;
        let at = script.horizon + self.stream.size(MS, self.longest);
        let mut lasts = node_config::recovery_time(script) + self.longest + 4 * SECOND;
        let is_half_alive = self.stream.coin();
        if is_half_alive {
            let name = "replica.lag.time.max.ms";
            script.set(name, LAG_MS);
            for node in &mut script.topology.nodes {
                node.settings.remove(name);
            }
            lasts += 2 * LAG_MS * MS;
        }
        // These leave no entry in the fault log, so nothing is checked while they can occur.
        for chance in [Chance::SegmentBreaks, Chance::AcceptRefused, Chance::Busy] {
            script.chances.rates.remove(&chance);
        }
        add_steady_writer(script, at..at + lasts, SECOND);
        for _ in 0..self.stream.within(1, (self.nodes - 1).div_euclid(2).max(1)) {
            let what = match is_half_alive {
                true => self.half_alive(lasts),
                false => self.away(lasts),
            };
            let nth = self.stream.below(1_000) as u32;
            let any = Aim::Node(self.stream.within(1, self.nodes) as i32);
            let leader = match self.focus {
                Focus::Metadata => Aim::Controller,
                _ => Aim::Leader(nth),
            };
            let aim = *self.stream.pick(&[any, any, Aim::Controller, leader]);
            self.add(at, aim, what).down = if is_half_alive { 0 } else { lasts };
        }
        at + lasts
    }

    fn away(&mut self, lasts: Nanos) -> Fault {
        match self.stream.below(5) {
            0 => Fault::Kill { effects: None },
            1 => Fault::PowerCut { effects: None },
            2 => Fault::Pause { lasts },
            3 => Fault::DiskStall { lasts },
            _ => Fault::unplug(self.stream.coin(), lasts),
        }
    }

    fn half_alive(&mut self, lasts: Nanos) -> Fault {
        // A stall of the first directory stops the metadata log too, like a stall of all disks.
        let dir = *self.stream.pick(&[0, 1, 1, 2]);
        let of_disk = |what| Fault::LogDir { dir, what, lasts };
        let direction = *self.stream.pick(&[Direction::In, Direction::Out]);
        match self.stream.below(6) {
            0 => of_disk(DirFault::Stalls),
            1 => of_disk(DirFault::Fills),
            2 => of_disk(DirFault::Slows(self.stream.size(50 * MS, SECOND))),
            3 => cut_off(1 << self.stream.below(self.nodes), lasts),
            4 => Fault::Firewall { lasts },
            _ => Fault::isolate(u8::MAX, direction, lasts),
        }
    }

    fn lasts(&mut self) -> Nanos {
        self.stream.size(self.longest / 16, self.longest)
    }

    fn aim(&mut self, kind: Kind, is_triggered: bool) -> Aim {
        let nth = self.stream.below(1_000) as u32;
        match self.stream.below(if is_triggered { 32 } else { 10 }) {
            0 if matches!(kind, Kind::Kill | Kind::PowerCut | Kind::Stop | Kind::Wipe) => Aim::All,
            0..=2 => Aim::Node(self.stream.within(1, self.nodes) as i32),
            3 => Aim::Controller,
            4 => Aim::Standby(nth),
            5 | 6 if self.focus == Focus::Groups => Aim::Coordinator(nth),
            5 | 6 => Aim::Leader(nth),
            7 => Aim::Follower(nth),
            8 => Aim::Coordinator(nth),
            9 | 10 => Aim::OutOfSync(nth),
            11..=19 => Aim::Source,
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
            Kind::Isolate => Fault::unplug(stream.coin(), lasts),
            Kind::Partition => {
                use Direction::{Both, In, Out};
                let peers = stream.bits() as u8;
                Fault::isolate(peers, *stream.pick(&[Both, Both, In, Out]), lasts)
            }
            Kind::StallPeers => Fault::StallPeers {
                lasts: stream.size(5 * SECOND, 40 * SECOND),
            },
            Kind::BreakPeers => Fault::BreakPeers {
                how: faults::break_how(stream),
            },
            Kind::Refuse => Fault::Refuse { lasts },
            Kind::ChangeVoter => Fault::ChangeVoter,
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
