//! What a seed draws before anything begins: how many nodes there are and how they are set up, what the topics are like, and what may go wrong.

use ottla_machine::Rng;

use super::truth::Keeps;

/// What a run is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plot {
    /// Faults of several kinds.
    Faults,
    /// As many nodes lose their disks at once, amid other faults, as may: a minority of every partition's copies, of which a majority acknowledges.
    Loss,
    /// The power of all nodes goes, again and again, and `min.insync.replicas` is what it is when nobody sets it.
    Dark,
    /// One disk after the other comes back otherwise than it went.
    Disks,
}

const PLOTS: [Plot; 8] = [
    Plot::Faults,
    Plot::Faults,
    Plot::Faults,
    Plot::Faults,
    Plot::Faults,
    Plot::Loss,
    Plot::Dark,
    Plot::Disks,
];

/// A kind of fault. Half of them are off in each seed: what hides behind another one shows without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A process ends without a warning.
    Kill,
    /// A machine loses its power.
    Power,
    /// All machines do.
    AllPower,
    /// Links are cut.
    Cut,
    /// A node is stopped as its operator would do it.
    Stop,
    /// All of them, one after the other.
    Roll,
    /// A disk does nothing for a while.
    Stall,
    /// A node's date changes.
    Date,
    /// A disk is full for a while.
    Full,
    /// Whoever leads one partition is killed, and the next leaders soon after their election.
    Chase,
}

const KINDS: [Kind; 10] = [
    Kind::Kill,
    Kind::Power,
    Kind::AllPower,
    Kind::Cut,
    Kind::Stop,
    Kind::Roll,
    Kind::Stall,
    Kind::Date,
    Kind::Full,
    Kind::Chase,
];

/// Settings that make happen in seconds what takes hours, or gigabytes, otherwise. Each is left alone in half of the seeds.
const UNUSUAL: [(&str, &[i64]); 9] = [
    ("log.retention.check.interval.ms", &[300, 2_000]),
    ("log.segment.delete.delay.ms", &[0, 1_000]),
    ("log.flush.offset.checkpoint.interval.ms", &[300, 2_000]),
    ("log.roll.ms", &[1_000, 5_000]),
    ("replica.fetch.max.bytes", &[2_000, 8_000]),
    ("replica.fetch.response.max.bytes", &[3_000, 20_000]),
    ("max.incremental.fetch.session.cache.slots", &[0, 1, 5]),
    ("internal.metadata.log.segment.bytes", &[2_000]),
    ("metadata.max.retention.bytes", &[5_000]),
];

/// What holds for a whole run.
pub struct Shape {
    pub plot: Plot,
    pub nodes: i32,
    /// The first of them elect the controller.
    pub voters: i32,
    pub partitions: i32,
    pub replicas: i16,
    /// `min.insync.replicas` of the clients' topics.
    pub min_isr: i64,
    /// Their segments are so large, bytes.
    pub segment_bytes: i64,
    /// A third topic, which does not keep everything.
    pub third: Option<Keeps>,
    /// Members of a consumer group.
    pub members: usize,
    /// Transactional producers.
    pub transactors: usize,
    /// Somebody moves partitions, and leaves some with fewer copies.
    pub moves: bool,
    pub faults: Vec<Kind>,
    /// Only this node is killed or loses its power: without syncs, that is what the others make up for (KIP-966).
    pub fragile: Option<i32>,
    /// So long faults go on.
    pub faults_ms: i64,
    /// One comes so long after the other at most.
    pub pause_ms: u64,
    /// A message is under way so long at most.
    pub delay_us: u64,
    /// One node's disk takes so long at most for a few operations.
    pub slow_disk: Option<(i32, u64)>,
    /// What every node is set to.
    pub settings: Vec<(&'static str, String)>,
}

impl Shape {
    /// Whether a record may cost a disk many more operations than usual: small segments, small fetches.
    pub fn is_laborious(&self) -> bool {
        let costly = |name: &str| name.starts_with("replica.fetch.") || name == "log.roll.ms";
        self.segment_bytes < 1 << 20 || self.settings.iter().any(|(name, _)| costly(name))
    }

    /// Whether a replica promises only what it has synced.
    pub fn syncs(&self) -> bool {
        self.settings
            .iter()
            .all(|(name, _)| *name != "log.flush.on.ack")
    }

