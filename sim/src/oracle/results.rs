//! Pairs the results in a response with what was requested.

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
    let Request::Fetch { wanted, .. } = &sent.body else {
        return None;
    };
    let of = wanted.iter().find(|(of, ..)| same(of, named));
    of.map(|(_, from, _)| *from)
}
