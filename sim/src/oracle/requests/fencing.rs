//! Checks leader epoch fencing (KIP-320). A request with an older epoch gets FENCED_LEADER_EPOCH,
//! and one with a newer epoch gets UNKNOWN_LEADER_EPOCH.
//!
//! Epochs never decrease. The leader's epoch is therefore at least the highest that clients saw
//! before the request, and at most the highest that they see by the end of the run.

use std::collections::BTreeMap;

use crate::history::ledger::same;
use crate::history::{Named, Partition, Reply, Request, Seen, SentRequest};
use crate::oracle::{Oracle, Scene, Verdict, fired};

/// The epoch in a request, and the highest epoch that clients had seen when it was sent.
#[derive(Clone, Debug)]
struct RequestedEpoch {
    named: Named,
    partition: Partition,
    epoch: i32,
    known: i32,
}

#[derive(Clone, Debug, Default)]
pub struct Fencing {
    /// The highest epoch that clients have seen.
    reported: BTreeMap<Partition, i32>,
    /// The requests in flight, by number.
    open: BTreeMap<u64, Vec<RequestedEpoch>>,
    /// The requested epochs and error codes to check at the end.
    responses: Vec<(Partition, i32, i16)>,
}

const NAME: &str = "fencing";
/// The most responses to keep.
const MAX_RESPONSES: usize = 5_000;

const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

impl Oracle for Fencing {
    fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) -> Verdict {
        match seen {
            Seen::SentRequest(sent) => {
                let requested = self.requested(scene, sent);
                if !requested.is_empty() {
                    self.open.insert(sent.number, requested);
                }
            }
            Seen::Lost(sent) => _ = self.open.remove(&sent.number),
            Seen::Responded(sent, reply) => {
                for requested in self.open.remove(&sent.number).unwrap_or_default() {
                    if scene.is_from_leader(sent, &requested.named)
                        && scene.ledger.unambiguous(&requested.named).is_some()
                        && let Some(error) = error(reply, &requested.named)
                    {
                        self.check(scene, &requested, error)?;
                    }
                }
                self.learn(scene, sent, reply);
            }
            Seen::Over => return self.over(scene),
            _ => {}
        }
        Ok(())
    }
}

impl Fencing {
    fn requested(&self, scene: &Scene<'_>, sent: &SentRequest) -> Vec<RequestedEpoch> {
        let (parts, epochs): (Vec<&Named>, _) = match &sent.body {
            Request::Fetch {
                requested, epochs, ..
            } => (requested.iter().map(|of| &of.0).collect(), epochs),
            Request::ListOffsets { parts, epochs, .. } => {
                (parts.iter().map(|of| &of.0).collect(), epochs)
            }
            Request::EpochEnd { parts, epochs } => (parts.iter().map(|of| &of.0).collect(), epochs),
            _ => return Vec::new(),
        };
        let requested = parts.into_iter().zip(epochs);
        requested
            .filter(|(_, epoch)| **epoch >= 0)
            .filter_map(|(named, epoch)| {
                let partition = scene.ledger.unambiguous(named)?;
                Some(RequestedEpoch {
                    named: named.clone(),
                    partition,
                    epoch: *epoch,
                    known: self.reported.get(&partition).copied().unwrap_or(-1),
                })
            })
            .collect()
    }

    fn check(&mut self, scene: &Scene<'_>, requested: &RequestedEpoch, error: i16) -> Verdict {
        let (epoch, known) = (requested.epoch, requested.known);
        let outcome = match error {
            0 if epoch < known => "served",
            UNKNOWN_LEADER_EPOCH if epoch <= known => "rejected as unknown",
            _ => {
                if self.responses.len() < MAX_RESPONSES {
                    self.responses.push((requested.partition, epoch, error));
                }
                return Ok(());
            }
        };
        fired!(
            "{}: a request with leader epoch {epoch} was {outcome}, but the leader's was {known} before",
            scene.name(requested.partition)
        )
    }

    /// Records the epochs that a response reports.
    fn learn(&mut self, scene: &Scene<'_>, sent: &SentRequest, reply: &Reply) {
        let mut record = |partition, epoch: i32| {
            let known = self.reported.entry(partition).or_insert(epoch);
            *known = epoch.max(*known);
        };
        match reply {
            Reply::Metadata { topics } => {
                for topic in topics.iter().filter(|topic| topic.id != [0; 16]) {
                    for (index, _, epoch, _) in &topic.partitions {
                        record(Partition::new(topic.id, *index), *epoch);
                    }
                }
            }
            Reply::Fetch { parts, .. } => {
                for (named, fetched) in parts {
                    if let Some(partition) = scene.ledger.unambiguous(named)
                        && let Some(newest) = scene.intact(sent, named, fetched).last()
                    {
                        record(partition, newest.leader_epoch);
                    }
                }
            }
            Reply::ListOffsets { parts } => {
                for (named, listed) in parts.iter().filter(|(_, it)| it.error == 0) {
                    if let Some(partition) = scene.ledger.unambiguous(named)
                        && scene.damaged(named).is_none()
                    {
                        record(partition, listed.leader_epoch);
                    }
                }
            }
            _ => {}
        }
    }

