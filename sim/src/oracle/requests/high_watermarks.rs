//! The latest offset never decreases. Once ListOffsets has returned it, no later request gets a
//! lower high watermark or latest offset, and neither does one pipelined on the same connection.
//! In a cluster, or for a topic that is always synced, this also applies across crashes.
//!
//! The last stable offset, which ListOffsets returns with `read_committed`, never decreases either,
//! unless the log start offset had raised it, or now holds it again. As in Kafka, the next leader
//! may lack that start.

use std::collections::BTreeMap;

use crate::history::ledger::same;
use crate::history::{Named, Partition, Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Scene, Verdict, require};
use crate::readers::observer::Guarantee;
use crate::script::Nanos;

/// The latest offsets that were returned for one partition.
#[derive(Clone, Debug, Default)]
struct LatestOffsets {
    /// Each increase, with its time.
    grew: Vec<(Nanos, i64)>,
    /// The highest on each connection.
    links: BTreeMap<u64, i64>,
}

#[derive(Clone, Debug, Default)]
pub struct HighWatermarks {
    reported: BTreeMap<(Partition, End), LatestOffsets>,
}

/// The end of a log that a response reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    HighWatermark,
    LastStable,
}

const NAME: &str = "high-watermarks";
const LATEST: i64 = -1;

impl Oracle for HighWatermarks {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::Died { .. } => {
                self.reported
                    .retain(|(partition, _), _| !may_fall_in_crash(scene, *partition));
            }
            Seen::Responded(
                sent,
                Reply::Fetch {
                    error: 0, parts, ..
                },
            ) => {
                for (named, fetched) in parts.iter().filter(|(_, fetched)| fetched.error == 0) {
                    self.check(
                        scene,
                        sent,
                        named,
                        End::HighWatermark,
                        fetched.high_watermark,
                    )?;
                }
            }
            Seen::Responded(sent, Reply::ListOffsets { parts: responses }) => {
                let Request::ListOffsets { parts, .. } = &sent.body else {
                    return Ok(());
                };
                for (named, listed) in responses.iter().filter(|(_, listed)| listed.error == 0) {
                    let latest = |(of, time): &(Named, i64)| same(of, named) && *time == LATEST;
                    if parts.iter().any(latest) {
                        let kind = match scene.may_stop_at_open_transaction(sent, named) {
                            true => End::LastStable,
                            false => End::HighWatermark,
                        };
                        self.check(scene, sent, named, kind, listed.offset)?;
                        self.record(scene, sent, named, kind, listed.offset);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Whether neither a sync nor another replica protects the high watermark.
fn may_fall_in_crash(scene: &Scene<'_>, partition: Partition) -> bool {
    scene.ledger.may_lose_partition(scene.fault_log, partition) && !scene.script.is_cluster()
}

impl HighWatermarks {
    fn check(
        &self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        named: &Named,
        kind: End,
        end: i64,
    ) -> Verdict {
        let Some(partition) = scene.ledger.unambiguous(named) else {
            return Ok(());
        };
        let Some(reported) = self.reported.get(&(partition, kind)) else {
            return Ok(());
        };
        if scene.fault_log.damaged_from(partition).is_some() || !scene.is_from_leader(sent, named) {
            return Ok(());
        }
        // A transaction whose records were all deleted had released the offset to any later one.
        // Its next batch or its marker holds the offset at the log start again.
        let deleted_below = scene.truth(partition).map_or(0, |it| it.highest_start);
        if kind == End::LastStable && 0 < deleted_below && end <= deleted_below {
            return Ok(());
        }
        let known = reported.grew.partition_point(|(at, _)| *at < sent.at);
        let before = known.checked_sub(1).map_or(0, |last| reported.grew[last].1);
        let here = reported.links.get(&sent.link).copied().unwrap_or(0);
        let least = before.max(here);
        require!(
            end >= least,
            "{}: the latest offset was {least}, but the later request #{} got {end} ({kind:?})",
            scene.name(partition),
            sent.number
        )
    }

    fn record(
        &mut self,
        scene: &Scene<'_>,
        sent: &SentRequest,
        named: &Named,
        kind: End,
        end: i64,
    ) {
        let Some(partition) = scene.ledger.unambiguous(named) else {
            return;
        };
        if may_fall_in_crash(scene, partition) && scene.ledger.died_since(sent.at) {
            return;
        }
        let truth = scene.truth(partition);
        let truth = truth.filter(|_| scene.observer.guarantee == Guarantee::Full);
        if kind == End::LastStable && truth.is_none() {
            return;
        }
        let reported = self.reported.entry((partition, kind)).or_default();
        if reported.grew.last().is_none_or(|(_, last)| *last < end) {
            reported.grew.push((scene.at, end));
        }
        let here = reported.links.entry(sent.link).or_insert(end);
        *here = end.max(*here);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Death, Listed};
    use crate::oracle::rig::{self, Rig, fires, passes};

    fn latest(offset: i64) -> Listed {
        rig::offset(offset, -1)
    }

    fn reported(flush: &str) -> Rig<HighWatermarks> {
        let mut rig = Rig::with("log.flush.on.ack", flush);
        passes(rig.list(&rig::topic("t0", 1), LATEST, latest(5)));
        rig
    }

    #[test]
    fn latest_offset_does_not_decrease() {
        let topic = rig::topic("t0", 1);
        passes(reported("true").fetch(&topic, 0, rig::fetched(5, Vec::new())));
        passes(reported("true").list(&topic, LATEST, latest(6)));
        fires(
            reported("true").fetch(&topic, 0, rig::fetched(4, Vec::new())),
            "offset was 5",
        );
        fires(
            reported("true").list(&topic, LATEST, latest(4)),
            "offset was 5",
        );
        // The earliest offset is not compared.
        passes(reported("true").list(&topic, -2, latest(0)));
    }

    #[test]
    fn only_a_concurrent_request_on_another_connection_may_lag() {
        let topic = rig::topic("t0", 1);
        for link in [1, 2] {
            let mut rig = Rig::<HighWatermarks>::new();
            let body = rig::list_offsets(&topic, LATEST, false);
            let list = rig.send(body);
            let fetch = rig.send(rig::fetch(&topic, 0));
            let fetch = SentRequest { link, ..fetch };
            let reported = Reply::ListOffsets {
                parts: vec![(topic.clone(), latest(5))],
            };
            passes(rig.respond(&list, &reported));
            let shown = rig::fetch_reply(&topic, rig::fetched(4, Vec::new()));
            match link {
                1 => fires(rig.respond(&fetch, &shown), "offset was 5"),
                _ => passes(rig.respond(&fetch, &shown)),
            }
        }
    }

    #[test]
    fn latest_offset_survives_a_crash_with_flush_on_ack() {
        let topic = rig::topic("t0", 1);
        for (flush, kept) in [("true", true), ("false", false)] {
            let mut rig = reported(flush);
            rig.restart(Death::PowerCut);
            let verdict = rig.list(&topic, LATEST, latest(4));
            match kept {
                true => fires(verdict, "offset was 5"),
                false => passes(verdict),
            }
        }
    }
}
