//! A user's SASL credentials, and the Kafka clients that log in with them.

use ottla_client::{Admin, Builder, Consumer, Error, ErrorCode, ErrorKind, Producer, Runtime};
use ottla_operations::connection::{Connection, Probe};
use ottla_operations::units::now_ms;
use ottla_sasl::{BearerToken, unverified_expiry_ms};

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

/// Why a login has failed.
#[derive(Clone, Debug)]
pub enum LoginFailure {
    /// The credentials are wrong, or no longer valid.
    Rejected(&'static str),
    /// The cluster could not check them.
    Unreachable(Error),
}

/// Configures clients with one user's credentials.
#[derive(Clone)]
pub struct Clients {
    connection: Connection,
    expiry_ms: Option<i64>,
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
        if let Some(credentials) = credentials {
            connection.set("sasl.mechanism", credentials.mechanism)?;
            if credentials.mechanism == OAUTH {
                connection.set_token(credentials.secret.trim());
            } else {
                connection.retain(|it| it.role != "oauth");
                connection.set("sasl.username", credentials.user)?;
                connection.set("sasl.password", credentials.secret)?;
            }
        }
        Ok(Clients {
            expiry_ms: connection.token().and_then(unverified_expiry_ms),
            connection,
            runtime: runtime.clone(),
        })
    }

    /// The credentials, unless the cluster has no logins.
    pub fn credentials(&self) -> Option<Credentials<'_>> {
        let get = |name| self.connection.get(name);
        Some(Credentials {
            mechanism: get("sasl.mechanism")?,
            user: get("sasl.username").unwrap_or_default(),
            secret: self.connection.token().or(get("sasl.password"))?,
        })
    }

    /// Whether the credentials are a token that has expired.
    pub fn has_expired(&self) -> bool {
        self.expiry_ms.is_some_and(|at| at <= now_ms())
    }

    /// Logs in on a new connection, and returns its client. An open connection proves nothing,
    /// because it outlives a deleted user and a changed password.
    pub async fn log_in(&self) -> Result<Admin, LoginFailure> {
        // The client would not send such a token, and would wait for a better one.
        let check_token = || match self.connection.token() {
            _ if self.has_expired() => Err(LoginFailure::Rejected("the token has expired")),
            Some(it) if BearerToken::new(it.into(), Default::default()).is_err() => {
                Err(LoginFailure::Rejected("the token is malformed"))
            }
            _ => Ok(()),
        };
        check_token()?;
        let probe = async {
            let admin = self.admin().build()?;
            admin.run(Probe).await.map(|_| admin)
        };
        let result = probe.await;
        check_token()?;
        result.map_err(|why| {
            // The client itself rejects a name or a password that SASL cannot carry.
            let is_unsendable = why.kind() == ErrorKind::Invalid;
            match (
                why.is(ErrorCode::SaslAuthenticationFailed) || is_unsendable,
                self.connection.token(),
            ) {
                (true, Some(_)) => LoginFailure::Rejected("the cluster rejected the token"),
                (true, None) => LoginFailure::Rejected("the user name or the password is wrong"),
                (false, _) => LoginFailure::Unreachable(why),
            }
        })
    }

    /// The settings of the clients, with the credentials.
    pub fn connection(&self) -> &Connection {
        &self.connection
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
        builder.runtime(&self.runtime).log(|_, _| {})
    }
}
