//! The transport and login of each outgoing connection, and the log messages when they fail.

use std::collections::BTreeMap;

use ottla_channel::{Failure, LoginError};
use ottla_machine::{CollectBTree, Endpoint, Time, Transport};
use ottla_sasl::{BearerToken, Credentials};

use super::lane::Lane;
use crate::log_throttle::LogThrottle;
use crate::security::security_config::{Destination, Route, SecurityConfig};

/// The secured routes, with their current credentials.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerSecurity {
    routes: BTreeMap<Destination, Route>,
    repeated: LogThrottle,
}

impl PeerSecurity {
    pub fn new(config: &SecurityConfig) -> PeerSecurity {
        let route = |to| Some((to, config.route(to)?.clone()));
        let routes = Destination::ALL.into_iter().filter_map(route);
        PeerSecurity {
            routes: routes
                .filter(|(_, it)| it.protocol.is_secured())
                .collect_btree(),
            repeated: LogThrottle::default(),
        }
    }

    /// The transport and login of a lane.
    pub fn of(&self, lane: Lane) -> (Transport, Option<Credentials>) {
        match lane.destination().and_then(|to| self.routes.get(&to)) {
            Some(route) => (route.transport, route.credentials.clone()),
            None => (Transport::Plaintext, None),
        }
    }

    /// Stores a token, and returns the new credentials unless the route needs none.
    pub fn set_token(&mut self, to: Destination, token: BearerToken) -> Option<Credentials> {
        let credentials = self.routes.get_mut(&to)?.credentials.as_mut()?;
        let Credentials::OAuthBearer(current) = credentials else {
            return None;
        };
        *current = Some(token);
        Some(credentials.clone())
    }

    /// The warning for a failed call, if security is the cause and it was not logged recently.
    pub fn warning(
        &mut self,
        now: Time,
        (at, lane): (&Endpoint, Lane),
        failure: Failure,
        login_error: Option<&LoginError>,
    ) -> Option<String> {
        let to = lane.destination()?;
        let route = self.routes.get(&to)?;
        let (listener, mechanism) = (&route.listener, to.mechanism_setting());
        let details = login_error.map_or("the login failed".to_owned(), ToString::to_string);
        let why = match (failure, &route.problem, &route.credentials) {
            (Failure::Tls(failure), ..) => format!("TLS failed: {failure}"),
            (Failure::LoginRejected, ..) => format!(
                "{details}. Check this node's credentials for that listener, and that the other \
                 node accepts them"
            ),
            (Failure::UnsupportedMechanism, ..) => format!(
                "{details}. Check {mechanism} on this node, and the listener's protocol and \
                 sasl.enabled.mechanisms on the other"
            ),
            (Failure::Disconnected, Some(problem), _) => problem.clone(),
            (Failure::TimedOut, _, Some(Credentials::OAuthBearer(None))) => {
                "this node has no OAuth token yet; check sasl.oauthbearer.token.endpoint.url"
                    .to_owned()
            }
            _ => return None,
        };
        let (kind, purpose) = match (lane, to) {
            (Lane::SecuredProbes, _) => ("probe", " to check its liveness for fast failover"),
            (_, Destination::Controller) => ("controller", ""),
            (_, Destination::Broker) => ("broker", ""),
        };
        let Endpoint { host, port } = at;
        let text = format!("cannot connect to {host}:{port} (listener {listener}){purpose}: {why}");
        self.repeated.line(now, kind, text)
    }
}
