//! Admin calls for SCRAM credentials (KIP-554).

use ottla_machine::quoted;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::*;
use ottla_sasl::limits::{MAX_SCRAM_ITERATIONS, MIN_SCRAM_ITERATIONS};
use ottla_sasl::{ScramMechanism, Secret, SecretBytes, random_salt, salted_password};
use serde::{Deserialize, Serialize};

use super::operation::{Operation, check, only};
use crate::cluster::{Body, Request, owned};
use crate::error::Error;
use crate::offsets::TopicPartition;

/// A user's credential for one mechanism.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ScramCredentialListing {
    /// The user's name.
    pub user: String,
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
    /// The iteration count of the password hash.
    pub iterations: i32,
}

/// Lists the SCRAM credentials of all users, sorted by user.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListScramCredentials {}

impl Operation for ListScramCredentials {
    type Output = Vec<ScramCredentialListing>;

    fn describe(&self) -> String {
        "list the SCRAM credentials".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(DescribeUserScramCredentialsRequest { users: None })
    }

    fn read(&self, body: &Body, output: &mut Self::Output) -> Result<(), Error> {
        let response = body.decode(DescribeUserScramCredentialsResponse::decode)?;
        check(response.error_code, response.error_message.as_deref())?;
        for user in &response.results {
            if user.error_code != ErrorCode::ResourceNotFound.code() {
                check(user.error_code, user.error_message.as_deref())?;
            }
            output.extend(user.credential_infos.iter().map(|it| {
                let mechanism = ScramMechanism::from_code(it.mechanism);
                ScramCredentialListing {
                    user: user.user.to_string(),
                    mechanism: mechanism.map_or("unknown", ScramMechanism::name).into(),
                    iterations: it.iterations,
                }
            }));
        }
        output.sort();
        Ok(())
    }
}

fn parse_mechanism(name: &str) -> Result<ScramMechanism, Error> {
    let mut all = ScramMechanism::ALL.into_iter();
    let found = all.find(|it| it.name().eq_ignore_ascii_case(name));
    found.ok_or_else(|| {
        let name = quoted(name);
        Error::invalid(format!(
            "{name} is not a SCRAM mechanism: use SCRAM-SHA-256 or SCRAM-SHA-512"
        ))
    })
}

fn read_result(body: &Body) -> Result<(), Error> {
    let response = body.decode(AlterUserScramCredentialsResponse::decode)?;
    let result = only(body, &response.results)?;
    check(result.error_code, result.error_message.as_deref())
}

/// Creates or replaces a credential. The password itself never leaves the client.
#[derive(Clone, Debug)]
pub struct UpsertScramCredential {
    user: String,
    mechanism: ScramMechanism,
    iterations: u32,
    salt: Vec<u8>,
    salted_password: SecretBytes,
}

impl UpsertScramCredential {
    /// Hashes the password with a salt made from `random`. The default of `iterations` is 4096.
    pub fn new(
        user: &str,
        mechanism: &str,
        password: &str,
        iterations: Option<u32>,
        random: [u8; 16],
    ) -> Result<UpsertScramCredential, Error> {
        let mechanism = parse_mechanism(mechanism)?;
        let iterations = iterations.unwrap_or(MIN_SCRAM_ITERATIONS);
        if !(MIN_SCRAM_ITERATIONS..=MAX_SCRAM_ITERATIONS).contains(&iterations) {
            return Err(Error::invalid(format!(
                "the iteration count must be {MIN_SCRAM_ITERATIONS} to {MAX_SCRAM_ITERATIONS}, \
                 not {iterations}"
            )));
        }
        if password.is_empty() {
            return Err(Error::invalid("the password must not be empty"));
        }
        let salt = random_salt(random);
        Ok(UpsertScramCredential {
            user: user.into(),
            mechanism,
            iterations,
            salted_password: salted_password(mechanism, &Secret::new(password), &salt, iterations),
            salt,
        })
    }
}

impl Operation for UpsertScramCredential {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("set the password of user {}", quoted(&self.user))
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![ScramCredentialUpsertion {
                name: owned(&self.user),
                mechanism: self.mechanism.code(),
                iterations: self.iterations as i32,
                salt: self.salt.clone().into(),
                salted_password: self.salted_password.expose().to_vec().into(),
            }],
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        read_result(body)
    }
}

/// Deletes a user's credential for one mechanism. Open connections stay logged in.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteScramCredential {
    /// The user's name.
    pub user: String,
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub mechanism: String,
}

impl Operation for DeleteScramCredential {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("delete the credential of user {}", quoted(&self.user))
    }

    fn validate(&self) -> Result<(), Error> {
        parse_mechanism(&self.mechanism).map(drop)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(AlterUserScramCredentialsRequest {
            deletions: vec![ScramCredentialDeletion {
                name: owned(&self.user),
                mechanism: parse_mechanism(&self.mechanism).map_or(0, ScramMechanism::code),
            }],
            upsertions: Vec::new(),
        })
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        read_result(body)
    }
}
