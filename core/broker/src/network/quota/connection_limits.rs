//! Limits on the number of connections and on their creation rate (KIP-308, KIP-402, KIP-612).
//!
//! | listener | its own limits | limits per IP address | broker-wide limits |
//! |---|---|---|---|
//! | controller | apply | do not apply | do not apply |
//! | inter-broker, if there is another client listener | apply | apply | counted, but never rejected |
//! | any other | apply | apply | apply |

use core::net::IpAddr;
use std::collections::BTreeMap;

use ottla_machine::{Inspect, Time};
use ottla_metadata::config::{StaticConfig, address_limits, check_address_limits};
use ottla_metadata::quota::Quotas;

use super::bucket::{Bucket, Buckets, Policy};
use super::clients::windows;
use crate::config::BrokerConfig;
use crate::limits;
use crate::security::security_config::{Destination, Route};

const COUNT: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";
const PER_IP: &str = "max.connections.per.ip";
const OVERRIDES: &str = "max.connections.per.ip.overrides";
const IP_RATE: &str = "connection_creation_rate";

/// The default of the settings, which means no limit.
const UNLIMITED: usize = i32::MAX as usize;

/// The decision about a new connection.
#[derive(Clone, Debug)]
pub(crate) enum Verdict {
    /// The connection is served after this delay.
    Accept { delay_ms: i32 },
    /// The connection is closed after this delay. `limit` is the limit with its value.
    Reject {
        setting: &'static str,
        limit: String,
        delay_ms: i32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Client,
    InterBroker,
    Controller,
}

/// The limits of a listener or of the broker, and their usage.
#[derive(Clone, Debug, Default)]
struct Scope {
    /// The prefix of its settings.
    prefix: String,
    open: usize,
    max_open: usize,
    max_rate: usize,
    created: Option<Bucket>,
}

#[derive(Clone, Debug)]
struct Listener {
    name: String,
    role: Role,
    scope: Scope,
}

/// The connection limits of a node.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    broker: Scope,
    listeners: Vec<Listener>,
    /// The index of the listener that other brokers connect to.
    of_brokers: usize,
    max_per_address: usize,
    overrides: BTreeMap<IpAddr, usize>,
    open_by_address: BTreeMap<IpAddr, usize>,
    /// `None` is shared by the addresses for which the table has no space.
    created_by_address: Buckets<Option<IpAddr>>,
    window_s: f64,
    burst_s: f64,
    rejected: BTreeMap<&'static str, u64>,
    delayed: u64,
}

impl ConnectionLimits {
    /// Checks the limits per address. The node ignores unusable ones, with a warning.
    pub fn validate(settings: &StaticConfig) -> Result<(), String> {
        let overrides = settings.text(OVERRIDES).unwrap_or_default();
        check_address_limits(settings.integer(PER_IP), overrides)
    }

    pub fn new(config: &BrokerConfig) -> ConnectionLimits {
        let route = config.security.route(Destination::Broker);
        let inter_broker = route.filter(|_| config.listeners.len() > 1);
        let first = config.security.listeners.get(config.listeners.len());
        let clients = config.listeners.iter().map(|it| {
            match inter_broker.is_some_and(|route| route.listener == it.name) {
                true => (&*it.name, Role::InterBroker),
                false => (&*it.name, Role::Client),
            }
        });
        let first = first.map_or("CONTROLLER", |it| &it.name);
        let others = config.other_controller_listeners.iter().map(|it| &*it.name);
        let controllers = std::iter::once(first).chain(others);
        let controllers = controllers.map(|name| (name, Role::Controller));
        let listeners = clients.chain(controllers).map(|(name, role)| Listener {
            name: name.to_owned(),
            role,
            scope: Scope {
                prefix: format!("listener.name.{}.", name.to_ascii_lowercase()),
                ..Scope::default()
            },
        });
        let (window_s, burst_s) = windows(&config.statics);
        let named = |route: &Route| {
            config
                .listeners
                .iter()
                .position(|it| it.name == route.listener)
        };
        let mut limits = ConnectionLimits {
            broker: Scope::default(),
            listeners: listeners.collect(),
            of_brokers: route.and_then(named).unwrap_or(0),
            max_per_address: UNLIMITED,
            overrides: BTreeMap::new(),
            open_by_address: BTreeMap::new(),
            created_by_address: Buckets::default(),
            window_s,
            burst_s,
            rejected: [COUNT, RATE, PER_IP, IP_RATE].map(|it| (it, 0)).into(),
            delayed: 0,
        };
        // The node reports an error in its static settings at startup.
        let _ = limits.configure(&config.statics);
        limits
    }

