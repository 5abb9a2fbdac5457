//! Hands out the settings with which a client connects to a secured broker.

use ottla_broker::SecurityProtocol;
use ottla_sasl::{LoginModule, Secret};

use crate::broker::Broker;
use crate::error::Error;
use ottla_runtime::security::jaas;

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// What a client needs to connect to a [`Broker`]. `Debug` hides the password.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    bootstrap: String,
    protocol: SecurityProtocol,
    ca_certificate: Option<String>,
    login: Option<(String, Secret)>,
    mechanism: &'static str,
}

impl Broker {
    /// Returns the settings with which a client logs in as `user`, or as the first user for `None`.
    /// They use PLAIN, and apply to the first listener.
    ///
    /// ```
    /// let broker = ottla::Broker::builder().tls().user("alice", "secret").start()?;
    /// let mut producer = ottla::client::Producer::builder(broker.bootstrap());
    /// for (key, value) in broker.client_settings("alice")?.pairs() {
    ///     producer = producer.set(key, value);
    /// }
    /// # producer.build()?;
    /// # Ok::<(), ottla::Error>(())
    /// ```
    pub fn client_settings<'a>(
        &self,
        user: impl Into<Option<&'a str>>,
    ) -> Result<ClientSettings, Error> {
        let users = self.users();
        let login = match user.into() {
            None => users.first(),
            Some(user) => Some(users.iter().find(|it| it.0 == user).ok_or_else(|| {
                let names: Vec<&str> = users.iter().map(|it| &*it.0).collect();
                Error::invalid(format!(
                    "there is no user {user:?}: the users are {names:?}"
                ))
            })?),
        };
        let listeners = &self.members[0].configuration.listeners;
        let protocol = listeners.protocol(&listeners.client[self.first_client_listener()].name);
        // The addresses are ordered by node, then by listener.
        let per_node = listeners.client.len() - self.first_client_listener();
        let addresses: Vec<&str> = self.bootstrap().split(',').step_by(per_node).collect();
        let ca_certificate = self.ca_certificate().filter(|_| protocol.uses_tls());
        Ok(ClientSettings {
            bootstrap: addresses.join(","),
            protocol,
            ca_certificate: ca_certificate.map(str::to_owned),
            login: login.filter(|_| protocol.uses_sasl()).cloned(),
            mechanism: MECHANISMS[0],
        })
    }

    /// The certificate that clients must trust, in PEM, if the broker was started with
    /// [`Builder::tls`](crate::Builder::tls).
    pub fn ca_certificate(&self) -> Option<&str> {
        Some(&self.secured.as_ref()?.certificates.as_ref()?.0)
    }
}

impl ClientSettings {
    /// Logs in with `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub fn mechanism(mut self, name: &str) -> Result<ClientSettings, Error> {
        let found = MECHANISMS
            .into_iter()
            .find(|it| it.eq_ignore_ascii_case(name));
        self.mechanism = found.ok_or_else(|| {
            let known = MECHANISMS.join(", ");
            Error::invalid(format!("mechanism must be one of {known}, not {name:?}"))
        })?;
        Ok(self)
    }

    /// The settings for Ottla's client, librdkafka and the clients that are built on it.
    pub fn pairs(&self) -> Vec<(&'static str, String)> {
        let mut pairs = self.shared();
        pairs.extend(self.ca_certificate.clone().map(|pem| ("ssl.ca.pem", pem)));
        if let Some((user, password)) = &self.login {
            pairs.push(("sasl.username", user.clone()));
            pairs.push(("sasl.password", password.expose().to_owned()));
        }
        pairs
    }

    /// The settings for the Java client and Kafka's tools.
    pub fn java_pairs(&self) -> Vec<(&'static str, String)> {
        let mut pairs = self.shared();
        if let Some(pem) = &self.ca_certificate {
            pairs.push(("ssl.truststore.type", "PEM".to_owned()));
            pairs.push(("ssl.truststore.certificates", pem.clone()));
        }
        if let Some((user, password)) = &self.login {
            let module = match self.mechanism {
                "PLAIN" => LoginModule::Plain,
                _ => LoginModule::Scram,
            };
            let options = [("username", &**user), ("password", password.expose())];
            pairs.push(("sasl.jaas.config", jaas(module, options)));
        }
        pairs
    }

    fn shared(&self) -> Vec<(&'static str, String)> {
        let mut pairs = vec![
            ("bootstrap.servers", self.bootstrap.clone()),
            ("security.protocol", self.protocol.to_string()),
        ];
        if self.login.is_some() {
            pairs.push(("sasl.mechanism", self.mechanism.to_owned()));
        }
        pairs
    }
}