    fn over(&self, scene: &Scene<'_>) -> Verdict {
        for (partition, epoch, error) in &self.responses {
            let last = self.reported.get(partition);
            let Some(last) = last.filter(|_| !scene.ledger.may_be_deleted(&partition.topic)) else {
                continue;
            };
            let outcome = match *error {
                0 if epoch > last => "served",
                FENCED_LEADER_EPOCH if epoch >= last => "fenced",
                _ => continue,
            };
            return fired!(
                "{}: a request with leader epoch {epoch} was {outcome}, but the leader's is {last} at the end",
                scene.name(*partition)
            );
        }
        Ok(())
    }
}

/// A partition's error code in a response.
fn error(reply: &Reply, requested: &Named) -> Option<i16> {
    fn find<T>(parts: &[(Named, T)], requested: &Named, error: impl Fn(&T) -> i16) -> Option<i16> {
        let of = parts.iter().find(|(named, _)| same(requested, named));
        of.map(|(_, response)| error(response))
    }
    match reply {
        Reply::Fetch {
            error: 0, parts, ..
        } => find(parts, requested, |fetched| fetched.error),
        Reply::ListOffsets { parts } => find(parts, requested, |listed| listed.error),
        Reply::EpochEnd { parts } => find(parts, requested, |end| end.error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Fetched, Listed};
    use crate::oracle::rig::{self, Rig, fires, passes};

    /// Reports this leader epoch for partition 0 in a Metadata response.
    fn led(rig: &mut Rig<Fencing>, topic: &Named, epoch: i32) {
        let mut listed = rig::listed(topic);
        listed.partitions[0].2 = epoch;
        passes(rig.metadata(vec![listed]));
    }

    /// Fetch, ListOffsets and OffsetForLeaderEpoch with this epoch, and their responses.
    fn exchanges(topic: &Named, epoch: i32, error: i16) -> [(Request, Reply); 3] {
        let mut fetch = rig::fetch(topic, 0);
        if let Request::Fetch { epochs, .. } = &mut fetch {
            *epochs = vec![epoch];
        }
        let fetched = Fetched {
            error,
            ..rig::fetched(0, Vec::new())
        };
        let list = Request::ListOffsets {
            committed: false,
            parts: vec![(topic.clone(), -1)],
            epochs: vec![epoch],
        };
        let listed = Listed {
            error,
            ..rig::offset(0, -1)
        };
        let end = rig::epoch_end(topic, 0, epoch);
        let listed = vec![(topic.clone(), listed)];
        [
            (fetch, rig::fetch_reply(topic, fetched)),
            (list, Reply::ListOffsets { parts: listed }),
            (end, rig::epoch_reply(topic, error, 0, 0)),
        ]
    }

    /// Sends each of those in epoch 3, and ends the run in epoch 4.
    fn history(epoch: i32, error: i16) -> [Verdict; 3] {
        let topic = rig::topic("t0", 1);
        exchanges(&topic, epoch, error).map(|(body, reply)| {
            let mut rig = Rig::new();
            led(&mut rig, &topic, 3);
            rig.exchange(body, &reply)?;
            rig.start_final_read();
            led(&mut rig, &topic, 4);
            rig.over()
        })
    }

    fn all_fire(verdicts: [Verdict; 3], words: &str) {
        verdicts.into_iter().for_each(|it| fires(it, words));
    }

    #[test]
    fn older_epoch_is_fenced() {
        history(2, 74).into_iter().for_each(passes);
        all_fire(history(2, 0), "was served");
        all_fire(history(2, 75), "unknown");
    }

    #[test]
    fn current_epoch_is_served() {
        for (epoch, error) in [(-1, 0), (3, 0), (4, 0), (3, 74), (4, 75)] {
            history(epoch, error).into_iter().for_each(passes);
        }
        all_fire(history(4, 74), "was fenced");
    }

    #[test]
    fn newer_epoch_is_unknown() {
        history(5, 75).into_iter().for_each(passes);
        all_fire(history(5, 0), "was served");
    }
}
