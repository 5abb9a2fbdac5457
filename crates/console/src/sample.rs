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
    /// The number of offsets between start and end.
    pub records: Sum,
    /// The size of one replica of each partition, if the user may see it.
    pub bytes: Sum,
    /// The number of offsets that open transactions hide from `read_committed` consumers.
    pub hidden: i64,
}

/// A sum over partitions, of which some may not have reported their value.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sum {
    /// The sum of the reported values, if there are any.
    pub known: Option<i64>,
    /// The number of partitions without a value.
    pub missing: usize,
}

impl Sum {
    pub fn of(values: impl IntoIterator<Item = Option<i64>>) -> Sum {
        let mut sum = Sum::default();
        values.into_iter().for_each(|it| sum.add(it));
        sum
    }

    fn add(&mut self, value: Option<i64>) {
        match value {
            Some(value) => self.known = Some(self.known.unwrap_or(0).saturating_add(value.max(0))),
            None => self.missing += 1,
        }
    }
}

/// The lag of a group in some partitions.
#[derive(Clone, Copy, Debug)]
pub struct Lag {
    /// The lag behind the committed offsets.
    pub committed: Sum,
    /// The lag if the group reads the partitions without a committed offset from their start.
    pub most: Option<i64>,
}

impl Lag {
    /// Covers one topic, or else all.
    pub fn of(group: &Group, topic: Option<&str>) -> Lag {
        let includes = |name: &str| topic.is_none_or(|it| it == name);
        let offsets = group.offsets.iter().filter(|it| includes(&it.topic));
        let committed = Sum::of(offsets.map(|it| it.lag));
        let unread = group.uncommitted.iter().filter(|it| includes(&it.0.topic));
        let most = Sum::of(unread.map(|it| Some(*it.1)).chain([committed.known])).known;
        Lag { committed, most }
    }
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
    /// Whether a diagnosis has run. Until then, holes, `unsynced` and `standbys` are unknown.
    pub is_diagnosed: bool,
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
    /// What else is known to differ from its source.
    pub differences: Vec<String>,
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
                totals
                    .records
                    .add(offsets.map(|it| it.end.saturating_sub(it.start)));
                totals.bytes.add(sizes.get(&id).copied());
                // The pages name the hole instead.
                let open = offsets.filter(|it| !snapshot.may_have_lost_marker(&id, it.stable));
                let hidden = open.map_or(0, |it| it.end.saturating_sub(it.stable.max(it.start)));
                totals.hidden = totals.hidden.saturating_add(hidden);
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
            let differences = snapshot.standby_differences(name);
            Some((
                name.clone(),
                Standby {
                    source,
                    ages,
                    differences,
                },
            ))
        });
        Sample {
            is_diagnosed: snapshot.parts.contains(&Part::Holes),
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
