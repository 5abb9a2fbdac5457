//! Validates a JWT: first the signature, then the claims.

use serde_json::Value;

use super::jwks::Jwks;
use super::token::{JwtError, Object, Token, time_ms};
use crate::jaas::JaasEntry;
use crate::outcome::{ConfigError, excerpt};

/// The rules for a listener's tokens. The default has Kafka's defaults, and rejects every token
/// until the issuer and the audience are set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// `sasl.oauthbearer.expected.issuer`.
    pub expected_issuer: Option<String>,
    /// `sasl.oauthbearer.expected.audience`. A token must name one of these.
    pub expected_audiences: Vec<String>,
    /// `sasl.oauthbearer.allow.unverified.issuer`. It applies only if no issuer is expected.
    pub allow_unverified_issuer: bool,
    /// `sasl.oauthbearer.allow.unverified.audience`. It applies only if no audience is expected.
    pub allow_unverified_audience: bool,
    /// `sasl.oauthbearer.clock.skew.seconds`, in milliseconds.
    pub clock_skew_ms: i64,
    /// `sasl.oauthbearer.sub.claim.name`.
    pub subject_claim: String,
    /// `sasl.oauthbearer.scope.claim.name`.
    pub scope_claim: String,
    /// The scopes that a token must all have.
    pub required_scopes: Vec<String>,
    /// Whether unsigned tokens are accepted, which lets anyone log in as any user. For tests only.
    pub allow_unsigned: bool,
}

impl Default for JwtSettings {
    fn default() -> JwtSettings {
        JwtSettings {
            expected_issuer: None,
            expected_audiences: Vec::new(),
            allow_unverified_issuer: false,
            allow_unverified_audience: false,
            clock_skew_ms: 30_000,
            subject_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            required_scopes: Vec::new(),
            allow_unsigned: false,
        }
    }
}

/// The content of a valid token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidToken {
    /// The principal's name.
    pub subject: String,
    /// The scopes.
    pub scopes: Vec<String>,
    /// The `exp` claim. It can be in the past by up to the clock skew.
    pub expires_at_ms: i64,
}

impl JwtSettings {
    /// Settings that accept unsigned tokens, with the entry's `unsecuredValidator*` options. The
    /// caller must require an explicit opt-in from the operator.
    pub fn unsigned(entry: Option<&JaasEntry>) -> Result<JwtSettings, ConfigError> {
        let option = |name: &str| {
            let value = entry?.option(&format!("unsecuredValidator{name}"))?.trim();
            (!value.is_empty()).then_some(value)
        };
        let skew: u32 = option("AllowableClockSkewMs")
            .map_or(Ok(0), str::parse)
            .map_err(|_| {
                ConfigError::new("unsecuredValidatorAllowableClockSkewMs must be 0 or more")
            })?;
        let scopes = option("RequiredScope").unwrap_or("").split_whitespace();
        Ok(JwtSettings {
            allow_unverified_issuer: true,
            allow_unverified_audience: true,
            clock_skew_ms: skew.into(),
            subject_claim: option("PrincipalClaimName").unwrap_or("sub").to_owned(),
            scope_claim: option("ScopeClaimName").unwrap_or("scope").to_owned(),
            required_scopes: scopes.map(str::to_owned).collect(),
            allow_unsigned: true,
            ..JwtSettings::default()
        })
    }

    /// Fails if these settings would reject every token. The broker calls this at startup.
    pub fn check_complete(&self) -> Result<(), ConfigError> {
        if self.expected_issuer.is_none() && !self.allow_unverified_issuer {
            return Err(ConfigError::new(
                "set sasl.oauthbearer.expected.issuer to the iss claim of your provider's tokens",
            ));
        }
        if self.expected_audiences.is_empty() && !self.allow_unverified_audience {
            return Err(ConfigError::new(
                "set sasl.oauthbearer.expected.audience to the aud claim of this cluster's tokens",
            ));
        }
        Ok(())
    }

    /// Validates a token at the wall clock time `now_ms`.
    pub fn validate(&self, token: &str, keys: &Jwks, now_ms: i64) -> Result<ValidToken, JwtError> {
        self.check_complete()
            .map_err(|error| JwtError::Invalid(error.0))?;
        let token = Token::parse(token)?;
        if token.header.contains_key("crit") {
            return Err(JwtError::invalid("critical headers are not supported"));
        }
        match token.header.get("alg").and_then(Value::as_str) {
            Some("none") if self.allow_unsigned && token.signature.is_empty() => {}
            Some("none") | None => return Err(JwtError::invalid("it is not signed")),
            Some(algorithm) => keys.verify(&token, algorithm)?,
        }
        let claims = token.claims()?;
        let expires_at_ms = self.validate_times(&claims, now_ms)?;
        self.validate_parties(&claims)?;
        let subject = claims.get(&self.subject_claim).and_then(Value::as_str);
        let Some(subject) = subject.map(str::trim).filter(|it| !it.is_empty()) else {
            let why = format!("the claim {:?} is missing or empty", self.subject_claim);
            return Err(JwtError::Invalid(why));
        };
        let scopes = strings(&claims, &self.scope_claim)?.into_iter();
        let scopes = scopes.flat_map(str::split_whitespace).map(str::to_owned);
        let scopes: Vec<String> = scopes.collect();
        if let Some(missing) = self.required_scopes.iter().find(|it| !scopes.contains(it)) {
            return Err(JwtError::MissingScope(missing.clone()));
        }
        Ok(ValidToken {
            subject: subject.to_owned(),
            scopes,
            expires_at_ms,
        })
    }

    /// Returns the expiry.
    fn validate_times(&self, claims: &Object, now_ms: i64) -> Result<i64, JwtError> {
        let expiry = time_ms(claims, "exp")?.ok_or_else(|| JwtError::invalid("exp is missing"))?;
        if expiry <= now_ms.saturating_sub(self.clock_skew_ms) {
            return Err(JwtError::Expired);
        }
        let latest = now_ms.saturating_add(self.clock_skew_ms);
        if time_ms(claims, "nbf")?.is_some_and(|start| latest < start) {
            return Err(JwtError::invalid("it is not valid yet; check the clocks"));
        }
        Ok(expiry)
    }

    fn validate_parties(&self, claims: &Object) -> Result<(), JwtError> {
        let issuer = claims.get("iss").and_then(Value::as_str);
        if let Some(expected) = &self.expected_issuer
            && issuer != Some(expected)
        {
            let issuer = excerpt(issuer.unwrap_or(""));
            let why = format!("its issuer is {issuer:?}, not {expected:?}");
            return Err(JwtError::Invalid(why));
        }
        let (audiences, expected) = (strings(claims, "aud")?, &self.expected_audiences);
        if !expected.is_empty() && !expected.iter().any(|it| audiences.contains(&it.as_str())) {
            let audiences = excerpt(&audiences.join(","));
            let why = format!("its audience is {audiences:?}, not one of {expected:?}");
            return Err(JwtError::Invalid(why));
        }
        Ok(())
    }
}

/// Reads a claim that is absent, a string, or an array of strings.
fn strings<'a>(claims: &'a Object, name: &str) -> Result<Vec<&'a str>, JwtError> {
    let values = match claims.get(name) {
        None | Some(Value::Null) => &[],
        Some(Value::Array(values)) => &values[..],
        Some(value) => std::slice::from_ref(value),
    };
    let strings: Option<Vec<&str>> = values.iter().map(Value::as_str).collect();
    strings.ok_or_else(|| JwtError::Invalid(format!("the claim {name:?} must contain strings")))
}
