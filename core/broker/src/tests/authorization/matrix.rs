//! Sends every version of every API that either listener serves: without ACLs, and with one grant
//! at a time.

use ottla_api_cases::{Case, Grant, TOPIC_ID, case, error_codes};
use ottla_controller::Response;
use ottla_coordinator::ShareGroupResponse;
use ottla_machine::Conn;
use ottla_metadata::acl::Operation::*;
use ottla_metadata::acl::ResourceType::{Cluster, Group, Topic, TransactionalId};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_shard::{Answer, ShardReply};

use super::*;
use crate::api;
use crate::security::authorization::{Audit, Authorizer};
use crate::tests::harness::{opened, request};

#[derive(Clone, Copy, Debug)]
struct Target {
    key: ApiKey,
    version: i16,
    of_controller: bool,
}

fn targets() -> Vec<(Target, Case)> {
    let mut all = Vec::new();
    for &key in ApiKey::ALL {
        for version in ottla_protocol::versions(key) {
            let listeners = [false, true].into_iter();
            for of_controller in listeners.filter(|it| api::serves(key, version, *it)) {
                let target = Target {
                    key,
                    version,
                    of_controller,
                };
                let case = case(key, version, of_controller);
                all.push((
                    target,
                    case.unwrap_or_else(|| panic!("add a case for {key} to tests/api-cases")),
                ));
            }
        }
    }
    all
}

fn populated(settings: &[(&str, &str)]) -> Harness {
    let mut harness = secured(settings);
    assert_eq!(harness.topic("t", 1), TOPIC_ID);
    harness.topic("__consumer_offsets", 1);
    harness.topic("__transaction_state", 1);
    harness
}

struct Outcome {
    /// The response in its `Debug` form. Empty if the request still waits.
    response: String,
    /// Whether anything reached the shard, the controller, the quorum or the failure detector.
    had_effect: bool,
}

impl Outcome {
    /// The first authorization error in the response.
    fn denial(&self) -> Option<i16> {
        let denials = [
            TOPIC_DENIED,
            GROUP_DENIED,
            CLUSTER_DENIED,
            TRANSACTION_DENIED,
        ];
        error_codes(&self.response).find(|it| denials.contains(it))
    }

    fn check(&self, target: Target, expected: Option<i16>, acls: &[Grant]) {
        let context = format!("{target:?} with {acls:?}: {}", self.response);
        if target.key == ApiKey::DescribeLogDirs && target.version < 3 {
            // These versions have no error code.
            return assert_eq!(
                self.response.contains("results: []"),
                expected.is_some(),
                "{context}"
            );
        }
        assert_eq!(self.denial(), expected, "{context}");
        assert!(self.had_effect || !self.response.is_empty(), "{context}");
    }
}

fn frame(target: Target, case: &Case) -> Vec<u8> {
    request(target.key, target.version, 42, |w, _| {
        w.raw(&case.body);
        Ok(())
    })
}

/// Sends a request on a new connection, and holds the shard's results back.
fn send(harness: &mut Harness, target: Target, case: &Case) -> Conn {
    let conn = harness.connect_to(if target.of_controller { CONTROLLER } else { 0 });
    (harness.commands, harness.held) = (0, Some(Default::default()));
    harness.send(conn, &frame(target, case));
    conn
}

fn response(harness: &mut Harness, conn: Conn, target: Target, case: &Case) -> String {
    let Target { key, version, .. } = target;
    let frames = harness.frames(conn);
    let show = |frame| (case.show)(opened(key, version, frame).1.rest(), version);
    frames.first().map(show).unwrap_or_default()
}

fn run(harness: &mut Harness, target: Target, case: &Case) -> Outcome {
    let conn = send(harness, target, case);
    let context = &mut harness.front.context;
    let mut had_effect = context.raft.drain(..).count() + context.heartbeats.drain(..).count() > 0;
    had_effect |= harness.commands > 0 || !harness.requests.is_empty();
    for reply in harness.held.iter_mut().flatten() {
        use ottla_coordinator::Response::{Offsets, OffsetsDeleted};
        let share = |it| Answer::Group(ottla_coordinator::Response::Share(it));
        // These APIs report denied topics only if the group has no error.
        match (reply, target.key) {
            (ShardReply::Answer(_, it), ApiKey::OffsetFetch) => {
                *it = Answer::Group(Offsets(Vec::new()))
            }
            (ShardReply::Answer(_, it), ApiKey::OffsetDelete) => {
                *it = Answer::Group(OffsetsDeleted(Ok(Vec::new())))
            }
            (ShardReply::Answer(_, it), ApiKey::AlterShareGroupOffsets) => {
                *it = share(ShareGroupResponse::OffsetsAltered(Default::default()))
            }
            (ShardReply::Answer(_, it), ApiKey::DeleteShareGroupOffsets) => {
                *it = share(ShareGroupResponse::OffsetsDeleted(Default::default()))
            }
            _ => {}
        }
    }
    harness.release(false);
    while !harness.requests.is_empty() {
        harness.controller(|_| Response::Refused((ErrorCode::PolicyViolation, String::new())));
    }
    let response = response(harness, conn, target, case);
    harness.hang_up(conn);
    Outcome {
        response,
        had_effect,
    }
}

#[test]
fn user_without_acls_changes_nothing_and_learns_nothing() {
    let (mut full, mut empty) = (populated(&[]), secured(&[]));
    for (target, case) in targets() {
        let [with, without] = [&mut full, &mut empty].map(|it| run(it, target, &case));
        with.check(target, case.needs.first().map(|it| it.error), &[]);
        assert!(case.is_listing || !with.had_effect, "{target:?}");
        assert!(!without.had_effect, "{target:?}");
        // Clients match the results to their requests by name.
        let is_unnamed = with.denial().is_some()
            && [" name: \"\"", "topic_name: \"\""]
                .iter()
                .any(|it| with.response.contains(it));
        let has_id = case.by_id || with.response.contains(&TOPIC_ID.to_string());
        assert!(has_id || !is_unnamed, "{target:?}: {}", with.response);
        // ApiVersions reports the metadata offset.
        if !case.by_id && target.key != ApiKey::ApiVersions {
            assert_eq!(with.response, without.response, "{target:?}");
        }
    }
}

