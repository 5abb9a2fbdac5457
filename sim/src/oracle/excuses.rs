//! What several oracles of groups let pass, each for a reason of the atlas, the settings or the script.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::partition_of;

use super::Scene;
use crate::atlas::Entry;
use crate::group_log::TOPIC;
use crate::groups::GroupReply;
use crate::history::{Ask, Death, Reply, Seen};
use crate::ledger::Sent;
use crate::observer::ClusterEvent;
use crate::script::{MS, Nanos, Operation};

/// How often groups that are gone are looked for when nobody says otherwise, milliseconds.
const CHECKS: u64 = 600_000;
/// How many partitions the groups' topic has when nobody says otherwise.
const PARTITIONS: u64 = 50;
/// How long a commit is kept when nobody says otherwise, minutes.
const RETENTION: u64 = 10_080;
/// How long a silent producer is remembered when nobody says otherwise, milliseconds.
const PRODUCERS: u64 = 86_400_000;

/// A setting of the broker that is a number.
pub(super) fn setting(scene: &Scene<'_>, name: &str, otherwise: u64) -> u64 {
    let value = scene.script.settings.get(name);
    value
        .and_then(|value| value.parse().ok())
        .unwrap_or(otherwise)
}

/// Whether something was done since then that may have changed what the log of this group says: the disk was emptied, or a file of that very
/// partition damaged. Both come when the node is dead: what it says afterwards is as good as ever.
pub(super) fn hurt_since(scene: &Scene<'_>, group: &str, since: Nanos) -> bool {
    let partitions = setting(scene, "offsets.topic.num.partitions", PARTITIONS) as i32;
    hurt_log_since(scene, partition_of(group, partitions), since)
}

/// Whether the node has a replica of this group's log. A single node is expected to have all.
pub(super) fn has_replica_of(scene: &Scene<'_>, group: &str) -> bool {
    let topic = scene.observer.image().topic_named(TOPIC);
    let partition =
        topic.map(|it| &it.partitions[partition_of(group, it.partitions.len() as i32) as usize]);
    !scene.script.is_cluster() || partition.is_some_and(|it| it.replicas.contains(&scene.node))
}

/// The same of a partition of the groups' topic.
pub(super) fn hurt_log_since(scene: &Scene<'_>, index: i32, since: Nanos) -> bool {
    let dir = format!("{TOPIC}-{index}/");
    let hurts = |entry: &Entry| match entry {
        Entry::Wiped => true,
        Entry::Damaged { path, .. } => path.starts_with(&dir),
        _ => false,
    };
    let mut entries = scene.atlas.entries();
    entries.any(|(at, entry)| at >= since && hurts(entry))
}

/// Whether this event may end the tenure of a group coordinator, or start one.
pub(super) fn is_failover(scene: &Scene<'_>, seen: &Seen<'_>) -> bool {
    let partition = match seen {
        Seen::Died { .. } => return true,
        Seen::Cluster(ClusterEvent::LeaderEstablished(partition)) => partition,
        Seen::Cluster(ClusterEvent::PartitionChanged {
            partition,
            before: Some(before),
            after,
        }) if before.leader_epoch != after.leader_epoch => partition,
        _ => return false,
    };
    let truth = scene.observer.partitions.get(partition);
    scene.script.is_cluster() && truth.is_some_and(|it| &*it.topic == TOPIC)
}

/// Whether this death may lose what was acknowledged.
pub(super) fn loses(scene: &Scene<'_>, how: &Death) -> bool {
    let hard = *how == Death::PowerCut || scene.atlas.failed_in_last_life();
    hard && !scene.atlas.flush_on_ack
}

/// Whether the node may have looked by now for what has expired: it does from time to time, and when a topic goes.
pub(super) fn may_have_looked(scene: &Scene<'_>) -> bool {
    let often = setting(scene, "offsets.retention.check.interval.ms", CHECKS);
    scene.at >= often * MS || !scene.ledger.unsure.is_empty()
}

/// Whether a commit that was written between these times may have expired at `now`.
pub(super) fn may_have_expired(scene: &Scene<'_>, from: Nanos, to: Nanos, now: Nanos) -> bool {
    let kept = setting(scene, "offsets.retention.minutes", RETENTION) * 60_000;
    scene.clock.aged(from, to, now) >= kept as i64
}

