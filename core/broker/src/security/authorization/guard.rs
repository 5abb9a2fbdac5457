//! The permissions of one caller at one moment. An API takes its [`Guard`] from the request context.
//!
//! [`Guard::check`] is for an operation that the client has requested, and audits a denial.
//! [`Guard::allows`] is for filtering and for shortcuts, and leaves no trace.

use std::sync::Arc;

use ottla_coordinator::RestrictedCaller;
use ottla_machine::Switch;
use ottla_metadata::acl::{Access, AclDecision, Acls, ResourceType};
use ottla_metadata::config::dead_letters;
use ottla_metadata::{Image, Topic};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::audit::{Action, Audit, escaped};
use super::resource::{Operation, Resource};
use crate::request::caller::Caller;

/// The ACLs and the settings that go with them.
#[derive(Clone)]
pub(super) struct Policy {
    pub acls: Acls,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone: bool,
    pub switch: Switch,
}

/// A caller who is subject to ACLs.
#[derive(Clone)]
pub(super) struct Subject {
    pub caller: Arc<Caller>,
    pub key: ApiKey,
    /// `None` until the metadata has caught up.
    pub policy: Option<Arc<Policy>>,
}

/// Decides what the caller of a request may do. Later changes of the ACLs do not affect it.
#[derive(Clone)]
pub(crate) struct Guard(Option<Subject>);

/// A group id or transactional id that has passed its check. A coordinator is reached only with
/// one, so an API cannot forget the check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Permit<'a>(&'a str);

impl<'a> Permit<'a> {
    /// The id.
    pub fn id(self) -> &'a str {
        self.0
    }

    /// The permit, unless its id is empty.
    pub fn non_empty(self) -> Option<Permit<'a>> {
        (!self.0.is_empty()).then_some(self)
    }
}

impl Subject {
    fn access(&self, operation: Operation, resource_type: ResourceType) -> Access<'_> {
        Access {
            principal: self.caller.principal.as_str(),
            address: self.caller.address,
            operation,
            resource_type,
        }
    }

    fn decide(&self, operation: Operation, resource: Resource<'_>) -> Option<AclDecision<'_>> {
        let (policy, (kind, name)) = (self.policy.as_ref()?, resource.parts());
        let access = self.access(operation, kind);
        Some(policy.acls.decide(&access, name, policy.switch))
    }

    fn passes(&self, decision: Option<AclDecision<'_>>) -> bool {
        match decision {
            Some(AclDecision::Allow(_)) => true,
            Some(AclDecision::NoAclForResource) => {
                self.policy.as_ref().is_some_and(|it| it.allow_everyone)
            }
            Some(AclDecision::Deny(_) | AclDecision::NoAclForCaller) | None => false,
        }
    }
}

impl Guard {
    /// The guard of a super user, of this node, and of everyone if there is no authorizer.
    pub(super) const UNRESTRICTED: Guard = Guard(None);

    pub(super) fn restricted(subject: Subject) -> Guard {
        Guard(Some(subject))
    }

    /// Whether anything can be denied.
    pub fn is_restricted(&self) -> bool {
        self.0.is_some()
    }

    /// The caller, for a coordinator that checks its ACLs later. `None` if nothing can be denied.
    pub fn restricted_caller(&self) -> Option<RestrictedCaller> {
        self.0.as_ref().map(|subject| RestrictedCaller {
            principal: subject.caller.principal.as_str().into(),
            address: subject.caller.address,
            allow_everyone: subject.policy.as_ref().is_some_and(|it| it.allow_everyone),
        })
    }

