//! Compares what a node enforces with the committed metadata after each of its turns, so that a
//! wrong state fails the run even if no user asks.
//!
//! - Caught up: a controller that leads and a broker that serves have ACLs. A process gets none
//!   before it has the changes that were committed when it started.
//! - Current: the authorizer has exactly the committed ACLs, as of the node's metadata offset.
//!   The same holds for the credentials, tokens and quotas in the image that serves clients.
//! - Decisions: after each change, the authorizer decides as the model does for accesses in and
//!   around each ACL, including the deleted ones. Quota lookups follow the model too.

use std::net::IpAddr;

use ottla_broker::Broker;
use ottla_metadata::Image;
use ottla_metadata::acl::{Acls, Operation, ResourceType};
use ottla_metadata::quota::{QuotaKey, QuotaLevel, Quotas};

use super::facts::{self, Facts, rules};
use super::model::{self, Subject};
use super::{NAME, States};
use crate::draw::{Domain, Draw, Stream};
use crate::oracle::{Scene, Verdict, fired, require};
use crate::script::accounts::{ADDRESSES, ADMIN, CLIENT_ID, CLUSTER, RESTRICTED};
use crate::script::acls::{AclOperation, ResourceKind, Rule};
use crate::script::security::{CLIENT_QUOTAS, Entity};

/// The number of accesses that are tried for an ACL that was just created or deleted.
const ACCESSES_PER_CHANGE: usize = 12;
const USERS: [&str; 6] = [
    RESTRICTED[0],
    RESTRICTED[1],
    RESTRICTED[2],
    ADMIN,
    "al",
    "alice2",
];

/// What has been checked of one process.
#[derive(Clone, Default)]
pub struct Enforcement {
    /// The offset of the last change that was committed when the process started.
    required: i64,
    /// The authorizer's ACLs, and the metadata offset at which they were checked first.
    acls: Option<(Acls, i64)>,
    /// The last offsets of the committed image and of the one that serves clients.
    offsets: (i64, i64),
    quotas: Quotas,
}

impl Enforcement {
    /// For a process in its first turn.
    pub fn new(states: &States) -> Enforcement {
        Enforcement {
            required: states.last_change(),
            ..Enforcement::default()
        }
    }

    pub fn check(&mut self, scene: &Scene<'_>, broker: &Broker, states: &States) -> Verdict {
        if let Some(image) = broker.committed_image() {
            self.check_authorizer(scene, broker, image, states)?;
        }
        let Some(image) = broker.enforced_image().filter(|_| serves(scene)) else {
            return Ok(());
        };
        let offset = image.offset.0;
        require!(
            offset == broker.image().offset.0,
            "logins and quotas use an old image, of offset {offset}"
        )?;
        if std::mem::replace(&mut self.offsets.1, offset) == offset {
            return Ok(());
        }
        let committed = states.at(offset);
        if let Some(fact) = facts::facts(image).symmetric_difference(committed).next() {
            return fired!("the image of offset {offset} and the log differ in {fact:?}");
        }
        if image.quotas().changed_since(&self.quotas) {
            self.quotas = image.quotas().clone();
            check_quotas(&self.quotas, committed)?;
        }
        Ok(())
    }

    fn check_authorizer(
        &mut self,
        scene: &Scene<'_>,
        broker: &Broker,
        image: &Image,
        states: &States,
    ) -> Verdict {
        let Some(acls) = broker.enforced_acls() else {
            let leads = broker.metadata_log().is_some_and(|it| it.leads);
            return require!(
                !leads && !serves(scene),
                "the node is active, but its authorizer has no ACLs"
            );
        };
        let offset = image.offset.0;
        let is_new = self
            .acls
            .as_ref()
            .is_none_or(|(known, _)| acls.changed_since(known));
        if std::mem::replace(&mut self.offsets.0, offset) == offset && !is_new {
            return Ok(());
        }
        let required = self.required;
        require!(
            offset >= required,
            "the authorizer has the ACLs of offset {offset}, but its start required {required}"
        )?;
        let committed = states.at(offset);
        let mut enforced: Vec<Rule> = acls.iter().map(|(_, it)| facts::rule(it)).collect();
        enforced.sort();
        if !enforced.iter().eq(rules(committed)) {
            let extra = enforced
                .iter()
                .find(|it| !rules(committed).any(|rule| rule == *it));
            let missing = rules(committed).find(|it| !enforced.contains(it));
            return fired!(
                "the authorizer's {acls:?} differ from those of offset {offset}: \
                 it adds {extra:?} and lacks {missing:?}"
            );
        }
        if !is_new {
            return Ok(());
        }
        if let Some((_, acl)) = acls.iter().find(|(_, it)| !acls.contains(it)) {
            return fired!("the authorizer's index lacks {acl}");
        }
        let before = self.acls.replace((acls.clone(), offset));
        let before = states.at(before.map_or(offset, |(_, it)| it));
        let changed: Facts = before ^ committed;
        let repeated = rules(&changed).flat_map(|it| [it; ACCESSES_PER_CHANGE]);
        // The values are keyed, so that the run's own choices stay the same.
        let entity = (offset as u64) << 32 | u64::from(scene.life);
        let mut stream = Draw::new(!scene.script.seed).stream(Domain::Script, entity);
        for rule in rules(committed).chain(repeated) {
            check_access(scene, broker, committed, rule, &mut stream)?;
        }
        Ok(())
    }
}

