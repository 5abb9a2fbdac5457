//! The credentials with which a client logs in.

use std::collections::BTreeMap;

use crate::limits;
use crate::mechanism::{Mechanism, ScramMechanism};
use crate::outcome::{ConfigError, excerpt};
use crate::secret::Secret;

/// A client's mechanism and secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// PLAIN.
    Plain {
        /// The user name.
        user: String,
        /// The password.
        password: Secret,
    },
    /// SCRAM.
    Scram {
        /// The variant.
        mechanism: ScramMechanism,
        /// The user name, or the id of a delegation token.
        user: String,
        /// The password, or the Base64 HMAC of a delegation token.
        password: Secret,
        /// Whether to send the `tokenauth` extension.
        is_delegation_token: bool,
    },
    /// OAUTHBEARER. The token is absent until the first one has been fetched.
    OAuthBearer(Option<BearerToken>),
}

impl Credentials {
    /// Validates a user name and password for PLAIN or SCRAM.
    pub fn password(
        mechanism: Mechanism,
        user: &str,
        password: Secret,
    ) -> Result<Credentials, ConfigError> {
        const MAX_BYTES: usize = limits::MAX_PASSWORD_MESSAGE_BYTES / 4;
        for (what, value) in [("user name", user), ("password", password.expose())] {
            if value.is_empty() || MAX_BYTES < value.len() || value.contains('\0') {
                return Err(ConfigError(format!(
                    "{mechanism} needs a {what} of 1 to {MAX_BYTES} bytes without NUL characters"
                )));
            }
        }
        let user = user.to_owned();
        match mechanism {
            Mechanism::Plain => Ok(Credentials::Plain { user, password }),
            Mechanism::Scram(mechanism) => Ok(Credentials::Scram {
                mechanism,
                user,
                password,
                is_delegation_token: false,
            }),
            Mechanism::OAuthBearer => Err(ConfigError::new(
                "OAUTHBEARER needs a token, not a user name and password",
            )),
        }
    }

    /// The mechanism.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Credentials::Plain { .. } => Mechanism::Plain,
            Credentials::Scram { mechanism, .. } => Mechanism::Scram(*mechanism),
            Credentials::OAuthBearer(_) => Mechanism::OAuthBearer,
        }
    }

    /// Whether a login can start, which it cannot without a token.
    pub fn is_ready(&self) -> bool {
        !matches!(self, Credentials::OAuthBearer(None))
    }
}

/// An OAUTHBEARER token with its SASL extensions (KIP-342), both valid in an RFC 7628 message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BearerToken {
    value: Secret,
    extensions: BTreeMap<String, Secret>,
}

impl BearerToken {
    /// Validates the syntax of a token and its extensions. The token need not be a JWT.
    pub fn new(
        value: Secret,
        extensions: BTreeMap<String, Secret>,
    ) -> Result<BearerToken, ConfigError> {
        if !is_token(value.expose()) {
            return Err(ConfigError(format!(
                "a bearer token must have 1 to {} letters, digits or characters of \"-._~+/\"",
                limits::MAX_TOKEN_BYTES
            )));
        }
        let mut bytes = value.expose().len() + "n,,.auth=Bearer ..".len();
        for (name, value) in &extensions {
            if name == "auth" || !is_extension(name, value.expose()) {
                return Err(ConfigError(format!(
                    "the SASL extension {:?} is invalid: its name must consist of letters and \
                     differ from \"auth\", and its value must be printable ASCII",
                    excerpt(name)
                )));
            }
            bytes += name.len() + value.expose().len() + 2;
        }
        if limits::MAX_OAUTHBEARER_MESSAGE_BYTES < bytes {
            return Err(ConfigError(format!(
                "the bearer token and its extensions exceed {} bytes",
                limits::MAX_OAUTHBEARER_MESSAGE_BYTES
            )));
        }
        Ok(BearerToken { value, extensions })
    }

    /// The token.
    pub fn value(&self) -> &Secret {
        &self.value
    }

    /// The extensions.
    pub fn extensions(&self) -> &BTreeMap<String, Secret> {
        &self.extensions
    }
}

/// Whether `text` is a `b64token` of RFC 6750 within the size limit.
pub(crate) fn is_token(text: &str) -> bool {
    let body = text.trim_end_matches('=');
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/".contains(&byte);
    text.len() <= limits::MAX_TOKEN_BYTES && !body.is_empty() && body.bytes().all(is_allowed)
}

/// Whether a name and value form a `kvpair` of RFC 7628.
pub(crate) fn is_extension(name: &str, value: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() || b" \t\r\n".contains(&byte);
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_name && !value.is_empty() && value.bytes().all(is_allowed)
}
