//! Creates, renews and expires delegation tokens (KIP-48), and removes expired ones periodically.
//!
//! - A token's password is the HMAC of its id under `delegation.token.secret.key`. It is never
//!   stored.
//! - A token never outlives its maximum lifetime, and an expired token is never extended.

use ottla_machine::{Rng, Time, WallMs};
use ottla_metadata::levels::{DELEGATION_TOKENS, METADATA_VERSION};
use ottla_metadata::{DelegationToken, Image};
use ottla_protocol::messages::{MetadataRecord, RemoveDelegationTokenRecord};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_sasl::{Secret, delegation_token_hmac};

use super::check_lengths;
use crate::draft::Draft;
use crate::view::{Deadlines, DecisionContext, Timer};
use crate::{ApiError, CreatedToken, NewToken, TokenChange, limits};

pub(super) fn create(
    draft: &mut Draft,
    rng: &mut Rng,
    ctx: &DecisionContext<'_>,
    new: NewToken,
) -> Result<CreatedToken, ApiError> {
    let key = secret_key(draft.image(), ctx)?;
    // A token of another type's owner would log in to Kafka as the user of the same name.
    let principals = || new.renewers.iter().chain([&new.owner]);
    if !principals().all(|principal| principal.starts_with("User:")) {
        let why = "The owner and the renewers of a token must be of type User.";
        return Err((ErrorCode::InvalidPrincipalType, why.to_owned()));
    }
    check_lengths(principals().chain([&new.requester]))?;
    check_limits(draft.image(), &new).map_err(|why| (ErrorCode::PolicyViolation, why))?;
    let lifetime_ms = ctx.view.statics.integer("delegation.token.max.lifetime.ms");
    let max_expires = from_now(ctx, shortened(lifetime_ms, new.max_lifetime_ms));
    let token = DelegationToken {
        id: unused_id(draft.image(), rng),
        owner: new.owner,
        requester: new.requester,
        renewers: new.renewers,
        issued: ctx.now.wall,
        expires: from_now(ctx, renewal_period_ms(ctx)).min(max_expires),
        max_expires,
    };
    draft.push(MetadataRecord::DelegationToken(token.record()));
    let hmac = delegation_token_hmac(&key, &token.id);
    Ok(CreatedToken { token, hmac })
}

/// A user needs no ACL to create a token, so these limits bound the metadata that anyone can add.
fn check_limits(image: &Image, new: &NewToken) -> Result<(), String> {
    let principals = new.renewers.iter().chain([&new.owner, &new.requester]);
    let bytes: usize = principals.map(String::len).sum();
    let (max_renewers, max_bytes) = (limits::TOKEN_RENEWERS, limits::TOKEN_PRINCIPAL_BYTES);
    if new.renewers.len() > max_renewers || bytes > max_bytes {
        return Err(format!(
            "A delegation token may have {max_renewers} renewers and {max_bytes} bytes of \
             principal names. Name fewer renewers."
        ));
    }
    let owned = image.delegation_tokens().filter(|it| it.owner == new.owner);
    let (holder, max) = if owned.count() >= limits::TOKENS_PER_OWNER {
        ("owner", limits::TOKENS_PER_OWNER)
    } else if image.delegation_tokens().len() >= limits::DELEGATION_TOKENS {
        ("cluster", limits::DELEGATION_TOKENS)
    } else {
        return Ok(());
    };
    Err(format!(
        "The {holder} already has {max} delegation tokens. Expire some first."
    ))
}

pub(super) fn renew(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    change: &TokenChange,
) -> Result<DelegationToken, ApiError> {
    let token = find(draft.image(), ctx, change)?;
    check_unexpired(&token, ctx)?;
    check_renewer(&token, change)?;
    let period_ms = shortened(renewal_period_ms(ctx), change.period_ms);
    Ok(set_expiry(draft, ctx, token, period_ms))
}

pub(super) fn expire(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    change: &TokenChange,
) -> Result<DelegationToken, ApiError> {
    let token = find(draft.image(), ctx, change)?;
    check_renewer(&token, change)?;
    if change.period_ms < 0 {
        remove(draft, &token);
        let expires = ctx.now.wall;
        return Ok(DelegationToken { expires, ..token });
    }
    check_unexpired(&token, ctx)?;
    Ok(set_expiry(draft, ctx, token, change.period_ms))
}

