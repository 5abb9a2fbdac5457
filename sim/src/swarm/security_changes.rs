//! Generates the requests about ACLs, credentials, quotas and tokens. Each field is chosen
//! independently from a few values that overlap, and some values are invalid.
//!
//! The model clients and the nodes must keep working. No request denies them anything, deletes
//! their ACLs, or gives them a quota that they could reach.

use crate::draw::Stream;
use crate::script::accounts::{
    self, ADDRESSES, ADMIN, CLIENT_ID, CLUSTER, ITERATIONS, NAMESPACE, RESTRICTED, SHA_256,
    SHA_512, principal,
};
use crate::script::acls::{AclOperation, Filter, Pattern, Permission, ResourceKind, Rule};
use crate::script::security::{
    Action, CLIENT_QUOTAS, CONNECTION_RATE, Entity, NewToken, PasswordChange, QuotaChange,
    QuotaValue, TokenChange,
};

/// Resource names, of which many are prefixes of others.
const NAMES: [&str; 10] = ["s", "s", "sa", "sa", "sab", "sab", "sabc", "sac", "sb", "*"];
const USERS: [&str; 4] = [RESTRICTED[0], RESTRICTED[1], RESTRICTED[2], ADMIN];
/// Principals that resemble those of the restricted users, and a super user.
const OTHER_PRINCIPALS: [&str; 5] = [
    "User:al",
    "User:alice2",
    "User:admin",
    "Group:alice",
    "Group:*",
];
/// Hosts besides `*` and `ADDRESSES`.
const HOSTS: [&str; 13] = [
    "10.32.0.2/31",
    "10.32.0.4/32",
    "10.32.0.1/30",
    "10.0.0.0/8",
    "0.0.0.0/0",
    "::/0",
    "2001:db8::/32",
    "2001:db8::/127",
    "2001:db8::2/128",
    "::ffff:0.0.0.0/95",
    "::ffff:10.32.0.3",
    "2001:db8:0:0:0:0:0:1",
    "host.example",
];
const INVALID_HOSTS: [&str; 7] = [
    "",
    "10.0.0.0/33",
    "::/129",
    "10.0.0.0/",
    "10.0.0.0/+8",
    "::ffff:0.0.0.0/96",
    "host.example/8",
];
/// Quotas that nothing reaches. Some are invalid for the keys that take integers.
const HIGH_QUOTAS: [f64; 8] = [
    1e9,
    1e9,
    2e9,
    2e9,
    1e9 + 0.5,
    i32::MAX as f64,
    i64::MAX as f64,
    f64::MAX,
];
const INVALID_QUOTAS: [f64; 4] = [0.0, -1.0, f64::NAN, f64::INFINITY];

/// The generator, with the ACLs that it has requested so far.
pub(super) struct Changes<'a> {
    pub stream: &'a mut Stream,
    pub rules: &'a mut Vec<Rule>,
}

