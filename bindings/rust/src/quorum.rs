//! The nodes that keep the cluster's metadata. In: [`Settings`] in Kafka's words (`process.roles`, `controller.quorum.voters`, ..). Out: [`Quorum`].
//!
//! | `process.roles` | other controllers are named | this node |
//! |---|---|---|
//! | absent, or both | no | is a cluster of its own; others may join it where its controller listens |
//! | absent, or both | yes | is a controller and serves clients |
//! | `controller` | either | the same without clients |
//! | `broker` | yes | serves clients |

use ottla_broker::QuorumSettings;
use ottla_machine::{Endpoint, NodeId};

use crate::address::{Address, Named};
use crate::listeners::Listeners;
use crate::roles::{self, Roles};
use crate::settings::{Misuse, Setting, Settings};

/// The quorum as this node knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// What the broker is told.
    pub settings: QuorumSettings,
    /// Whether `process.roles` leaves this node without clients.
    pub without_clients: bool,
    /// Whether the controller's listener is served: other nodes connect to it.
    pub listens: bool,
}

impl Quorum {
    /// Whether other controllers are named.
    pub fn names_others(&self) -> bool {
        !self.settings.voters.is_empty() || !self.settings.bootstrap_servers.is_empty()
    }

    /// So many copies of what the cluster itself writes fit it, as far as it can be told from here.
    pub(crate) fn copies(&self) -> usize {
        let controllers = self.settings.voters.len();
        controllers
            .max(self.settings.bootstrap_servers.len())
            .min(3)
    }

    /// Where this node's controller is, by the voters that are named.
    pub(crate) fn own(&self, node: i32) -> Option<&Endpoint> {
        let mut voters = self.settings.voters.iter();
        voters.find(|(id, _)| *id == NodeId(node)).map(|(_, at)| at)
    }
}

/// The others look for this node's controller where it does not listen. Something may lead from there to here: whoever says that in `advertised.listeners`
/// hears nothing of it.
pub(crate) fn warn_of_place(
    settings: &Settings,
    quorum: &Quorum,
    (node, listeners): (i32, &Listeners),
) -> Option<String> {
    let (at, bind) = (quorum.own(node)?, listeners.controller_bind.as_ref()?);
    let name = &listeners.controller_name;
    let leads_here = [bind.port, listeners.controller.port].contains(&at.port);
    (!leads_here && bind.port != 0).then(|| {
        format!(
            "{}: the other nodes look for node {node} at {}:{}, and its listener {name} is at port {}: say the same port, or what leads there in advertised.listeners",
            settings.find(VOTERS).map_or(String::new(), |said| said.said(VOTERS)),
            at.host,
            at.port,
            bind.port
        )
    })
}

const VOTERS: &str = "controller.quorum.voters";
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";

/// Reads who votes, or who knows that.
pub fn read(settings: &Settings, node: i32, listeners: &Listeners) -> Result<Quorum, Misuse> {
    let roles = roles::read(settings)?;
    let mut voters = voters(settings)?;
    let is_static = voters.iter().any(|(id, _)| *id != NodeId(node));
    if is_static {
        check_place(settings, node, &voters, roles)?;
    } else {
        voters.clear();
    }
    let mut servers = servers(settings)?;
    let own = |at: &Endpoint| roles.controller && is_own(at, listeners, servers.len());
    let others = servers.iter().any(|at| !own(at));
    if !others || is_static {
        servers.clear();
    }
    let listens = roles.controller && (is_static || listeners.controller_bind.is_some());
    let named = is_static || others;
    if !roles.controller && !named {
        let roles = settings.find("process.roles").expect("only it says so");
        return Err(roles.wrong(
            "process.roles",
            &format!(
                "a broker needs a controller: name them in {SERVERS}, or say broker,controller"
            ),
        ));
    }
    if roles.controller && others && !listens {
        let servers = settings.find(SERVERS).expect("somebody has named them");
        return Err(servers.wrong(SERVERS, &format!(
            "these controllers cannot reach this one: add {}://:9093 to listeners, or say process.roles=broker", listeners.controller_name)));
    }
    Ok(Quorum {
        settings: QuorumSettings {
            controller: roles.controller,
            voters,
            bootstrap_servers: servers,
            open: listens,
            auto_join: others && !is_static && joins_voters(settings),
            ..patience(settings)
        },
        without_clients: !roles.broker,
        listens,
    })
}

/// Whether a controller becomes a voter by itself: unless somebody wants to do that by hand.
fn joins_voters(settings: &Settings) -> bool {
    let said = settings.value(AUTO_JOIN);
    said.is_none_or(|said| !said.trim().eq_ignore_ascii_case("false"))
}

