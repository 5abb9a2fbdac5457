//! ListGroups: lists groups of every type in bounded slices. A group that exists throughout the
//! listing appears exactly once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, Ticket, sometimes};

use super::classic::{ClassicGroups, Membership};
use super::consumer;
use super::limits;
use super::messages::{GroupListing, Response};
use super::record::GroupType;
use super::status::state;
use super::stored::StoredGroup;
use super::turn::Turn;
use super::view::Timer;

/// A list in the making.
#[derive(Clone, Debug)]
pub(super) struct Listing {
    states: Vec<String>,
    kinds: Vec<String>,
    /// The last group that was looked at.
    after: Option<Arc<str>>,
    found: Vec<GroupListing>,
}

pub(super) fn list<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, Listing>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    states: Vec<String>,
    kinds: Vec<String>,
) {
    let listing = Listing {
        states,
        kinds,
        after: None,
        found: Vec::new(),
    };
    scan_slice(classic, listings, turn, ticket, listing);
}

/// The next groups of a list.
pub(super) fn list_on<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, Listing>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
) {
    if let Some(listing) = listings.remove(&ticket) {
        sometimes!(turn.fx, "a list of groups took several looks");
        scan_slice(classic, listings, turn, ticket, listing);
    }
}

fn scan_slice<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, Listing>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    mut listing: Listing,
) {
    let after = listing.after.take();
    let after = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let range = (after, Bound::Unbounded);
    let mut known = turn.hard.groups().range::<str, _>(range).peekable();
    let mut here = classic.by_id.range::<str, _>(range).peekable();
    for _ in 0..limits::LISTED.of(turn.view.switch) {
        let first = known.peek().map(|(group, _)| *group);
        let first = first
            .into_iter()
            .chain(here.peek().map(|(group, _)| *group));
        let Some(group) = first.min() else {
            break;
        };
        let stored = known.next_if(|(name, _)| *name == group);
        let membership = here.next_if(|(name, _)| *name == group);
        let (stored, membership) = (stored.map(|it| it.1), membership.map(|it| it.1));
        listing.look_at(group, stored, membership);
        listing.after = Some(Arc::clone(group));
    }
    if known.peek().is_none() && here.peek().is_none() {
        // Of all groups at once: it waits for all that is not committed.
        return turn.answer_with_records(ticket, Response::Listed(listing.found));
    }
    listings.insert(ticket, listing);
    turn.go_on(Timer::List(ticket));
}

impl Listing {
    fn look_at(
        &mut self,
        group: &Arc<str>,
        stored: Option<&StoredGroup>,
        membership: Option<&Membership>,
    ) {
        let kind = stored.map_or(GroupType::Classic, |it| it.kind());
        if !self.kinds.is_empty() && !self.kinds.iter().any(|it| it == kind.name()) {
            return;
        }
        let state = match stored.and_then(consumer::progress_of) {
            Some(progress) => Some(progress.name()),
            None => state(stored, membership).map(|it| it.name()),
        };
        let wanted =
            |state: &&str| self.states.is_empty() || self.states.contains(&state.to_lowercase());
        let Some(state) = state.filter(wanted) else {
            return;
        };
        let metadata = stored.and_then(|it| it.metadata.as_ref());
        self.found.push(GroupListing {
            group: Arc::clone(group),
            protocol_type: match (kind, membership, metadata) {
                (GroupType::Classic, Some(membership), _) => Arc::clone(&membership.protocol_type),
                (GroupType::Classic, None, Some(metadata)) => Arc::clone(&metadata.protocol_type),
                (GroupType::Classic, None, None) => Arc::default(),
                (kind, ..) => kind.name().into(),
            },
            state,
            kind,
        });
    }
}
