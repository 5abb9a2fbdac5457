//! A naive model of Kafka's ACL rules, and of what each request needs and changes. It shares no
//! decision with the broker.

use std::collections::BTreeSet;

use ottla_api_cases::{Need, resource_name};
use ottla_metadata::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use ottla_metadata::{Image, Resource};
use ottla_protocol::ApiKey;

use crate::history::security::{CONFIG, case};
use crate::script::accounts::{self, ADMIN, CLUSTER, NAMESPACE, RESTRICTED};
use crate::script::security::AclOperation::{self, *};
use crate::script::security::ResourceKind::{self, Cluster, Group, Topic, TransactionalId};
use crate::script::security::{Action, FetchKind, QuotaTarget, Rule};

/// A piece of metadata that only users change.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    Acl(Rule),
    Topic(String),
    /// A topic, and the id of the request that has set its config.
    Config(String, u32),
    Password(String, u8),
    Quota(QuotaTarget, u32),
}

pub type Facts = BTreeSet<Fact>;

/// The facts in the metadata.
pub fn facts(image: &Image) -> Facts {
    let mut facts: Facts = image
        .acls()
        .iter()
        .map(|(_, it)| Fact::Acl(rule(it)))
        .collect();
    for topic in image.topics().filter(|it| it.name.starts_with(NAMESPACE)) {
        let configs = image.config(&Resource::topic(&topic.name));
        let value = configs.and_then(|it| it.get(CONFIG)?.parse().ok());
        facts.extend(value.map(|it| Fact::Config(topic.name.to_string(), it)));
        facts.insert(Fact::Topic(topic.name.to_string()));
    }
    for user in RESTRICTED {
        let password = accounts::stored_password(image, user);
        facts.extend(password.map(|it| Fact::Password(user.to_owned(), it)));
    }
    for (entity, rates) in image.quotas().iter() {
        for (key, rate) in rates {
            let target = QuotaTarget {
                user: entity["user"].clone().unwrap_or_default(),
                with_client_id: entity.len() > 1,
                is_fetch: key == "consumer_byte_rate",
            };
            facts.insert(Fact::Quota(target, *rate as u32));
        }
    }
    facts
}

fn convert(operation: Operation, resource: ResourceType) -> (AclOperation, ResourceKind) {
    let kind = ResourceKind::ALL
        .into_iter()
        .find(|it| *it as i8 == resource.code());
    let kind = kind.expect("scripts know the resource type");
    let found = kind
        .operations()
        .iter()
        .find(|it| **it as i8 == operation.code());
    (*found.expect("scripts know the operation"), kind)
}

fn rule(acl: &Acl) -> Rule {
    let (operation, kind) = convert(acl.operation, acl.resource_type);
    Rule {
        allows: acl.permission == Permission::Allow,
        user: acl.principal.trim_start_matches("User:").to_owned(),
        host: acl.host.clone(),
        operation,
        kind,
        name: acl.resource_name.clone(),
        is_prefix: acl.pattern_type == PatternType::Prefixed,
    }
}

/// A user at an address, under the ACLs of one moment.
pub struct Subject<'a> {
    pub user: &'a str,
    pub host: &'a str,
    pub facts: &'a Facts,
    pub allow_everyone: bool,
}

