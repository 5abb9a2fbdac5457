//! Records that are retained byte for byte, keyed by their subject: ACLs, credentials, quotas and
//! the ZooKeeper migration state. Snapshots repeat them, so values that the image's indexes cannot
//! represent survive.

use ottla_protocol::messages::{ClientQuotaRecord, MetadataRecord};

/// The key of a retained record: its type, and its subject within that type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RetainedKey {
    /// 10 delegation token, 11 SCRAM credential, 14 client quota, 18 ACL, 21 ZooKeeper migration.
    pub record: u16,
    /// The subject, such as an ACL id or a user name.
    pub of: Vec<u8>,
}

/// The effect of a record on the retained records.
pub(crate) enum RetainedChange {
    /// Retains the record, replacing any with the same key.
    Put(RetainedKey),
    /// Removes a record. The flag is set if it must exist.
    Remove(RetainedKey, bool),
}

impl RetainedKey {
    fn new(record: u16, of: impl Into<Vec<u8>>) -> RetainedKey {
        RetainedKey {
            record,
            of: of.into(),
        }
    }
}

pub(crate) const DELEGATION_TOKEN: u16 = 10;
pub(crate) const SCRAM_CREDENTIAL: u16 = 11;
pub(crate) const CLIENT_QUOTA: u16 = 14;
/// The record type of an ACL.
pub(crate) const ACCESS_CONTROL_ENTRY: u16 = 18;
pub(crate) const ZK_MIGRATION_STATE: u16 = 21;

/// The effect of `record` on the retained records; `None` if its type is not retained.
pub(crate) fn retained_change(record: &MetadataRecord<'_>) -> Option<RetainedChange> {
    use MetadataRecord as R;
    let scram = |name: &str, mechanism: i8| {
        let mut of = vec![mechanism as u8];
        of.extend_from_slice(name.as_bytes());
        RetainedKey::new(SCRAM_CREDENTIAL, of)
    };
    Some(match record {
        R::AccessControlEntry(acl) => {
            RetainedChange::Put(RetainedKey::new(ACCESS_CONTROL_ENTRY, acl.id.0))
        }
        R::RemoveAccessControlEntry(acl) => {
            RetainedChange::Remove(RetainedKey::new(ACCESS_CONTROL_ENTRY, acl.id.0), true)
        }
        R::UserScramCredential(user) => RetainedChange::Put(scram(&user.name, user.mechanism)),
        R::RemoveUserScramCredential(user) => {
            RetainedChange::Remove(scram(&user.name, user.mechanism), true)
        }
        R::DelegationToken(token) => RetainedChange::Put(RetainedKey::new(
            DELEGATION_TOKEN,
            token.token_id.as_bytes(),
        )),
        R::RemoveDelegationToken(token) => RetainedChange::Remove(
            RetainedKey::new(DELEGATION_TOKEN, token.token_id.as_bytes()),
            false,
        ),
        R::ClientQuota(quota) if quota.remove => RetainedChange::Remove(quota_key(quota), false),
        R::ClientQuota(quota) => RetainedChange::Put(quota_key(quota)),
        R::ZkMigrationState(_) => RetainedChange::Put(RetainedKey::new(ZK_MIGRATION_STATE, [])),
        _ => return None,
    })
}

/// Sorts the entity's parts by type, so that their order in the record does not matter.
fn quota_key(quota: &ClientQuotaRecord<'_>) -> RetainedKey {
    let mut parts: Vec<(&str, Option<&str>)> = quota
        .entity
        .iter()
        .map(|part| (&*part.entity_type, part.entity_name.as_deref()))
        .collect();
    parts.sort_unstable();
    let mut of = Vec::new();
    for (kind, name) in parts {
        push(&mut of, kind);
        match name {
            Some(name) => {
                of.push(1);
                push(&mut of, name);
            }
            None => of.push(0),
        }
    }
    push(&mut of, &quota.key);
    RetainedKey::new(CLIENT_QUOTA, of)
}

/// Appends a string with a length prefix, which keeps concatenations unambiguous.
fn push(of: &mut Vec<u8>, text: &str) {
    of.extend_from_slice(&(text.len() as u64).to_be_bytes());
    of.extend_from_slice(text.as_bytes());
}
