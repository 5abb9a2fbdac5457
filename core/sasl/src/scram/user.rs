//! Users in the syntax of `kafka-storage format --add-scram`.
//!
//! A client can log in with Kafka's `saltedpassword` as with the password. Ottla therefore also
//! takes `storedkey` and `serverkey`, which are all that the cluster stores.
//!
//! An error never repeats the input, because any part of a malformed entry may be a password.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::keys::{ScramCredential, random_salt};
use crate::limits::{MAX_JAAS_BYTES, MAX_SCRAM_ITERATIONS, MIN_SCRAM_ITERATIONS};
use crate::mechanism::ScramMechanism;
use crate::outcome::ConfigError;
use crate::secret::{Secret, SecretBytes};

const KEYS: [&str; 7] = [
    "name",
    "password",
    "saltedpassword",
    "storedkey",
    "serverkey",
    "salt",
    "iterations",
];

#[derive(Clone, Debug, PartialEq, Eq)]
enum Password {
    Clear(Secret),
    Salted(SecretBytes),
    Keys {
        stored: SecretBytes,
        server: SecretBytes,
    },
}

/// A SCRAM user to create, such as `SCRAM-SHA-256=[name=alice,password=secret]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramUser {
    /// The mechanism.
    pub mechanism: ScramMechanism,
    /// The user name.
    pub name: String,
    password: Password,
    salt: Option<Vec<u8>>,
    iterations: u32,
}

impl ScramUser {
    /// Parses any number of entries, separated by commas, semicolons or white space.
    pub fn parse_list(text: &str) -> Result<Vec<ScramUser>, ConfigError> {
        if MAX_JAAS_BYTES < text.len() {
            let why = format!("the list of SCRAM users exceeds {MAX_JAAS_BYTES} bytes");
            return Err(ConfigError(why));
        }
        let mut users: Vec<ScramUser> = Vec::new();
        let mut names = BTreeMap::new();
        let mut rest = skip_separators(text);
        while !rest.is_empty() {
            // A password may contain `]`, so an entry ends only before another entry or the end.
            let mut ends = rest.match_indices(']').map(|(at, _)| at + 1);
            let end = ends.find(|end| {
                let next = skip_separators(&rest[*end..]);
                next.is_empty() || next.starts_with("SCRAM-")
            });
            let (entry, tail) = rest.split_at(end.unwrap_or(rest.len()));
            let number = users.len() + 1;
            let error = |why: String| ConfigError(format!("SCRAM user {number}: {why}"));
            let user = ScramUser::parse(entry).map_err(error)?;
            if let Some(earlier) = names.insert((user.mechanism, user.name.clone()), number) {
                return Err(error(format!("it repeats user {earlier}; remove one")));
            }
            users.push(user);
            rest = skip_separators(tail);
        }
        Ok(users)
    }

    fn parse(entry: &str) -> Result<ScramUser, String> {
        let syntax = "write SCRAM-SHA-256=[name=...,password=...], or the same with SCRAM-SHA-512";
        let (mechanism, body) = entry.split_once("=[").ok_or(syntax)?;
        let mut mechanisms = ScramMechanism::ALL.into_iter();
        let mechanism = mechanisms.find(|it| it.name() == mechanism).ok_or(syntax)?;
        let fields = fields(body.strip_suffix(']').ok_or(syntax)?)?;
        let binary = |key: &str| {
            let decoded = fields.get(key).map(|value| STANDARD.decode(value));
            decoded
                .transpose()
                .map_err(|_| format!("{key} must be Base64"))
        };
        let salt = binary("salt")?;
        let derived = |key: &str| match binary(key)? {
            None => Ok(None),
            Some(_) if salt.is_none() => Err(format!("{key} needs salt")),
            Some(it) if it.len() == mechanism.key_bytes() => Ok(Some(SecretBytes::new(it))),
            Some(_) => Err(format!("{key} must have {} bytes", mechanism.key_bytes())),
        };
        let keys = (derived("storedkey")?, derived("serverkey")?);
        let password = match (fields.get("password"), derived("saltedpassword")?, keys) {
            (Some(password), None, (None, None)) => Password::Clear(Secret::new(*password)),
            (None, Some(salted), (None, None)) => Password::Salted(salted),
            (None, None, (Some(stored), Some(server))) => Password::Keys { stored, server },
            _ => return Err("set password, saltedpassword, or storedkey and serverkey".into()),
        };
        let iterations = fields.get("iterations");
        let iterations = iterations.map_or(Some(MIN_SCRAM_ITERATIONS), |it| it.parse().ok());
        let iterations = iterations
            .filter(|it| (MIN_SCRAM_ITERATIONS..=MAX_SCRAM_ITERATIONS).contains(it))
            .ok_or_else(|| {
                format!("iterations must be from {MIN_SCRAM_ITERATIONS} to {MAX_SCRAM_ITERATIONS}")
            })?;
        Ok(ScramUser {
            mechanism,
            name: (*fields.get("name").ok_or("name is missing")?).to_owned(),
            password,
            salt,
            iterations,
        })
    }

    /// The entry for a credential. It contains nothing with which a client can log in.
    pub fn entry(mechanism: ScramMechanism, name: &str, credential: &ScramCredential) -> String {
        format!(
            "{}=[name={name},iterations={},salt={},storedkey={},serverkey={}]",
            mechanism.name(),
            credential.iterations,
            STANDARD.encode(&credential.salt),
            STANDARD.encode(credential.stored_key.expose()),
            STANDARD.encode(credential.server_key.expose()),
        )
    }

    /// Derives the credential. The salt comes from `random`, unless the entry has one.
    pub fn credential(&self, random: [u8; 16]) -> ScramCredential {
        let salt = self.salt.clone().unwrap_or_else(|| random_salt(random));
        let (mechanism, iterations) = (self.mechanism, self.iterations);
        match &self.password {
            Password::Clear(password) => {
                ScramCredential::from_password(mechanism, password, &salt, iterations)
            }
            Password::Salted(salted) => {
                ScramCredential::from_salted_password(mechanism, salted.expose(), &salt, iterations)
            }
            Password::Keys { stored, server } => ScramCredential {
                salt,
                stored_key: stored.clone(),
                server_key: server.clone(),
                iterations,
            },
        }
    }
}

fn skip_separators(text: &str) -> &str {
    text.trim_start_matches(|c: char| c.is_whitespace() || c == ',' || c == ';')
}

fn fields(body: &str) -> Result<BTreeMap<&str, &str>, String> {
    let mut fields = BTreeMap::new();
    for (number, field) in (1..).zip(body.split(',')) {
        let pair = field.trim().split_once('=');
        let Some((key, value)) = pair.filter(|(key, _)| KEYS.contains(key)) else {
            return Err(format!(
                "field {number} must be key=value with one of the keys {}; a value cannot contain \
                 a comma",
                KEYS.join(", ")
            ));
        };
        let unquoted = value.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        let value = unquoted.unwrap_or(value);
        if value.is_empty() || fields.insert(key, value).is_some() {
            return Err(format!("{key} must be set once, and cannot be empty"));
        }
    }
    Ok(fields)
}