    /// Applies the settings. Open connections stay open. After an error, the previous limits per
    /// address still apply.
    pub fn configure(&mut self, settings: &StaticConfig) -> Result<(), String> {
        let size = |value: i64| usize::try_from(value).unwrap_or(UNLIMITED);
        self.broker.max_open = size(settings.integer(COUNT));
        self.broker.max_rate = size(settings.integer(RATE));
        for Listener { name, scope, .. } in &mut self.listeners {
            let own = |key| {
                let setting = settings.for_listener(name, None, key);
                let setting = setting.filter(|it| it.is_prefixed());
                setting.map_or(UNLIMITED, |it| size(it.integer()))
            };
            (scope.max_open, scope.max_rate) = (own(COUNT), own(RATE));
        }
        ConnectionLimits::validate(settings)?;
        self.max_per_address = size(settings.integer(PER_IP));
        self.overrides = overrides(settings);
        Ok(())
    }

    fn index(&self, listener: u16) -> usize {
        usize::from(listener).min(self.listeners.len() - 1)
    }

    /// Decides about a new connection, and counts it if it is accepted.
    pub fn on_opened(
        &mut self,
        now: Time,
        quotas: &Quotas,
        listener: u16,
        address: Option<IpAddr>,
    ) -> Verdict {
        let index = self.index(listener);
        let role = self.listeners[index].role;
        let address = address.filter(|_| role != Role::Controller);
        let verdict = match self.exceeded_count(index, address) {
            Some(rejection) => rejection,
            None => self.charge_rates(now, quotas, index, address),
        };
        if let Verdict::Accept { .. } = verdict {
            self.listeners[index].scope.open += 1;
            self.broker.open += usize::from(role != Role::Controller);
            if let Some(address) = address {
                *self.open_by_address.entry(address).or_default() += 1;
            }
        }
        verdict
    }

    /// Counts a verdict that is enforced.
    pub fn count(&mut self, verdict: &Verdict) {
        match *verdict {
            Verdict::Reject { setting, .. } => *self.rejected.entry(setting).or_default() += 1,
            Verdict::Accept { delay_ms } => self.delayed += u64::from(delay_ms > 0),
        }
    }

    /// Whether a connection may be another broker's. An address with a limit of 0 is banned.
    pub fn expects_nodes(&self, listener: u16, address: Option<IpAddr>) -> bool {
        let own = address.and_then(|it| self.overrides.get(&it));
        usize::from(listener) == self.of_brokers
            && self.listeners[self.of_brokers].role != Role::Controller
            && 0 < *own.unwrap_or(&self.max_per_address)
    }

    /// How many connections over a limit may wait to show that they are a node's.
    pub fn max_candidates(&self) -> usize {
        (self.broker.max_open / 8).clamp(limits::MIN_CANDIDATES, limits::CANDIDATES)
    }

    fn exceeded_count(&self, index: usize, address: Option<IpAddr>) -> Option<Verdict> {
        let Listener { role, scope, .. } = &self.listeners[index];
        let broker = (*role == Role::Client).then_some(&self.broker);
        let mut scopes = broker.into_iter().chain([scope]);
        if let Some(full) = scopes.find(|it| it.max_open <= it.open) {
            return Some(reject(&full.prefix, COUNT, full.max_open));
        }
        let address = address?;
        let open = self.open_by_address.get(&address).copied().unwrap_or(0);
        let (name, max) = match self.overrides.get(&address) {
            Some(max) => (format!("{OVERRIDES}={address}:"), *max),
            None => (format!("{PER_IP}="), self.max_per_address),
        };
        (max <= open).then(|| Verdict::Reject {
            setting: PER_IP,
            limit: format!("{name}{max}"),
            delay_ms: 0,
        })
    }

