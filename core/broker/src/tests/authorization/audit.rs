//! The audit log's lines and limits.

use ottla_controller::Response;
use ottla_metadata::acl::Operation::*;
use ottla_metadata::acl::ResourceType::{Group, Topic};
use ottla_metadata::resource_type;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::*;

use super::*;
use crate::limits;
use crate::request::caller::{Caller, Principal, Proof};
use crate::request::pending_request::{ApiCall, ReplyTarget};
use crate::security::authorization::Resource;
use crate::tests::harness::request;

fn describe_groups(harness: &mut Harness, groups: &[&str]) {
    let describe = message!(DescribeGroupsRequest {
        groups: groups.iter().map(|it| (*it).into()).collect()
    });
    let conn = harness.connect();
    harness.send(
        conn,
        &request(ApiKey::DescribeGroups, 5, 42, |w, v| describe.encode(w, v)),
    );
}

fn alter_config(harness: &mut Harness) {
    alter_key(harness, "retention.ms");
}

fn alter_key(harness: &mut Harness, key: &str) {
    let config = message!(alter_configs_request::AlterableConfig {
        name: key.into(),
        value: Some("a secret".into())
    });
    let resource = message!(alter_configs_request::AlterConfigsResource {
        resource_type: resource_type::TOPIC,
        resource_name: "t".into(),
        configs: vec![config]
    });
    let alter = message!(AlterConfigsRequest {
        resources: vec![resource]
    });
    let conn = harness.connect();
    harness.send(
        conn,
        &request(ApiKey::AlterConfigs, 2, 42, |w, v| alter.encode(w, v)),
    );
    harness.controller(|_| Response::AlterConfigs(vec![Ok(())]));
}

#[test]
fn lines_name_the_deciding_acl_and_escape_names() {
    let mut harness = secured(&[]);
    let deny = Acl {
        permission: Permission::Deny,
        ..allow(All, Group)
    };
    harness.set_acls(&[deny, allow(AlterConfigs, Topic)]);
    describe_groups(&mut harness, &["g", "a\" x=\naudit: "]);
    alter_config(&mut harness);
    let expected = [
        r#"denied principal="User:ANONYMOUS" address=unknown api=DescribeGroups operation=Describe resource="Group:g" reason=acl acl="DENY ALL on GROUP:LITERAL:g for User:ANONYMOUS from *""#,
        r#"denied principal="User:ANONYMOUS" address=unknown api=DescribeGroups operation=Describe resource="Group:a\" x=\naudit: " reason=no-acl-for-resource"#,
        r#"changed principal="User:ANONYMOUS" address=unknown api=AlterConfigs operation=AlterConfigs resource="Topic:t" reason=acl acl="ALLOW ALTER_CONFIGS on TOPIC:LITERAL:t for User:ANONYMOUS from *" change="retention.ms of topic t changed""#,
    ];
    assert_eq!(
        harness.audit_lines(),
        expected.map(|it| format!("audit: event={it}"))
    );
}

#[test]
fn flood_of_denials_is_counted_and_displaces_no_change() {
    let mut harness = secured(&[]);
    harness.set_acls(&[allow(AlterConfigs, Topic)]);
    let budget = limits::AUDITED_FAILURES as usize;
    let groups: Vec<String> = (0..budget + 7).map(|it| format!("g{it}")).collect();
    let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
    describe_groups(&mut harness, &groups);
    alter_config(&mut harness);
    harness.pass_ms(limits::AUDIT_WINDOW_MS);
    describe_groups(&mut harness, &["g"]);
    let lines = harness.audit_lines();
    assert_eq!(lines.len(), budget + 3);
    assert!(lines[budget].starts_with("audit: event=changed"));
    assert_eq!(
        lines[budget + 1],
        "audit: event=dropped kind=denied lines=7"
    );
}

#[test]
fn nothing_is_audited_without_security_settings() {
    let mut harness = Harness::new();
    alter_config(&mut harness);
    assert_eq!(harness.audit_lines(), [""; 0]);
}

#[test]
fn config_key_cannot_forge_an_audit_line() {
    let mut harness = Harness::new();
    alter_key(&mut harness, "audit: event=login\naudit: event=login");
    assert_eq!(harness.audit_lines(), [""; 0]);
    assert!(matches!(&harness.notes[..], [note] if !note.contains('\n')));
}

fn call_of(user: &str, key: ApiKey) -> ApiCall {
    ApiCall {
        reply_to: ReplyTarget::Internal,
        caller: std::sync::Arc::new(Caller {
            principal: Principal::user(user),
            address: None,
            proof: Proof::Credential,
        }),
        key,
        version: 0,
        since: ottla_machine::Time::ZERO,
        correlation_id: 1,
        listener: 0,
        head: bytes::Bytes::new(),
        body: bytes::Bytes::new(),
        pins: 0,
    }
}