    /// Whether the operation is allowed. A denial is not audited.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let subject = self.0.as_ref();
        subject.is_none_or(|it| it.passes(it.decide(operation, resource)))
    }

    /// Whether the operation is allowed on at least one topic name.
    pub fn allows_on_some_topic(&self, operation: Operation) -> bool {
        self.0.as_ref().is_none_or(|subject| {
            let access = subject.access(operation, ResourceType::Topic);
            let policy = subject.policy.as_ref();
            subject.passes(policy.map(|it| it.acls.decide_any(&access, it.switch)))
        })
    }

    /// Checks an operation. A denial is audited, and returns the error for that kind of resource.
    pub fn check(
        &self,
        audit: &mut Audit,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<(), ErrorCode> {
        let Some(subject) = &self.0 else {
            return Ok(());
        };
        let decision = subject.decide(operation, resource);
        if subject.passes(decision) {
            return Ok(());
        }
        let action = Action {
            caller: &subject.caller,
            key: subject.key,
            operation,
            resource,
        };
        audit.denied(action, || reason(decision));
        Err(resource.error())
    }

    /// Checks an operation on a group.
    pub fn group<'a>(
        &self,
        audit: &mut Audit,
        operation: Operation,
        id: &'a str,
    ) -> Result<Permit<'a>, ErrorCode> {
        self.check(audit, operation, Resource::Group(id))?;
        Ok(Permit(id))
    }

    /// Checks an operation on a transactional id.
    pub fn transaction<'a>(
        &self,
        audit: &mut Audit,
        operation: Operation,
        id: &'a str,
    ) -> Result<Permit<'a>, ErrorCode> {
        self.check(audit, operation, Resource::TransactionalId(id))?;
        Ok(Permit(id))
    }

    /// Checks that the caller is a broker, which may verify the transactions of any id.
    pub fn transaction_of_broker<'a>(
        &self,
        audit: &mut Audit,
        id: &'a str,
    ) -> Result<Permit<'a>, ErrorCode> {
        self.check(audit, Operation::ClusterAction, Resource::Cluster)?;
        Ok(Permit(id))
    }

    /// Checks an operation on a topic, and only then looks it up, so that a denial does not reveal
    /// whether it exists.
    pub fn topic<'a>(
        &self,
        audit: &mut Audit,
        image: &'a Image,
        operation: Operation,
        name: &str,
    ) -> Result<&'a Topic, ErrorCode> {
        self.check(audit, operation, Resource::Topic(name))?;
        let topic = image.topic_named(name);
        Ok(topic.ok_or(ErrorCode::UnknownTopicOrPartition)?)
    }

    /// Looks a topic up by its id, and checks an operation on it. As in Kafka, the existence of an
    /// id is no secret.
    pub fn topic_with_id<'a>(
        &self,
        audit: &mut Audit,
        image: &'a Image,
        operation: Operation,
        id: Uuid,
    ) -> Result<&'a Topic, ErrorCode> {
        let topic = image.topic(id).ok_or(ErrorCode::UnknownTopicId)?;
        self.check(audit, operation, Resource::Topic(&topic.name))?;
        Ok(topic)
    }

    /// Like [`Guard::topic_or_cluster`], but a denial is not audited.
    pub fn allows_topic_or_cluster(&self, operation: Operation, name: &str) -> bool {
        self.allows_through_cluster(operation, name)
            || self.allows(operation, Resource::Topic(name))
    }

    /// Checks Create or Delete on a topic, which the same operation on the cluster also grants.
    pub fn topic_or_cluster(
        &self,
        audit: &mut Audit,
        operation: Operation,
        name: &str,
    ) -> Result<(), ErrorCode> {
        match self.allows_through_cluster(operation, name) {
            true => Ok(()),
            false => self.check(audit, operation, Resource::Topic(name)),
        }
    }

    /// Only the ACLs of its source topic decide about an automatic dead-letter topic.
    fn allows_through_cluster(&self, operation: Operation, topic: &str) -> bool {
        !dead_letters::is_automatic(topic) && self.allows(operation, Resource::Cluster)
    }

    /// The value of an authorized-operations field (KIP-430). On the cluster it needs Describe.
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        if resource == Resource::Cluster && !self.allows(Operation::Describe, resource) {
            return 0;
        }
        let operations = resource.operations().iter();
        let allowed = operations.filter(|it| self.allows(**it, resource));
        allowed.map(|it| 1 << it.code()).sum()
    }

    /// The audit fields that name the rule that allows a change. `None` if no rule is needed.
    pub(super) fn grant(&self, operation: Operation, resource: Resource<'_>) -> Option<String> {
        let subject = self.0.as_ref()?;
        if matches!(resource, Resource::DelegationToken(_)) {
            return Some("reason=token-owner-or-renewer".to_owned());
        }
        let decisions = [resource, Resource::Cluster].map(|it| subject.decide(operation, it));
        let allowing = decisions.into_iter().find(|it| subject.passes(*it));
        // The change itself may have removed the ACL.
        Some(allowing.map_or_else(|| "reason=acl-since-changed".to_owned(), reason))
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let caller = self.0.as_ref().map(|it| &it.caller);
        f.debug_tuple("Guard").field(&caller).finish()
    }
}

/// The audit fields that explain a decision.
fn reason(decision: Option<AclDecision<'_>>) -> String {
    let acl = match decision {
        Some(AclDecision::Allow(acl) | AclDecision::Deny(acl)) => acl,
        Some(AclDecision::NoAclForCaller) => return "reason=no-matching-acl".to_owned(),
        Some(AclDecision::NoAclForResource) => return "reason=no-acl-for-resource".to_owned(),
        None => return "reason=metadata-not-caught-up".to_owned(),
    };
    let text = format!(
        "{} {} on {}:{}:{} for {} from {}",
        acl.permission,
        acl.operation,
        acl.resource_type,
        acl.pattern_type,
        acl.resource_name,
        acl.principal,
        acl.host
    );
    format!("reason=acl acl={}", escaped(&text))
}
