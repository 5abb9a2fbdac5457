//! The rules that keep a record from being discarded although no consumer has failed on it
//! (`share-attempts`):
//!
//! - A last attempt is the only record in its response.
//! - The stored state counts a delivery as failed only if a consumer has received it, or has lost a
//!   response that may have had it.
//! - A delivery does not count if the broker closes the connection before the lock expires.
//!
//! Clients learn of a close later than the share coordinator may, so the last two rules are checked
//! at the end of the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::sources;
use crate::history::fault_log::Entry;
use crate::history::share::{self, CLOSE, Delivery, ShareRequest, ShareResponse};
use crate::history::{Reply, Request, Seen, SentRequest};
use crate::oracle::Scene;
use crate::readers::share_log::Key;
use crate::script::{Nanos, SECOND};

/// A share partition, an offset and a delivery count.
pub(super) type Attempt = (Key, i64, i16);

#[derive(Clone, Copy, Debug)]
struct Fetch {
    link: u64,
    sent_at: Nanos,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Attempts {
    /// The attempts that were stored as failed without an acknowledgement, and when.
    pub failed: Vec<(Nanos, Attempt)>,
    delivered: BTreeMap<Attempt, Vec<Fetch>>,
    /// The fetches without a response, by number, with their group and when their client gave up.
    pending: BTreeMap<u64, (Fetch, Arc<str>, Nanos)>,

    /// The connections on which a consumer has closed its share session.
    left: BTreeSet<u64>,
    /// When clients saw that a broker had closed a connection.
    hung_up_at: BTreeMap<u64, Nanos>,
}

impl Attempts {
    pub fn see(&mut self, scene: &Scene<'_>, seen: &Seen<'_>) {
        match seen {
            Seen::SentRequest(sent) => self.on_request(sent),
            Seen::Lost(sent) => {
                self.pending
                    .entry(sent.number)
                    .and_modify(|it| it.2 = scene.at);
            }
            Seen::HungUp { link, .. } => _ = self.hung_up_at.insert(*link, scene.at),
            Seen::Responded(sent, Reply::Share(ShareResponse::Session { parts, .. })) => {
                let Some((fetch, group, _)) = self.pending.remove(&sent.number) else {
                    return;
                };
                for part in parts {
                    for (offset, count) in part.offsets() {
                        let attempt = ((Arc::clone(&group), part.partition), offset, count);
                        self.delivered.entry(attempt).or_default().push(fetch);
                    }
                }
            }
            _ => {}
        }
    }

    fn on_request(&mut self, sent: &SentRequest) {
        let (link, sent_at) = (sent.link, sent.at);

        if let Request::Share(group, ShareRequest::Session(request)) = &sent.body {
            if request.epoch == CLOSE {
                self.left.insert(link);
            } else if request.fetch.is_some() {
                let fetch = (Fetch { link, sent_at }, Arc::clone(group), Nanos::MAX);
                self.pending.insert(sent.number, fetch);
            }
        }
    }

    /// The first attempt that was stored as failed although no consumer can have failed on it.
    pub fn unexplained(&self, scene: &Scene<'_>) -> Option<&(Nanos, Attempt)> {
        let lock = share::lock_duration(scene.script);
        let may_fail = |fetch: &Fetch| {
            let hung_up_at = self.hung_up_at.get(&fetch.link);
            self.left.contains(&fetch.link)
                || hung_up_at.is_none_or(|at| fetch.sent_at + lock <= *at)
        };
        self.failed.iter().find(|(at, attempt)| {
            let delivered = self.delivered.get(attempt).into_iter().flatten();
            let delivered = delivered.filter(|it| it.sent_at <= *at);
            let since = delivered.clone().map(|it| it.sent_at).max().unwrap_or(0);
            let lost = self.pending.values().filter(|(fetch, group, lost_at)| {
                *group == attempt.0.0 && fetch.sent_at <= *at && since <= served_by(scene, *lost_at)
            });
            !delivered.chain(lost.map(|it| &it.0)).any(may_fail)
        })
    }
}

/// The latest time at which a broker may serve a fetch that its client has given up.
fn served_by(scene: &Scene<'_>, lost_at: Nanos) -> Nanos {
    let entries = scene.fault_log.entries();
    entries.fold(
        lost_at.saturating_add(SECOND),
        |by, (at, entry)| match entry {
            Entry::Late { until, .. } | Entry::Away { until } if at <= by => {
                by.max(until.saturating_add(SECOND))
            }
            _ => by,
        },
    )
}

/// Checks that a last attempt is alone in its response.
pub(super) fn check_alone(
    scene: &Scene<'_>,
    group: &str,
    parts: &[Delivery],
) -> Result<(), String> {
    let limit = sources::delivery_limits(scene, group).1;
    let acquired = || parts.iter().flat_map(Delivery::offsets);
    match acquired().any(|it| limit <= it.1) && 1 < acquired().count() {
        true => Err(format!(
            "a last attempt comes with other records: {parts:?}"
        )),
        false => Ok(()),
    }
}
