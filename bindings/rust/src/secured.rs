//! Turns the security options of a [`Builder`](crate::Builder) into broker settings.
//!
//! A secured node has the extra listener `NODES` on 127.0.0.1, which the other nodes and the test
//! helpers use. They log in there as a super user with a random password, so nothing that a test
//! does to users, ACLs or certificates can lock them out.

use std::time::{Duration, SystemTime};

use ottla_broker::SecurityProtocol;
use ottla_pki::{Authority, Issued};
use ottla_runtime::address::{Named, host_name};
use ottla_runtime::listeners::{self, MAP};
use ottla_runtime::security::{self, AUTHORIZER, jaas};
use ottla_runtime::settings::{Settings, Source};
use ottla_sasl::limits::MIN_SCRAM_ITERATIONS;
use ottla_sasl::{
    LoginModule, ScramCredential, ScramMechanism, Secret, SecretBytes, random_salt, salted_password,
};

use crate::error::{Error, ErrorKind};

/// The user of the nodes and the helpers.
const INTERNAL_USER: &str = "__ottla";

/// The certificates end with the broker, so they must only outlast any process.
const LIFETIME: Duration = Duration::from_secs(10 * 365 * 86_400);

/// The settings that would bypass or break the internal listener.
const DERIVED_SETTINGS: [&str; 6] = [
    "advertised.listeners",
    "inter.broker.listener.name",
    "listeners",
    "sasl.mechanism.controller.protocol",
    "sasl.mechanism.inter.broker.protocol",
    "security.inter.broker.protocol",
];

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// What the program has requested.
#[derive(Clone, Default)]
pub(crate) struct SecurityOptions {
    pub tls: bool,
    pub users: Vec<(String, Secret)>,
    pub super_users: Vec<String>,
}

/// The options with the generated secrets. All nodes share them.
pub(crate) struct Secured {
    pub options: SecurityOptions,
    /// The CA's certificate in PEM, and the nodes' key and certificate.
    pub certificates: Option<(String, Issued)>,
    pub credentials: Vec<Credential>,
    password: Secret,
}

/// A SCRAM credential of one of the users. Deriving it takes milliseconds, so that happens once.
pub(crate) struct Credential {
    pub user: String,
    pub mechanism: ScramMechanism,
    pub salted_password: SecretBytes,
    pub stored: ScramCredential,
}

impl Secured {
    /// Generates the secrets, unless neither the options nor the settings request security.
    pub fn new(options: &SecurityOptions, settings: &Settings) -> Result<Option<Secured>, Error> {
        let has_options =
            options.tls || !options.users.is_empty() || !options.super_users.is_empty();
        if !has_options && !is_requested(settings) {
            return Ok(None);
        }
        options.check()?;
        if let Some(key) = DERIVED_SETTINGS
            .iter()
            .find(|it| settings.find(it).is_some())
        {
            return Err(Error::invalid(format!(
                "{key} cannot be set for a secured broker, which adds a listener for its own \
                 use: remove it, and configure the clients' listeners with listen and advertise"
            )));
        }
        if security::is_given_up(settings) {
            let why = format!("an empty {AUTHORIZER} disables TLS, users and super users");
            return Err(Error::invalid(format!("{why}: remove one of them")));
        }
        let password = u128::from_be_bytes(random()?);
        Ok(Some(Secured {
            options: options.clone(),
            certificates: options.tls.then(|| certificates(settings)).transpose()?,
            credentials: options.credentials()?,
            password: format!("{password:032x}").into(),
        }))
    }

    /// The client settings with which the helpers log in.
    pub fn internal_login(&self) -> Vec<(&'static str, String)> {
        vec![
            ("security.protocol", "SASL_PLAINTEXT".to_owned()),
            ("sasl.mechanism", "PLAIN".to_owned()),
            ("sasl.jaas.config", self.internal_jaas()),
        ]
    }

