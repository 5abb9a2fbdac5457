//! The compact form of a JWT: three Base64 parts. Nothing here verifies a token.

use std::fmt;

use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use serde_json::{Map, Value};

use crate::limits;

/// JOSE omits the padding, but some providers send it.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::URL_SAFE,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

pub(super) type Object = Map<String, Value>;

/// The reason that a token is rejected. `Display` escapes text from the token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwtError {
    /// The key set has no key with this id, or no key for a token without one. A refresh may help.
    UnknownKey(Option<String>),
    /// The token has expired.
    Expired,
    /// The token lacks this required scope.
    MissingScope(String),
    /// Any other reason.
    Invalid(String),
}

impl JwtError {
    pub(super) fn invalid(why: impl Into<String>) -> JwtError {
        JwtError::Invalid(why.into())
    }
}

impl fmt::Display for JwtError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JwtError::UnknownKey(Some(id)) => {
                write!(f, "the JWKS has no usable key with id {id:?}")
            }
            JwtError::UnknownKey(None) => f.write_str("the JWKS has no key for the token"),
            JwtError::Expired => f.write_str("the token has expired"),
            JwtError::MissingScope(scope) => write!(f, "the token lacks the scope {scope:?}"),
            JwtError::Invalid(why) => write!(f, "invalid token: {why}"),
        }
    }
}

impl std::error::Error for JwtError {}

pub(super) struct Token<'a> {
    pub header: Object,
    /// The encoded header and claims, which the signature covers.
    pub signed: &'a str,
    pub signature: Vec<u8>,
    claims: &'a str,
}

impl Token<'_> {
    pub fn parse(text: &str) -> Result<Token<'_>, JwtError> {
        if limits::MAX_TOKEN_BYTES < text.len() {
            let why = format!("it exceeds {} bytes", limits::MAX_TOKEN_BYTES);
            return Err(JwtError::Invalid(why));
        }
        let malformed = || JwtError::invalid("it is not a JWT");
        let (signed, signature) = text.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        Ok(Token {
            header: object(header).ok_or_else(malformed)?,
            signed,
            signature: BASE64.decode(signature).map_err(|_| malformed())?,
            claims,
        })
    }

    pub fn claims(&self) -> Result<Object, JwtError> {
        object(self.claims).ok_or_else(|| JwtError::invalid("its claims are not a JSON object"))
    }
}

fn object(encoded: &str) -> Option<Object> {
    serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()
}

/// Reads a claim in seconds, which may have a fraction, as milliseconds. The conversion saturates.
pub(super) fn time_ms(claims: &Object, name: &str) -> Result<Option<i64>, JwtError> {
    match claims.get(name).map(Value::as_f64) {
        None => Ok(None),
        Some(Some(seconds)) => Ok(Some((seconds * 1000.0).round() as i64)),
        Some(None) => Err(JwtError::Invalid(format!("{name} is not a number"))),
    }
}

/// The `exp` claim of a JWT, without any validation. A client uses it to schedule a refresh.
pub fn unverified_expiry_ms(token: &str) -> Option<i64> {
    time_ms(&Token::parse(token).ok()?.claims().ok()?, "exp").ok()?
}
