//! Builds the node's [`Listeners`] from `--listen` and `--advertise` or from Kafka's settings.
//!
//! A controller listener never serves clients, and a controller-only node has no other listener.
//! Listener names are unique, and every advertised name belongs to a listener.

use std::collections::BTreeMap;

use ottla_broker::SecurityProtocol;
use ottla_machine::Endpoint;

use crate::address::{Address, Named, host_name};
use crate::roles;
use crate::settings::{Asker, Misuse, Setting, Settings, Source};

/// A listener that the node binds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// Its name, in upper case.
    pub name: String,
    /// Where to listen.
    pub bind: Address,
    /// The advertised address; `None` advertises the bound one.
    pub advertised: Option<Address>,
}

/// All listeners of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listeners {
    /// The client listeners; a broker has at least one.
    pub client: Vec<Listener>,
    /// The setting that they came from, for messages.
    pub by: String,
    /// The name of the first controller listener, on which the node reaches the controllers.
    pub controller_name: String,
    /// The controller's advertised address. The port is 0 until it is bound.
    pub controller: Address,
    /// The controller's bind address, if one is configured.
    pub controller_bind: Option<Address>,
    /// The controller listeners in `listeners` other than the first.
    pub other_controllers: Vec<Listener>,
    /// The protocol of each listener, including the controller's even if they are not bound.
    pub protocols: BTreeMap<String, SecurityProtocol>,
    /// The listeners that are PLAINTEXT only because nothing specifies their protocol.
    pub without_protocol: Vec<String>,
}

impl Listeners {
    /// The protocol of a listener.
    pub fn protocol(&self, name: &str) -> SecurityProtocol {
        self.protocols.get(name).copied().unwrap_or_default()
    }

    /// The names in `controller.listener.names`, in alphabetical order.
    pub fn controller_names(&self) -> impl Iterator<Item = &str> {
        let names = self.protocols.keys().map(String::as_str);
        names.filter(|name| self.client.iter().all(|it| it.name != *name))
    }

    /// Advertises this node's entry in `controller.quorum.voters`. Its host also serves for the
    /// other controller listeners that have none.
    pub(crate) fn advertise_voter(&mut self, at: &Endpoint) {
        self.controller = Address {
            host: at.host.to_string(),
            port: at.port,
        };
        let others = self.other_controllers.iter_mut();
        let others = others.filter_map(|it| it.advertised.as_mut());
        for address in others.filter(|it| it.host.is_empty()) {
            address.host = at.host.to_string();
        }
    }

    /// Whether any listener is not PLAINTEXT.
    pub fn is_secured(&self) -> bool {
        self.protocols.values().any(|it| it.is_secured())
    }
}

const DEFAULT_LISTEN: &str = "127.0.0.1:9092";
const DEFAULT_PORT: u16 = 9092;
const CONTROLLER_NAMES: &str = "controller.listener.names";
const DEFAULT_CONTROLLER: &str = "CONTROLLER";
const CONTROLLER_PORT: u16 = 9093;
const CONTROLLER_LISTEN: &str = "127.0.0.1:9093";

/// The setting that assigns the protocols.
pub const MAP: &str = "listener.security.protocol.map";

/// Reads the listeners.
pub fn read(settings: &Settings) -> Result<Listeners, Misuse> {
    let mut controller_names = names(settings, CONTROLLER_NAMES);
    if controller_names.is_empty() {
        controller_names.push(DEFAULT_CONTROLLER.to_owned());
    }
    let controller_name = controller_names[0].clone();
    let is_controller = |name: &str| controller_names.iter().any(|it| it == name);
    let roles = roles::read(settings)?;
    let without_clients = !roles.broker;
    let alone = without_clients.then_some(controller_name.as_str());
    let (bound, by) = bound(settings, alone)?;
    let listeners = bound.iter().map(|(name, bind)| Listener {
        name: name.clone(),
        bind: bind.clone(),
        advertised: None,
    });
    let (mut controllers, mut client): (Vec<Listener>, Vec<Listener>) =
        listeners.partition(|it| is_controller(&it.name));
    if without_clients {
        if let Some(listener) = client.first() {
            return Err(Misuse(format!(
                "{by}: {} is for clients, but a node with process.roles=controller serves none: keep only {}",
                listener.name,
                controller_names.join(", ")
            )));
        }
    } else if client.is_empty() {
        return Err(Misuse(format!(
            "{}: a broker needs a client listener: add one, for example PLAINTEXT://127.0.0.1:9092",
            describe(settings, "listeners")
        )));
    }
    let of_controller = |told: &Named| told.name.as_deref().is_some_and(is_controller);
    let (controller_addresses, told): (Vec<Named>, Vec<Named>) =
        advertised(settings)?.into_iter().partition(of_controller);
    advertise(settings, told, &mut client)?;
    reachable(settings, &client)?;
    if !without_clients {
        inter_broker(settings, &client)?;
    }
    let (protocols, without_protocol) = protocols(settings, &bound, &controller_names)?;
    if roles.controller {
        check_controllers(&by, &controller_names, &controllers, &protocols)?;
    }
    let (controller, controller_bind) =
        take_first_controller(&controller_name, &mut controllers, &controller_addresses);
    Ok(Listeners {
        client,
        by,
        controller_name,
        controller,
        controller_bind,
        other_controllers: controllers,
        protocols,
        without_protocol,
    })
}

