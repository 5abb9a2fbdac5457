//! Tests ACL decisions and filters, and compares the index with a scan of all ACLs.

use std::collections::BTreeMap;

use ottla_machine::{LeaderEpoch, Rng, Switch};
use ottla_metadata::ImageBuilder;
use ottla_metadata::acl::Operation::{All, AlterConfigs, Describe, DescribeConfigs, Read, Write};
use ottla_metadata::acl::PatternType::{Literal, Prefixed};
use ottla_metadata::acl::Permission::{Allow, Deny};
use ottla_metadata::acl::{
    Access, Acl, AclDecision, AclFilter, Acls, Host, Operation, PatternType, Permission,
    ResourceType,
};
use ottla_protocol::Uuid;
use ottla_protocol::messages::{MetadataRecord, RemoveAccessControlEntryRecord};

pub fn apply(builder: &mut ImageBuilder, record: MetadataRecord<'_>) {
    let value = record.encode(record.write_version()).unwrap();
    let offset = builder.image().offset.plus(1);
    builder.apply(offset, LeaderEpoch(1), &value).unwrap();
}

fn id(number: usize) -> Uuid {
    Uuid((number as u128).to_be_bytes())
}

fn acl(permission: Permission, operation: Operation, pattern: PatternType, name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        resource_name: name.to_owned(),
        pattern_type: pattern,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation,
        permission,
    }
}

fn index(acls: &[Acl]) -> Acls {
    let mut builder = ImageBuilder::new();
    for (number, acl) in acls.iter().enumerate() {
        apply(
            &mut builder,
            MetadataRecord::AccessControlEntry(acl.record(id(number))),
        );
    }
    builder.image().acls().clone()
}

fn access(operation: Operation) -> Access<'static> {
    Access {
        principal: "User:a",
        address: Some([10, 1, 2, 3].into()),
        operation,
        resource_type: ResourceType::Topic,
    }
}

