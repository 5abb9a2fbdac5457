//! The map of all damage: what was done to the node and its disk, when. It is the only excuse there is: an oracle that lets something
//! pass must name an entry of it.
//!
//! T1: with `log.flush.on.ack=true` no crash excuses the loss of anything that was acknowledged (acks=all) or shown to a reader.
//! T2: with `log.flush.on.ack=false` a power cut excuses the loss of what was not synced when it came, and nothing below that.
//! T3: damage to a segment excuses its own batches and what follows them in the same partition, damage to anything else excuses nothing.

use ottla_machine::NodeId;

use crate::history::{Death, Partition};
use crate::script::{Damage, Nanos, Target};

/// What was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// A process ended.
    Died {
        /// Which life.
        life: u32,
        /// How.
        how: Death,
    },
    /// A file was damaged.
    Damaged {
        /// What was asked for.
        damage: Damage,
        /// The file's path below the log directory.
        path: String,
        /// The first byte that is another.
        from: u64,
        /// The partition it belongs to.
        partition: Option<Partition>,
        /// For a segment: the first offset that may be lost.
        offset: Option<i64>,
    },
    /// The disk of the only node was emptied.
    Wiped,
    /// An unclean election, which the topic allows, may have replaced all of this partition.
    ElectedUncleanly(Partition),
    /// A node of a cluster is down, paused or isolated from all others.
    Away {
        /// The end of it.
        until: Nanos,
    },
    /// A proxy refuses other nodes' connections to a running node.
    Refuses {
        /// The end of it.
        until: Nanos,
    },
    /// A disk operation was made to fail: the call's name and path.
    Failed {
        /// What failed.
        what: String,
    },
    /// The disk was full until then.
    Full {
        /// The end of it.
        until: Nanos,
    },
    /// The node was asked to stop: who waits is answered at once, and connections are closed.
    Stops {
        /// Its patience ends then.
        until: Nanos,
    },
    /// Something did little or nothing until then: what needs it may be late.
    Late {
        /// What.
        what: Slow,
        /// The end of it.
        until: Nanos,
    },
}

impl Entry {
    /// The end of a fault that lasts.
    fn until(&self) -> Option<Nanos> {
        match self {
            Entry::Late { until, .. }
            | Entry::Away { until }
            | Entry::Refuses { until }
            | Entry::Full { until }
            | Entry::Stops { until } => Some(*until),
            _ => None,
        }
    }
}

/// What is slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slow {
    /// The node.
    Node,
    /// Its disk.
    Disk,
    /// The connections of all clients.
    Clients,
    /// What this client and the node say to each other.
    Client(u32),
}

/// The record of all injected faults.
#[derive(Clone, Debug, Default)]
pub struct Atlas {
    /// Whether acknowledged data survives every fault. A cluster gets only faults that it tolerates.
    pub flush_on_ack: bool,
    /// How long the nodes may take to recover after a fault: in a cluster, to fail over.
    pub recovery: Nanos,
    entries: Vec<(Nanos, Entry)>,
    /// The node that each entry concerns, unless it concerns all.
    nodes: Vec<Option<NodeId>>,
}

impl Atlas {
    /// An empty atlas.
    pub fn new(flush_on_ack: bool) -> Atlas {
        Atlas {
            flush_on_ack,
            ..Atlas::default()
        }
    }

    /// Records something that concerns all nodes.
    pub fn note(&mut self, at: Nanos, entry: Entry) {
        self.entries.push((at, entry));
        self.nodes.push(None);
    }

    /// Records something that concerns one node.
    pub fn note_for(&mut self, node: NodeId, at: Nanos, entry: Entry) {
        self.entries.push((at, entry));
        self.nodes.push(Some(node));
    }

    /// The entries that concern this node.
    pub fn of(&self, node: NodeId) -> Atlas {
        let all = self.entries.iter().cloned().zip(self.nodes.iter().copied());
        let (entries, nodes) = all.filter(|(_, of)| of.is_none_or(|of| of == node)).unzip();
        Atlas {
            entries,
            nodes,
            ..*self
        }
    }

    /// Since when the only faults are nodes that are away entirely, and which nodes those are.
    pub fn stable_since(&self, now: Nanos) -> (Nanos, Vec<NodeId>) {
        let (mut since, mut away) = (0, Vec::new());
        for ((at, entry), node) in self.entries().zip(&self.nodes) {
            since = since.max(match entry {
                Entry::Away { until } if *until > now => {
                    away.extend(*node);
                    at
                }
                Entry::Late {
                    what: Slow::Client(_) | Slow::Clients,
                    ..
                } => 0,
                entry => entry.until().unwrap_or(at),
            });
        }
        (since, away)
    }

