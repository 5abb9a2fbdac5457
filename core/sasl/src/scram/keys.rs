//! SCRAM's key derivation, and the passwords of delegation tokens.

use std::fmt;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::{digest, pbkdf2};

use crate::mechanism::ScramMechanism;
use crate::secret::{Secret, SecretBytes};

/// The verifier that a server stores for a SCRAM user.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The salt.
    pub salt: Vec<u8>,
    /// The hash of the client key.
    pub stored_key: SecretBytes,
    /// The key with which the server proves its identity.
    pub server_key: SecretBytes,
    /// The PBKDF2 iteration count.
    pub iterations: u32,
}

impl ScramCredential {
    /// Derives a credential from a password. This takes milliseconds, in proportion to
    /// `iterations`, which the caller validates.
    pub fn from_password(
        mechanism: ScramMechanism,
        password: &Secret,
        salt: &[u8],
        iterations: u32,
    ) -> ScramCredential {
        let salted = salted_password(mechanism, password, salt, iterations);
        ScramCredential::from_salted_password(mechanism, salted.expose(), salt, iterations)
    }

    /// Derives a credential from a salted password, as in AlterUserScramCredentials. This is cheap.
    pub fn from_salted_password(
        mechanism: ScramMechanism,
        salted_password: &[u8],
        salt: &[u8],
        iterations: u32,
    ) -> ScramCredential {
        let client_key = client_key(mechanism, salted_password);
        ScramCredential {
            salt: salt.to_vec(),
            stored_key: SecretBytes::new(hash(mechanism, &client_key)),
            server_key: SecretBytes::new(hmac(mechanism, salted_password, b"Server Key")),
            iterations,
        }
    }
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// The HMAC of a delegation token, given `delegation.token.secret.key` (KIP-48).
pub fn delegation_token_hmac(secret_key: &Secret, token_id: &str) -> SecretBytes {
    let key = secret_key.expose().as_bytes();
    SecretBytes::new(hmac(ScramMechanism::Sha512, key, token_id.as_bytes()))
}

/// The SCRAM password of a delegation token: its HMAC in Base64.
pub fn delegation_token_password(secret_key: &Secret, token_id: &str) -> Secret {
    Secret::new(STANDARD.encode(delegation_token_hmac(secret_key, token_id).expose()))
}

/// Generates a salt of the form that Kafka's tools use.
pub fn random_salt(random: [u8; 16]) -> Vec<u8> {
    random_text(&random).into_bytes()
}

/// A 130-bit number in base 36, like Kafka's salts and nonces, so that a decoy salt looks real.
/// Hashing also keeps the output of the caller's generator off the wire.
pub(crate) fn random_text(seed: &[u8]) -> String {
    let mut number = hash(ScramMechanism::Sha256, seed);
    number.truncate(17);
    number[0] &= 0b11;
    let mut digits = Vec::new();
    while digits.is_empty() || number.iter().any(|byte| *byte != 0) {
        let mut remainder = 0;
        for byte in &mut number {
            let value = remainder << 8 | u32::from(*byte);
            (*byte, remainder) = ((value / 36) as u8, value % 36);
        }
        digits.extend(char::from_digit(remainder, 36));
    }
    digits.into_iter().rev().collect()
}

/// The PBKDF2 of a password, which AlterUserScramCredentials carries. It takes milliseconds.
pub fn salted_password(
    mechanism: ScramMechanism,
    password: &Secret,
    salt: &[u8],
    iterations: u32,
) -> SecretBytes {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    let mut salted = vec![0; mechanism.key_bytes()];
    let password = password.expose().as_bytes();
    pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
    SecretBytes::new(salted)
}

pub(crate) fn client_key(mechanism: ScramMechanism, salted_password: &[u8]) -> Vec<u8> {
    hmac(mechanism, salted_password, b"Client Key")
}

pub(crate) fn hmac(mechanism: ScramMechanism, key: &[u8], data: &[u8]) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => ring::hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => ring::hmac::HMAC_SHA512,
    };
    let key = ring::hmac::Key::new(algorithm, key);
    ring::hmac::sign(&key, data).as_ref().to_vec()
}

pub(crate) fn hash(mechanism: ScramMechanism, data: &[u8]) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => &digest::SHA256,
        ScramMechanism::Sha512 => &digest::SHA512,
    };
    digest::digest(algorithm, data).as_ref().to_vec()
}

pub(crate) fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter().zip(right).map(|(a, b)| a ^ b).collect()
}