    pub fn drawn(rng: &mut Rng) -> Shape {
        let plot = PLOTS[rng.below(PLOTS.len() as u64) as usize];
        let mut one_of = |values: &[i64]| values[rng.below(values.len() as u64) as usize];
        let nodes = one_of(&[3, 3, 3, 4, 5]) as i32;
        let voters = if nodes > 3 && one_of(&[0, 1]) == 0 {
            3
        } else {
            nodes
        };
        let replicas = if nodes > 3 {
            one_of(&[3, 3, nodes.into()])
        } else {
            3
        };
        let majority = replicas / 2 + 1;
        let min_isr = match plot {
            Plot::Loss => majority,
            Plot::Dark => 1,
            _ => one_of(&[2, 2, 2, 1, majority]),
        };
        let session_ms = one_of(&[1_500, 3_000, 9_000]);
        let internal = one_of(&[1, 2]).to_string();
        let mut settings = vec![
            ("offsets.topic.num.partitions", internal.clone()),
            ("offsets.topic.replication.factor", replicas.to_string()),
            ("transaction.state.log.num.partitions", internal),
            (
                "transaction.state.log.replication.factor",
                replicas.to_string(),
            ),
            ("transaction.state.log.min.isr", min_isr.to_string()),
            (
                "transaction.abort.timed.out.transaction.cleanup.interval.ms",
                "500".to_owned(),
            ),
            ("log.cleaner.backoff.ms", "500".to_owned()),
            ("log.cleaner.dedupe.buffer.size", "100000".to_owned()),
            ("group.min.session.timeout.ms", "1000".to_owned()),
            ("group.initial.rebalance.delay.ms", "100".to_owned()),
            ("min.insync.replicas", min_isr.to_string()),
            ("broker.session.timeout.ms", session_ms.to_string()),
            ("broker.heartbeat.interval.ms", (session_ms / 5).to_string()),
            (
                "replica.lag.time.max.ms",
                one_of(&[1_500, 5_000, 30_000]).to_string(),
            ),
            (
                "metadata.log.max.record.bytes.between.snapshots",
                one_of(&[3_000, 20_971_520]).to_string(),
            ),
        ];
        let members = one_of(&[0, 1, 2, 3]) as usize;
        let transactors = one_of(&[0, 2, 3]) as usize;
        let partitions = one_of(&[1, 2, 3]) as i32;
        let delay_us = one_of(&[1_000, 1_000, 5_000, 30_000]) as u64;
        let faults_ms = 6_000 + one_of(&[0, 4_000, 14_000]);
        let moves = one_of(&[0, 1]) == 1 && plot != Plot::Loss;
        let pause_ms = one_of(&[800, 2_000, 4_000]) as u64;
        let slow =
            (one_of(&[0, 0, 1]) == 1).then(|| (one_of(&[1, 2, 3]) as i32, one_of(&[5, 50]) as u64));
        let mut faults: Vec<Kind> = KINDS.into_iter().filter(|_| one_of(&[0, 1]) == 1).collect();
        if faults.is_empty() {
            faults = vec![Kind::Kill];
        }
        if plot == Plot::Dark {
            faults = vec![Kind::AllPower];
        }
        let segment_bytes = one_of(&[1_000, 8_000, 1 << 20]);
        let thirds = [None, Some(Keeps::Newest), Some(Keeps::Some)];
        let third = thirds[one_of(&[0, 1, 2]) as usize];
        for (name, values) in UNUSUAL {
            if one_of(&[0, 1]) == 1 {
                settings.push((name, one_of(values).to_string()));
            }
        }
        let mut fragile = None;
        if plot == Plot::Faults && min_isr > 1 && one_of(&[0, 0, 1]) == 1 {
            settings.push(("log.flush.on.ack", "false".to_owned()));
            if faults.contains(&Kind::Power) || faults.contains(&Kind::AllPower) {
                fragile = Some(one_of(&[1, 2, 3]) as i32);
                faults.retain(|kind| ![Kind::AllPower, Kind::Chase].contains(kind));
                faults.push(Kind::Power);
            }
        }
        Shape {
            segment_bytes,
            third,
            plot,
            nodes,
            voters,
            partitions,
            replicas: replicas as i16,
            min_isr,
            members,
            transactors,
            moves,
            faults,
            fragile,
            faults_ms,
            pause_ms,
            delay_us,
            slow_disk: slow,
            settings,
        }
    }
}
