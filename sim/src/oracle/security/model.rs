//! A naive model of Kafka's rules for ACLs and quotas, and of the permissions that each request
//! needs. It shares no decision with the broker.

use std::net::IpAddr;

use ottla_api_cases::{Need, resource_name};
use ottla_metadata::acl::ResourceType;
use ottla_metadata::config::dead_letters;
use ottla_protocol::ApiKey;

use super::facts::{Fact, Facts, rules};
use crate::history::security::case;
use crate::script::accounts::{ADMIN, CLUSTER};
use crate::script::acls::AclOperation::{self, *};
use crate::script::acls::ResourceKind::{self, Cluster, Group, Topic, TransactionalId, User};
use crate::script::acls::{Pattern, Permission, Rule};
use crate::script::security::{Action, Entity, FetchKind};

/// A user at an address, under the ACLs of one moment.
#[derive(Clone, Copy)]
pub struct Subject<'a> {
    pub user: &'a str,
    pub address: Option<IpAddr>,
    /// Whether the user has logged in with a delegation token.
    pub has_token: bool,
    pub facts: &'a Facts,
    pub allow_everyone: bool,
}

/// The network and the prefix length of a host that is a valid CIDR range.
pub fn range(host: &str) -> Option<(IpAddr, u32)> {
    let (network, length) = host.split_once('/')?;
    let network: IpAddr = network.parse().ok()?;
    let bits: u32 = length.parse().ok()?;
    let longest = match network {
        IpAddr::V4(_) => 32,
        // A longer prefix would be an IPv4 range in IPv6 notation.
        IpAddr::V6(it) if it.to_ipv4_mapped().is_some() => 95,
        IpAddr::V6(_) => 128,
    };
    (bits <= longest && !length.starts_with('+')).then_some((network, bits))
}

/// Whether an ACL's host includes an address. `None` if that depends on an unknown address.
fn includes(host: &str, address: Option<IpAddr>) -> Option<bool> {
    let digits = |address: IpAddr| match address {
        IpAddr::V4(it) => u128::from(it.to_bits()) << 96,
        IpAddr::V6(it) => it.to_bits(),
    };
    if host == "*" {
        return Some(true);
    }
    if let Some((network, bits)) = range(host) {
        let prefix = |it| digits(it).checked_shr(128 - bits);
        return address
            .map(|it| it.is_ipv4() == network.is_ipv4() && prefix(it) == prefix(network));
    }
    match host.parse::<IpAddr>() {
        Ok(own) => address.map(|it| it == own.to_canonical()),
        Err(_) => Some(false),
    }
}

