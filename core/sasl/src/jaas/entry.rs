//! A JAAS entry, and the meaning of its options for Kafka's login modules.

use std::collections::BTreeMap;

use crate::credentials::Credentials;
use crate::mechanism::Mechanism;
use crate::outcome::ConfigError;
use crate::secret::Secret;

/// The supported login modules. A class name only selects one of these, and loads no code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginModule {
    /// `PlainLoginModule`.
    Plain,
    /// `ScramLoginModule`.
    Scram,
    /// `OAuthBearerLoginModule`.
    OAuthBearer,
}

impl LoginModule {
    /// All supported modules.
    pub const ALL: [LoginModule; 3] = [
        LoginModule::Plain,
        LoginModule::Scram,
        LoginModule::OAuthBearer,
    ];

    /// The module that implements a mechanism.
    pub fn of(mechanism: Mechanism) -> LoginModule {
        match mechanism {
            Mechanism::Plain => LoginModule::Plain,
            Mechanism::Scram(_) => LoginModule::Scram,
            Mechanism::OAuthBearer => LoginModule::OAuthBearer,
        }
    }

    /// The Java class name.
    pub fn class(self) -> &'static str {
        match self {
            LoginModule::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
            LoginModule::Scram => "org.apache.kafka.common.security.scram.ScramLoginModule",
            LoginModule::OAuthBearer => {
                "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule"
            }
        }
    }
}

/// A login module with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JaasEntry {
    /// The module.
    pub module: LoginModule,
    /// The options. Every value is treated as a secret.
    pub options: BTreeMap<String, Secret>,
}

impl JaasEntry {
    /// The value of an option. The caller must keep it out of logs and errors.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(Secret::expose)
    }

    /// The options whose names extend `prefix`, such as `extension_`, keyed by the rest of the name.
    pub fn options_with_prefix(&self, prefix: &str) -> BTreeMap<String, Secret> {
        let matching = self.options.iter().filter_map(|(name, value)| {
            let rest = name.strip_prefix(prefix).filter(|it| !it.is_empty())?;
            Some((rest.to_owned(), value.clone()))
        });
        matching.collect()
    }

    /// The users that a PLAIN listener accepts: the `user_<name>` options of a `PlainLoginModule`.
    pub fn plain_users(&self) -> BTreeMap<String, Secret> {
        match self.module {
            LoginModule::Plain => self.options_with_prefix("user_"),
            LoginModule::Scram | LoginModule::OAuthBearer => BTreeMap::new(),
        }
    }

    /// The credentials for outgoing connections, from `username`, `password` and `tokenauth`. For
    /// OAUTHBEARER they have no token yet.
    pub fn credentials(&self, mechanism: Mechanism) -> Result<Credentials, ConfigError> {
        // In Kafka, the PLAIN and SCRAM modules each supply a password for both mechanisms.
        let needs_token = mechanism == Mechanism::OAuthBearer;
        if needs_token != (self.module == LoginModule::OAuthBearer) {
            let class = LoginModule::of(mechanism).class();
            let why = format!("the mechanism {mechanism} needs the login module {class}");
            return Err(ConfigError(why));
        }
        if needs_token {
            return Ok(Credentials::OAuthBearer(None));
        }
        let (Some(user), Some(password)) = (self.option("username"), self.options.get("password"))
        else {
            return Err(ConfigError(format!(
                "logging in with {mechanism} needs the JAAS options username and password"
            )));
        };
        let mut credentials = Credentials::password(mechanism, user, password.clone())?;
        if let Credentials::Scram {
            is_delegation_token,
            ..
        } = &mut credentials
        {
            let option = self.option("tokenauth");
            *is_delegation_token = option.is_some_and(|it| it.eq_ignore_ascii_case("true"));
        }
        Ok(credentials)
    }
}
