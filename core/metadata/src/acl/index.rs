//! The ACLs of an image, indexed by resource type, resource name and principal. A decision visits
//! only the ACLs that match all three, and does not allocate.
//!
//! - A matching deny wins over every allow.
//! - Only an allow implies other operations.
//! - An ACL with unknown codes, or a host restriction that cannot be checked, may deny but never
//!   allows.
//! - An automatic dead-letter topic allows nothing that its source topic does not allow.

use core::net::IpAddr;
use std::sync::Arc;

use ottla_formats::dead_letters;
use ottla_machine::{Switch, plant};
use ottla_protocol::Uuid;

use super::trie::Trie;
use super::{
    Acl, AclFilter, Host, Operation, PatternType, Permission, ResourceType, WILDCARD,
    WILDCARD_PRINCIPAL,
};
use crate::map::Map;

/// The name that Kafka's `authorizeByResourceType` tries first.
const PROBE_NAME: &str = "hardcode";

/// An operation that a caller attempts on resources of one type.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The caller, as `TYPE:NAME`.
    pub principal: &'a str,
    /// The caller's address. If it is unknown, ACLs for specific addresses deny but do not allow.
    pub address: Option<IpAddr>,
    /// The operation.
    pub operation: Operation,
    /// The type of the resource.
    pub resource_type: ResourceType,
}

/// The result of checking an access against the ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclDecision<'a> {
    /// This ACL allows the access, and none denies it.
    Allow(&'a Acl),
    /// This ACL denies the access.
    Deny(&'a Acl),
    /// The resource has ACLs, but none for this caller and operation. The access is denied.
    NoAclForCaller,
    /// No ACL matches the resource, so `allow.everyone.if.no.acl.found` decides.
    NoAclForResource,
}

#[derive(Clone)]
struct Rule {
    acl: Arc<Acl>,
    host: Host,
}

impl Rule {
    fn denies(&self, access: &Access<'_>) -> bool {
        self.acl.permission != Permission::Allow
            && self.acl.operation.covers(access.operation)
            && self.host.contains(access.address) != Some(false)
    }

    fn allows(&self, access: &Access<'_>) -> bool {
        let (acl, requested) = (&self.acl, access.operation);
        acl.permission == Permission::Allow
            && (acl.operation.covers(requested) || acl.operation.implies(requested))
            && matches!(
                acl.pattern_type,
                PatternType::Literal | PatternType::Prefixed
            )
            && self.host.contains(access.address) == Some(true)
    }
}

/// The rules of one resource pattern by principal. Each list is sorted, so that the deciding ACL
/// does not depend on the order of replay.
type Rules = Trie<Vec<Rule>>;

fn rules_for<'a>(rules: &'a Rules, principal: &str) -> impl Iterator<Item = &'a Rule> {
    let lists = [rules.get(principal), rules.get(WILDCARD_PRINCIPAL)];
    lists.into_iter().flatten().flatten()
}

/// The two patterns that have the same resource type and name.
#[derive(Clone, Default)]
struct Patterns {
    literal: Rules,
    prefixed: Rules,
}

impl Patterns {
    fn rules_mut(&mut self, pattern_type: PatternType) -> &mut Rules {
        match pattern_type {
            PatternType::Literal => &mut self.literal,
            _ => &mut self.prefixed,
        }
    }
}

/// The ACLs of a cluster. Clones share all data.
#[derive(Clone, Default)]
pub struct Acls {
    by_id: Map<Uuid, Rule>,
    by_resource: Map<ResourceType, Trie<Patterns>>,
}

impl std::fmt::Debug for Acls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ACLs", self.len())
    }
}

impl Acls {
    /// The number of ACLs.
    pub fn len(&self) -> usize {
        self.by_id.size()
    }

    /// Whether there are no ACLs.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether the ACLs may differ from `earlier`, in constant time. It never misses a change.
    pub fn changed_since(&self, earlier: &Acls) -> bool {
        !self.by_id.ptr_eq(&earlier.by_id)
    }

    /// All ACLs, by id.
    pub fn iter(&self) -> impl Iterator<Item = (Uuid, &Acl)> {
        self.by_id.iter().map(|(id, rule)| (*id, &*rule.acl))
    }

    /// The ACLs that `filter` selects, by id.
    pub fn matching(&self, filter: &AclFilter) -> impl Iterator<Item = (Uuid, &Acl)> {
        self.iter().filter(|(_, acl)| filter.matches(acl))
    }

