//! The audit log: one line for each login, denial and administrative change, such as
//!
//! ```text
//! audit: event=denied principal="User:bob" address=10.0.0.7 api=Produce operation=Write resource="Topic:orders" reason=no-matching-acl
//! ```
//!
//! Lines are queued here, and the front writes them to the node's log. Strings are quoted and
//! escaped, so a client cannot forge a line or a field. Callers must not pass secrets.
//!
//! - Separate budgets: each kind of event has its own number of lines per window, so a flood of
//!   denials displaces no change. One principal can use only a share of a budget. The end of a
//!   window reports how many lines were dropped.
//! - Never dropped: changes of ACLs and credentials, and deletions of topics and schemas.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt::Write;

use ottla_machine::{Emit, Inspect, Level, Time};
use ottla_protocol::ApiKey;

use super::resource::{Operation, Resource};
use crate::limits;
use crate::request::caller::{Caller, Principal, Proof};

/// The start of every audit line, and of no other log message.
pub const AUDIT_PREFIX: &str = "audit: ";

/// A kind of event. Its value is its index in [`EVENTS`].
#[derive(Clone, Copy, Debug)]
enum Event {
    Denied,
    Changed,
    Login,
    LoginFailed,
}

/// The name of each kind of event, and its lines per window and principal.
const EVENTS: [(&str, u64); 4] = [
    ("denied", limits::AUDITED_FAILURES),
    ("changed", limits::AUDITED_SUCCESSES),
    ("login", limits::AUDITED_SUCCESSES),
    ("login-failed", limits::AUDITED_FAILURES),
];

/// The APIs whose changes are logged regardless of any budget.
const NEVER_DROPPED: [ApiKey; 4] = [
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::AlterUserScramCredentials,
    ApiKey::DeleteTopics,
];

/// The lines of one kind of event in the current window.
#[derive(Clone, Debug, Default)]
struct Usage {
    written: u64,
    dropped: u64,
    /// The written lines by principal. Each address of an anonymous caller counts as a principal.
    shares: BTreeMap<(Principal, Option<IpAddr>), u64>,
}

impl Usage {
    /// Counts a line, and returns whether it may be written.
    fn admit(&mut self, caller: &Caller, share: u64) -> bool {
        if self.written < share * limits::AUDIT_SHARES {
            let address = caller.address.filter(|_| caller.proof == Proof::None);
            let used = self.shares.entry((caller.principal.clone(), address));
            let used = used.or_default();
            if *used < share {
                *used += 1;
                self.written += 1;
                return true;
            }
        }
        self.dropped += 1;
        false
    }
}

/// An operation that a request performs or attempts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Action<'a> {
    pub caller: &'a Caller,
    pub key: ApiKey,
    pub operation: Operation,
    pub resource: Resource<'a>,
}

/// A request that the node's Schema Registry has served. The registry writes its topic as the node,
/// so the broker does not see the caller.
#[derive(Clone, Debug)]
pub struct RegistryEvent {
    /// The caller's name without `User:`, unless the cluster has no logins.
    pub user: Option<String>,
    /// The caller's address.
    pub address: IpAddr,
    /// The method and the path, such as `DELETE /subjects/orders-value`.
    pub request: String,
    /// What the registry has done.
    pub outcome: RegistryOutcome,
}

/// The result of a request to the registry.
#[derive(Clone, Debug)]
pub enum RegistryOutcome {
    /// The caller lacks a permission, which the message names.
    Denied(String),
    /// The registry has changed.
    Changed,
    /// The write has failed, and may still take effect.
    Unknown,
}

/// The queued lines and the counts behind the rate limit and the metrics.
#[derive(Clone, Debug, Default)]
pub(crate) struct Audit {
    is_enabled: bool,
    lines: Vec<String>,
    usage: [Usage; EVENTS.len()],
    window_end: Option<Time>,
    dropped: u64,
    denials: BTreeMap<ApiKey, u64>,
}

impl Audit {
    /// Creates a log. Unless `is_enabled`, it omits the changes of anonymous callers.
    pub fn new(is_enabled: bool) -> Audit {
        Audit {
            is_enabled,
            ..Audit::default()
        }
    }

    /// Includes the changes of anonymous callers, because some listener authenticates.
    pub fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Whether this caller's changes are logged.
    pub fn covers(&self, caller: &Caller) -> bool {
        self.is_enabled || matches!(caller.proof, Proof::Credential | Proof::Token)
    }

    /// Logs a successful login, with further fields such as the mechanism.
    pub fn login(&mut self, caller: &Caller, fields: &[(&str, &str)]) {
        self.add(Event::Login, caller, |line| write_fields(line, fields));
    }

    /// Logs a failed login. `caller` is the connection's identity so far; the claimed user and the
    /// reason belong in `fields`.
    pub fn login_failed(&mut self, caller: &Caller, fields: &[(&str, &str)]) {
        self.add(Event::LoginFailed, caller, |line| {
            write_fields(line, fields)
        });
    }

