//! Pairs the results in a response with what was requested.

use std::sync::Arc;

use crate::history::groups::{GroupRequest, GroupResponse, MemberDescription, Who};
use crate::history::ledger::{requested, same};
use crate::history::{Fetched, Listed, Named, Reply, Request, Seen, SentRequest};

/// The timestamp with which ListOffsets requests the latest offset.
pub(super) const LATEST: i64 = -1;

/// The result for each partition of a Fetch response. Any other event has none.
pub(super) fn fetches<'a>(
    seen: &Seen<'a>,
) -> impl Iterator<Item = (&'a SentRequest, &'a Named, &'a Fetched)> + use<'a> {
    let response = match *seen {
        Seen::Responded(sent, Reply::Fetch { parts, .. }) => Some((sent, parts)),
        _ => None,
    };
    let response = response.into_iter();
    response.flat_map(|(sent, parts)| parts.iter().map(move |(named, it)| (sent, named, it)))
}

/// The successful results of a ListOffsets response, each with the timestamp that was requested.
pub(super) fn lookups<'a>(seen: &Seen<'a>) -> Vec<(&'a SentRequest, &'a Named, i64, &'a Listed)> {
    let mut lookups = Vec::new();
    if let Seen::Responded(sent, Reply::ListOffsets { parts: results }) = *seen
        && let Request::ListOffsets { parts, .. } = &sent.body
    {
        for (named, listed) in results.iter().filter(|(_, it)| it.error == 0) {
            lookups.extend(requested(parts, named).map(|time| (sent, named, *time, listed)));
        }
    }
    lookups
}

/// The fetch offset of a partition in a request.
pub(super) fn fetch_offset(sent: &SentRequest, named: &Named) -> Option<i64> {
    let Request::Fetch { requested, .. } = &sent.body else {
        return None;
    };
    let of = requested.iter().find(|(of, ..)| same(of, named));
    of.map(|(_, from, _)| *from)
}

/// The fields of a JoinGroup request, and from `error` on those of its response.
pub(super) struct Join<'a> {
    pub sent: &'a SentRequest,
    pub who: &'a Who,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    pub topics: &'a [Arc<str>],
    pub error: i16,
    pub generation: i32,
    pub leader: &'a Arc<str>,
    pub member: &'a Arc<str>,
    pub members: &'a [MemberDescription],
}

impl<'a> Join<'a> {
    /// The exchange that this event completes, if it is a JoinGroup response.
    pub fn of(seen: &Seen<'a>) -> Option<Join<'a>> {
        if let Seen::Responded(sent, Reply::Group(reply)) = *seen
            && let Request::Group(GroupRequest::Join {
                who,
                session_ms,
                rebalance_ms,
                topics,
                ..
            }) = &sent.body
            && let GroupResponse::Join {
                error,
                generation,
                leader,
                member,
                members,
                ..
            } = reply
        {
            return Some(Join {
                sent,
                who,
                session_ms: *session_ms,
                rebalance_ms: *rebalance_ms,
                topics,
                error: *error,
                generation: *generation,
                leader,
                member,
                members,
            });
        }
        None
    }

    /// The same, unless the response has an error.
    pub fn successful(seen: &Seen<'a>) -> Option<Join<'a>> {
        Join::of(seen).filter(|it| it.error == 0)
    }
}