    /// Charges the creation rates, unless one of them rejects the connection.
    fn charge_rates(
        &mut self,
        now: Time,
        quotas: &Quotas,
        index: usize,
        address: Option<IpAddr>,
    ) -> Verdict {
        let (window_s, burst_s) = (self.window_s, self.burst_s);
        let policy = |rate: f64| Policy {
            rate: rate.clamp(1e-9, 1e18),
            burst_s,
            max_excess_s: limits::LONGEST_THROTTLE_S,
            forgets: false,
        };
        let mut charged = Vec::new();
        if let Some(rate) = address.and_then(|it| quotas.for_address(it)) {
            let buckets = &mut self.created_by_address;
            buckets.sweep(now);
            let key = address.filter(|_| buckets.accepts(&address));
            let bucket = buckets.open(now, key, policy(rate));
            let delay_ms = bucket.delay_ms(bucket.burst().min(1.0));
            if delay_ms > 0 {
                return Verdict::Reject {
                    setting: IP_RATE,
                    limit: format!("{IP_RATE}={rate}"),
                    delay_ms: delay_ms.min((window_s * 1000.0) as i32),
                };
            }
            charged.push(bucket);
        }
        let Listener { role, scope, .. } = &mut self.listeners[index];
        let broker = (*role == Role::Client).then_some(&mut self.broker);
        let mut delay_ms = 0;
        for scope in broker.into_iter().chain([scope]) {
            if scope.max_rate == UNLIMITED {
                continue;
            }
            // Kafka delays a connection by at most one window, so even a rate of 0 admits some.
            let policy = policy((scope.max_rate as f64).max(1.0 / window_s));
            let bucket = scope.created.get_or_insert(Bucket::new(now, policy));
            bucket.advance(now, policy);
            delay_ms = delay_ms.max(bucket.delay_ms(1.0));
            if limits::ACCEPT_DELAY_MS < delay_ms {
                return reject(&scope.prefix, RATE, scope.max_rate);
            }
            charged.push(bucket);
        }
        charged.into_iter().for_each(|bucket| bucket.add(1.0));
        Verdict::Accept { delay_ms }
    }

    /// Handles the close of an accepted connection.
    pub fn on_closed(&mut self, listener: u16, address: Option<IpAddr>) {
        let index = self.index(listener);
        let listener = &mut self.listeners[index];
        listener.scope.open -= 1;
        if listener.role == Role::Controller {
            return;
        }
        self.broker.open -= 1;
        if let Some(address) = address
            && let Some(open) = self.open_by_address.get_mut(&address)
        {
            *open -= 1;
            if *open == 0 {
                self.open_by_address.remove(&address);
            }
        }
    }

    /// Whether a connection that this listener has just accepted must displace a client's.
    pub fn displaces(&self, listener: u16) -> bool {
        self.listeners[self.index(listener)].role == Role::InterBroker
            && self.broker.max_open < self.broker.open
    }

    /// Whether the broker-wide limits spare this listener.
    pub fn is_protected(&self, listener: u16) -> bool {
        self.listeners[self.index(listener)].role != Role::Client
    }

    /// The number of accepted connections.
    pub fn open(&self) -> usize {
        self.listeners.iter().map(|it| it.scope.open).sum()
    }

    /// Reports metrics.
    pub fn inspect(&self, out: &mut dyn Inspect) {
        for (limit, count) in &self.rejected {
            let labels = [("limit", *limit)];
            out.counter("ottla_connections_rejected_total", &labels, *count);
        }
        out.counter("ottla_connections_delayed_total", &[], self.delayed);
    }
}

fn overrides(settings: &StaticConfig) -> BTreeMap<IpAddr, usize> {
    address_limits(settings.text(OVERRIDES).unwrap_or_default()).unwrap_or_default()
}

fn reject(prefix: &str, setting: &'static str, value: usize) -> Verdict {
    Verdict::Reject {
        setting,
        limit: format!("{prefix}{setting}={value}"),
        delay_ms: 0,
    }
}