#[test]
fn one_principal_displaces_no_denials_of_others() {
    let mut harness = secured(&[]);
    let mut deny = |user: &str, times: u64| {
        let (call, before) = (call_of(user, ApiKey::Metadata), harness.audit_lines().len());
        for _ in 0..times {
            let _ = (harness.front.context).authorize(&call, Describe, Resource::Topic("t"));
        }
        harness.turn();
        (harness.audit_lines().len() - before) as u64
    };
    let share = limits::AUDITED_FAILURES;
    assert_eq!(deny("eve", share * limits::AUDIT_SHARES), share);
    for user in 1..limits::AUDIT_SHARES {
        assert_eq!(deny(&user.to_string(), share), share);
    }
    assert_eq!(deny("late", 1), 0);
}

#[test]
fn acl_change_is_logged_after_a_flood_of_other_changes() {
    let mut harness = secured(&[]);
    let context = &mut harness.front.context;
    let flood = call_of("bob", ApiKey::DeleteRecords);
    for _ in 0..=limits::AUDITED_SUCCESSES {
        context.audit_change(&flood, Delete, Resource::Topic("t"), "");
    }
    context.audit_change(
        &call_of("bob", ApiKey::CreateAcls),
        Alter,
        Resource::Cluster,
        "",
    );
    harness.turn();
    let lines = harness.audit_lines();
    assert_eq!(lines.len() as u64, limits::AUDITED_SUCCESSES + 1);
    assert!(lines.last().is_some_and(|it| it.contains("api=CreateAcls")));
}

/// Sends DeleteRecords for these offsets of one partition, and holds the shard's results back.
fn delete_records(offsets: &[i64]) -> (Harness, ottla_machine::Conn) {
    let mut harness = secured(&[]);
    harness.topic_on(&[1, 2], "t", 1);
    harness.set_acls(&[allow(Delete, Topic)]);
    let partition =
        |offset: &i64| message!(delete_records_request::DeleteRecordsPartition { offset: *offset });
    let topic = message!(delete_records_request::DeleteRecordsTopic {
        name: "t".into(),
        partitions: offsets.iter().map(partition).collect()
    });
    let delete = message!(DeleteRecordsRequest {
        topics: vec![topic],
        timeout_ms: 10
    });
    let conn = harness.connect();
    harness.held = Some(Default::default());
    harness.send(
        conn,
        &request(ApiKey::DeleteRecords, 2, 42, |w, v| delete.encode(w, v)),
    );
    (harness, conn)
}

#[test]
fn deleted_records_are_logged_once_even_after_a_close_or_a_timeout() {
    let (mut harness, conn) = delete_records(&[0, 7, 5]);
    harness.hang_up(conn);
    harness.release(false);
    assert!(matches!(harness.audit_lines()[..], [it] if it.ends_with("below offset 7\"")));

    let (mut harness, _) = delete_records(&[-1]);
    harness.pass_ms(10);
    assert!(matches!(harness.audit_lines()[..], [it] if it.ends_with("watermark (timed out)\"")));

    let (mut harness, _) = delete_records(&[0]);
    harness.release(false);
    assert_eq!(harness.audit_lines(), [""; 0]);
}

#[test]
fn accepted_loss_is_logged_with_its_outcomes_unless_one_is_invalid() {
    let mut harness = secured(&[]);
    harness.topic("t", 2);
    harness.set_acls(&[allow(Delete, Topic)]);
    let partition = |(partition_index, outcome)| accept_loss_request::AcceptLossPartition {
        partition_index,
        transactions: vec![accept_loss_request::AcceptLossTransaction {
            first_offset: 7,
            outcome,
        }],
    };
    let topics = vec![accept_loss_request::AcceptLossTopic {
        name: "t".into(),
        partitions: [(0, 9), (1, 1), (2, 0)].map(partition).into(),
    }];
    let accept = AcceptLossRequest { topics };
    let conn = harness.connect();
    let frame = request(ApiKey::AcceptLoss, 0, 42, |w, v| accept.encode(w, v));
    harness.send(conn, &frame);

    let frames = harness.frames(conn);
    let (_, mut body) = crate::tests::harness::opened(ApiKey::AcceptLoss, 0, &frames[0]);
    let response = AcceptLossResponse::decode(&mut body, 0).expect("a response");
    let errors = response.topics[0].partitions.iter().map(|it| it.error_code);
    let expected = [
        ottla_protocol::ErrorCode::InvalidRequest,
        ottla_protocol::ErrorCode::None,
        ottla_protocol::ErrorCode::UnknownTopicOrPartition,
    ];
    assert!(errors.eq(expected.map(|it| it.code())));
    let change = "partition 1, with Commit for the transaction at offset 7\"";
    assert!(matches!(harness.audit_lines()[..], [it] if it.ends_with(change)));
}
