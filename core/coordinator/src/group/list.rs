//! ListGroups: lists groups of every type in bounded slices. A group that exists throughout the
//! listing appears exactly once.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use ottla_machine::{Emit, Ticket, sometimes};

use super::classic::{ClassicGroup, ClassicGroups};
use super::limits;
use super::messages::{GroupListing, Response};
use super::record::GroupType;
use super::status;
use super::stored::StoredGroup;
use super::turn::Turn;
use super::view::Timer;

/// A listing in progress.
#[derive(Clone, Debug)]
pub(super) struct GroupScan {
    states: Vec<String>,
    kinds: Vec<String>,
    /// The last group that was scanned.
    after: Option<Arc<str>>,
    found: Vec<GroupListing>,
}

pub(super) fn list<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, GroupScan>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    states: Vec<String>,
    kinds: Vec<String>,
) {
    // Kafka's filter calls a streams group's NotReady state `not_ready`. Clients send either name.
    let states = states.into_iter();
    let listing = GroupScan {
        states: states
            .map(|it| it.replace("not_ready", "notready"))
            .collect(),
        kinds,
        after: None,
        found: Vec::new(),
    };
    scan_slice(classic, listings, turn, ticket, listing);
}

/// Scans the next slice of groups.
pub(super) fn continue_listing<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, GroupScan>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
) {
    if let Some(listing) = listings.remove(&ticket) {
        sometimes!(turn.fx, "ListGroups took more than one slice");
        scan_slice(classic, listings, turn, ticket, listing);
    }
}

fn scan_slice<E: Emit>(
    classic: &ClassicGroups,
    listings: &mut BTreeMap<Ticket, GroupScan>,
    turn: &mut Turn<'_, E>,
    ticket: Ticket,
    mut listing: GroupScan,
) {
    let after = listing.after.take();
    let after = after.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let range = (after, Bound::Unbounded);
    let mut logged = turn.hard.groups().range::<str, _>(range).peekable();
    let mut live = classic.by_id.range::<str, _>(range).peekable();
    for _ in 0..limits::LISTED.of(turn.view.switch) {
        let first = logged.peek().map(|(group, _)| *group);
        let first = first
            .into_iter()
            .chain(live.peek().map(|(group, _)| *group));
        let Some(group) = first.min() else {
            break;
        };
        let stored = logged.next_if(|(name, _)| *name == group);
        let live = live.next_if(|(name, _)| *name == group);
        let (stored, live) = (stored.map(|it| it.1), live.map(|it| it.1));
        listing.visit(group, stored, live);
        listing.after = Some(Arc::clone(group));
    }
    if logged.peek().is_none() && live.peek().is_none() {
        // The response covers all groups, so it waits for every uncommitted record.
        return turn.respond_with_records(ticket, Response::Listed(listing.found));
    }
    listings.insert(ticket, listing);
    turn.continue_next_turn(Timer::List(ticket));
}

impl GroupScan {
    fn visit(
        &mut self,
        group: &Arc<str>,
        stored: Option<&StoredGroup>,
        live: Option<&ClassicGroup>,
    ) {
        let kind = stored.map_or(GroupType::Classic, |it| it.kind());
        if !self.kinds.is_empty() && !self.kinds.iter().any(|it| it == kind.name()) {
            return;
        }
        let state = stored.and_then(StoredGroup::modern_state);
        let state = state.or_else(|| status::state(stored, live).map(|it| it.name()));
        let matches =
            |state: &&str| self.states.is_empty() || self.states.contains(&state.to_lowercase());
        let Some(state) = state.filter(matches) else {
            return;
        };
        let metadata = stored.and_then(|it| it.metadata.as_ref());
        self.found.push(GroupListing {
            group: Arc::clone(group),
            protocol_type: match (kind, live, metadata) {
                (GroupType::Classic, Some(live), _) => Arc::clone(&live.protocol_type),
                (GroupType::Classic, None, Some(metadata)) => Arc::clone(&metadata.protocol_type),
                (GroupType::Classic, None, None) => Arc::default(),
                (kind, ..) => kind.name().into(),
            },
            state,
            kind,
        });
    }
}