    /// All entries, in order of time.
    pub fn entries(&self) -> impl Iterator<Item = (Nanos, &Entry)> {
        self.entries.iter().map(|(at, entry)| (*at, entry))
    }

    /// How the last process ended, if one has.
    pub fn last_death(&self) -> Option<&Death> {
        self.entries
            .iter()
            .rev()
            .find_map(|(_, entry)| match entry {
                Entry::Died { how, .. } => Some(how),
                _ => None,
            })
    }

    /// What came since the death before the life that ended last. One life may have two deaths: the power may go after it.
    fn last_life(&self) -> &[(Nanos, Entry)] {
        let life = |(_, entry): &(Nanos, Entry)| match entry {
            Entry::Died { life, .. } => Some(*life),
            _ => None,
        };
        let last = self.entries.iter().rev().find_map(life);
        let before = |entry| life(entry).is_some_and(|life| Some(life) < last);
        let before = self.entries.iter().rposition(before);
        &self.entries[before.map_or(0, |before| before + 1)..]
    }

    /// Whether a disk operation was made to fail in the life that ended last.
    pub fn failed_in_last_life(&self) -> bool {
        let failed = |(_, entry): &(Nanos, Entry)| matches!(entry, Entry::Failed { .. });
        self.last_life().iter().any(failed)
    }

    /// Whether the disk was full at some time in the life that ended last.
    pub fn full_in_last_life(&self) -> bool {
        let before = self.entries.len() - self.last_life().len();
        let since = before.checked_sub(1).map_or(0, |last| self.entries[last].0);
        let full =
            |(_, entry): &(Nanos, Entry)| matches!(entry, Entry::Full { until } if *until >= since);
        self.entries.iter().any(full)
    }

    /// Since when nothing was done to the node: what is late after that is late by itself.
    pub fn quiet_since(&self) -> Nanos {
        self.quiet(|_| true)
    }

    /// As [`Atlas::quiet_since`], for one client: others may be cut off.
    pub fn quiet_for(&self, client: u32) -> Nanos {
        self.quiet(|slow| !matches!(slow, Slow::Client(other) if other != client))
    }

    /// Since when nothing ends or holds up what the node and this client say to each other.
    pub fn heard_since(&self, client: u32) -> Nanos {
        let between = [Slow::Node, Slow::Clients, Slow::Client(client)];
        let (mut stops, mut late) = (0, 0);
        for (at, entry) in self.entries() {
            match entry {
                Entry::Stops { until } => stops = *until,
                // What has ended stops no more.
                Entry::Died { .. } => stops = at,
                Entry::Late { what, until } if between.contains(what) => late = late.max(*until),
                Entry::Away { until } => late = late.max(*until),
                // An answer whose bytes cannot be read ends its connection.
                Entry::Failed { what } if what.starts_with("read-fails") => late = late.max(at),
                _ => {}
            }
        }
        stops.max(late)
    }

    /// Until when the disk did nothing.
    pub fn stalled_until(&self) -> Nanos {
        let stalls = self.entries().filter_map(|(_, entry)| match entry {
            Entry::Late {
                what: Slow::Disk,
                until,
            } => Some(*until),
            _ => None,
        });
        stalls.max().unwrap_or(0)
    }

    fn quiet(&self, counts: impl Fn(Slow) -> bool) -> Nanos {
        let end = |(at, entry): (Nanos, &Entry)| match entry {
            Entry::Late { what, until } => counts(*what).then_some(*until),
            entry => entry.until().or(Some(at)),
        };
        self.entries().filter_map(end).max().unwrap_or(0) + self.recovery
    }

    /// Whether the node was asked to stop since then.
    pub fn stops_since(&self, since: Nanos) -> bool {
        let stops = |entry: &Entry| matches!(entry, Entry::Stops { .. });
        self.entries()
            .any(|(at, entry)| at >= since && stops(entry))
    }

    /// When the disk was emptied last.
    pub fn wiped(&self) -> Option<Nanos> {
        let wiped = self.entries().filter(|(_, entry)| **entry == Entry::Wiped);
        wiped.map(|(at, _)| at).last()
    }

    /// Whether a segment of this topic was damaged: a node may refuse to serve such a log, in words.
    pub fn hurt_a_segment(&self, topic: &str) -> bool {
        let of_topic = |path: &str| path.rsplit_once('-').is_some_and(|(name, _)| name == topic);
        let segment = |entry: &Entry| matches!(entry, Entry::Damaged { damage, path, .. } if damage.target == Target::Segment && of_topic(path));
        self.entries().any(|(_, entry)| segment(entry))
    }

