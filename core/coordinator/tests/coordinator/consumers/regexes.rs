//! Subscriptions by regular expression.

use ottla_coordinator::{ConsumerHeartbeat, RestrictedCaller};
use ottla_metadata::acl::{Operation, PatternType, Permission, ResourceType};
use ottla_protocol::messages::{AccessControlEntryRecord, MetadataRecord};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replicated::AppendRejection;

use super::driver::{NO_INTERVAL, beat, joining, owning, with_instance};
use crate::world::World;

fn subscribing(member: &str, regex: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        topics: None,
        regex: Some(regex.into()),
        ..joining(member)
    }
}

fn resolved(world: &World) -> Vec<&str> {
    let resolved = world.consumer_group().unwrap().resolved.values();
    resolved.flat_map(|it| &it.topics).map(|it| &**it).collect()
}

#[test]
fn regex_is_resolved_refreshed_and_released() {
    let mut world = World::new(&[NO_INTERVAL]);
    world.expect_error(subscribing("a", "("), ErrorCode::InvalidRegularExpression);
    assert!(world.log.records.is_empty());
    world.expect(subscribing("a", "t.?"), 1, Some(&[]));
    world.pass(1);
    world.expect(beat("a", 1), 2, Some(&[0, 1, 2, 3]));
    let mut world = world.crash(&[NO_INTERVAL]);
    let written = world.log.records.len();
    world.expect(beat("a", 2), 2, None);
    world.pass(1_001);
    assert_eq!(world.log.records.len(), written, "nothing has changed");
    world.topics(&[("t", 4), ("t2", 0), ("t22", 0)]);
    world.expect(beat("a", 2), 2, None);
    world.pass(1);
    assert_eq!(resolved(&world), ["t", "t2"]);
    let mut unsubscribed = owning("a", 2, &[]);
    unsubscribed.regex = Some("".into());
    world.expect(unsubscribed, 4, Some(&[]));
    assert!(world.consumer_group().unwrap().resolved.is_empty());
}

#[test]
fn partitions_move_when_their_owner_switches_to_a_regex_without_matches() {
    let mut world = World::new(&[NO_INTERVAL]);
    world.expect(subscribing("a", "t"), 1, Some(&[]));
    world.pass(1);
    world.expect(subscribing("b", "t"), 3, Some(&[1, 3]));
    world.expect(subscribing("a", "nothing"), 4, Some(&[]));
    world.expect(beat("b", 3), 4, Some(&[0, 1, 2, 3]));
    world.expect(beat("b", -1), -1, None);
    assert!(resolved(&world).is_empty());
}

#[test]
fn regex_is_refreshed_while_the_static_member_that_resolved_it_is_away() {
    let mut world = World::new(&[NO_INTERVAL]);
    world.expect(with_instance("i", subscribing("a", "t.?")), 1, Some(&[]));
    world.pass(1_001);
    world.try_beat(subscribing("b", "t.?")).unwrap();
    world.expect(with_instance("i", beat("a", -2)), -2, None);
    world.topics(&[("t", 4), ("t2", 0)]);
    world.try_beat(beat("b", 3)).unwrap();
    world.pass(1);
    assert_eq!(resolved(&world), ["t", "t2"]);
}

#[test]
fn searches_share_the_matching_steps_of_a_turn() {
    let mut world = World::new(&[]);
    world.pass(1);
    let names: Vec<String> = (0..10).map(|it| format!("{it:016}")).collect();
    world.topics(&names.iter().map(|it| (&**it, 0)).collect::<Vec<_>>());
    for member in ["a", "b", "c"] {
        let regex = format!("(?:{member}{member}{member}){{1000}}");
        world.try_beat(subscribing(member, &regex)).unwrap();
    }
    // Each search takes two thirds of the budget.
    for count in [1, 3] {
        world.now.mono = world.now.mono.after_ms(1);
        world.on_time();
        assert_eq!(world.consumer_group().unwrap().resolved.len(), count);
    }
}

#[test]
fn many_topics_take_several_slices_and_a_rejected_result_is_searched_again() {
    let names: Vec<String> = (0..2_500).map(|it| format!("t{it}")).collect();
    let mut world = World::new(&[]);
    world.topics(&names.iter().map(|it| (&**it, 0)).collect::<Vec<_>>());
    world.expect(subscribing("a", r"t\d*7"), 1, Some(&[]));
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(3_001);
    world.log.refuse = None;
    world.expect(beat("a", 1), 1, None);
    for found in [0, 0, 250] {
        world.now.mono = world.runtime.deadline().unwrap();
        world.on_time();
        assert_eq!(resolved(&world).len(), found);
    }
}

#[test]
fn regex_matches_only_topics_that_the_member_may_describe() {
    let mut world = World::new(&[NO_INTERVAL]);
    let allow = |world: &mut World, topic: &'static str| {
        let acl = AccessControlEntryRecord {
            id: Uuid([9; 16]),
            resource_type: ResourceType::Topic.code(),
            resource_name: topic.into(),
            pattern_type: PatternType::Literal.code(),
            principal: "User:a".into(),
            host: "*".into(),
            operation: Operation::Read.code(),
            permission_type: Permission::Allow.code(),
        };
        world.metadata(
            &[("t", 4), ("u", 2)],
            vec![MetadataRecord::AccessControlEntry(acl)],
        );
    };
    let send = |world: &mut World, member: &str| {
        let mut request = subscribing(member, ".*");
        request.caller = Some(RestrictedCaller {
            principal: format!("User:{member}").into(),
            address: None,
            allow_everyone: false,
        });
        world.try_beat(request).unwrap();
        world.pass(1_001);
    };
    allow(&mut world, "t");
    send(&mut world, "a");
    assert_eq!(resolved(&world), ["t"]);
    allow(&mut world, "u");
    send(&mut world, "b");
    assert_eq!(resolved(&world), ["t"], "only the first member searches");
    send(&mut world, "a");
    assert_eq!(resolved(&world), ["u"]);
}