/// Starts the periodic removal, unless the cluster cannot have tokens.
pub(crate) fn begin(image: &Image, ctx: &DecisionContext<'_>, timers: &mut Deadlines) {
    let is_enabled = ctx.view.statics.token_secret_key().is_some();
    if is_enabled || image.delegation_tokens().len() > 0 {
        timers.push(next_removal(ctx));
    }
}

/// Removes expired tokens. If it reaches its limit, the next round follows immediately.
pub(crate) fn remove_expired(draft: &mut Draft, ctx: &DecisionContext<'_>, timers: &mut Deadlines) {
    let image = draft.image().clone();
    let mut expired = image
        .delegation_tokens()
        .filter(|it| ctx.now.age_ms(it.expires.min(it.max_expires).0) > 0);
    for token in expired.by_ref().take(limits::TOKEN_REMOVALS) {
        remove(draft, token);
    }
    timers.push(match expired.next() {
        Some(_) => (Timer::TokenExpiry, Some(ctx.now.mono)),
        None => next_removal(ctx),
    });
}

pub(crate) fn next_removal(ctx: &DecisionContext<'_>) -> (Timer, Option<Time>) {
    let interval_ms = ctx
        .view
        .statics
        .integer("delegation.token.expiry.check.interval.ms");
    (Timer::TokenExpiry, Some(ctx.now.mono.after_ms(interval_ms)))
}

fn secret_key(image: &Image, ctx: &DecisionContext<'_>) -> Result<Secret, ApiError> {
    let Some(key) = ctx.view.statics.token_secret_key() else {
        let why = "Delegation tokens are disabled: delegation.token.secret.key is not set.";
        return Err((ErrorCode::DelegationTokenAuthDisabled, why.to_owned()));
    };
    if image.feature(METADATA_VERSION) < DELEGATION_TOKENS {
        let why = "The current metadata.version does not support delegation tokens.";
        return Err((ErrorCode::UnsupportedVersion, why.to_owned()));
    }
    Ok(Secret::new(key))
}

fn find(
    image: &Image,
    ctx: &DecisionContext<'_>,
    change: &TokenChange,
) -> Result<DelegationToken, ApiError> {
    let key = secret_key(image, ctx)?;
    let mut tokens = image.delegation_tokens();
    let found = tokens.find(|token| delegation_token_hmac(&key, &token.id) == change.hmac);
    let why = "No delegation token has this HMAC.";
    (found.cloned()).ok_or_else(|| (ErrorCode::DelegationTokenNotFound, why.to_owned()))
}

fn check_unexpired(token: &DelegationToken, ctx: &DecisionContext<'_>) -> Result<(), ApiError> {
    if token.is_expired(ctx.now.wall) {
        let why = "The delegation token has expired.";
        return Err((ErrorCode::DelegationTokenExpired, why.to_owned()));
    }
    Ok(())
}

/// As in Kafka, the requester may renew a token only if it is also listed as a renewer.
fn check_renewer(token: &DelegationToken, change: &TokenChange) -> Result<(), ApiError> {
    if token.owner == change.principal || token.renewers.contains(&change.principal) {
        return Ok(());
    }
    let why = "Only the owner and the renewers may change a delegation token.";
    Err((ErrorCode::DelegationTokenOwnerMismatch, why.to_owned()))
}

fn set_expiry(
    draft: &mut Draft,
    ctx: &DecisionContext<'_>,
    mut token: DelegationToken,
    period_ms: i64,
) -> DelegationToken {
    token.expires = from_now(ctx, period_ms).min(token.max_expires);
    draft.push(MetadataRecord::DelegationToken(token.record()));
    token
}

fn remove(draft: &mut Draft, token: &DelegationToken) {
    let token_id = token.id.as_str().into();
    let record = RemoveDelegationTokenRecord { token_id };
    draft.push(MetadataRecord::RemoveDelegationToken(record));
}

fn unused_id(image: &Image, rng: &mut Rng) -> String {
    loop {
        let id = Uuid::from_random(rng.next_16()).to_string();
        if image.delegation_token(&id).is_none() {
            return id;
        }
    }
}

fn renewal_period_ms(ctx: &DecisionContext<'_>) -> i64 {
    ctx.view.statics.integer("delegation.token.expiry.time.ms")
}

/// The configured period, or the requested one if that is positive and shorter.
fn shortened(configured_ms: i64, requested_ms: i64) -> i64 {
    match requested_ms {
        1.. => configured_ms.min(requested_ms),
        _ => configured_ms,
    }
}

fn from_now(ctx: &DecisionContext<'_>, period_ms: i64) -> WallMs {
    WallMs(ctx.now.wall.0.saturating_add(period_ms))
}