    /// Logs and counts a denial. `reason` returns the fields that explain it.
    pub(super) fn denied(&mut self, action: Action<'_>, reason: impl FnOnce() -> String) {
        *self.denials.entry(action.key).or_default() += 1;
        self.add(Event::Denied, action.caller, |line| {
            write_action(line, action, &reason());
        });
    }

    /// Logs an administrative change.
    pub(super) fn changed(&mut self, action: Action<'_>, reason: &str, change: &str) {
        let rest = |line: &mut String| {
            write_action(line, action, reason);
            write_fields(line, &[("change", change)]);
        };
        match (
            self.covers(action.caller),
            NEVER_DROPPED.contains(&action.key),
        ) {
            (true, true) => self.write(Event::Changed, action.caller, rest),
            (true, false) => self.add(Event::Changed, action.caller, rest),
            (false, _) => {}
        }
    }

    /// Logs a denial or a change in the Schema Registry.
    pub fn registry(&mut self, event: &RegistryEvent) {
        let user = event.user.as_deref();
        let caller = &Caller {
            principal: user.map_or_else(Principal::anonymous, Principal::user),
            address: Some(event.address.to_canonical()),
            proof: user.map_or(Proof::None, |_| Proof::Credential),
        };
        let (kind, detail) = match &event.outcome {
            RegistryOutcome::Denied(why) => (Event::Denied, ("reason", &**why)),
            RegistryOutcome::Changed => (Event::Changed, ("outcome", "")),
            RegistryOutcome::Unknown => (Event::Changed, ("outcome", "unknown")),
        };
        let rest = |line: &mut String| {
            line.push_str(" api=SchemaRegistry");
            write_fields(line, &[("request", &event.request), detail]);
        };
        match kind {
            _ if !self.covers(caller) => {}
            Event::Changed if event.request.starts_with("DELETE") => self.write(kind, caller, rest),
            _ => self.add(kind, caller, rest),
        }
    }

    fn add(&mut self, event: Event, caller: &Caller, rest: impl FnOnce(&mut String)) {
        let (_, share) = EVENTS[event as usize];
        match self.usage[event as usize].admit(caller, share) {
            true => self.write(event, caller, rest),
            false => self.dropped += 1,
        }
    }

    fn write(&mut self, event: Event, caller: &Caller, rest: impl FnOnce(&mut String)) {
        let (name, _) = EVENTS[event as usize];
        let principal = escaped(caller.principal.as_str());
        let address = caller.address.map(|it| it.to_string());
        let address = address.as_deref().unwrap_or("unknown");
        let mut line =
            format!("{AUDIT_PREFIX}event={name} principal={principal} address={address}");
        if caller.proof == Proof::Token {
            line.push_str(" token=true");
        }
        rest(&mut line);
        self.lines.push(line);
    }

    /// Writes the queued lines, and ends the window if it is due.
    pub fn flush(&mut self, now: Time, fx: &mut impl Emit) {
        if !self.lines.is_empty() {
            let end = now.after_ms(limits::AUDIT_WINDOW_MS);
            self.window_end.get_or_insert(end);
            for line in self.lines.drain(..) {
                fx.note(Level::Info, line);
            }
        }
        if self.window_end.take_if(|end| *end <= now).is_none() {
            return;
        }
        for (usage, (name, _)) in std::mem::take(&mut self.usage).into_iter().zip(EVENTS) {
            if let lines @ 1.. = usage.dropped {
                let text = format!("{AUDIT_PREFIX}event=dropped kind={name} lines={lines}");
                fx.note(Level::Warn, text);
            }
        }
    }

    /// When `flush` is due next.
    pub fn deadline(&self) -> Option<Time> {
        match self.lines.is_empty() {
            true => self.window_end,
            false => Some(Time::ZERO),
        }
    }

    /// Reports metrics.
    pub fn inspect(&self, out: &mut dyn Inspect) {
        for (key, count) in &self.denials {
            let labels = [("api", key.name())];
            out.counter("ottla_authorization_denials_total", &labels, *count);
        }
        if self.is_enabled || self.dropped > 0 {
            out.counter("ottla_audit_lines_dropped_total", &[], self.dropped);
        }
    }
}

fn write_action(line: &mut String, action: Action<'_>, reason: &str) {
    let (key, operation) = (action.key.name(), action.operation);
    let (kind, name) = action.resource.parts();
    let resource = escaped(&format!("{kind:?}:{name}"));
    // Writing to a string cannot fail.
    let _ = write!(
        line,
        " api={key} operation={operation:?} resource={resource} {reason}"
    );
}

fn write_fields(line: &mut String, fields: &[(&str, &str)]) {
    for (name, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        let _ = write!(line, " {name}={}", escaped(value));
    }
}

/// Like [`ottla_machine::quoted`], but long enough for any topic name and the usual distinguished
/// names, which an audit line must identify exactly.
pub(super) fn escaped(text: &str) -> String {
    let mut chars = text.chars();
    let shown = chars.by_ref().take(limits::AUDITED_CHARS);
    let shown: String = shown.flat_map(char::escape_debug).collect();
    let rest = if chars.next().is_some() { ".." } else { "" };
    format!("\"{shown}{rest}\"")
}
