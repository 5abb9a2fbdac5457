//! The listeners through which a node's console and APIs reach the cluster. `ottla-runtime` chooses
//! them, because that takes the node's configuration.

use std::net::IpAddr;

/// The setting that lets the APIs serve HTTP without TLS, on any address.
pub const PLAINTEXT: &str = "http-plaintext";

/// How a client without credentials of its own connects to a node.
#[derive(Clone)]
pub struct ClientRoute {
    /// The listener's position among the client listeners.
    pub listener: usize,
    /// The client settings. [`crate::local_node::LocalNode::client_keys`] supplies the TLS keys.
    pub settings: Vec<(String, String)>,
    /// The SASL mechanisms that the listener accepts.
    pub mechanisms: Vec<String>,
    /// The listener's PLAIN users.
    pub plain_users: Vec<String>,
    /// The claim that names the user of a token.
    pub subject_claim: Option<String>,
    /// Whether the node enforces ACLs.
    pub has_acls: bool,
}

/// A node's listeners, from which its console gets a [`ClientRoute`].
pub trait ClientRoutes {
    /// The listeners' protocols and logins.
    type Security;
    /// Kafka's settings.
    type Statics;

    /// Implements [`ClientRoute::choose`].
    fn client_route(
        &self,
        security: &Self::Security,
        statics: &Self::Statics,
    ) -> Result<ClientRoute, &'static str>;

    /// Implements [`ClientRoute::to`].
    fn route_to(
        &self,
        listener: usize,
        security: &Self::Security,
        statics: &Self::Statics,
    ) -> ClientRoute;
}

impl ClientRoute {
    /// Chooses a client listener. It fails if all of them need a client certificate.
    pub fn choose<L: ClientRoutes>(
        listeners: &L,
        security: &L::Security,
        statics: &L::Statics,
    ) -> Result<ClientRoute, &'static str> {
        listeners.client_route(security, statics)
    }

    /// The route to the client listener at this position.
    pub fn to<L: ClientRoutes>(
        listener: usize,
        listeners: &L,
        security: &L::Security,
        statics: &L::Statics,
    ) -> ClientRoute {
        listeners.route_to(listener, security, statics)
    }
}

/// How an API protects its callers, and the listener through which they reach the cluster.
#[derive(Clone)]
pub struct ApiRoute {
    /// The callers' listener. Callers log in if it has SASL mechanisms.
    pub client: ClientRoute,
    /// The position of the listener whose keys serve HTTPS.
    pub https: Option<usize>,
    /// `auto.create.topics.enable`.
    pub creates_topics: bool,
    /// [`PLAINTEXT`].
    pub allows_plaintext: bool,
}

/// A node's configuration, from which its APIs get an [`ApiRoute`].
pub trait ApiRoutes {
    /// Implements [`ApiRoute::choose`].
    fn api_route(self, first: usize, plaintext: bool) -> Result<ApiRoute, String>;
}

impl ApiRoute {
    /// Chooses among the client listeners from position `first`. It fails if callers must log in,
    /// and no listener lets them.
    pub fn choose(node: impl ApiRoutes, first: usize, plaintext: bool) -> Result<ApiRoute, String> {
        node.api_route(first, plaintext)
    }

    /// Checks that an API may listen on an address.
    pub fn check_address(&self, address: IpAddr) -> Result<(), String> {
        let is_exposed = self.https.is_none() && !address.is_loopback();
        if is_exposed && !self.client.mechanisms.is_empty() && !self.allows_plaintext {
            return Err(format!(
                "passwords would cross the network unencrypted: listen on 127.0.0.1, add a \
                 SASL_SSL listener, or set {PLAINTEXT}=true behind a proxy that terminates TLS"
            ));
        }
        Ok(())
    }
}
