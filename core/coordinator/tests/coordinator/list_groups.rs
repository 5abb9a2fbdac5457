//! ListGroups scans in bounded slices and lists each group once.

use ottla_coordinator::{Request, Response};

use crate::world::{World, consumer, identity_of};

/// The number of groups in one slice.
const SLICE: usize = 256;

/// A coordinator with `groups` groups in its log.
fn with(groups: usize) -> World {
    let mut world = World::new(&[]);
    for number in 0..groups {
        commit(&mut world, &format!("group-{number:04}"));
    }
    world.commit();
    world
}

fn commit(world: &mut World, group: &str) {
    let mut identity = identity_of("", -1);
    identity.group = group.into();
    world.commit_offset(identity, "t", 1);
}

fn list(world: &mut World) -> u32 {
    world.send(Request::List {
        states: Vec::new(),
        kinds: Vec::new(),
    })
}

fn listed(world: &mut World, ticket: u32) -> Vec<String> {
    match world.response(ticket) {
        Response::Listed(listed) => listed.iter().map(|it| it.group.to_string()).collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn long_listing_continues_over_several_turns() {
    let mut world = with(SLICE);
    let ticket = list(&mut world);
    assert_eq!(listed(&mut world, ticket).len(), SLICE);
    commit(&mut world, "one more");
    world.commit();
    let (ticket, other) = (list(&mut world), list(&mut world));
    assert!(world.waits(ticket) && world.waits(other));
    world.pass(1);
    let first = listed(&mut world, ticket);
    assert_eq!(
        (first.len(), &**first.last().unwrap()),
        (SLICE + 1, "one more")
    );
    assert_eq!(listed(&mut world, other), first);
}

#[test]
fn groups_without_records_are_listed_once() {
    let mut world = with(SLICE);
    let join = |group: &str| ottla_coordinator::JoinGroup {
        group: group.into(),
        requires_member_id: false,
        ..consumer("")
    };
    for group in ["a", "group-0007-more", "z"] {
        world.join(join(group));
    }
    let ticket = list(&mut world);
    // During the listing, one group enters both the log and the soft state, and another is deleted.
    commit(&mut world, "y");
    let gone = world.send(Request::Delete("group-0001".into()));
    world.commit();
    assert_eq!(world.response(gone), Response::Deleted(Ok(())));
    world.join(join("y"));
    world.pass(1);
    let found = listed(&mut world, ticket);
    let mut sorted = found.clone();
    sorted.sort();
    sorted.dedup();
    assert_eq!(found, sorted);
    assert_eq!(found.len(), SLICE + 4);
    for group in ["a", "group-0001", "group-0007-more", "y", "z"] {
        assert!(found.iter().any(|it| it == group), "{group}");
    }
}

#[test]
fn unfinished_listing_is_reported_as_waiting() {
    let mut world = with(SLICE + 1);
    let ticket = list(&mut world);
    let waiting = world.runtime.waiting();
    assert_eq!(
        waiting.iter().map(|it| it.slot).collect::<Vec<_>>(),
        [ticket]
    );
    world.pass(1);
    listed(&mut world, ticket);
    assert_eq!(world.runtime.waiting(), []);
}
