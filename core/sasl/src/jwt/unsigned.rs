//! Creates unsigned tokens from the `unsecuredLogin*` options of Kafka's default OAUTHBEARER login.

use base64::Engine;
use serde_json::{Number, Value};

use super::token::{BASE64, Object};
use crate::credentials::BearerToken;
use crate::jaas::JaasEntry;
use crate::outcome::ConfigError;

/// Creates an unsigned token for tests, and returns it with its expiry on the wall clock.
pub fn unsigned_token(entry: &JaasEntry, now_ms: i64) -> Result<(BearerToken, i64), ConfigError> {
    let mut claims = Object::new();
    for (name, value) in entry.options_with_prefix("unsecuredLoginStringClaim_") {
        claims.insert(name, value.expose().into());
    }
    for (name, value) in entry.options_with_prefix("unsecuredLoginNumberClaim_") {
        let number: Number = (value.expose().trim().parse())
            .map_err(|_| ConfigError(format!("the claim {name:?} must be a number")))?;
        claims.insert(name, number.into());
    }
    for (name, value) in entry.options_with_prefix("unsecuredLoginListClaim_") {
        // The first character is the delimiter.
        let mut characters = value.expose().chars();
        let items: Vec<&str> = match (characters.next(), characters.as_str()) {
            (None, _) | (_, "") => Vec::new(),
            (Some(delimiter), list) => list.split(delimiter).collect(),
        };
        claims.insert(name, items.into());
    }
    let principal = entry.option("unsecuredLoginPrincipalClaimName");
    let principal = principal.map(str::trim).filter(|it| !it.is_empty());
    let principal = principal.unwrap_or("sub");
    let subject = claims.get(principal).and_then(Value::as_str);
    if subject.is_none_or(|it| it.trim().is_empty()) {
        return Err(ConfigError(format!(
            "an unsigned token needs the JAAS option unsecuredLoginStringClaim_{principal}"
        )));
    }
    let lifetime_seconds: u32 = (entry.option("unsecuredLoginLifetimeSeconds"))
        .map_or(Ok(3600), str::parse)
        .map_err(|_| ConfigError::new("unsecuredLoginLifetimeSeconds must be 0 or more"))?;
    let expires_at_ms = now_ms.saturating_add(i64::from(lifetime_seconds) * 1000);
    for (name, time_ms) in [("iat", now_ms), ("exp", expires_at_ms)] {
        let seconds = time_ms as f64 / 1000.0;
        if claims.insert(name.to_owned(), seconds.into()).is_some() {
            return Err(ConfigError(format!(
                "the claim {name} cannot be set; use unsecuredLoginLifetimeSeconds"
            )));
        }
    }
    let header = BASE64.encode(r#"{"alg":"none"}"#);
    let claims = BASE64.encode(Value::Object(claims).to_string());
    let extensions = entry.options_with_prefix("unsecuredLoginExtension_");
    let token = BearerToken::new(format!("{header}.{claims}.").into(), extensions)?;
    Ok((token, expires_at_ms))
}
