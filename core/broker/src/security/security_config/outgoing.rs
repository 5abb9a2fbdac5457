//! How this node connects to the controllers and to other brokers. It uses the protocol, the TLS
//! keys and the JAAS entry of its own listener with the same name as the target.

use ottla_machine::Transport;
use ottla_metadata::config::StaticConfig;
use ottla_sasl::{Credentials, JaasEntry, Mechanism};

use super::jaas::JaasSources;
use super::listener::ListenerSecurity;
use super::protocol::{self, SecurityProtocol};

const LISTENER_NAME: &str = "inter.broker.listener.name";
const PROTOCOL: &str = "security.inter.broker.protocol";

/// The kind of node to which a connection leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// The controller listener of a controller.
    Controller,
    /// The inter-broker listener of a broker.
    Broker,
}

impl Destination {
    /// Both destinations.
    pub const ALL: [Destination; 2] = [Destination::Controller, Destination::Broker];

    /// The setting that selects the SASL mechanism.
    pub(crate) fn mechanism_setting(self) -> &'static str {
        match self {
            Destination::Controller => "sasl.mechanism.controller.protocol",
            Destination::Broker => "sasl.mechanism.inter.broker.protocol",
        }
    }
}

/// The security of the connections to one kind of node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Route {
    /// The name of the target listener. It prefixes the settings for these connections.
    pub listener: String,
    /// The target listener's protocol.
    pub protocol: SecurityProtocol,
    /// The transport, with the index of the listener whose TLS keys the driver uses. A dedicated
    /// controller has no inter-broker listener, and uses the index after its own listeners for it.
    pub transport: Transport,
    /// The SASL login. For OAUTHBEARER, the owner supplies the token with
    /// [`BrokerCommand::OAuthToken`](crate::BrokerCommand::OAuthToken).
    pub credentials: Option<Credentials>,
    /// The JAAS entry of an OAUTHBEARER login, which may describe how to get the token.
    pub oauth_entry: Option<JaasEntry>,
    /// Why the login is unusable. A node starts without one if it lists no other node.
    pub(crate) problem: Option<String>,
}

impl Route {
    /// A route without a login. `tls_index` is the listener whose keys it uses.
    pub(super) fn new(listener: &str, protocol: SecurityProtocol, tls_index: usize) -> Route {
        Route {
            listener: listener.to_owned(),
            protocol,
            transport: match protocol.uses_tls() {
                true => Transport::Tls(tls_index as u16),
                false => Transport::Plaintext,
            },
            ..Route::default()
        }
    }

    /// Adds the login that the protocol needs. `own` is this node's listener of the same name.
    pub(super) fn add_login(
        &mut self,
        jaas: JaasSources<'_>,
        to: Destination,
        own: Option<&ListenerSecurity>,
    ) -> Result<(), String> {
        if !self.protocol.uses_sasl() {
            return Ok(());
        }
        let key = to.mechanism_setting();
        let name = jaas.settings.text(key).unwrap_or_default();
        let mechanism = Mechanism::from_setting(key, name).map_err(|it| it.0)?;
        if to == Destination::Controller && matches!(mechanism, Mechanism::Scram(_)) {
            return Err(format!(
                "{key}={mechanism} cannot work, because SCRAM credentials are stored in the \
                 metadata log, which needs a quorum first: use PLAIN or OAUTHBEARER, or make the \
                 listener SSL with ssl.client.auth=required"
            ));
        }
        if own.is_some_and(|it| !it.mechanisms.contains_key(&mechanism)) {
            return Err(format!(
                "{key} is {mechanism}, which the listener does not enable: add it to \
                 sasl.enabled.mechanisms, or choose an enabled mechanism"
            ));
        }
        let context = jaas.context(&self.listener, mechanism)?;
        if mechanism == Mechanism::OAuthBearer {
            self.oauth_entry = context.of(mechanism).next().cloned();
            self.credentials = Some(Credentials::OAuthBearer(None));
            return Ok(());
        }
        // As in Kafka, the PLAIN and SCRAM modules can supply each other's password.
        let mut entries = context.of(mechanism).chain(&context.entries);
        let Some(entry) = entries.find(|it| it.option("username").is_some()) else {
            let advice = context.advice(mechanism, "username=\"NAME\" password=\"PASSWORD\"");
            return Err(format!("this node has no {mechanism} user name: {advice}"));
        };
        let credentials = entry.credentials(mechanism);
        self.credentials = Some(credentials.map_err(|it| format!("{}: {it}", context.origin))?);
        Ok(())
    }
}

/// The route to other brokers, without its login. `clients` are this node's client listeners.
/// `None` on a dedicated controller whose settings name no secured inter-broker listener.
pub(super) fn to_brokers(
    settings: &StaticConfig,
    clients: &[ListenerSecurity],
    unused_index: usize,
) -> Result<Option<Route>, String> {
    let wanted = (settings.explicit(PROTOCOL)).and_then(SecurityProtocol::from_name);
    let named = settings
        .configured(LISTENER_NAME)
        .filter(|it| !it.is_empty());
    if clients.is_empty() {
        let name = named.or(wanted.map(SecurityProtocol::name)).unwrap_or("");
        let protocol = protocol::mapped(settings, name)?.filter(|it| it.is_secured());
        return Ok(protocol.map(|it| Route::new(name, it, unused_index)));
    }
    let with_name = |name| (clients.iter()).position(|it| it.name.eq_ignore_ascii_case(name));
    let with_protocol = |protocol| clients.iter().position(|it| it.protocol == protocol);
    let index = match (named, wanted) {
        (Some(name), _) => with_name(name).ok_or_else(|| {
            format!("{LISTENER_NAME} is {name}, which is not a client listener: use one of those")
        })?,
        (None, Some(protocol)) if protocol.is_secured() => with_name(protocol.name())
            .or_else(|| with_protocol(protocol))
            .unwrap_or(0),
        // Kafka's default is PLAINTEXT, so adding a secured listener must not move the traffic.
        (None, _) => with_protocol(SecurityProtocol::Plaintext).unwrap_or(0),
    };
    let ListenerSecurity { name, protocol, .. } = &clients[index];
    if let Some(wanted) = wanted.filter(|it| it != protocol) {
        return Err(format!(
            "{PROTOCOL} is {wanted}, but the inter-broker listener {name} uses {protocol}: add a \
             listener with that protocol, or set only {LISTENER_NAME}"
        ));
    }
    Ok(Some(Route::new(name, *protocol, index)))
}
