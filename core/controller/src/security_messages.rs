//! The controller requests that change ACLs, SCRAM credentials, client quotas and delegation
//! tokens. The broker authorizes them first.

use ottla_metadata::DelegationToken;
use ottla_metadata::acl::{Acl, AclFilter};
use ottla_sasl::SecretBytes;

/// A request that changes security metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityRequest {
    /// Creates the ACLs that do not exist yet.
    CreateAcls(Vec<Acl>),
    /// Deletes the ACLs that any of the filters selects.
    DeleteAcls(Vec<AclFilter>),
    /// Sets or deletes SCRAM credentials, at most one per user.
    AlterScramCredentials(Vec<ScramAlteration>),
    /// Sets or removes client quotas.
    AlterClientQuotas {
        /// The changes, at most one per entity.
        entities: Vec<QuotaAlteration>,
        /// Whether to validate the request without applying it.
        validate_only: bool,
    },
    /// Creates a delegation token.
    CreateToken(NewToken),
    /// Extends a delegation token. A period that is not positive selects the configured one.
    RenewToken(TokenChange),
    /// Sets the expiry of a delegation token. A negative period removes the token.
    ExpireToken(TokenChange),
}

/// A change to one SCRAM credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramAlteration {
    /// The user name.
    pub user: String,
    /// The mechanism's protocol code.
    pub mechanism: i8,
    /// The new password; `None` deletes the credential.
    pub password: Option<SaltedPassword>,
}

/// A password after the client has run SCRAM's key derivation on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaltedPassword {
    /// The salt.
    pub salt: SecretBytes,
    /// The iteration count.
    pub iterations: i32,
    /// The result of the key derivation.
    pub derived: SecretBytes,
}

/// The quota changes of one entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaAlteration {
    /// The entity's types and names, where `None` is the default.
    pub entity: Vec<(String, Option<String>)>,
    /// The keys and their new values; `None` removes a quota.
    pub changes: Vec<(String, Option<QuotaValue>)>,
}

/// A requested quota. Values are compared by their bits, so that even NaN equals itself.
#[derive(Clone, Copy, Debug)]
pub struct QuotaValue(pub f64);

impl PartialEq for QuotaValue {
    fn eq(&self, other: &QuotaValue) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for QuotaValue {}

/// A delegation token to create. Principals are `TYPE:NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewToken {
    /// The principal that the token logs in as.
    pub owner: String,
    /// The caller.
    pub requester: String,
    /// Further principals that may renew or expire the token.
    pub renewers: Vec<String>,
    /// Shortens the configured maximum lifetime, if it is positive.
    pub max_lifetime_ms: i64,
}

/// A delegation token that was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedToken {
    /// The token.
    pub token: DelegationToken,
    /// Its password.
    pub hmac: SecretBytes,
}

/// A request to change when a delegation token expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenChange {
    /// The caller, who must be the token's owner or one of its renewers.
    pub principal: String,
    /// The token's password, which identifies it.
    pub hmac: SecretBytes,
    /// The time from now until the token expires.
    pub period_ms: i64,
}