/// By static voters: who is one is a controller, and the other way round.
fn check_place(
    settings: &Settings,
    node: i32,
    voters: &[(NodeId, Endpoint)],
    roles: Roles,
) -> Result<(), Misuse> {
    let votes = voters.iter().any(|(id, _)| *id == NodeId(node));
    let why = match roles.controller {
        controller if controller == votes => return Ok(()),
        true => format!("node {node} is a controller by process.roles, and is not among them"),
        false => format!("node {node} is among them, and no controller by process.roles"),
    };
    let setting = settings.find(VOTERS).expect("somebody has named them");
    Err(setting.wrong(VOTERS, &why))
}

/// Whether one of so many addresses is where this node's own controller listens, or would: Kafka's own file for one node names it.
fn is_own(at: &Endpoint, listeners: &Listeners, of: usize) -> bool {
    let own = &listeners.controller;
    let here =
        ["localhost", "127.0.0.1", "::1", "[::1]"].contains(&&*at.host) || *at.host == *own.host;
    match &listeners.controller_bind {
        Some(bind) if bind.port != 0 => here && at.port == own.port,
        // It has no controller listener, or one at port 0, which nobody can name before the system has chosen it.
        _ => here && of == 1,
    }
}

/// How patient it is with the others.
fn patience(settings: &Settings) -> QuorumSettings {
    let whole = |key: &str, otherwise: i64| {
        let said = settings
            .value(key)
            .and_then(|value| value.trim().parse().ok());
        said.unwrap_or(otherwise)
    };
    let defaults = QuorumSettings::default();
    QuorumSettings {
        election_timeout_ms: whole(
            "controller.quorum.election.timeout.ms",
            defaults.election_timeout_ms,
        ),
        election_backoff_max_ms: whole(
            "controller.quorum.election.backoff.max.ms",
            defaults.election_backoff_max_ms,
        ),
        fetch_timeout_ms: whole(
            "controller.quorum.fetch.timeout.ms",
            defaults.fetch_timeout_ms,
        ),
        retry_backoff_ms: whole(
            "controller.quorum.retry.backoff.ms",
            defaults.retry_backoff_ms,
        ),
        ..defaults
    }
}

fn servers(settings: &Settings) -> Result<Vec<Endpoint>, Misuse> {
    let Some(setting) = settings.find(SERVERS) else {
        return Ok(Vec::new());
    };
    let listed = Named::parse_list(&setting.value).map_err(|why| setting.wrong(SERVERS, &why))?;
    let of = |named: Named| Endpoint {
        host: named.address.host.into(),
        port: named.address.port,
    };
    Ok(listed.into_iter().map(of).collect())
}

fn voters(settings: &Settings) -> Result<Vec<(NodeId, Endpoint)>, Misuse> {
    let Some(setting) = settings.find(VOTERS) else {
        return Ok(Vec::new());
    };
    let listed = setting.value.split(',').map(str::trim);
    let listed = listed.filter(|voter| !voter.is_empty());
    let mut voters = Vec::new();
    for voter in listed {
        let (id, at) = parse(voter).ok_or_else(|| misread(setting, voter))?;
        if voters.iter().any(|(other, _)| *other == id) {
            return Err(setting.wrong(VOTERS, &format!("node {id} is named twice")));
        }
        voters.push((id, at));
    }
    Ok(voters)
}

fn misread(setting: &Setting, voter: &str) -> Misuse {
    let why = format!("{voter:?} is not ID@HOST:PORT");
    setting.wrong(VOTERS, &why)
}