#[test]
fn only_super_users_pass_until_the_metadata_has_caught_up() {
    let everyone = ("allow.everyone.if.no.acl.found", "true");
    for (super_users, passes) in [("User:admin", false), ("User:admin; User:ANONYMOUS", true)] {
        let mut harness = populated(&[everyone, ("super.users", super_users)]);
        let context = &mut harness.front.context;
        context.authorizer = Authorizer::new(&context.config.statics, context.switch);
        for (target, case) in targets() {
            let expected = case.needs.first().map(|it| it.error).filter(|_| !passes);
            run(&mut harness, target, &case).check(target, expected, &[]);
        }
    }
}

#[test]
fn audited_request_outlives_its_connection() {
    use ApiKey::*;
    let keys = [
        CreateTopics,
        DeleteTopics,
        CreatePartitions,
        AlterConfigs,
        IncrementalAlterConfigs,
        ElectLeaders,
        AlterPartitionReassignments,
        UnregisterBroker,
        CreateAcls,
        DeleteRecords,
        AcceptLoss,
        DeleteGroups,
        OffsetDelete,
        AlterShareGroupOffsets,
        DeleteShareGroupOffsets,
        AlterReplicaLogDirs,
    ];
    for (target, case) in targets().into_iter().filter(|it| keys.contains(&it.0.key)) {
        for is_audited in [false, true] {
            let mut harness = populated(&[("super.users", CLIENT)]);
            harness.front.context.audit = Audit::new(is_audited);
            let conn = send(&mut harness, target, &case);
            harness.hang_up(conn);
            let waiting = harness.front.context.pending.len();
            assert_eq!(waiting, usize::from(is_audited), "{target:?}");
        }
    }
}

#[test]
fn forwarding_broker_denies_what_the_controller_would() {
    let is_forwarded =
        |it: &Target| !it.of_controller && api::admin::forwarded::is_controller_api(it.key);
    for (target, case) in targets().into_iter().filter(|it| is_forwarded(&it.0)) {
        let mut harness = populated(&[]);
        let conn = harness.connect();
        harness.client(conn).want = None;
        let (now, front) = (harness.now, &mut harness.front);
        front.context.controller_is_elsewhere = true;
        front.on_received(now, conn, frame(target, &case).into());
        front.work(now, &mut harness.fx);
        // The gate rejects the token APIs for an anonymous caller.
        let Some(call) = front.context.forwarded.next(now) else {
            assert!(case.needs.is_empty(), "{target:?}");
            continue;
        };
        for grant in &case.needs[0].any_of {
            let others = case.needs[1..].iter().map(|it| &it.any_of[0]);
            let acls: Vec<Acl> = others.chain([grant]).map(|it| allow(it.0, it.1)).collect();
            harness.set_acls(&acls);
            let context = &mut harness.front.context;
            assert!(
                api::admin::forwarded::is_allowed_here(context, &call),
                "{target:?}"
            );
            assert!(api::admin::forwarded::deny(context, now, call.clone()).is_some());
        }
        harness.set_acls(&[]);
        let context = &mut harness.front.context;
        assert!(
            !api::admin::forwarded::is_allowed_here(context, &call),
            "{target:?}"
        );
        assert!(api::admin::forwarded::deny(context, now, call).is_none());
        harness.turn();
        let outcome = Outcome {
            response: response(&mut harness, conn, target, &case),
            had_effect: false,
        };
        outcome.check(target, Some(case.needs[0].error), &[]);
        assert_eq!(harness.audit_lines().len(), 1, "{target:?}");
    }
}

fn satisfies((operation, resource): Grant, needed: Grant) -> bool {
    let implies = matches!(
        (operation, needed.0),
        (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
    );
    resource == needed.1 && (operation == needed.0 || implies)
}

#[test]
fn each_api_needs_exactly_kafkas_grants() {
    let operations = [
        Read,
        Write,
        Create,
        Delete,
        Alter,
        Describe,
        ClusterAction,
        DescribeConfigs,
        AlterConfigs,
        IdempotentWrite,
    ];
    let kinds = [Topic, Group, TransactionalId, Cluster];
    let all: Vec<Grant> = kinds
        .iter()
        .flat_map(|kind| operations.map(|it| (it, *kind)))
        .collect();
    let mut harness = populated(&[]);
    for (target, case) in targets() {
        let mut try_with = |grants: Vec<Grant>| {
            let acls: Vec<Acl> = grants.iter().map(|it| allow(it.0, it.1)).collect();
            harness.set_acls(&acls);
            let is_met = |needed: &Grant| grants.iter().any(|it| satisfies(*it, *needed));
            let unmet = case.needs.iter().find(|it| !it.any_of.iter().any(is_met));
            run(&mut harness, target, &case).check(target, unmet.map(|it| it.error), &grants);
        };
        for (at, need) in case.needs.iter().enumerate() {
            let suffices = |grant: &Grant| need.any_of.iter().any(|it| satisfies(*grant, *it));
            let (sufficient, useless): (Vec<Grant>, _) = all.iter().copied().partition(suffices);
            try_with(useless);
            for grant in sufficient {
                let mut grants: Vec<Grant> = case.needs.iter().map(|it| it.any_of[0]).collect();
                grants[at] = grant;
                try_with(grants);
            }
        }
    }
}
