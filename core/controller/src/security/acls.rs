//! Creates and deletes ACLs. Both are idempotent, and the changes of a request are atomic.
//!
//! No two ACLs are equal: Kafka's controller fails when it replays the removal of a duplicate.

use std::collections::BTreeSet;

use ottla_machine::{Rng, quoted};
use ottla_metadata::Image;
use ottla_metadata::acl::{
    Acl, AclFilter, CLUSTER_NAME, Host, Operation, PatternType, Permission, ResourceType,
};
use ottla_metadata::levels::{CIDR_ACLS, METADATA_VERSION};
use ottla_protocol::messages::{MetadataRecord, RemoveAccessControlEntryRecord};
use ottla_protocol::{ErrorCode, Uuid};

use super::{check_lengths, invalid};
use crate::draft::Draft;
use crate::{ApiError, DeletedAcls, limits};

/// Returns the result for each ACL, in request order.
pub(super) fn create(draft: &mut Draft, rng: &mut Rng, acls: &[Acl]) -> Vec<Result<(), ApiError>> {
    let create = |acl| {
        validate(draft.image(), acl)?;
        if !draft.image().acls().contains(acl) {
            let id = unused_id(draft.image(), rng);
            draft.push(MetadataRecord::AccessControlEntry(acl.record(id)));
            let is_indexed = draft.image().acls().contains(acl);
            assert!(is_indexed, "a new ACL is missing from the index");
        }
        Ok(())
    };
    acls.iter().map(create).collect()
}

fn unused_id(image: &Image, rng: &mut Rng) -> Uuid {
    loop {
        let id = Uuid::from_random(rng.next_16());
        if !image.acls().has_id(id) {
            return id;
        }
    }
}

fn validate(image: &Image, acl: &Acl) -> Result<(), ApiError> {
    check_lengths([&acl.resource_name, &acl.principal, &acl.host])?;
    if acl.resource_type == ResourceType::Cluster && acl.resource_name != CLUSTER_NAME {
        return invalid(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
        ));
    }
    if acl.resource_name.is_empty() {
        return invalid("Invalid empty resource name");
    }
    if matches!(acl.resource_type, ResourceType::Unknown | ResourceType::Any) {
        return invalid(format!("Invalid resourceType {}", acl.resource_type));
    }
    if !matches!(
        acl.pattern_type,
        PatternType::Literal | PatternType::Prefixed
    ) {
        return invalid(format!("Invalid patternType {}", acl.pattern_type));
    }
    if matches!(acl.operation, Operation::Unknown | Operation::Any) {
        return invalid(format!("Invalid operation {}", acl.operation));
    }
    if !matches!(acl.permission, Permission::Allow | Permission::Deny) {
        return invalid(format!("Invalid permissionType {}", acl.permission));
    }
    if !acl.principal.contains(':') {
        let principal = quoted(&acl.principal);
        return invalid(format!(
            "Could not parse principal from {principal}: expected TYPE:NAME, such as User:alice"
        ));
    }
    validate_host(image, &acl.host)
}

/// As in Kafka, a host name is accepted although it never matches.
fn validate_host(image: &Image, host: &str) -> Result<(), ApiError> {
    if host.is_empty() {
        return invalid("Host pattern cannot be null or empty");
    }
    if !host.contains('/') {
        return Ok(());
    }
    if image.feature(METADATA_VERSION) < CIDR_ACLS {
        let why = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher. \
                   Upgrade it with `ottla cluster feature upgrade`.";
        return Err((ErrorCode::UnsupportedVersion, why.to_owned()));
    }
    match Host::parse(host) {
        // Kafka would not match an IPv4 client against an IPv4 range in IPv6 notation.
        Host::Range(network, _) if network.is_ipv6() == host.contains(':') => Ok(()),
        _ => invalid(format!(
            "Invalid CIDR notation {}: expected a range such as 10.0.0.0/8 or 2001:db8::/32",
            quoted(host)
        )),
    }
}

/// Returns the ACLs that each filter selected. An ACL is listed for every filter that selects it.
pub(super) fn delete(
    draft: &mut Draft,
    filters: &[AclFilter],
) -> Result<Vec<DeletedAcls>, ApiError> {
    let acls = draft.image().acls().clone();
    let all: Vec<(Uuid, &Acl)> = acls.iter().collect();
    let (mut results, mut ids, mut listed) = (Vec::new(), BTreeSet::new(), 0);
    for filter in filters {
        if let Err(why) = filter.check() {
            results.push(invalid(why));
            continue;
        }
        let mut deleted = Vec::new();
        for (id, acl) in all.iter().filter(|(_, acl)| filter.matches(acl)) {
            ids.insert(*id);
            deleted.push(Acl::clone(acl));
        }
        listed += deleted.len();
        let max = limits::SECURITY_CHANGES_PER_REQUEST;
        if ids.len() > max || listed > limits::LISTED_ACL_DELETIONS {
            return invalid(format!(
                "Cannot remove more than {max} acls in a single delete operation. Use narrower \
                 filters that do not overlap."
            ));
        }
        results.push(Ok(deleted));
    }
    for id in ids {
        let record = RemoveAccessControlEntryRecord { id };
        draft.push(MetadataRecord::RemoveAccessControlEntry(record));
        assert!(!draft.image().acls().has_id(id), "a deleted ACL remains");
    }
    Ok(results)
}