fn parse(voter: &str) -> Option<(NodeId, Endpoint)> {
    let (id, at) = voter.split_once('@')?;
    let id = id.trim().parse().ok().filter(|id| *id >= 0)?;
    let named = Named::parse_list(at).ok()?;
    let [Named { address, .. }] = &named[..] else {
        return None;
    };
    let Address { host, port } = address;
    (!host.is_empty() && *port > 0).then(|| {
        let at = Endpoint {
            host: host.as_str().into(),
            port: *port,
        };
        (NodeId(id), at)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::Source;

    fn of(pairs: &[(&str, &str)], node: i32) -> Result<Quorum, String> {
        let mut settings = Settings::default();
        let listen = "PLAINTEXT://:9092,CONTROLLER://:9093".to_owned();
        settings.set("listeners", listen, Source::Default);
        for (key, value) in pairs {
            settings.set(key, (*value).to_owned(), Source::Default);
        }
        let listeners = crate::listeners::read(&settings);
        let read = listeners.and_then(|listeners| read(&settings, node, &listeners));
        read.map_err(|misuse| misuse.0)
    }

    const THREE: (&str, &str) = (VOTERS, "1@a:9093, 2@b:9093,3@c:9093");

    #[test]
    fn who_is_alone_lets_others_join_where_its_controller_listens() {
        for alone in [
            vec![],
            vec![(VOTERS, "1@localhost:9093")],
            vec![(SERVERS, "localhost:9093")],
        ] {
            let open = of(&alone, 1).unwrap();
            assert!(open.listens && open.settings.voters.is_empty());
            assert!(open.settings.open && open.settings.bootstrap_servers.is_empty());
            let drawn = ("listeners", "PLAINTEXT://:0,CONTROLLER://127.0.0.1:0");
            let drawn = of(&[&alone[..], &[drawn]].concat(), 1).unwrap();
            assert!(!drawn.names_others());
            let closed = [&alone[..], &[("listeners", "PLAINTEXT://:9092")]].concat();
            assert_eq!(of(&closed, 1), Ok(Quorum::default()));
        }
    }

    #[test]
    fn who_names_others_joins_them() {
        let others = (SERVERS, "localhost:9093,b:9093");
        let joins = of(&[others], 1).unwrap();
        assert_eq!(joins.settings.bootstrap_servers.len(), 2);
        assert!(joins.listens && joins.settings.controller && !joins.without_clients);
        let broker = [
            (SERVERS, "localhost:9093"),
            ("process.roles", "broker"),
            ("listeners", "PLAINTEXT://:9092"),
        ];
        let broker = of(&broker, 2).unwrap();
        assert!(!broker.listens && !broker.settings.controller);
        assert_eq!(broker.settings.bootstrap_servers.len(), 1);
        let controller = [
            ("process.roles", "controller"),
            ("listeners", "CONTROLLER://:9093"),
        ];
        let controller = of(&controller, 1).unwrap();
        assert!(controller.without_clients && controller.listens && controller.settings.open);
    }

    #[test]
    fn static_voters_are_read_by_controllers_and_brokers() {
        let first = of(&[THREE], 1).unwrap();
        assert!(first.listens && first.settings.controller);
        assert_eq!(first.settings.voters.len(), 3);
        let broker = of(&[THREE, ("process.roles", "broker")], 9).unwrap();
        assert!(!broker.listens && !broker.settings.controller);
        assert_eq!(broker.settings.voters, first.settings.voters);
    }

    #[test]
    fn who_is_looked_for_where_he_does_not_listen_is_warned() {
        let warned = |listeners: &str, advertised: &str| {
            let mut settings = Settings::default();
            for (key, value) in [
                ("listeners", listeners),
                ("advertised.listeners", advertised),
                THREE,
            ] {
                settings.set(key, value.to_owned(), Source::Default);
            }
            let listeners = crate::listeners::read(&settings).unwrap();
            let quorum = read(&settings, 1, &listeners).unwrap();
            warn_of_place(&settings, &quorum, (1, &listeners))
        };
        let clients = "PLAINTEXT://a:9092";
        let there = format!("{clients},CONTROLLER://a:9093");
        let elsewhere = format!("{clients},CONTROLLER://:9193");
        assert_eq!(warned(&there, clients), None);
        assert_eq!(warned(&elsewhere, &there), None);
        let warning = warned(&elsewhere, clients).unwrap();
        assert!(warning.contains("look for node 1 at a:9093"), "{warning}");
        assert!(warning.contains("CONTROLLER is at port 9193"), "{warning}");
    }

    #[test]
    fn what_does_not_fit_together_is_refused_in_a_sentence() {
        for (pairs, node, word) in [
            (vec![THREE], 9, "is not among them"),
            (
                vec![THREE, ("process.roles", "broker")],
                1,
                "no controller by process.roles",
            ),
            (vec![(VOTERS, "1@a:9093,1@b:9093")], 1, "named twice"),
            (vec![(VOTERS, "1@a:9093,b:9093")], 1, "is not ID@HOST:PORT"),
            (
                vec![("process.roles", "broker")],
                1,
                "a broker needs a controller",
            ),
            (
                vec![("process.roles", "voter")],
                1,
                "expected broker, controller",
            ),
            (
                vec![
                    ("listeners", "PLAINTEXT://:9092"),
                    (SERVERS, "a:9093,b:9093"),
                ],
                1,
                "cannot reach this one",
            ),
            (
                vec![("process.roles", "controller")],
                1,
                "PLAINTEXT is for clients",
            ),
        ] {
            let why = of(&pairs, node).unwrap_err();
            assert!(why.contains(word), "{why}");
        }
    }
}