impl Subject<'_> {
    fn has(&self, operation: AclOperation, kind: ResourceKind, name: &str) -> bool {
        let covers = |it: &Rule| match it.is_prefix {
            true => name.starts_with(&it.name),
            false => it.name == name || it.name == "*",
        };
        let rules = self.facts.iter().filter_map(|fact| match fact {
            Fact::Acl(rule) if rule.kind == kind && covers(rule) => Some(rule),
            _ => None,
        });
        let own = rules.clone().filter(|it| {
            [self.user, "*"].contains(&&*it.user) && [self.host, "*"].contains(&&*it.host)
        });
        let names = |it: &Rule| it.operation == operation || it.operation == All;
        let implies = |it: &Rule| {
            operation == Describe && [Read, Write, Delete, Alter].contains(&it.operation)
                || (operation, it.operation) == (DescribeConfigs, AlterConfigs)
        };
        let is_denied = own.clone().any(|it| !it.allows && names(it));
        let is_allowed = own
            .clone()
            .any(|it| it.allows && (names(it) || implies(it)));
        self.user == ADMIN || is_allowed && !is_denied || self.allow_everyone && rules.count() == 0
    }

    /// Whether Kafka authorizes the request.
    pub fn may(&self, action: &Action) -> bool {
        let on_cluster = |operation| self.has(operation, Cluster, CLUSTER);
        let on_either =
            |operation, topic| on_cluster(operation) || self.has(operation, Topic, topic);
        match action {
            Action::Produce(topic, _, id) => {
                self.has(Write, Topic, topic)
                    && id
                        .as_ref()
                        .is_none_or(|id| self.has(Write, TransactionalId, id))
            }
            Action::Fetch(_, FetchKind::Replica) => on_cluster(ClusterAction),
            Action::Fetch(topic, _) => self.has(Read, Topic, topic),
            Action::ListOffsets(topic) => self.has(Describe, Topic, topic),
            // A topic that may be created has a tag, so it does not exist yet.
            Action::Metadata(topic, creates) => {
                self.has(Describe, Topic, topic) && (!creates || on_either(Create, topic))
            }
            Action::FindCoordinator(kind, key) => self.has(Describe, *kind, key),
            Action::OffsetCommit(group, topic) => {
                self.has(Read, Group, group) && self.has(Read, Topic, topic)
            }
            Action::JoinGroup(group) | Action::Subscribe(group) => self.has(Read, Group, group),
            Action::InitProducerId(id) => self.has(Write, TransactionalId, id),
            Action::CreateTopic(topic) => on_either(Create, topic),
            Action::DeleteTopic(topic, _) => on_either(Delete, topic),
            Action::AlterConfig(topic) => self.has(AlterConfigs, Topic, topic),
            Action::CreateAcls(_) | Action::DeleteAcls(..) | Action::AlterUser(..) => {
                on_cluster(Alter)
            }
            Action::AlterQuota(..) => on_cluster(AlterConfigs),
            // The case allows the creation of its topic.
            Action::Call(key, _) if *key == ApiKey::Metadata.code() => self.may(&Action::Metadata(
                resource_name(ResourceType::Topic).into(),
                true,
            )),
            Action::Call(key, version) => {
                case(*key, *version).needs.iter().all(|it| self.meets(it))
            }
        }
    }

    /// Whether Kafka may respond without a denial. It checks a call's further resources only if the
    /// first one has no error, such as NOT_COORDINATOR.
    pub fn may_start(&self, action: &Action) -> bool {
        match action {
            Action::Call(key, version) => case(*key, *version)
                .needs
                .first()
                .is_none_or(|it| self.meets(it)),
            _ => self.may(action),
        }
    }

    fn meets(&self, need: &Need) -> bool {
        need.any_of.iter().any(|(operation, resource)| {
            let (operation, kind) = convert(*operation, *resource);
            self.has(operation, kind, resource_name(*resource))
        })
    }
}

/// The facts that hold once the request with this id has succeeded.
pub fn added(action: &Action, id: u32) -> Vec<Fact> {
    match action.clone() {
        Action::CreateTopic(topic) | Action::Metadata(topic, true) => vec![Fact::Topic(topic)],
        Action::AlterConfig(topic) => vec![Fact::Config(topic, id)],
        Action::CreateAcls(rules) => rules.into_iter().map(Fact::Acl).collect(),
        Action::AlterUser(user, Some(password)) => vec![Fact::Password(user, password)],
        Action::AlterQuota(target, Some(rate)) => vec![Fact::Quota(target, rate)],
        _ => Vec::new(),
    }
}

/// Whether the request removes or replaces a fact.
pub fn removes(action: &Action, fact: &Fact) -> bool {
    match (action, fact) {
        (Action::DeleteTopic(own, _), Fact::Topic(name) | Fact::Config(name, _))
        | (Action::AlterConfig(own), Fact::Config(name, _))
        | (Action::AlterUser(own, _), Fact::Password(name, _)) => own == name,
        (Action::AlterQuota(own, _), Fact::Quota(target, _)) => own == target,
        (Action::DeleteAcls(own, is_broad), Fact::Acl(rule)) => {
            own == rule || *is_broad && (own.kind, &own.user) == (rule.kind, &rule.user)
        }
        _ => false,
    }
}

/// Whether the controller may execute the request.
pub fn is_forwarded(action: &Action) -> bool {
    use Action::{AlterQuota, AlterUser, DeleteAcls, DeleteTopic};
    let may_remove = matches!(
        action,
        DeleteTopic(..) | DeleteAcls(..) | AlterUser(..) | AlterQuota(..)
    );
    may_remove || matches!(action, Action::Call(..)) || !added(action, 0).is_empty()
}

/// A user's quota, in bytes per second.
pub fn quota(facts: &Facts, user: &str, is_fetch: bool) -> Option<u32> {
    let own = facts.iter().filter_map(|fact| match fact {
        Fact::Quota(it, rate) if it.user == user && it.is_fetch == is_fetch => {
            Some((it.with_client_id, *rate))
        }
        _ => None,
    });
    own.max().map(|(_, rate)| rate)
}