fn serves(scene: &Scene<'_>) -> bool {
    scene.view(scene.node).ready && scene.script.topology.node(scene.node).role.is_broker()
}

/// Checks an access that differs from an ACL in a few respects at most.
fn check_access(
    scene: &Scene<'_>,
    broker: &Broker,
    facts: &Facts,
    rule: &Rule,
    stream: &mut Stream,
) -> Verdict {
    let user = match rule.principal.strip_prefix("User:") {
        Some(own) if own != "*" && !stream.one_in(4) => own,
        _ => *stream.pick(&USERS),
    };
    let address = match stream.one_in(16) {
        true => None,
        false => stream.pick(&ADDRESSES).parse().ok(),
    };
    let subject = Subject {
        user,
        address,
        has_token: false,
        facts,
        allow_everyone: scene.script.security.iter().any(|it| it.allow_everyone),
    };
    let kind = if stream.one_in(8) {
        *stream.pick(ResourceKind::SPECIFIC)
    } else {
        rule.kind
    };
    let name = match stream.below(6) {
        _ if kind == ResourceKind::Cluster => CLUSTER.to_owned(),
        0 | 1 => format!("{}{}", rule.name, stream.pick(&["a", "b", "ab"])),
        2 => rule.name[..rule.name.len() - 1].to_owned(),
        _ => rule.name.clone(),
    };
    let operation = match rule.operation {
        AclOperation::All => *stream.pick(kind.operations()),
        _ if stream.one_in(4) => *stream.pick(&AclOperation::SPECIFIC[1..]),
        own => own,
    };
    compare_decisions(broker, &subject, operation, (kind, &name), stream)
}

/// Compares the decision of an access, and one of the queries that derive from it.
fn compare_decisions(
    broker: &Broker,
    subject: &Subject<'_>,
    operation: AclOperation,
    (kind, name): (ResourceKind, &str),
    stream: &mut Stream,
) -> Verdict {
    let Subject { user, address, .. } = *subject;
    let node = broker
        .permissions(user, address)
        .expect("it has an authorizer");
    let requested = Operation::from_code(operation as i8);
    let resource_type = ResourceType::from_code(kind as i8);
    let compare = |what: &str, actual: i32, expected: i32| {
        require!(
            actual == expected,
            "the authorizer returns {actual}, not {expected}, for {what}: \
             {operation:?} by {user} at {address:?} on {kind:?} {name:?}"
        )
    };
    let decide = |what, actual: bool, expected: bool| compare(what, actual.into(), expected.into());
    let is_allowed = node.allows(requested, resource_type, name);
    decide("a decision", is_allowed, subject.has(operation, kind, name))?;
    match stream.below(8) {
        0 => {
            let actual = node.operations(resource_type, name);
            compare("all operations", actual, subject.operations(kind, name))
        }
        1 | 2 => {
            let is_allowed = node.allows_topic_or_cluster(requested, name);
            let expected = subject.has_on_either(operation, name);
            decide("a topic or the cluster", is_allowed, expected)
        }
        _ if kind == ResourceKind::Topic => {
            let is_allowed = node.allows_on_some_topic(requested);
            let expected = subject.has_on_some_topic(operation);
            decide("some topic", is_allowed, expected)
        }
        _ => Ok(()),
    }
}

fn check_quotas(quotas: &Quotas, facts: &Facts) -> Verdict {
    let level = |entity: &Entity, kind: &str| match entity.iter().find(|it| it.0 == kind) {
        Some((_, Some(_))) => QuotaLevel::Named,
        Some((_, None)) => QuotaLevel::Default,
        None => QuotaLevel::Absent,
    };
    for user in &USERS[..4] {
        for client_id in [CLIENT_ID, "other"] {
            for name in CLIENT_QUOTAS {
                let key = QuotaKey::named(name).expect("Kafka has this quota");
                let actual = quotas.for_client(user, client_id, key);
                let actual = actual.map(|it| (it.value, it.user, it.client_id));
                let expected = model::quota(facts, user, client_id, name);
                let expected =
                    expected.map(|(of, value)| (value, level(of, "user"), level(of, "client-id")));
                require!(
                    actual == expected,
                    "the {name} of {user} as {client_id} is {actual:?}, not {expected:?}"
                )?;
            }
        }
    }
    for address in ADDRESSES {
        let address: IpAddr = address.parse().expect("it is an address");
        let actual = quotas.for_address(address);
        let expected = model::connection_quota(facts, address);
        require!(
            actual == expected,
            "the connection rate of {address} is {actual:?}, not {expected:?}"
        )?;
    }
    Ok(())
}
