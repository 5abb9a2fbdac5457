//! Fetches key sets, and tokens with the client credentials grant (RFC 6749, 4.4).

use std::fs::{self, File};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sasl::limits::{MAX_JWKS_BYTES, MAX_TOKEN_BYTES};
use ottla_sasl::{BearerToken, Jwks, Secret, unverified_expiry_ms};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use crate::endpoint::{Endpoint, Location};
use crate::error::Error;
use crate::http::{Form, HttpSettings, read_limited, request};

/// A response may also carry an id token and a refresh token.
const MAX_TOKEN_RESPONSE_BYTES: usize = 4 * MAX_TOKEN_BYTES;

const FORM_ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// An OAuth client's identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientCredentials {
    /// `sasl.oauthbearer.client.credentials.client.id`, or the JAAS option `clientId`.
    pub client_id: String,
    /// `sasl.oauthbearer.client.credentials.client.secret`, or the JAAS option `clientSecret`.
    pub client_secret: Secret,
    /// `sasl.oauthbearer.scope`, or the JAAS option `scope`.
    pub scope: Option<String>,
    /// `sasl.oauthbearer.header.urlencode`: whether to encode the id and the secret in the header.
    pub urlencode_header: bool,
}

/// An access token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The token, which is valid for [`BearerToken::new`].
    pub value: Secret,
    /// The expiry on the caller's wall clock. It is unknown for an opaque token without
    /// `expires_in`.
    pub expires_at_ms: Option<i64>,
}

/// Fetches and parses a key set.
pub fn fetch_jwks(endpoint: &Endpoint, http: &HttpSettings) -> Result<Jwks, Error> {
    let document = match &endpoint.0 {
        Location::File(path) => read_file(path, MAX_JWKS_BYTES),
        Location::Http(uri) => request(uri, None, http, MAX_JWKS_BYTES),
    };
    document
        .and_then(|document| Jwks::parse(&document).map_err(|error| Error::fatal(error.0)))
        .map_err(|error| error.context(format_args!("cannot get the JWKS from {endpoint}")))
}

/// Fetches a token at the wall clock time `now_ms`. A file contains only the token, and needs no
/// credentials.
pub fn fetch_token(
    endpoint: &Endpoint,
    credentials: Option<&ClientCredentials>,
    http: &HttpSettings,
    now_ms: i64,
) -> Result<Token, Error> {
    let token = match &endpoint.0 {
        Location::File(path) => read_file(path, MAX_TOKEN_RESPONSE_BYTES)
            .and_then(|content| token(String::from_utf8_lossy(&content).trim(), None)),
        Location::Http(uri) => form(credentials)
            .and_then(|form| request(uri, Some(&form), http, MAX_TOKEN_RESPONSE_BYTES))
            .and_then(|body| parse_response(&body, now_ms)),
    };
    token.map_err(|error| error.context(format_args!("cannot get a token from {endpoint}")))
}

fn read_file(path: &Path, max_bytes: usize) -> Result<Vec<u8>, Error> {
    // Another program may be about to create or replace the file.
    let unreadable = |error: std::io::Error| Error::retriable(error.to_string());
    // Opening a pipe would block without a timeout.
    if !fs::metadata(path).map_err(unreadable)?.is_file() {
        return Err(Error::fatal("it is not a regular file"));
    }
    let content = read_limited(File::open(path).map_err(unreadable)?, max_bytes)?;
    if content.is_empty() {
        return Err(Error::retriable("the file is empty"));
    }
    Ok(content)
}

fn form(credentials: Option<&ClientCredentials>) -> Result<Form, Error> {
    let missing = || Error::fatal("set a client id and a client secret");
    let credentials = credentials.ok_or_else(missing)?;
    let id = credentials.client_id.trim();
    let secret = credentials.client_secret.expose().trim();
    if id.is_empty() || secret.is_empty() {
        return Err(missing());
    }
    let encode = |text| utf8_percent_encode(text, FORM_ESCAPED);
    let pair = match credentials.urlencode_header {
        true => format!("{}:{}", encode(id), encode(secret)),
        false => format!("{id}:{secret}"),
    };
    let scope = credentials.scope.as_deref().unwrap_or_default().trim();
    Ok(Form {
        authorization: format!("Basic {}", STANDARD.encode(pair)).into(),
        body: match scope {
            "" => "grant_type=client_credentials".to_owned(),
            _ => format!("grant_type=client_credentials&scope={}", encode(scope)),
        },
    })
}

fn parse_response(body: &[u8], now_ms: i64) -> Result<Token, Error> {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let field = |name: &str| response[name].as_str().filter(|it| !it.trim().is_empty());
    let Some(value) = field("access_token").or_else(|| field("id_token")) else {
        let why = "the response is not JSON with an access_token; check the URL";
        return Err(Error::fatal(why));
    };
    // Some providers send the number as a string.
    let seconds = (response["expires_in"].as_i64()).or_else(|| field("expires_in")?.parse().ok());
    let lifetime_ms = seconds
        .filter(|it| 0 < *it)
        .map(|it| it.saturating_mul(1000));
    token(
        value.trim(),
        lifetime_ms.map(|it| now_ms.saturating_add(it)),
    )
}

/// `expires_in` takes precedence over the `exp` claim, because it does not depend on clock skew.
fn token(value: &str, expires_at_ms: Option<i64>) -> Result<Token, Error> {
    let token = BearerToken::new(value.into(), Default::default());
    Ok(Token {
        value: token
            .map_err(|error| Error::fatal(error.0))?
            .value()
            .clone(),
        expires_at_ms: expires_at_ms.or_else(|| unverified_expiry_ms(value)),
    })
}