/// Whether a partition may have forgotten this producer at `now`: then a batch sent again is taken twice, as with Kafka. That goes by the
/// times of its batches, which clients say, or the node's clock.
pub(super) fn forgets(scene: &Scene<'_>, topic: &str, index: i32, id: i64, now: Nanos) -> bool {
    let kept = setting(scene, "producer.id.expiration.ms", PRODUCERS) as i64;
    let latest = scene.clock.latest(now);
    let sent = scene.ledger.sent.values();
    let mut its_own = sent.filter(|sent| {
        let of = sent.batch.producer;
        sent.index == index && *sent.topic == *topic && of.is_some_and(|of| of.id == id)
    });
    let is_old = |sent: &Sent| {
        let newest = sent.batch.records.iter().map(|(_, time)| *time).max();
        newest.is_none_or(|newest| latest - newest >= kept)
    };
    scene.clock.aged(0, now, now) >= kept || its_own.any(is_old)
}

/// Since when the log of a group is known to be loaded in this life. Until then a heartbeat is answered blindly, as by Kafka.
#[derive(Clone, Debug, Default)]
pub(super) struct Loaded {
    since: BTreeMap<Arc<str>, Nanos>,
}

impl Loaded {
    /// Something happened.
    pub(super) fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) {
        match seen {
            seen if is_failover(scene, seen) => self.since.clear(),
            Seen::Answered(asked, Reply::Group(reply)) => {
                if let Ask::Group(ask) = &asked.ask
                    && let Some(group) = ask.group()
                    && !scene.ledger.died_since(asked.at)
                {
                    if is_loaded(reply) {
                        let since = self.since.entry(Arc::clone(group));
                        since.or_insert(scene.at);
                    } else if is_loading(reply) {
                        self.since.remove(group);
                    }
                }
            }
            _ => {}
        }
    }

    /// When it was known first.
    pub(super) fn since(&self, group: &Arc<str>) -> Option<Nanos> {
        self.since.get(group).copied()
    }

    /// Whether the answer to this heartbeat says something.
    pub(super) fn hears(&self, scene: &Scene<'_>, group: &Arc<str>, asked: Nanos) -> bool {
        let since = self.since(group).filter(|since| *since < asked);
        since.is_some_and(|since| !tenure_ended_since(scene, since))
    }
}

fn loading(error: i16) -> bool {
    matches!(error, 14 | 16)
}

/// Whether an answer shows that the group's log is known.
fn is_loaded(reply: &GroupReply) -> bool {
    match reply {
        GroupReply::Join { error, .. }
        | GroupReply::Sync { error, .. }
        | GroupReply::Leave { error } => *error == 0,
        // The oldest versions say it of each partition.
        GroupReply::Fetch { error, parts } => {
            *error == 0 && parts.iter().all(|(.., error)| !loading(*error))
        }
        GroupReply::Heartbeat { error } => matches!(error, 22 | 25 | 27),
        GroupReply::Commit { parts } => parts.iter().any(|(_, error)| *error == 0),
        _ => false,
    }
}

/// Whether an answer shows that the group's log is not known, or not any more.
fn is_loading(reply: &GroupReply) -> bool {
    match reply {
        GroupReply::Join { error, .. }
        | GroupReply::Sync { error, .. }
        | GroupReply::Leave { error }
        | GroupReply::Heartbeat { error } => loading(*error),
        GroupReply::Fetch { error, parts } => {
            loading(*error) || parts.iter().any(|(.., error)| loading(*error))
        }
        GroupReply::Commit { parts } => parts.iter().any(|(_, error)| loading(*error)),
        _ => false,
    }
}

/// The longest session of a group, and the longest that one of its members gives the others.
pub(super) fn longest(scene: &Scene<'_>, wanted: &str) -> (Nanos, Nanos) {
    let ops = scene.script.clients.iter().flat_map(|client| &client.ops);
    let times = ops.filter_map(|op| match &op.what {
        Operation::JoinGroup {
            group,
            session_ms,
            rebalance_ms,
            ..
        } if *wanted == format!("g{group}") => Some((*session_ms, *rebalance_ms)),
        _ => None,
    });
    let nanos = |ms: i32| u64::from(ms.unsigned_abs()) * MS;
    times.fold((0, 0), |(session, rebalance), (one, other)| {
        (session.max(nanos(one)), rebalance.max(nanos(other)))
    })
}

/// Something that was said lately may be late by so much.
pub(super) fn shortly(scene: &Scene<'_>) -> Nanos {
    100 * MS + super::polls::turns(scene)
}

/// Whether a coordinator's tenure may have ended since then: with the process, or because a full disk undid what it had appended. What no
/// record says of its groups is gone with it.
pub(super) fn tenure_ended_since(scene: &Scene<'_>, since: Nanos) -> bool {
    scene.ledger.died_since(since) || undone_since(scene, since)
}