    /// Adds the internal listener, and secures it and the client listeners.
    pub fn apply(&self, settings: &mut Settings) -> Result<(), Error> {
        let protocol = match (self.options.tls, self.options.users.is_empty()) {
            (false, true) => SecurityProtocol::Plaintext,
            (true, true) => SecurityProtocol::Ssl,
            (false, false) => SecurityProtocol::SaslPlaintext,
            (true, false) => SecurityProtocol::SaslSsl,
        };
        let mut map = listeners::protocol_map(settings)?.unwrap_or_default();
        let clients = named(settings, "listen", protocol)?;
        for (name, _) in &clients {
            let implied = SecurityProtocol::from_name(name).unwrap_or(protocol);
            if map.entry(name.clone()).or_insert(implied).uses_sasl() {
                self.add_users(settings, name);
            }
        }
        for name in ["NODES", "CONTROLLER"] {
            map.insert(name.to_owned(), SecurityProtocol::SaslPlaintext);
            let prefix = format!("listener.name.{}", name.to_ascii_lowercase());
            for (key, value) in [
                ("sasl.enabled.mechanisms", "PLAIN".to_owned()),
                ("plain.sasl.jaas.config", self.internal_jaas()),
                // `advance` would otherwise expire the helpers' sessions.
                ("connections.max.reauth.ms", "0".to_owned()),
            ] {
                set_default(settings, &format!("{prefix}.{key}"), &value);
            }
        }
        set_default(settings, "sasl.mechanism.inter.broker.protocol", "PLAIN");
        set_default(settings, "sasl.mechanism.controller.protocol", "PLAIN");
        let advertised = named(settings, "advertise", protocol)?;
        let map = map.iter().map(|(name, it)| format!("{name}:{it}"));
        for (key, value) in [
            (MAP, map.collect::<Vec<_>>().join(",")),
            ("listen", format!("NODES://127.0.0.1:0,{}", list(&clients))),
            ("advertise", list(&advertised)),
            ("inter.broker.listener.name", "NODES".to_owned()),
        ] {
            settings.set(key, value, Source::Program);
        }
        if let Some((_, own)) = &self.certificates {
            set_default(settings, "ssl.keystore.type", "PEM");
            set_default(settings, "ssl.keystore.key", &own.key);
            set_default(settings, "ssl.keystore.certificate.chain", &own.certificate);
        }
        self.add_super_users(settings);
        Ok(())
    }

    /// Configures PLAIN, and enables SCRAM. The credentials for SCRAM are created after the start.
    fn add_users(&self, settings: &mut Settings, listener: &str) {
        if self.options.users.is_empty() {
            return;
        }
        let users = self.options.users.iter();
        let users = users.map(|(name, password)| (format!("user_{name}"), password.expose()));
        let scram = jaas::<&str>(LoginModule::Scram, []);
        let prefix = format!("listener.name.{}", listener.to_ascii_lowercase());
        for (mechanism, entry) in [
            ("plain", &jaas(LoginModule::Plain, users)),
            ("scram-sha-256", &scram),
            ("scram-sha-512", &scram),
        ] {
            set_default(
                settings,
                &format!("{prefix}.{mechanism}.sasl.jaas.config"),
                entry,
            );
        }
        let mechanisms = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
        set_default(settings, "sasl.enabled.mechanisms", mechanisms);
    }

    fn add_super_users(&self, settings: &mut Settings) {
        if !self.options.super_users.is_empty() {
            set_default(settings, AUTHORIZER, STANDARD_AUTHORIZER);
        }
        if settings.value(AUTHORIZER).is_none_or(str::is_empty) {
            return;
        }
        let names = self.options.super_users.iter().map(String::as_str);
        let names = names
            .chain([INTERNAL_USER])
            .map(|name| format!("User:{name}"));
        let configured = settings.value("super.users").map(str::to_owned);
        let principals: Vec<String> = configured.into_iter().chain(names).collect();
        settings.set("super.users", principals.join(";"), Source::Program);
    }

    fn internal_jaas(&self) -> String {
        let (user, password) = (format!("user_{INTERNAL_USER}"), self.password.expose());
        let options = [
            ("username", INTERNAL_USER),
            ("password", password),
            (&user, password),
        ];
        jaas(LoginModule::Plain, options)
    }
}

