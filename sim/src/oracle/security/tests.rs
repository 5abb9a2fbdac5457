//! Histories of one user on one connection. The planted bugs test the rest.

use std::sync::Arc;

use ottla_machine::NodeId;

use super::super::rig::{Rig, fires, passes};
use super::{Fact, Security, Verdict};
use crate::environment::net::Link;
use crate::history::Seen;
use crate::history::security::{Body, Listed, Outcome, Part, UserRequest};
use crate::script::SECOND;
use crate::script::accounts::{ITERATIONS, SHA_256, grant};
use crate::script::acls::{AclOperation, Filter, Pattern, Permission, ResourceKind, Rule};
use crate::script::security::{Action, PRODUCE_RATE, QuotaValue};
use crate::swarm::{self, Profile};

const DENIED: i16 = 29;
const INVALID_REQUEST: i16 = 42;

/// A history in which these facts have always held.
fn rig(facts: &[Fact]) -> Rig<Security> {
    let mut rig = Rig::<Security>::new();
    let mut security = swarm::script(1, Profile::Security).security;
    for it in security.iter_mut() {
        it.allow_everyone = false;
        it.sha_512 = false;
    }
    Arc::make_mut(&mut rig.script).security = security;
    let facts = facts.iter().cloned().collect();
    rig.oracle.states.0.push((-1, facts));
    rig
}

fn exchange(rig: &mut Rig<Security>, body: Body, error: i16) -> Verdict {
    respond(rig, body, &Outcome::of_parts(vec![Part::of(error)]))
}

fn respond(rig: &mut Rig<Security>, body: Body, outcome: &Outcome) -> Verdict {
    let request = Arc::new(UserRequest {
        id: rig.oracle.requests.len() as u32,
        client: 1,
        node: NodeId(1),
        link: Link(1),
        at: rig.at,
        body,
    });
    passes(rig.see(&Seen::User(&request, None)));
    rig.see(&Seen::User(&request, Some(outcome)))
}

fn log_in(rig: &mut Rig<Security>, user: &str, password: u8) -> Verdict {
    exchange(rig, Body::Login(user.to_owned(), password), 0)
}

fn write(rig: &mut Rig<Security>, error: i16) -> Verdict {
    let action = Action::Produce("sa".to_owned(), 1_000, None);
    exchange(rig, Body::Action(action), error)
}

fn allow() -> Rule {
    grant("alice", ResourceKind::Topic, "s")
}

#[test]
fn request_needs_a_valid_session() {
    let password = Fact::Password {
        user: "bob".to_owned(),
        mechanism: SHA_256,
        number: 1,
        iterations: ITERATIONS,
    };
    let mut rig = rig(&[Fact::Acl(allow()), password]);
    fires(write(&mut rig, DENIED), "no valid session");
    fires(log_in(&mut rig, "bob", 0), "the password is wrong");
    passes(log_in(&mut rig, "alice", 0));
    passes(write(&mut rig, 0));
    fires(log_in(&mut rig, "bob", 1), "it changes the user");
    rig.at += 3 * SECOND;
    fires(write(&mut rig, 0), "no valid session");
}

#[test]
fn decision_follows_some_state_of_the_window() {
    let deny = Rule {
        permission: Permission::Deny,
        ..allow()
    };
    let mut rig = rig(&[Fact::Acl(allow()), Fact::Acl(deny)]);
    passes(log_in(&mut rig, "alice", 0));
    passes(write(&mut rig, DENIED));
    fires(write(&mut rig, 0), "the ACLs deny it");
    rig.oracle.states.0.push((5, [Fact::Acl(allow())].into()));
    passes(write(&mut rig, DENIED));
    passes(write(&mut rig, 0));
    rig.oracle.states.0[1].0 = -1;
    fires(write(&mut rig, DENIED), "the ACLs allow it");
}

#[test]
fn effect_needs_a_request_that_is_not_denied() {
    let mut rig = rig(&[Fact::Acl(allow())]);
    let effect = |rig: &mut Rig<Security>, id| {
        rig.check(None, |oracle, scene| {
            oracle.on_effect(scene, "a record".to_owned(), vec![id])
        })
    };
    passes(log_in(&mut rig, "alice", 0));
    rig.oracle.states.0.push((5, [].into()));
    passes(write(&mut rig, 0));
    passes(effect(&mut rig, 1));
    passes(write(&mut rig, DENIED));
    fires(effect(&mut rig, 2), "is not allowed");
}

#[test]
fn metadata_changes_exactly_as_acknowledged() {
    let mut rig = rig(&[]);
    let commit = |rig: &mut Rig<Security>, offset, facts: &[Fact]| {
        let facts: super::Facts = facts.iter().cloned().collect();
        rig.check(None, |oracle, scene| oracle.on_facts(scene, offset, facts))
    };
    let create = || Body::Action(Action::CreateAcls(vec![allow()]));
    passes(log_in(&mut rig, "admin", 0));
    fires(exchange(&mut rig, create(), 0), "is not committed");
    passes(commit(&mut rig, 1, &[Fact::Acl(allow())]));
    passes(exchange(&mut rig, create(), 0));
    fires(commit(&mut rig, 2, &[]), "was not requested");
}

#[test]
fn writes_stay_within_the_quota() {
    let default_user = vec![("user".to_owned(), None)];
    let quota = Fact::Quota(default_user, PRODUCE_RATE.to_owned(), QuotaValue(1_000.0));
    let mut rig = rig(&[Fact::Acl(allow()), quota]);
    passes(log_in(&mut rig, "alice", 0));
    (0..4).for_each(|_| passes(write(&mut rig, 0)));
    rig.at += SECOND;
    passes(write(&mut rig, 0));
    fires(write(&mut rig, 0), "6000 bytes in 1000 ms");
}

#[test]
fn invalid_acl_must_be_rejected() {
    let mut rig = rig(&[]);
    let invalid = Rule {
        pattern: Pattern::Match,
        ..allow()
    };
    let create = || Body::Action(Action::CreateAcls(vec![invalid.clone()]));
    passes(log_in(&mut rig, "admin", 0));
    passes(exchange(&mut rig, create(), INVALID_REQUEST));
    fires(exchange(&mut rig, create(), 0), "no state has this result");
}

#[test]
fn match_filter_lists_the_acls_that_cover_a_name() {
    let mut rig = rig(&[Fact::Acl(allow())]);
    let describe = || {
        Body::Action(Action::DescribeAcls(Filter {
            permission: Permission::Any,
            principal: None,
            host: None,
            operation: AclOperation::Any,
            kind: ResourceKind::Topic,
            name: Some("sab".to_owned()),
            pattern: Pattern::Match,
        }))
    };
    passes(log_in(&mut rig, "admin", 0));
    let listing = Outcome::of_parts(vec![Part::new(0, [Listed::Acl(allow())])]);
    passes(respond(&mut rig, describe(), &listing));
    fires(
        exchange(&mut rig, describe(), 0),
        "no state has this result",
    );
}