impl Changes<'_> {
    /// Any request.
    pub fn action(&mut self) -> Action {
        match self.stream.below(20) {
            0..5 => Action::CreateAcls(self.several(Self::rule)),
            5..8 => Action::DeleteAcls(self.several(Self::deletion)),
            8 | 9 => Action::DescribeAcls(self.filter(2)),
            10 | 11 => Action::AlterUsers(self.several(Self::password)),
            12 => Action::DescribeUsers(self.some(&["bob", "carol", "dave"])),
            13..17 => self.alter_quotas(),
            17 => self.describe_quotas(),
            _ => self.token_action(),
        }
    }

    /// The entries of a request.
    fn several<T>(&mut self, entry: fn(&mut Self) -> T) -> Vec<T> {
        let count = self.pick(&[1, 1, 2, 3]);
        (0..count).map(|_| entry(self)).collect()
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        *self.stream.pick(from)
    }

    fn text(&mut self, from: &[&str]) -> String {
        self.pick(from).to_owned()
    }

    /// Up to two of these, which may be equal.
    fn some(&mut self, from: &[&str]) -> Vec<String> {
        (0..self.stream.below(3)).map(|_| self.text(from)).collect()
    }

    /// An ACL. Half of them differ from an earlier one in one field at most.
    pub fn rule(&mut self) -> Rule {
        let mut rule = self.new_rule();
        if !self.rules.is_empty() && self.stream.coin() {
            let new = rule;
            rule = self.stream.pick(self.rules).clone();
            match self.stream.below(7) {
                0 => rule.principal = new.principal,
                1 => rule.host = new.host,
                2 => rule.operation = new.operation,
                3 => rule.pattern = new.pattern,
                4 => rule.name = self.name(rule.kind),
                5 => rule.permission = Permission::Deny,
                _ => {}
            }
        }
        let is_shared = rule.principal == "User:*" && !rule.name.starts_with(NAMESPACE);
        if is_shared && rule.permission == Permission::Deny {
            rule.principal = principal(&self.text(&RESTRICTED));
        }
        self.rules.push(rule.clone());
        if self.stream.one_in(6) {
            self.spoil(&mut rule);
        }
        rule
    }

    fn new_rule(&mut self) -> Rule {
        let kind = match self.stream.below(8) {
            0..3 => ResourceKind::Topic,
            3 => ResourceKind::Cluster,
            _ => self.pick(ResourceKind::SPECIFIC),
        };
        Rule {
            permission: if self.stream.one_in(5) {
                Permission::Deny
            } else {
                Permission::Allow
            },
            principal: match self.stream.below(10) {
                0 => self.text(&OTHER_PRINCIPALS),
                1..4 => "User:*".to_owned(),
                _ => principal(&self.text(&RESTRICTED)),
            },
            host: match self.stream.below(8) {
                0 => self.text(&ADDRESSES),
                1 | 2 => self.text(&HOSTS),
                _ => "*".to_owned(),
            },
            operation: match self.stream.below(6) {
                0 | 1 => AclOperation::All,
                2 => self.pick(AclOperation::SPECIFIC),
                _ => self.pick(kind.operations()),
            },
            kind,
            name: self.name(kind),
            pattern: self.pick(&[Pattern::Literal, Pattern::Literal, Pattern::Prefixed]),
        }
    }

    fn name(&mut self, kind: ResourceKind) -> String {
        // `t`, `g` and `x` are the resources of `ottla_api_cases`.
        let is_rare = self.stream.one_in(5);
        self.text(match kind {
            ResourceKind::Cluster => &[CLUSTER],
            ResourceKind::User => &["*", "User:", "User:alice", "User:bob", "User:admin"],
            ResourceKind::DelegationToken => &["*", "*", "A"],
            ResourceKind::Topic if is_rare => &["t", "t", "*", "hard"],
            ResourceKind::Group if is_rare => &["g"],
            ResourceKind::TransactionalId if is_rare => &["x"],
            _ => &NAMES,
        })
    }

    /// Makes one field invalid.
    fn spoil(&mut self, rule: &mut Rule) {
        match self.stream.below(10) {
            0 => rule.kind = self.pick(&[ResourceKind::Unknown, ResourceKind::Any]),
            1 => rule.pattern = self.pick(&[Pattern::Unknown, Pattern::Any, Pattern::Match]),
            2 => rule.operation = self.pick(&[AclOperation::Unknown, AclOperation::Any]),
            3 => rule.permission = self.pick(&[Permission::Unknown, Permission::Any]),
            4 => rule.principal = self.text(&["alice", "*", ""]),
            5 => rule.name.clear(),
            6 => {
                rule.kind = ResourceKind::Cluster;
                rule.name = self.text(&["*", "kafka"]);
            }
            _ => rule.host = self.text(&INVALID_HOSTS),
        }
    }

    /// A filter for an earlier ACL, in which each field matches any value once in `odds`.
    fn filter(&mut self, odds: u64) -> Filter {
        let rule = self.stream.pick(self.rules).clone();
        let mut is_exact = || !self.stream.one_in(odds);
        let mut filter = Filter {
            permission: exact_or_any(is_exact(), rule.permission, Permission::Any),
            principal: is_exact().then_some(rule.principal),
            host: is_exact().then_some(rule.host),
            operation: exact_or_any(is_exact(), rule.operation, AclOperation::Any),
            kind: exact_or_any(is_exact(), rule.kind, ResourceKind::Any),
            name: is_exact().then_some(rule.name),
            pattern: exact_or_any(is_exact(), rule.pattern, Pattern::Any),
        };
        match self.stream.below(28) {
            0 => filter.permission = Permission::Unknown,
            1 => filter.operation = AclOperation::Unknown,
            2 => filter.kind = ResourceKind::Unknown,
            3 => filter.pattern = Pattern::Unknown,
            4..8 => filter.pattern = Pattern::Match,
            8..11 => {
                filter.pattern = Pattern::Match;
                filter.name = Some(self.name(rule.kind));
            }
            _ => {}
        }
        filter
    }

    fn deletion(&mut self) -> Filter {
        let mut filter = self.filter(4);
        if accounts::grants().iter().any(|it| filter.selects(it)) {
            filter.principal = Some(principal(&self.text(&RESTRICTED)));
        }
        filter
    }

    fn password(&mut self) -> PasswordChange {
        let user = self.text(&["bob", "bob", "carol", "carol", "dave", "dave", "dave", ""]);
        // The salted passwords are valid only for the usual iteration count.
        let iterations = match accounts::uses_scram(&user) {
            true => ITERATIONS,
            false => self.pick(&[-1, 4_095, 4_096, 8_192, 16_384, 16_385]),
        };
        let number = self.stream.below(2) as u8;
        PasswordChange {
            user,
            mechanism: match self.stream.one_in(10) {
                true => self.pick(&[0, 3]),
                false => self.pick(&[SHA_256, SHA_512]),
            },
            password: (!self.stream.one_in(5)).then_some((number, iterations)),
        }
    }

    /// A request that sets or removes quotas.
    pub fn alter_quotas(&mut self) -> Action {
        Action::AlterQuotas(self.several(Self::quota), self.stream.one_in(8))
    }

    fn entity(&mut self) -> Entity {
        let kinds: &[&str] = match self.stream.below(24) {
            0 => &[],
            1 => &["user", "user"],
            2 => &["ip", "user"],
            3..8 => &["ip"],
            8..11 => &["client-id"],
            11..17 => &["user", "client-id"],
            _ => &["user"],
        };
        let mut entity = Entity::new();
        for kind in kinds {
            let name = match *kind {
                "ip" => self.text(&[
                    ADDRESSES[1],
                    "::ffff:10.32.0.3",
                    ADDRESSES[4],
                    "host.example",
                ]),
                "user" => self.text(&RESTRICTED),
                _ => self.text(&[CLIENT_ID, CLIENT_ID, "other"]),
            };
            entity.push(((*kind).to_owned(), (!self.stream.one_in(4)).then_some(name)));
        }
        entity
    }

    fn quota(&mut self) -> QuotaChange {
        let mut entity = self.entity();
        let is_address = entity.iter().any(|(kind, _)| kind == "ip");
        let is_restricted = entity
            .iter()
            .any(|(kind, name)| kind == "user" && name.is_some());
        match (self.stream.below(30), entity.first_mut()) {
            (0, Some((kind, _))) => *kind = "group".to_owned(),
            (1, Some((_, name))) => *name = Some(String::new()),
            _ => {}
        }
        let mut values = Vec::new();
        for _ in 0..self.stream.size(1, 3) {
            let key = match self.stream.below(12) {
                0 => self.text(&["unknown", CONNECTION_RATE]),
                1..4 => self.text(&CLIENT_QUOTAS),
                _ if is_address => CONNECTION_RATE.to_owned(),
                _ => self.text(&CLIENT_QUOTAS[..2]),
            };
            let may_limit = is_restricted && key.ends_with("byte_rate");
            let value = match self.stream.below(16) {
                0 => self.pick(&INVALID_QUOTAS),
                1 if may_limit => self.pick(&[1e-7, 0.5, 2_000.5]),
                4.. if may_limit => self.stream.size(2_000, 20_000) as f64,
                _ => self.pick(&HIGH_QUOTAS),
            };
            values.push((key, (!self.stream.one_in(4)).then_some(QuotaValue(value))));
        }
        QuotaChange { entity, values }
    }

    fn describe_quotas(&mut self) -> Action {
        let mut entity = self.entity();
        for (_, name) in &mut entity {
            if self.stream.coin() {
                *name = Some("*".to_owned());
            }
        }
        Action::DescribeQuotas(entity, self.stream.coin())
    }

    /// A request about delegation tokens.
    pub fn token_action(&mut self) -> Action {
        let period_ms = self.pick(&[-1, -1, 0, 300, 1_000, 2_000, i64::MAX]);
        match self.stream.below(8) {
            0 | 1 => {
                let user = principal(&self.text(&USERS));
                let renewers = match self.stream.below(16) {
                    0 => vec!["Group:alice".to_owned()],
                    1 => vec![user.clone(); self.stream.within(100, 101) as usize],
                    _ => self.some(&USERS).iter().map(|it| principal(it)).collect(),
                };
                Action::CreateToken(NewToken {
                    owner: self.stream.coin().then_some(user),
                    renewers,
                    lifetime_ms: period_ms,
                })
            }
            2 => Action::DescribeTokens(self.stream.coin().then(|| self.some(&USERS))),
            _ => Action::ChangeToken(TokenChange {
                id: "#".to_owned(),
                is_renewal: self.stream.coin(),
                period_ms,
            }),
        }
    }
}

fn exact_or_any<T>(is_exact: bool, exact: T, any: T) -> T {
    if is_exact { exact } else { any }
}
