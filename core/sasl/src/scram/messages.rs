//! Parsers for SCRAM's messages (RFC 5802, section 7). Each returns `None` for malformed input.
//!
//! The reserved attribute `m` marks a mandatory extension, so a message with it is rejected.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::gs2;

pub(crate) struct ClientFirst<'a> {
    pub header: &'a str,
    /// The message after the header.
    pub bare: &'a str,
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: &'a str,
    pub is_delegation_token: bool,
}

impl ClientFirst<'_> {
    pub fn parse(message: &str) -> Option<ClientFirst<'_>> {
        let (authorization_id, bare) = gs2::split_header(message)?;
        let mut fields = bare.split(',');
        let user = gs2::unescape(fields.next()?.strip_prefix("n=")?)?;
        let nonce = nonce(fields.next()?)?;
        let mut is_delegation_token = false;
        for field in fields {
            if let ("tokenauth", value) = extension(field)? {
                is_delegation_token = value.eq_ignore_ascii_case("true");
            }
        }
        Some(ClientFirst {
            header: message.strip_suffix(bare)?,
            bare,
            authorization_id,
            user,
            nonce,
            is_delegation_token,
        })
    }
}

pub(crate) struct ServerFirst<'a> {
    pub nonce: &'a str,
    pub salt: Vec<u8>,
    pub iterations: u64,
}

impl ServerFirst<'_> {
    pub fn parse(message: &str) -> Option<ServerFirst<'_>> {
        let mut fields = message.split(',');
        let parsed = ServerFirst {
            nonce: nonce(fields.next()?)?,
            salt: binary(fields.next()?, "s=")?,
            iterations: fields.next()?.strip_prefix("i=")?.parse().ok()?,
        };
        fields.all(|it| extension(it).is_some()).then_some(parsed)
    }
}

pub(crate) struct ClientFinal<'a> {
    pub without_proof: &'a str,
    pub channel_binding: Vec<u8>,
    pub nonce: &'a str,
    pub proof: Vec<u8>,
}

impl ClientFinal<'_> {
    pub fn parse(message: &str) -> Option<ClientFinal<'_>> {
        let (without_proof, proof) = message.rsplit_once(',')?;
        let mut fields = without_proof.split(',');
        let parsed = ClientFinal {
            without_proof,
            channel_binding: binary(fields.next()?, "c=")?,
            nonce: nonce(fields.next()?)?,
            proof: binary(proof, "p=")?,
        };
        fields.all(|it| extension(it).is_some()).then_some(parsed)
    }
}

/// Parses the server's final message into its signature or its error.
pub(crate) fn server_final(message: &str) -> Option<Result<Vec<u8>, &str>> {
    let first = message.split(',').next()?;
    match first.strip_prefix("e=") {
        Some(error) => Some(Err(error)),
        None => binary(first, "v=").map(Ok),
    }
}

fn nonce(field: &str) -> Option<&str> {
    let nonce = field.strip_prefix("r=")?;
    (!nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic())).then_some(nonce)
}

fn binary(field: &str, prefix: &str) -> Option<Vec<u8>> {
    STANDARD.decode(field.strip_prefix(prefix)?).ok()
}

fn extension(field: &str) -> Option<(&str, &str)> {
    let (name, value) = field.split_once('=')?;
    let is_name = !matches!(name, "" | "m") && name.bytes().all(|it| it.is_ascii_alphabetic());
    (is_name && !value.is_empty() && !value.contains('\0')).then_some((name, value))
}
