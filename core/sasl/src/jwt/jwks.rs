//! A JSON Web Key Set (RFC 7517), and signature verification with its keys.
//!
//! A key's type, curve and `alg` determine the algorithms that it verifies. The token's header only
//! chooses among those, so it cannot turn a public key into an HMAC secret.
//!
//! ring verifies the signatures. The crate `jsonwebtoken` would replace only the choice of ring's
//! algorithm below, and has no backend for ring: it needs either aws-lc, a second C library, or the
//! crates `rsa`, `p256`, `p384` and `ed25519-dalek`. Its checks of claims read the clock.

use std::sync::Arc;

use base64::Engine;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

use super::token::{BASE64, JwtError, Token};
use crate::limits::{MAX_JWKS_BYTES, MAX_JWKS_KEYS, MAX_KEYS_TRIED};
use crate::outcome::{ConfigError, excerpt};

const RSA: &[&str] = &["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"];
const P256: &[&str] = &["ES256"];
const P384: &[&str] = &["ES384"];
const ED25519: &[&str] = &["EdDSA", "Ed25519"];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Material {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    P256(Vec<u8>),
    P384(Vec<u8>),
    Ed25519(Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    id: Option<String>,
    algorithms: Vec<&'static str>,
    material: Material,
}

/// The public keys of an identity provider. The default is empty, and clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Jwks {
    keys: Arc<[Key]>,
}

impl Jwks {
    /// Parses a key set. It skips keys that cannot verify signatures, so the set may be empty.
    pub fn parse(document: &[u8]) -> Result<Jwks, ConfigError> {
        if MAX_JWKS_BYTES < document.len() {
            let why = format!("the JWKS exceeds {MAX_JWKS_BYTES} bytes");
            return Err(ConfigError(why));
        }
        let document: Value = serde_json::from_slice(document)
            .map_err(|error| ConfigError(format!("the JWKS is not JSON: {error}")))?;
        let Some(listed) = document["keys"].as_array() else {
            return Err(ConfigError::new(
                "the JWKS has no \"keys\" array; use the provider's jwks_uri",
            ));
        };
        if MAX_JWKS_KEYS < listed.len() {
            let why = format!("the JWKS has more than {MAX_JWKS_KEYS} keys");
            return Err(ConfigError(why));
        }
        let keys: Arc<[Key]> = listed.iter().filter_map(Key::parse).collect();
        Ok(Jwks { keys })
    }

    /// The number of usable keys.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Whether the set has no keys.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(super) fn verify(&self, token: &Token<'_>, algorithm: &str) -> Result<(), JwtError> {
        if ![RSA, P256, P384, ED25519].concat().contains(&algorithm) {
            let why = format!("the algorithm {:?} is not supported", excerpt(algorithm));
            return Err(JwtError::Invalid(why));
        }
        let id = match token.header.get("kid") {
            None => None,
            Some(Value::String(id)) => Some(id.as_str()),
            Some(_) => return Err(JwtError::invalid("kid is not a string")),
        };
        let has_id = |key: &&Key| id.is_none() || key.id.as_deref() == id;
        let named = self.keys.iter().filter(has_id);
        if named.clone().next().is_none() {
            return Err(JwtError::UnknownKey(id.map(excerpt)));
        }
        let usable = named.filter(|key| key.algorithms.contains(&algorithm));
        if usable.clone().next().is_none() {
            let why = format!("its key is not meant for {algorithm}");
            return Err(JwtError::Invalid(why));
        }
        let mut tried = usable.take(MAX_KEYS_TRIED);
        if !tried.any(|key| key.verifies(token, algorithm)) {
            return Err(JwtError::invalid("the signature is wrong"));
        }
        Ok(())
    }
}

impl Key {
    fn parse(jwk: &Value) -> Option<Key> {
        let allows_verify = |it: &Value| {
            it.as_array()
                .is_some_and(|it| it.contains(&"verify".into()))
        };
        if jwk.get("use").is_some_and(|it| it != "sig")
            || !jwk.get("key_ops").is_none_or(allows_verify)
        {
            return None;
        }
        let binary = |name: &str| BASE64.decode(jwk[name].as_str()?).ok();
        // Some providers add a sign byte to integers or omit leading zeros, and ring rejects both.
        let integer = |name: &str| -> Option<Vec<u8>> {
            Some(
                binary(name)?
                    .into_iter()
                    .skip_while(|it| *it == 0)
                    .collect(),
            )
        };
        let point = |width: usize| {
            let mut uncompressed = vec![4];
            for coordinate in [integer("x")?, integer("y")?] {
                uncompressed.extend(vec![0; width.checked_sub(coordinate.len())?]);
                uncompressed.extend(coordinate);
            }
            Some(uncompressed)
        };
        let (family, material) = match (jwk["kty"].as_str()?, jwk["crv"].as_str()) {
            ("RSA", _) => {
                let n = integer("n").filter(|n| (256..=1024).contains(&n.len()))?;
                let e = integer("e")?;
                (RSA, Material::Rsa { n, e })
            }
            ("EC", Some("P-256")) => (P256, Material::P256(point(32)?)),
            ("EC", Some("P-384")) => (P384, Material::P384(point(48)?)),
            ("OKP", Some("Ed25519")) => {
                let x = binary("x").filter(|x| x.len() == 32)?;
                (ED25519, Material::Ed25519(x))
            }
            _ => return None,
        };
        let mut algorithms = family.to_vec();
        algorithms.retain(|name| jwk.get("alg").is_none_or(|only| only == name));
        (!algorithms.is_empty()).then(|| Key {
            id: jwk["kid"].as_str().map(str::to_owned),
            algorithms,
            material,
        })
    }

    fn verifies(&self, token: &Token<'_>, algorithm: &str) -> bool {
        let (message, signature) = (token.signed.as_bytes(), &token.signature[..]);
        let (verifier, key): (&'static dyn VerificationAlgorithm, _) = match &self.material {
            Material::P256(key) => (&signature::ECDSA_P256_SHA256_FIXED, key),
            Material::P384(key) => (&signature::ECDSA_P384_SHA384_FIXED, key),
            Material::Ed25519(key) => (&signature::ED25519, key),
            Material::Rsa { n, e } => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                let key = RsaPublicKeyComponents { n, e };
                return key.verify(parameters, message, signature).is_ok();
            }
        };
        let key = UnparsedPublicKey::new(verifier, key);
        key.verify(message, signature).is_ok()
    }
}
