//! The SCRAM client. It bounds the iteration count, and verifies the server's signature.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::keys::{ScramCredential, client_key, hmac, random_text, salted_password, xor};
use super::messages::{ServerFirst, server_final};
use crate::gs2;
use crate::limits::{MAX_SCRAM_ITERATIONS, MIN_SCRAM_ITERATIONS};
use crate::mechanism::ScramMechanism;
use crate::outcome::{ClientError, excerpt};
use crate::secret::{Secret, SecretBytes, constant_time_eq};

/// The inputs of PBKDF2: the mechanism, password, salt and iteration count.
type Derivation = (ScramMechanism, Secret, Vec<u8>, u32);

/// The last salted password, so that reconnecting and re-authenticating do not repeat PBKDF2.
#[derive(Clone, Debug, Default)]
pub struct SaltedPasswordCache {
    last: Option<(Derivation, SecretBytes)>,
    derivations: u64,
}

impl SaltedPasswordCache {
    /// How often PBKDF2 has run.
    pub fn derivations(&self) -> u64 {
        self.derivations
    }

    fn salted_password(&mut self, inputs: Derivation) -> SecretBytes {
        if let Some((cached, salted)) = &self.last
            && *cached == inputs
        {
            return salted.clone();
        }
        let (mechanism, password, salt, iterations) = &inputs;
        let salted = salted_password(*mechanism, password, salt, *iterations);
        self.derivations += 1;
        self.last = Some((inputs, salted.clone()));
        salted
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ScramClient {
    mechanism: ScramMechanism,
    password: Secret,
    nonce: String,
    first_bare: String,
}

impl ScramClient {
    pub fn new(
        mechanism: ScramMechanism,
        user: &str,
        password: &Secret,
        is_delegation_token: bool,
        random: [u8; 16],
    ) -> ScramClient {
        let nonce = random_text(&random);
        let mut first_bare = format!("n={},r={nonce}", gs2::escape(user));
        if is_delegation_token {
            first_bare.push_str(",tokenauth=true");
        }
        ScramClient {
            mechanism,
            password: password.clone(),
            nonce,
            first_bare,
        }
    }

    pub fn first_message(&self) -> SecretBytes {
        SecretBytes::new(format!("{}{}", gs2::DEFAULT_HEADER, self.first_bare).into_bytes())
    }

    /// Returns the client's final message and the signature that the server must respond with.
    pub fn final_message(
        self,
        challenge: &str,
        cache: &mut SaltedPasswordCache,
    ) -> Result<(SecretBytes, SecretBytes), ClientError> {
        let first = ServerFirst::parse(challenge).ok_or_else(malformed)?;
        let added = first.nonce.strip_prefix(&self.nonce);
        if added.is_none_or(str::is_empty) {
            let why = "the server's SCRAM nonce does not extend the client's";
            return Err(ClientError(why.to_owned()));
        }
        let allowed = MIN_SCRAM_ITERATIONS..=MAX_SCRAM_ITERATIONS;
        let iterations = u32::try_from(first.iterations).ok();
        let Some(iterations) = iterations.filter(|it| allowed.contains(it)) else {
            return Err(ClientError(format!(
                "the server demands {} SCRAM iterations; create the user's credential with \
                 {MIN_SCRAM_ITERATIONS} to {MAX_SCRAM_ITERATIONS}",
                first.iterations
            )));
        };
        let (mechanism, salt) = (self.mechanism, first.salt);
        let salted = cache.salted_password((mechanism, self.password, salt.clone(), iterations));
        let salted = salted.expose();
        let keys = ScramCredential::from_salted_password(mechanism, salted, &salt, iterations);
        let binding = STANDARD.encode(gs2::DEFAULT_HEADER);
        let without_proof = format!("c={binding},r={}", first.nonce);
        let signed = format!("{},{challenge},{without_proof}", self.first_bare);
        let sign = |key: &SecretBytes| hmac(mechanism, key.expose(), signed.as_bytes());
        let proof = xor(&client_key(mechanism, salted), &sign(&keys.stored_key));
        let message = format!("{without_proof},p={}", STANDARD.encode(proof));
        Ok((
            SecretBytes::new(message.into_bytes()),
            SecretBytes::new(sign(&keys.server_key)),
        ))
    }
}

pub(crate) fn verify_server_final(
    message: &str,
    expected: &SecretBytes,
) -> Result<(), ClientError> {
    match server_final(message).ok_or_else(malformed)? {
        Ok(signature) if constant_time_eq(&signature, expected.expose()) => Ok(()),
        Ok(_) => Err(ClientError(
            "the server's SCRAM signature is wrong: it does not have this user's credential"
                .to_owned(),
        )),
        Err(error) => Err(ClientError(format!(
            "the server rejected the login: {:?}",
            excerpt(error)
        ))),
    }
}

fn malformed() -> ClientError {
    ClientError("the server's SCRAM message is malformed".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_reproduces_the_example_of_rfc_7677() {
        let client = ScramClient {
            mechanism: ScramMechanism::Sha256,
            password: "pencil".into(),
            nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
            first_bare: "n=user,r=rOprNGfwEbeRWgbNEkqO".to_owned(),
        };
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let mut cache = SaltedPasswordCache::default();
        let (message, signature) = client.final_message(&challenge, &mut cache).unwrap();
        let expected = format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(message.expose(), expected.as_bytes());
        let last = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(verify_server_final(last, &signature), Ok(()));
    }
}
