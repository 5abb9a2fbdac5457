//! The settings of a node's web console, and the listener through which it reaches the cluster.
//!
//! The console is an ordinary client. It verifies the brokers with the listener's current stores,
//! but never gets the node's key or password.

use ottla_broker::{Destination, SecurityProtocol};
use ottla_metadata::config::StaticConfig;
use ottla_settings::routes::ClientRoutes;

use crate::address::Address;
use crate::listeners::Listeners;
use crate::paths;
use crate::security::{AUTHORIZER, Security, tls_setting};
use crate::settings::{Misuse, OWN, Setting, Settings};

pub use ottla_settings::console::ConsoleSettings;
pub use ottla_settings::routes::ClientRoute;

/// Reads the console's settings. Returns `None` if the console is off.
pub(crate) fn read(
    settings: &Settings,
    warnings: &mut Vec<String>,
) -> Result<Option<ConsoleSettings>, Misuse> {
    let find = |key| settings.find(key).filter(|it| !it.value.is_empty());
    let Some(console) = find("console") else {
        for key in OWN.into_iter().filter(|it| it.starts_with("console-")) {
            let said = find(key).map(|it| describe(key, it));
            warnings.extend(said.map(|it| format!("{it} has no effect without console")));
        }
        return Ok(None);
    };
    let address = Address::parse(&console.value);
    let address = address.map_err(|why| console.wrong("console", &why))?;
    let text = |key| find(key).map(|it| (it.value.clone(), describe(key, it)));
    let file = |key| {
        find(key).map(|it| match paths::expand(it.value.as_ref()) {
            Ok(path) => Ok((path, it.said(key))),
            Err(why) => Err(it.wrong(key, &why)),
        })
    };
    Ok(Some(ConsoleSettings {
        address: (address, console.said("console")),
        url: text("console-url"),
        keystore: file("console-keystore").transpose()?,
        sql: text("console-sql"),
        sql_truststore: file("console-sql-truststore").transpose()?,
    }))
}

/// Omits the worker's URL, in which a user may have put a password.
fn describe(key: &str, setting: &Setting) -> String {
    match key {
        "console-sql" => format!("{key} ({})", setting.source),
        _ => setting.said(key),
    }
}

impl ClientRoutes for Listeners {
    type Security = Security;
    type Statics = StaticConfig;

    /// Prefers a listener with SASL. On a secured node with several listeners, it never takes the
    /// inter-broker listener without SASL, whose anonymous user is usually a super user.
    fn client_route(
        &self,
        security: &Security,
        statics: &StaticConfig,
    ) -> Result<ClientRoute, &'static str> {
        let route = security.config.route(Destination::Broker);
        let inter_broker = route.map(|it| &*it.listener);
        let named = statics.all().get("inter.broker.listener.name");
        let inter_broker = inter_broker.or(named.map(|it| &**it)).unwrap_or_default();
        let rank = |name: &str, protocol: SecurityProtocol| {
            let client_auth = tls_setting(statics, name, protocol, "ssl.client.auth");
            let needs_key = client_auth.is_some_and(|it| it.eq_ignore_ascii_case("required"));
            let is_inter_broker = name.eq_ignore_ascii_case(inter_broker);
            match protocol.uses_sasl() {
                _ if needs_key && protocol.uses_tls() => None,
                true => Some(u8::from(is_inter_broker)),
                // Every node can reach the advertised addresses of this listener.
                false if is_inter_broker && !self.is_secured() => Some(2),
                false if is_inter_broker && self.client.len() > 1 => None,
                false => Some(3),
            }
        };
        let ranked = self.client.iter().enumerate();
        let ranked =
            ranked.filter_map(|(at, it)| Some((rank(&it.name, self.protocol(&it.name))?, at)));
        let (_, listener) = ranked.min().ok_or(
            "the node has no client listener that works without a client certificate: add a SASL \
             listener, or run `ottla console` with a profile that has a certificate",
        )?;
        Ok(self.route_to(listener, security, statics))
    }

    fn route_to(
        &self,
        listener: usize,
        security: &Security,
        statics: &StaticConfig,
    ) -> ClientRoute {
        let name = &self.client[listener].name;
        let protocol = self.protocol(name);
        let (config, index) = (&security.config, listener as u16);
        ClientRoute {
            listener,
            settings: vec![("security.protocol".to_owned(), protocol.to_string())],
            mechanisms: (config.mechanisms(index).map(|it| it.name().to_owned())).collect(),
            plain_users: config.plain_users(index).map(str::to_owned).collect(),
            subject_claim: config.subject_claim(index).map(str::to_owned),
            has_acls: has_acls(statics),
        }
    }
}

pub(crate) fn has_acls(statics: &StaticConfig) -> bool {
    statics.text(AUTHORIZER).is_some_and(|it| !it.is_empty())
}
