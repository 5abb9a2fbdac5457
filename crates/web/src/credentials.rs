//! A user's SASL credentials, and the Kafka clients that log in with them.

use ottla_client::{Admin, Builder, Consumer, Error, Producer, Runtime, Token};
use ottla_operations::connection::Connection;

use crate::limits::CALL_TIMEOUT;

/// The mechanisms for a user name and a password, in order of preference.
pub const PASSWORD_MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];
/// The mechanism for a token.
pub const OAUTH: &str = "OAUTHBEARER";

/// What a user has presented to log in with SASL.
#[derive(Clone, Copy)]
pub struct Credentials<'a> {
    /// The SASL mechanism.
    pub mechanism: &'a str,
    /// The user name. A token needs none.
    pub user: &'a str,
    /// The password or the OAuth token.
    pub secret: &'a str,
}

/// Configures clients with one user's credentials.
#[derive(Clone)]
pub struct Clients {
    connection: Connection,
    token: Option<String>,
    runtime: Runtime,
}

impl Clients {
    /// Adds the credentials to a connection that has none. The clients' calls time out after
    /// [`CALL_TIMEOUT`].
    pub fn new(
        mut connection: Connection,
        credentials: Option<Credentials<'_>>,
        runtime: &Runtime,
    ) -> Result<Clients, Error> {
        for name in [
            "default.api.timeout.ms",
            "max.block.ms",
            "delivery.timeout.ms",
        ] {
            connection.set(name, CALL_TIMEOUT.as_millis())?;
        }
        connection.set("allow.auto.create.topics", false)?;
        let mut token = None;
        if let Some(credentials) = credentials {
            connection.set("sasl.mechanism", credentials.mechanism)?;
            if credentials.mechanism == OAUTH {
                token = Some(credentials.secret.trim().to_owned());
            } else {
                connection.retain(|it| it.role != "oauth");
                connection.set("sasl.username", credentials.user)?;
                connection.set("sasl.password", credentials.secret)?;
            }
        }
        Ok(Clients {
            connection,
            token,
            runtime: runtime.clone(),
        })
    }

    /// The credentials, unless the cluster has no logins.
    pub fn credentials(&self) -> Option<Credentials<'_>> {
        let get = |name| self.connection.get(name);
        Some(Credentials {
            mechanism: get("sasl.mechanism")?,
            user: get("sasl.username").unwrap_or_default(),
            secret: self.token.as_deref().or(get("sasl.password"))?,
        })
    }

    /// Configures an admin client.
    pub fn admin(&self) -> Builder<Admin> {
        self.configure(self.connection.admin())
    }

    /// Configures a consumer.
    pub fn consumer(&self) -> Builder<Consumer> {
        self.configure(self.connection.consumer())
    }

    /// Configures a producer.
    pub fn producer(&self) -> Builder<Producer> {
        self.configure(self.connection.producer())
    }

    fn configure<C>(&self, builder: Builder<C>) -> Builder<C> {
        // Responses show the errors, and a node's log is not the place for a user's failed logins.
        let builder = builder.runtime(&self.runtime).log(|_, _| {});
        match self.token.clone() {
            Some(token) => builder.token_provider(move || Ok(Token::new(&token))),
            None => builder,
        }
    }
}