/// Whether what a coordinator had appended may have been undone since then, and its log read again. What failed in a life is over with it.
pub(super) fn undone_since(scene: &Scene<'_>, since: Nanos) -> bool {
    let undone = |(at, entry): (Nanos, &Entry)| match entry {
        Entry::Full { until } => *until >= since,
        Entry::Failed { .. } => !scene.ledger.died_since(at),
        _ => false,
    };
    scene.atlas.entries().any(undone)
}

/// Whether a life has ended since then that may have lost what was acknowledged.
pub(super) fn lossy_since(scene: &Scene<'_>, since: Nanos) -> bool {
    !scene.atlas.flush_on_ack && scene.ledger.lossy.is_some_and(|lossy| lossy >= since)
}

#[cfg(test)]
mod tests {
    use super::super::rig::{Rig, passes, topic};
    use super::super::{Oracle, Verdict};
    use super::*;
    use crate::groups::Commit;
    use crate::script::{Damage, DamageKind, Target};

    #[derive(Default)]
    struct Nobody;

    impl Oracle for Nobody {
        fn name(&self) -> &'static str {
            "nobody"
        }
    }

    #[test]
    fn a_log_is_not_known_while_a_partition_of_an_answer_waits_for_it() {
        let fetched = |error| {
            let none = Commit {
                offset: -1,
                metadata: "".into(),
            };
            let parts = vec![(topic("t", 1), none, error)];
            GroupReply::Fetch { error: 0, parts }
        };
        assert!(is_loaded(&fetched(0)) && !is_loading(&fetched(0)));
        assert!(is_loading(&fetched(14)) && !is_loaded(&fetched(14)));
    }

    #[test]
    fn only_the_life_in_which_something_failed_loses_by_it() {
        let mut rig = Rig::<Nobody>::with("log.flush.on.ack", "false");
        let loses = |rig: &mut Rig<Nobody>, how: Death, wanted: bool| {
            rig.die(how.clone());
            passes(rig.judge(None, |_, scene| {
                assert_eq!(loses(scene, &how), wanted);
                Ok(())
            }));
            rig.start();
        };
        loses(&mut rig, Death::Kill, false);
        let what = "a sync of t0-0".to_owned();
        rig.atlas.note(rig.at, Entry::Failed { what });
        loses(&mut rig, Death::Kill, true);
        loses(&mut rig, Death::Kill, false);
        loses(&mut rig, Death::PowerCut, true);
    }

    #[test]
    fn damage_is_that_of_the_groups_of_one_partition_and_of_what_was_said_before() {
        let mut rig = Rig::<Nobody>::with("offsets.topic.num.partitions", "2");
        let hurt = |rig: &mut Rig<Nobody>, group: &str, since: Nanos, wanted: bool| {
            passes(rig.judge(None, |_, scene| {
                assert_eq!(hurt_since(scene, group, since), wanted, "{group}");
                Ok(())
            }));
        };
        let index = partition_of("g1", 2);
        assert_ne!(partition_of("g2", 2), index);
        rig.die(Death::Kill);
        let damaged = Entry::Damaged {
            damage: Damage {
                target: Target::Segment,
                place: 0,
                kind: DamageKind::Rot,
            },
            path: format!("{TOPIC}-{index}/00000000000000000000.log"),
            from: 0,
            partition: None,
            offset: None,
        };
        rig.atlas.note(rig.at, damaged);
        let then = rig.at;
        rig.start();
        hurt(&mut rig, "g1", 0, true);
        hurt(&mut rig, "g1", then + 1, false);
        hurt(&mut rig, "g2", 0, false);
        rig.atlas.note(rig.at, Entry::Wiped);
        hurt(&mut rig, "g2", 0, true);
    }

    #[test]
    fn what_failed_in_a_life_is_over_with_it() {
        let undone = |rig: &mut Rig<Nobody>, since: Nanos, wanted: bool| -> Verdict {
            rig.judge(None, |_, scene| {
                assert_eq!(undone_since(scene, since), wanted);
                Ok(())
            })
        };
        let mut rig = Rig::<Nobody>::new();
        passes(undone(&mut rig, 0, false));
        let what = "a sync of t0-0".to_owned();
        rig.atlas.note(5 * MS, Entry::Failed { what });
        rig.at = 9 * MS;
        passes(undone(&mut rig, 8 * MS, true));
        rig.die(Death::Offline("a sync failed".to_owned()));
        rig.start();
        passes(undone(&mut rig, 12 * MS, false));
        rig.atlas.note(20 * MS, Entry::Full { until: 30 * MS });
        passes(undone(&mut rig, 25 * MS, true));
        passes(undone(&mut rig, 35 * MS, false));
    }
}
