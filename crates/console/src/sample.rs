//! A snapshot of the cluster, with the totals that the pages show.

use std::collections::BTreeMap;

use ottla_operations::snapshot::{Group, Part, Snapshot, Unsynced};

/// Sums over the partitions of a topic, a broker or the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub partitions: usize,
    /// Partitions without a leader.
    pub offline: usize,
    /// Partitions that have a leader, and a replica that is not in sync.
    pub under_replicated: usize,
    /// The number of offsets between start and end, if any partition has reported them.
    pub records: Option<i64>,
    /// The size of one replica of each partition, if the user may see it.
    pub bytes: Option<i64>,
}

/// What one broker holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Load {
    pub leaders: usize,
    pub replicas: usize,
    pub in_sync: usize,
}

pub struct Sample {
    pub snapshot: Snapshot,
    pub cluster: Totals,
    pub topics: BTreeMap<String, Totals>,
    pub loads: BTreeMap<i32, Load>,
    /// The topics that can lose records in a power failure, as of the last diagnosis.
    pub unsynced: BTreeMap<String, Unsynced>,
    /// The standby topics, as of the last diagnosis.
    pub standbys: BTreeMap<String, Standby>,
}

/// What a promotion of a standby topic would lose.
#[derive(Clone, Debug)]
pub struct Standby {
    pub source: String,
    /// The ages of its records and of its group offsets in milliseconds, if they are known.
    pub ages: [Option<i64>; 2],
}

impl Sample {
    pub fn new(snapshot: Snapshot) -> Sample {
        let names = snapshot.topics.keys();
        let mut topics: BTreeMap<_, _> = names.map(|it| (it.clone(), Totals::default())).collect();
        let (mut cluster, mut loads) = (Totals::default(), BTreeMap::<i32, Load>::new());
        let sizes = snapshot.sizes();
        for (id, partition) in snapshot.partitions() {
            let is_behind = partition.isr.len() < partition.replicas.len();
            for totals in topics.get_mut(&*id.topic).into_iter().chain([&mut cluster]) {
                totals.partitions += 1;
                totals.offline += usize::from(partition.leader.is_none());
                totals.under_replicated += usize::from(partition.leader.is_some() && is_behind);
                let offsets = snapshot.offsets.get(&id);
                add(
                    &mut totals.records,
                    offsets.map(|it| it.end.saturating_sub(it.start)),
                );
                add(&mut totals.bytes, sizes.get(&id).copied());
            }
            for broker in &partition.replicas {
                let load = loads.entry(*broker).or_default();
                load.replicas += 1;
                load.leaders += usize::from(partition.leader == Some(*broker));
                load.in_sync += usize::from(partition.isr.contains(broker));
            }
        }
        let standbys = snapshot.topics.keys().filter_map(|name| {
            let source = snapshot.standby_source(name)?;
            let ages = snapshot.standby_ages(name).unwrap_or_default();
            Some((name.clone(), Standby { source, ages }))
        });
        Sample {
            unsynced: snapshot.unsynced_topics(),
            standbys: standbys.collect(),
            snapshot,
            cluster,
            topics,
            loads,
        }
    }

    pub fn down_brokers(&self) -> Vec<i32> {
        let ids = self.snapshot.brokers.keys().copied();
        ids.filter(|id| !self.snapshot.is_up(*id)).collect()
    }

    pub fn controller(&self) -> Option<i32> {
        Some(self.snapshot.quorum.as_ref()?.leader).filter(|id| 0 <= *id)
    }

    /// When this changes, the last diagnosis is out of date.
    pub fn health(&self) -> impl PartialEq + use<> {
        let (offline, behind) = (self.cluster.offline, self.cluster.under_replicated);
        // Every sample reads the groups, so they show when a check that has failed can run again.
        let has_gap = self.snapshot.gaps.contains_key(&Part::Groups);
        (
            self.down_brokers(),
            offline,
            behind,
            self.controller(),
            has_gap,
        )
    }
}

fn add(sum: &mut Option<i64>, value: Option<i64>) {
    if let Some(value) = value {
        *sum = Some(sum.unwrap_or(0).saturating_add(value.max(0)));
    }
}

/// The lag of a group, unless that of every partition is unknown.
pub fn known_lag(group: &Group) -> Option<i64> {
    group
        .offsets
        .iter()
        .any(|it| it.lag.is_some())
        .then(|| group.lag())
}

/// The lag if the group reads the partitions without a committed offset from their start.
pub fn max_lag(group: &Group) -> Option<i64> {
    let mut lag = known_lag(group);
    for records in group.uncommitted.values() {
        add(&mut lag, Some(*records));
    }
    lag
}