    /// Whether a producer snapshot of this partition was damaged: where retention has taken the batches, nothing else knows of them.
    pub fn hurt_producers(&self, partition: Partition) -> bool {
        let hurts = |entry: &Entry| matches!(entry, Entry::Damaged { damage, partition: Some(of), .. } if *of == partition && damage.target == Target::ProducerSnapshot);
        self.entries().any(|(_, entry)| hurts(entry))
    }

    /// Whether a file of leader epochs was damaged: it is believed, as by Kafka.
    pub fn hurt_epochs(&self) -> bool {
        let epochs = |entry: &Entry| matches!(entry, Entry::Damaged { damage, .. } if damage.target == Target::LeaderEpochs);
        self.entries().any(|(_, entry)| epochs(entry))
    }

    /// Partitions of which a segment was damaged, and the first offset of each whose loss that excuses.
    pub fn damaged_partitions(&self) -> impl Iterator<Item = (Partition, i64)> {
        self.entries().filter_map(|(_, entry)| match entry {
            Entry::Damaged {
                partition: Some(of),
                offset: Some(offset),
                ..
            } => Some((*of, *offset)),
            Entry::ElectedUncleanly(of) => Some((*of, 0)),
            _ => None,
        })
    }

    /// The first offset of a partition whose loss is excused by damage to a segment.
    pub fn damaged_from(&self, partition: Partition) -> Option<i64> {
        let of = self.damaged_partitions().filter(|(of, _)| *of == partition);
        of.map(|(_, from)| from).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script::SECOND;

    /// Each entry a second after the one before.
    fn atlas(entries: Vec<Entry>) -> Atlas {
        let mut atlas = Atlas::new(true);
        for (at, entry) in (1..).zip(entries) {
            atlas.note(at * SECOND, entry);
        }
        atlas
    }

    fn died(life: u32, how: Death) -> Entry {
        Entry::Died { life, how }
    }

    fn failed() -> Entry {
        let what = "a sync of t0-0".to_owned();
        Entry::Failed { what }
    }

    #[test]
    fn what_failed_counts_for_the_life_in_which_it_failed() {
        let failed_in = |entries| atlas(entries).failed_in_last_life();
        assert!(!failed_in(vec![died(1, Death::Kill)]));
        assert!(failed_in(vec![failed(), died(1, Death::Kill)]));
        let (kill, cut) = (died(1, Death::Kill), died(1, Death::PowerCut));
        assert!(failed_in(vec![failed(), kill.clone(), cut.clone()]));
        let next = died(2, Death::Kill);
        assert!(!failed_in(vec![failed(), kill.clone(), cut, next.clone()]));
        assert!(failed_in(vec![kill, failed(), next]));
    }

    #[test]
    fn a_disk_is_full_in_every_life_until_it_is_not() {
        let full_in = |until| {
            let entries = vec![
                Entry::Full { until },
                died(1, Death::Kill),
                died(2, Death::Kill),
            ];
            atlas(entries).full_in_last_life()
        };
        assert!(full_in(2 * SECOND));
        assert!(!full_in(2 * SECOND - 1));
    }

    #[test]
    fn who_is_cut_off_holds_up_nobody_else() {
        let late = |what, until| Entry::Late { what, until };
        let atlas = atlas(vec![
            late(Slow::Node, 2 * SECOND),
            late(Slow::Disk, 4 * SECOND),
            late(Slow::Client(1), 9 * SECOND),
        ]);
        assert_eq!(atlas.quiet_since(), 9 * SECOND);
        assert_eq!([1, 2].map(|of| atlas.quiet_for(of) / SECOND), [9, 4]);
        assert_eq!([1, 2].map(|of| atlas.heard_since(of) / SECOND), [9, 2]);
        assert_eq!(atlas.stalled_until(), 4 * SECOND);
    }

    #[test]
    fn a_node_that_has_ended_stops_no_more() {
        let stops = Entry::Stops { until: 9 * SECOND };
        let heard = |entries| atlas(entries).heard_since(1) / SECOND;
        assert_eq!(heard(vec![stops.clone()]), 9);
        assert_eq!(heard(vec![stops, died(1, Death::Kill), failed()]), 2);
    }

    #[test]
    fn the_last_death_is_that_of_the_power() {
        assert_eq!(atlas(vec![failed()]).last_death(), None);
        let clean = Death::Stopped { clean: true };
        let deaths = vec![
            died(1, clean),
            died(2, Death::Kill),
            died(2, Death::PowerCut),
        ];
        assert_eq!(atlas(deaths).last_death(), Some(&Death::PowerCut));
    }
}