/// Rejects a controller that binds only some of its controller listeners, as Kafka does. That is
/// harmless while they are all PLAINTEXT.
fn check_controllers(
    by: &str,
    names: &[String],
    bound: &[Listener],
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<(), Misuse> {
    let is_secured = names.iter().any(|name| protocols[name].is_secured());
    let is_missing = |name: &&String| bound.iter().all(|it| it.name != **name);
    match names.iter().find(is_missing) {
        Some(name) if is_secured && !bound.is_empty() => Err(Misuse(format!(
            "{by}: a controller serves every listener in {CONTROLLER_NAMES}, but {name} is missing: add {name}://HOST:PORT"
        ))),
        _ => Ok(()),
    }
}

/// Assigns the advertised addresses to the controller listeners, and removes the first listener.
/// Returns its advertised address and its bind address.
fn take_first_controller(
    name: &str,
    controllers: &mut Vec<Listener>,
    advertised: &[Named],
) -> (Address, Option<Address>) {
    let advertised = |name: &str| {
        let named = advertised
            .iter()
            .rfind(|it| it.name.as_deref() == Some(name));
        named.map(|it| it.address.clone())
    };
    let at = controllers.iter().position(|it| it.name == name);
    let first = (!controllers.is_empty()).then(|| controllers.remove(at.unwrap_or(0)));
    for other in controllers {
        let mut address = advertised(&other.name).unwrap_or_else(|| other.bind.clone());
        if address.is_wildcard() {
            address.host.clear();
        }
        other.advertised = Some(address);
    }
    let address = advertised(first.as_ref().map_or(name, |it| &it.name));
    let bind = first.map(|it| it.bind);
    (recorded(address.or(bind.clone()), bind.is_some()), bind)
}

/// Assigns the advertised addresses to the client listeners.
fn advertise(
    settings: &Settings,
    advertised: Vec<Named>,
    client: &mut [Listener],
) -> Result<(), Misuse> {
    let replaced = replaced(settings)?;
    let mut unnamed = 0;
    for told in advertised {
        let slot = match &told.name {
            Some(name) => client.iter_mut().find(|listener| listener.name == *name),
            None => {
                unnamed += 1;
                client.get_mut(unnamed - 1)
            }
        };
        if let Some(replaced) = &replaced
            && !slot.as_ref().is_some_and(|l| replaced.leads_to(l, &told))
        {
            continue;
        }
        let Some(listener) = slot else {
            return Err(Misuse(format!(
                "{}: {} does not match any listener; the client listeners are {}",
                describe_either(settings, "advertise", "advertised.listeners"),
                told.name.unwrap_or_else(|| told.address.to_string()),
                client_names(client),
            )));
        };
        listener.advertised = Some(told.address);
    }
    Ok(())
}

/// All listeners to bind, and the setting that they came from. `alone` names the only listener of
/// a controller-only node.
fn bound(
    settings: &Settings,
    alone: Option<&str>,
) -> Result<(Vec<(String, Address)>, String), Misuse> {
    let listen = alone.map_or(DEFAULT_LISTEN, |_| CONTROLLER_LISTEN);
    let default = Setting {
        value: listen.to_owned(),
        source: Source::Default,
    };
    let (key, setting) = settings
        .stronger("listen", "listeners")?
        .unwrap_or(("listen", &default));
    let list = Named::parse_list(&setting.value).map_err(|why| setting.wrong(key, &why))?;
    let mut bound: Vec<(String, Address)> = Vec::new();
    for (at, named) in list.into_iter().enumerate() {
        let name = match named.name {
            Some(name) => name,
            None if key == "listeners" => {
                return Err(setting.wrong(key, "expected NAME://HOST:PORT,..."));
            }
            None if at == 0 => alone.unwrap_or("PLAINTEXT").to_owned(),
            None => format!("PLAINTEXT_{}", at + 1),
        };
        if bound.iter().any(|(other, _)| *other == name) {
            return Err(setting.wrong(
                key,
                &format!("duplicate listener name {name}: give each listener a unique name"),
            ));
        }
        bound.push((name, named.address));
    }
    if bound.is_empty() {
        return Err(setting.wrong(key, "expected at least one address to listen on"));
    }
    Ok((bound, setting.said(key)))
}

fn advertised(settings: &Settings) -> Result<Vec<Named>, Misuse> {
    let Some((key, setting)) = settings.stronger("advertise", "advertised.listeners")? else {
        return Ok(Vec::new());
    };
    let list = Named::parse_list(&setting.value).map_err(|why| setting.wrong(key, &why))?;
    if key == "advertised.listeners" && list.iter().any(|named| named.name.is_none()) {
        return Err(setting.wrong(key, "expected NAME://HOST:PORT,..."));
    }
    // As in Kafka, an empty host stands for this machine's name, which is filled in after binding.
    let unreachable = |named: &Named| named.address.is_wildcard() && !named.address.host.is_empty();
    if list.iter().any(unreachable) {
        return Err(setting.wrong(
            key,
            "cannot advertise a wildcard address: use a host that clients can reach, or omit the host to use this machine's name",
        ));
    }
    Ok(list)
}

/// The listeners that the advertised addresses were written for, before a flag or variable replaced
/// them. A second broker started from the same file must not send its clients to the first.
struct Replaced {
    /// The listeners that were replaced.
    bound: Vec<Named>,
    /// The environment advertises an address without listeners of its own, so it applies to any.
    alone: bool,
}

impl Replaced {
    /// Whether the advertised address still reaches this listener: it must be bound to all
    /// interfaces, on the advertised port or on the port of the listener that it replaced.
    fn leads_to(&self, listener: &Listener, told: &Named) -> bool {
        let before = self
            .bound
            .iter()
            .find(|named| named.name.as_deref() == Some(&listener.name))
            .map_or(DEFAULT_PORT, |named| named.address.port);
        let port = listener.bind.port;
        self.alone || (listener.bind.is_wildcard() && (port == told.address.port || port == before))
    }
}

fn replaced(settings: &Settings) -> Result<Option<Replaced>, Misuse> {
    let listen = settings.stronger("listen", "listeners")?;
    let told = settings.stronger("advertise", "advertised.listeners")?;
    let (Some((_, listen)), Some((_, told))) = (listen, told) else {
        return Ok(None);
    };
    if !listen.wins_over(told) {
        return Ok(None);
    }
    let weaker = |key: &str| settings.find(key).filter(|other| listen.wins_over(other));
    let before = weaker("listeners").or_else(|| weaker("listen"));
    let bound = before.map_or_else(Vec::new, |setting| {
        Named::parse_list(&setting.value).unwrap_or_default()
    });
    let alone = before.is_none() && matches!(told.source, Source::Environment(_));
    Ok(Some(Replaced { bound, alone }))
}

/// Rejects a wildcard listener without an advertised address. An empty host is fine: as in Kafka,
/// it advertises this machine's name.
fn reachable(settings: &Settings, client: &[Listener]) -> Result<(), Misuse> {
    let is_unreachable =
        |l: &&Listener| l.advertised.is_none() && l.bind.is_wildcard() && !l.bind.host.is_empty();
    let Some(Listener { name, bind, .. }) = client.iter().find(is_unreachable) else {
        return Ok(());
    };
    let advice = match settings.asker {
        Asker::CommandLine => format!(
            "add --advertise HOST:PORT (advertised.listeners={name}://HOST:PORT) with a host that clients can reach"
        ),
        // An embedded cluster or a secured broker derives its advertised listeners.
        Asker::Program => format!(
            "listen on an address that clients can reach, or give a single node without security the setting advertised.listeners={name}://HOST:{}",
            bind.port
        ),
    };
    let setting = describe_either(settings, "listen", "listeners");
    Err(Misuse(format!(
        "{setting}: cannot advertise the wildcard address {bind}: {advice}"
    )))
}

fn inter_broker(settings: &Settings, client: &[Listener]) -> Result<(), Misuse> {
    let key = "inter.broker.listener.name";
    let Some(setting) = settings.find(key) else {
        return Ok(());
    };
    let name = setting.value.to_ascii_uppercase();
    if client.iter().any(|listener| listener.name == name) {
        return Ok(());
    }
    Err(setting.wrong(
        key,
        &format!(
            "expected the name of a client listener: {}",
            client_names(client)
        ),
    ))
}

/// The controller's address in the voter set. A single node may not listen there, but the voter set
/// needs an address regardless.
fn recorded(configured: Option<Address>, listens: bool) -> Address {
    let mut address = configured.unwrap_or(Address {
        host: String::new(),
        port: 0,
    });
    if address.is_wildcard() {
        address.host = if listens {
            host_name()
        } else {
            "localhost".to_owned()
        };
    }
    if address.port == 0 && !listens {
        address.port = CONTROLLER_PORT;
    }
    address
}

/// The protocol of each listener, and the listeners for which it is only assumed.
fn protocols(
    settings: &Settings,
    bound: &[(String, Address)],
    controller_names: &[String],
) -> Result<(BTreeMap<String, SecurityProtocol>, Vec<String>), Misuse> {
    let map = protocol_map(settings)?.unwrap_or_default();
    let listen = settings.stronger("listen", "listeners")?;
    let ours = listen.is_none_or(|(key, _)| key == "listen");
    let written = listen.and_then(|(_, setting)| Named::parse_list(&setting.value).ok());
    let written = written.unwrap_or_default();
    let (mut protocols, mut assumed) = (BTreeMap::new(), Vec::new());
    for name in bound.iter().map(|it| &it.0).chain(controller_names) {
        let is_controller = controller_names.contains(name);
        let protocol = map.get(name).copied();
        let protocol = protocol.or_else(|| SecurityProtocol::from_name(name));
        if protocol.is_none() && !is_controller && !ours {
            return Err(Misuse(format!(
                "{}: the listener {name} has no security protocol: add {name}:PLAINTEXT or another protocol to {MAP}",
                describe(settings, "listeners")
            )));
        }
        // An address without a name is called PLAINTEXT, which is not the operator's choice.
        let is_named = written.iter().any(|it| it.name.as_ref() == Some(name));
        let is_chosen = is_named || is_controller;
        if protocol.is_none_or(|it| !it.is_secured() && !is_chosen) {
            assumed.push(name.to_owned());
        }
        protocols.insert(name.to_owned(), protocol.unwrap_or_default());
    }
    Ok((protocols, assumed))
}

/// Parses [`MAP`], if it is set. The names are in upper case.
pub fn protocol_map(
    settings: &Settings,
) -> Result<Option<BTreeMap<String, SecurityProtocol>>, Misuse> {
    let Some(setting) = settings.find(MAP) else {
        return Ok(None);
    };
    let mut map = BTreeMap::new();
    for pair in setting
        .value
        .split(',')
        .map(str::trim)
        .filter(|pair| !pair.is_empty())
    {
        let (name, protocol) = pair.split_once(':').unwrap_or_default();
        let Some(protocol) = SecurityProtocol::from_name(protocol.trim()) else {
            let known = "PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL";
            let allowed = format!("{pair:?} is not NAME:PROTOCOL with one of {known}");
            return Err(setting.wrong(MAP, &allowed));
        };
        map.insert(name.trim().to_ascii_uppercase(), protocol);
    }
    Ok(Some(map))
}

fn names(settings: &Settings, key: &str) -> Vec<String> {
    let list = settings.value(key).unwrap_or_default();
    list.split(',')
        .map(|name| name.trim().to_ascii_uppercase())
        .filter(|name| !name.is_empty())
        .collect()
}

fn client_names(client: &[Listener]) -> String {
    client
        .iter()
        .map(|listener| listener.name.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

fn describe(settings: &Settings, key: &str) -> String {
    match settings.find(key) {
        Some(setting) => setting.said(key),
        None => format!("{key} (not set)"),
    }
}

fn describe_either(settings: &Settings, ours: &str, kafkas: &str) -> String {
    match settings.stronger(ours, kafkas) {
        Ok(Some((key, _))) => describe(settings, key),
        _ => describe(settings, kafkas),
    }
}