impl Subject<'_> {
    /// Whether this is the user's principal.
    pub fn is(&self, principal: &str) -> bool {
        principal.strip_prefix("User:") == Some(self.user)
    }

    /// Whether an ACL names this user, its address and the operation, whatever its resource is.
    fn is_named(&self, rule: &Rule, operation: AclOperation) -> bool {
        (self.is(&rule.principal) || rule.principal == "User:*")
            && [operation, All].contains(&rule.operation)
            && includes(&rule.host, self.address).unwrap_or(rule.permission == Permission::Deny)
    }

    /// Whether an operation on a resource is allowed.
    pub fn has(&self, operation: AclOperation, kind: ResourceKind, name: &str) -> bool {
        let source = dead_letters::source_topic(name).filter(|_| kind == Topic);
        let Some(source) = source.filter(|_| self.user != ADMIN) else {
            return self.has_by_name(operation, kind, name);
        };
        let is_denied = rules(self.facts).any(|it| {
            it.kind == Topic
                && it.permission == Permission::Deny
                && it.covers(name)
                && self.is_named(it, operation)
        });
        let needed = if operation == Create {
            AlterConfigs
        } else {
            operation
        };
        !is_denied && self.has_by_name(needed, Topic, source)
    }

    fn has_by_name(&self, operation: AclOperation, kind: ResourceKind, name: &str) -> bool {
        let implying: &[AclOperation] = match operation {
            Describe => &[Read, Write, Delete, Alter],
            DescribeConfigs => &[AlterConfigs],
            _ => &[],
        };
        if self.user == ADMIN {
            return true;
        }
        let mut has_rules = false;
        let mut is_allowed = false;
        for rule in rules(self.facts).filter(|it| it.kind == kind && it.covers(name)) {
            has_rules = true;
            let is_named = self.is_named(rule, operation);
            if rule.permission == Permission::Allow {
                is_allowed |= is_named || implying.iter().any(|it| self.is_named(rule, *it));
            } else if is_named {
                return false;
            }
        }
        is_allowed || self.allow_everyone && !has_rules
    }

    /// Kafka's `authorizeByResourceType`: some allow is not covered completely by a deny.
    pub fn has_on_some_topic(&self, operation: AclOperation) -> bool {
        let own = rules(self.facts).filter(|it| it.kind == Topic && self.is_named(it, operation));
        let (allows, denies): (Vec<&Rule>, Vec<&Rule>) =
            own.partition(|it| it.permission == Permission::Allow);
        let overrules = |deny: &Rule, allow: &Rule| match deny.pattern {
            _ if deny.is_wildcard() => true,
            _ if allow.is_wildcard() => false,
            Pattern::Prefixed => deny.covers(&allow.name),
            _ => allow.pattern == Pattern::Literal && allow.name == deny.name,
        };
        let is_effective = |allow: &&Rule| !denies.iter().any(|deny| overrules(deny, allow));
        self.has(operation, Topic, "hardcode") || allows.iter().any(is_effective)
    }

    /// Whether an operation is allowed on a topic or on the cluster.
    pub fn has_on_either(&self, operation: AclOperation, topic: &str) -> bool {
        self.has(operation, Cluster, CLUSTER) || self.has(operation, Topic, topic)
    }

    /// The value of a resource's authorized-operations field.
    pub fn operations(&self, kind: ResourceKind, name: &str) -> i32 {
        if kind == Cluster && !self.has(Describe, kind, name) {
            return 0;
        }
        let allowed = kind
            .operations()
            .iter()
            .filter(|it| self.has(**it, kind, name));
        allowed.map(|it| 1 << *it as i32).sum()
    }

    /// Whether Kafka authorizes the request.
    pub fn may(&self, action: &Action) -> bool {
        let on_cluster = |operation| self.has(operation, Cluster, CLUSTER);
        let on_either = |operation, topic| self.has_on_either(operation, topic);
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
            Action::InitIdempotence => on_cluster(IdempotentWrite) || self.has_on_some_topic(Write),
            Action::CreateAcls(_)
            | Action::DeleteAcls(_)
            | Action::AlterUsers(_)
            | Action::Upgrade(_) => on_cluster(Alter),
            Action::DescribeAcls(_) | Action::DescribeUsers(_) => on_cluster(Describe),
            Action::AlterQuotas(..) => on_cluster(AlterConfigs),
            Action::DescribeQuotas(..) => on_cluster(DescribeConfigs),
            Action::CreateToken(new) => {
                let mut other = new.owner.iter().filter(|it| !self.is(it));
                // Kafka reports these errors instead of a denial.
                self.has_token
                    || !new.has_only_users()
                    || other.all(|it| self.has(CreateTokens, User, it))
            }
            Action::ChangeToken(_) | Action::DescribeTokens(_) => true,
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
            let operation = AclOperation::of(operation.code());
            let kind = ResourceKind::of(resource.code());
            self.has(operation, kind, resource_name(*resource))
        })
    }
}

/// The entity whose quota applies to a client, and that quota.
pub fn quota<'a>(
    facts: &'a Facts,
    user: &str,
    client_id: &str,
    key: &str,
) -> Option<(&'a Entity, f64)> {
    // A name precedes the default, which precedes an entity without the type.
    let rank = |entity: &Entity, kind: &str, own: &str| match entity.iter().find(|it| it.0 == kind)
    {
        Some((_, Some(name))) => (name == own).then_some(0),
        Some((_, None)) => Some(1),
        None => Some(2),
    };
    let applicable = facts.iter().filter_map(|fact| match fact {
        Fact::Quota(entity, name, value) if name == key => {
            let ranks = (
                rank(entity, "user", user)?,
                rank(entity, "client-id", client_id)?,
            );
            Some((ranks, (entity, value.0)))
        }
        _ => None,
    });
    applicable.min_by_key(|(ranks, _)| *ranks).map(|(_, it)| it)
}

/// The connection rate of an address: the lowest among its spellings, or else the default.
pub fn connection_quota(facts: &Facts, address: IpAddr) -> Option<f64> {
    let applicable = facts.iter().filter_map(|fact| match fact {
        Fact::Quota(entity, _, value) if entity[0].0 == "ip" => match &entity[0].1 {
            Some(host) => includes(host, Some(address))?.then_some((0, *value)),
            None => Some((1, *value)),
        },
        _ => None,
    });
    applicable.min().map(|(_, value)| value.0)
}