impl SecurityOptions {
    fn credentials(&self) -> Result<Vec<Credential>, Error> {
        let mut credentials = Vec::new();
        for (user, password) in &self.users {
            for mechanism in ScramMechanism::ALL {
                let (salt, rounds) = (random_salt(random()?), MIN_SCRAM_ITERATIONS);
                let salted = salted_password(mechanism, password, &salt, rounds);
                let stored = ScramCredential::from_salted_password(
                    mechanism,
                    salted.expose(),
                    &salt,
                    rounds,
                );
                credentials.push(Credential {
                    user: user.clone(),
                    mechanism,
                    salted_password: salted,
                    stored,
                });
            }
        }
        Ok(credentials)
    }

    fn check(&self) -> Result<(), Error> {
        let is_text = |text: &str| !text.is_empty() && !text.contains('\0');
        for (name, password) in &self.users {
            if !is_text(name) || !is_text(password.expose()) || name == INTERNAL_USER {
                return Err(Error::invalid(format!(
                    "cannot create the user {name:?}: use a name other than {INTERNAL_USER} and a \
                     password, both neither empty nor with a NUL"
                )));
            }
        }
        for name in &self.super_users {
            let is_known = self.users.is_empty() || self.users.iter().any(|it| it.0 == *name);
            if !is_known || name.contains(';') || name.starts_with("User:") {
                return Err(Error::invalid(format!(
                    "cannot make {name:?} a super user: use the name of one of the users, without \
                     User: and without a semicolon"
                )));
            }
        }
        Ok(())
    }
}

/// Whether the program's own settings enable an authorizer or secure a listener.
fn is_requested(settings: &Settings) -> bool {
    let has_authorizer = settings.value(AUTHORIZER).is_some_and(|it| !it.is_empty());
    let is_secured = listeners::read(settings).is_ok_and(|it| it.is_secured());
    has_authorizer || (is_secured && !security::is_given_up(settings))
}

/// The addresses of `listen` or `advertise`. One without a name is named after the protocol.
pub(crate) fn named(
    settings: &Settings,
    key: &str,
    protocol: SecurityProtocol,
) -> Result<Vec<(String, Named)>, Error> {
    let Some(setting) = settings.find(key) else {
        return Ok(Vec::new());
    };
    let list = Named::parse_list(&setting.value).map_err(|why| setting.wrong(key, &why))?;
    let with_name = |(at, named): (usize, Named)| {
        let name = named.name.clone().unwrap_or_else(|| match at {
            0 => protocol.to_string(),
            at => format!("{protocol}_{}", at + 1),
        });
        (name, named)
    };
    Ok(list.into_iter().enumerate().map(with_name).collect())
}

/// The value of `listen` or `advertise` for these addresses.
pub(crate) fn list(addresses: &[(String, Named)]) -> String {
    let all = addresses
        .iter()
        .map(|(name, it)| format!("{name}://{}", it.address));
    all.collect::<Vec<_>>().join(",")
}

fn set_default(settings: &mut Settings, key: &str, value: &str) {
    if settings.find(key).is_none() {
        settings.set(key, value.to_owned(), Source::Default);
    }
}

/// Generates a CA, and a certificate for every name under which a client may reach the broker.
fn certificates(settings: &Settings) -> Result<(String, Issued), Error> {
    let mut hosts = ["localhost", "127.0.0.1", "::1"]
        .map(str::to_owned)
        .to_vec();
    for key in ["listen", "advertise"] {
        for (_, Named { address, .. }) in named(settings, key, SecurityProtocol::Ssl)? {
            match &*address.host {
                "" => hosts.push(host_name()),
                _ if address.is_wildcard() || hosts.contains(&address.host) => {}
                _ => hosts.push(address.host),
            }
        }
    }
    let hosts: Vec<&str> = hosts.iter().map(String::as_str).collect();
    let now = SystemTime::now();
    let generate = || {
        let authority = Authority::generate("Ottla embedded CA", now, LIFETIME)?;
        let own = authority.issue("ottla", &hosts, now, LIFETIME)?;
        Ok((authority.certificate().to_owned(), own))
    };
    generate().map_err(|error: ottla_pki::Error| Error::invalid(error.to_string()))
}

/// Bytes from the system's random number generator.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    let failed = |error| {
        Error::new(
            ErrorKind::Broken,
            format!("cannot get random bytes: {error}"),
        )
    };
    getrandom::fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}
