//! The audit log's lines and limits.

use ottla_controller::Response;
use ottla_metadata::acl::Operation::*;
use ottla_metadata::acl::ResourceType::{Group, Topic};
use ottla_metadata::resource_type;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::*;

use super::*;
use crate::limits;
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
    let config = message!(alter_configs_request::AlterableConfig {
        name: "retention.ms".into(),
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
    describe_groups(&mut harness, &vec!["g"; budget + 7]);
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