    /// Whether an ACL has this id.
    pub fn has_id(&self, id: Uuid) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Whether an equal ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        let names = self.by_resource.get(&acl.resource_type);
        let patterns = names.and_then(|names| names.get(&acl.resource_name));
        let rules = patterns
            .into_iter()
            .flat_map(|it| [&it.literal, &it.prefixed]);
        let mut lists = rules.filter_map(|rules| rules.get(&acl.principal));
        lists.any(|list| list.binary_search_by(|rule| (*rule.acl).cmp(acl)).is_ok())
    }

    /// Decides an access to the resource `name`.
    pub fn decide(&self, access: &Access<'_>, name: &str, switch: Switch) -> AclDecision<'_> {
        let own = self.decide_by_name(access, name, switch);
        let has_copies =
            access.resource_type == ResourceType::Topic && dead_letters::is_automatic(name);
        if !has_copies || matches!(own, AclDecision::Deny(_)) {
            return own;
        }
        // An allow for its own name could reveal records, for example through a prefix.
        let Some(source) = dead_letters::source_topic(name) else {
            return AclDecision::NoAclForCaller;
        };
        let operation = match access.operation {
            // Its creator chooses its retention.
            Operation::Create => Operation::AlterConfigs,
            other => other,
        };
        self.decide_by_name(
            &Access {
                operation,
                ..*access
            },
            source,
            switch,
        )
    }

    fn decide_by_name(&self, access: &Access<'_>, name: &str, switch: Switch) -> AclDecision<'_> {
        let mut decision = AclDecision::NoAclForResource;
        let Some(names) = self.by_resource.get(&access.resource_type) else {
            return decision;
        };
        let by_name = names.prefixes(name).flat_map(|(patterns, is_whole)| {
            let literal = is_whole.then_some(&patterns.literal);
            [Some(&patterns.prefixed), literal]
        });
        let wildcard = names.get(WILDCARD).map(|patterns| &patterns.literal);
        let matching = [wildcard].into_iter().chain(by_name).flatten();
        for rules in matching.filter(|rules| !rules.is_empty()) {
            if matches!(decision, AclDecision::NoAclForResource) {
                decision = AclDecision::NoAclForCaller;
            }
            for rule in rules_for(rules, access.principal) {
                let denies = rule.denies(access);
                if denies {
                    return AclDecision::Deny(&rule.acl);
                }
                if rule.allows(access) {
                    decision = AclDecision::Allow(&rule.acl);
                    plant!(switch, "acl-allow-wins-over-deny" => return decision);
                }
            }
        }
        decision
    }

    /// Decides whether the access is allowed for at least one resource of its type, as Kafka's
    /// `authorizeByResourceType` does. It may scan all ACLs.
    pub fn decide_any(&self, access: &Access<'_>, switch: Switch) -> AclDecision<'_> {
        let probed = self.decide(access, PROBE_NAME, switch);
        let Some(names) = self.by_resource.get(&access.resource_type) else {
            return probed;
        };
        let denies = |rules: &Rules| rules_for(rules, access.principal).any(|it| it.denies(access));
        if matches!(probed, AclDecision::Allow(_))
            || names.get(WILDCARD).is_some_and(|it| denies(&it.literal))
        {
            return probed;
        }
        let is_overruled = |acl: &Acl| {
            // The wildcard acts like the empty prefix.
            let name = match acl.is_for_all_resources() {
                true => "",
                false => &acl.resource_name,
            };
            let is_literal =
                acl.pattern_type == PatternType::Literal && !acl.is_for_all_resources();
            names.prefixes(name).any(|(patterns, is_whole)| {
                denies(&patterns.prefixed) || is_literal && is_whole && denies(&patterns.literal)
            })
        };
        let allowing = self.by_id.values().find(|rule| {
            let acl = &*rule.acl;
            acl.resource_type == access.resource_type
                && (acl.principal == access.principal || acl.principal == WILDCARD_PRINCIPAL)
                && acl.operation.covers(access.operation)
                && rule.allows(access)
                && !is_overruled(acl)
        });
        allowing.map_or(probed, |rule| AclDecision::Allow(&rule.acl))
    }

    /// Adds an ACL, replacing any with the same id.
    pub(crate) fn insert(&mut self, id: Uuid, acl: Acl) {
        self.remove(id);
        let rule = Rule {
            host: Host::parse(&acl.host),
            acl: Arc::new(acl),
        };
        self.update(&rule.acl, |list| {
            let at = list.partition_point(|other| other.acl < rule.acl);
            list.insert(at, rule.clone());
        });
        self.by_id.insert_mut(id, rule);
    }

    /// Removes the ACL with this id, if it exists. An equal ACL with another id stays.
    pub(crate) fn remove(&mut self, id: Uuid) {
        let Some(Rule { acl, .. }) = self.by_id.get(&id).cloned() else {
            return;
        };
        self.by_id.remove_mut(&id);
        self.update(&acl, |list| list.retain(|it| !Arc::ptr_eq(&it.acl, &acl)));
    }

    /// Changes the list that `acl` belongs in, and removes what becomes empty.
    fn update(&mut self, acl: &Acl, change: impl FnOnce(&mut Vec<Rule>)) {
        crate::map::update(&mut self.by_resource, &acl.resource_type, |names| {
            let patterns = names.entry(&acl.resource_name);
            let rules = patterns.rules_mut(acl.pattern_type);
            let list = rules.entry(&acl.principal);
            change(list);
            if list.is_empty() {
                rules.remove(&acl.principal);
            }
            if patterns.literal.is_empty() && patterns.prefixed.is_empty() {
                names.remove(&acl.resource_name);
            }
            true
        });
    }
}