fn kind(decision: AclDecision<'_>) -> &'static str {
    match decision {
        AclDecision::Allow(_) => "allow",
        AclDecision::Deny(_) => "deny",
        AclDecision::NoAclForCaller => "not for caller",
        AclDecision::NoAclForResource => "no acl",
    }
}

fn decide(acls: &[Acl], access: Access<'_>, name: &str) -> &'static str {
    kind(index(acls).decide(&access, name, Switch::default()))
}

#[test]
fn automatic_dead_letter_topic_allows_only_what_its_source_allows() {
    let name = "ottla-dlq.jobs.workers";
    let everything = acl(Allow, All, Literal, "*");
    for (acls, expected) in [
        (vec![acl(Allow, Read, Literal, "jobs")], "allow"),
        (vec![acl(Allow, Read, Literal, "other")], "no acl"),
        (
            vec![
                acl(Allow, Write, Literal, "jobs"),
                acl(Allow, All, Literal, name),
            ],
            "not for caller",
        ),
        (
            vec![
                acl(Allow, Write, Literal, "jobs"),
                acl(Allow, All, Prefixed, "o"),
            ],
            "not for caller",
        ),
        (
            vec![everything.clone(), acl(Deny, Read, Literal, "jobs")],
            "deny",
        ),
        (
            vec![everything.clone(), acl(Deny, Read, Literal, name)],
            "deny",
        ),
    ] {
        assert_eq!(decide(&acls, access(Read), name), expected, "{acls:?}");
    }
    let without_source = "ottla-dlq.jobs-0badc0de";
    assert_eq!(
        decide(&[everything], access(Read), without_source),
        "not for caller"
    );
    for (granted, expected) in [
        (Operation::Create, "not for caller"),
        (AlterConfigs, "allow"),
    ] {
        let acls = [acl(Allow, granted, Literal, "jobs")];
        assert_eq!(decide(&acls, access(Operation::Create), name), expected);
    }
}

#[test]
fn prefix_is_found_behind_unrelated_prefixes() {
    let acls = [
        acl(Deny, Read, Prefixed, "f"),
        acl(Allow, Read, Prefixed, "fa"),
        acl(Allow, Read, Literal, "foo"),
        acl(Allow, Read, Prefixed, "foobar"),
    ];
    let index = index(&acls);
    let decision = index.decide(&access(Read), "foobar", Switch::default());
    assert_eq!(decision, AclDecision::Deny(&acls[0]));
    assert_eq!(decide(&acls[1..], access(Read), "foob"), "no acl");
}

#[test]
fn only_allows_imply_other_operations() {
    let allow = [
        acl(Allow, Write, Literal, "t"),
        acl(Deny, Read, Literal, "t"),
    ];
    assert_eq!(decide(&allow, access(Describe), "t"), "allow");
    assert_eq!(decide(&allow[1..], access(Describe), "t"), "not for caller");
    assert_eq!(
        decide(&allow, access(DescribeConfigs), "t"),
        "not for caller"
    );
    let configs = [acl(Allow, AlterConfigs, Literal, "*")];
    assert_eq!(decide(&configs, access(DescribeConfigs), "t"), "allow");
}

#[test]
fn hosts_are_compared_as_addresses() {
    for (host, client, matches) in [
        ("0:0:0:0:0:0:0:1", "::1", true),
        ("fe80:0:0:0:0:0:0:1%eth0", "fe80::1", true),
        ("10.1.2.3", "::ffff:10.1.2.3", true),
        ("10.1.2.3", "10.1.2.30", false),
        ("10.1.2.128/25", "10.1.2.255", true),
        ("10.1.2.128/25", "10.1.2.127", false),
        ("10.1.2.3/32", "10.1.2.3", true),
        ("0.0.0.0/0", "1.2.3.4", true),
        ("0.0.0.0/0", "::1", false),
        ("::/0", "1.2.3.4", false),
        ("2001:db8::/32", "2001:db8:ffff::1", true),
        ("2001:db8::/32", "2001:db9::1", false),
        ("localhost", "127.0.0.1", false),
    ] {
        let host = host.to_owned();
        let acls = [Acl {
            host,
            ..acl(Allow, Read, Literal, "t")
        }];
        let address = client.parse().ok();
        let decision = decide(
            &acls,
            Access {
                address,
                ..access(Read)
            },
            "t",
        );
        assert_eq!(decision == "allow", matches, "{} {client}", acls[0]);
    }
    for host in [
        "",
        "/",
        "1.2.3.4/",
        "1.2.3.4/33",
        "1.2.3.4/+8",
        "::/129",
        "*/0",
        "1.2.3.4%x",
    ] {
        assert_eq!(Host::parse(host), Host::Other, "{host}");
    }
}

#[test]
fn acl_that_cannot_be_evaluated_never_allows() {
    let anywhere = Access {
        address: None,
        ..access(Read)
    };
    let from = |permission| Acl {
        host: "10.0.0.0/8".to_owned(),
        ..acl(permission, Read, Literal, "t")
    };
    let allow = acl(Allow, Read, Literal, "t");
    assert_eq!(decide(&[from(Allow)], anywhere, "t"), "not for caller");
    assert_eq!(decide(&[from(Deny), allow.clone()], anywhere, "t"), "deny");
    let unknown = acl(Permission::Unknown, Read, Literal, "t");
    assert_eq!(decide(&[unknown, allow], access(Read), "t"), "deny");
    let unknown = acl(Allow, Read, PatternType::Unknown, "t");
    assert_eq!(decide(&[unknown], access(Read), "t"), "not for caller");
}

#[test]
fn any_resource_needs_an_allow_that_no_deny_covers() {
    let (allow, deny) = (|p, n| acl(Allow, Write, p, n), |p, n| acl(Deny, All, p, n));
    for (acls, expected) in [
        (vec![], "no acl"),
        (vec![allow(Literal, "t")], "allow"),
        (vec![allow(Literal, "t"), deny(Literal, "t")], "no acl"),
        (vec![allow(Prefixed, "t"), deny(Literal, "t")], "allow"),
        (vec![allow(Prefixed, "top"), deny(Prefixed, "to")], "no acl"),
        (vec![allow(Prefixed, "to"), deny(Prefixed, "top")], "allow"),
        (vec![allow(Literal, "*"), deny(Prefixed, "h")], "allow"),
        (vec![allow(Literal, "t"), deny(Literal, "*")], "deny"),
        (vec![acl(Allow, Read, Literal, "*")], "not for caller"),
    ] {
        let decision = kind(index(&acls).decide_any(&access(Write), Switch::default()));
        assert_eq!(decision, expected, "{acls:?}");
    }
}

#[test]
fn filter_selects_by_pattern_type() {
    let acls = index(&[
        acl(Allow, Read, Literal, "top"),
        acl(Allow, Read, Literal, "*"),
        acl(Allow, Read, Prefixed, "to"),
        acl(Allow, Read, Prefixed, "top"),
        acl(Allow, Read, Literal, "to"),
        acl(Allow, All, Literal, "top"),
    ]);
    for (pattern_type, name, expected) in [
        (Literal, Some("top"), &[0][..]),
        (Prefixed, None, &[2, 3]),
        (PatternType::Any, Some("top"), &[0, 3]),
        (PatternType::Match, Some("top"), &[0, 1, 2, 3]),
        (PatternType::Match, None, &[0, 1, 2, 3, 4]),
    ] {
        let filter = AclFilter {
            resource_type: ResourceType::Any,
            resource_name: name.map(str::to_owned),
            pattern_type,
            principal: Some("User:a".to_owned()),
            host: None,
            operation: Read,
            permission: Permission::Any,
        };
        let found: Vec<u8> = acls.matching(&filter).map(|(id, _)| id.0[15]).collect();
        assert_eq!(found, expected, "{filter:?}");
    }
}

const PRINCIPALS: [&str; 3] = ["User:a", "User:b", "User:*"];
const OPERATIONS: [Operation; 6] = [Read, Write, Describe, DescribeConfigs, AlterConfigs, All];
const TYPES: [ResourceType; 2] = [ResourceType::Topic, ResourceType::Group];

fn pick<T: Copy>(rng: &mut Rng, from: &[T]) -> T {
    from[rng.below(from.len() as u64) as usize]
}

/// `é` and `è` share their first byte.
fn random_name(rng: &mut Rng) -> String {
    let letters = 0..rng.below(4) + u64::from(rng.below(20) > 0);
    letters
        .map(|_| pick(rng, &['a', 'a', 'a', 'é', 'è', '*']))
        .collect()
}

fn random_acl(rng: &mut Rng) -> Acl {
    Acl {
        resource_type: pick(rng, &TYPES),
        resource_name: random_name(rng),
        pattern_type: pick(rng, &[Literal, Prefixed]),
        principal: pick(rng, &PRINCIPALS).to_owned(),
        host: pick(rng, &["*", "*", "10.1.2.3", "10.0.0.0/8", "11.0.0.0/8"]).to_owned(),
        operation: pick(rng, &OPERATIONS),
        permission: pick(rng, &[Allow, Allow, Deny]),
    }
}

fn assert_matches_scan(acls: &Acls, all: &BTreeMap<Uuid, Acl>, rng: &mut Rng) -> &'static str {
    let name = random_name(rng);
    let access = Access {
        principal: pick(rng, &PRINCIPALS[..2]),
        resource_type: pick(rng, &TYPES),
        ..access(pick(rng, &OPERATIONS[..5]))
    };
    let on_resource = all.values().filter(|acl| {
        acl.resource_type == access.resource_type
            && match acl.pattern_type {
                Literal => acl.resource_name == name || acl.resource_name == "*",
                _ => name.starts_with(&acl.resource_name),
            }
    });
    let applying = on_resource.clone().filter(|acl| {
        let implied = [
            (Read, Describe),
            (Write, Describe),
            (AlterConfigs, DescribeConfigs),
        ];
        [access.principal, "User:*"].contains(&acl.principal.as_str())
            && !acl.host.starts_with("11.")
            && ([access.operation, All].contains(&acl.operation)
                || acl.permission == Allow && implied.contains(&(acl.operation, access.operation)))
    });
    let (denies, allows): (Vec<&Acl>, Vec<&Acl>) = applying.partition(|it| it.permission == Deny);
    let decision = acls.decide(&access, &name, Switch::default());
    let is_right = match decision {
        AclDecision::Deny(acl) => denies.contains(&acl),
        AclDecision::Allow(acl) => denies.is_empty() && allows.contains(&acl),
        AclDecision::NoAclForCaller => denies.len() + allows.len() == 0 && on_resource.count() > 0,
        AclDecision::NoAclForResource => on_resource.count() == 0,
    };
    assert!(
        is_right,
        "{decision:?} for {access:?} on {name:?} with {all:?}"
    );
    if kind(decision) == "allow" && access.operation == Write {
        assert_eq!(kind(acls.decide_any(&access, Switch::default())), "allow");
    }
    kind(decision)
}

#[test]
fn index_agrees_with_a_scan_and_old_images_do_not_change() {
    let mut seen = BTreeMap::<&str, usize>::new();
    for seed in 0..40 {
        let rng = &mut Rng::new([seed; 32]);
        let (mut builder, mut all) = (ImageBuilder::new(), BTreeMap::new());
        for _ in 0..150 {
            let (old, old_all) = (builder.image().acls().clone(), all.clone());
            assert!(!builder.image().acls().changed_since(&old));
            let id = id(rng.below(2 + u64::from(seed)) as usize);
            if rng.below(2) == 0 && all.remove(&id).is_some() {
                let record = RemoveAccessControlEntryRecord { id };
                apply(
                    &mut builder,
                    MetadataRecord::RemoveAccessControlEntry(record),
                );
            } else {
                let duplicate = all.values().next().filter(|_| rng.below(8) == 0).cloned();
                let acl = duplicate.unwrap_or_else(|| random_acl(rng));
                apply(
                    &mut builder,
                    MetadataRecord::AccessControlEntry(acl.record(id)),
                );
                all.insert(id, acl);
            }
            let acls = builder.image().acls();
            assert!(acls.changed_since(&old) && acls.len() == all.len());
            for acl in old_all.values() {
                assert_eq!(acls.contains(acl), all.values().any(|it| it == acl));
            }
            assert_matches_scan(&old, &old_all, rng);
            for _ in 0..4 {
                *seen
                    .entry(assert_matches_scan(acls, &all, rng))
                    .or_default() += 1;
            }
        }
    }
    assert!(
        seen.len() == 4 && seen.values().all(|count| *count > 300),
        "{seen:?}"
    );
}
