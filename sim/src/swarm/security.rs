//! Secures a script, and adds an administrator who keeps changing ACLs, passwords and quotas, and
//! restricted users who try everything. All share a few names, so that ACLs overlap.

use ottla_protocol::ApiKey;

use super::cluster::STARTUP;
use super::security_changes::Changes;
use super::strikes;
use crate::draw::{Stream, mix};
use crate::script::accounts::{
    self, ADMIN, APP, CIDR_LEVEL, CLIENT_ID, ITERATIONS, NAMESPACE, NODE, RESTRICTED, SHA_256,
    SHA_512,
};
use crate::script::acls::{ResourceKind, Rule};
use crate::script::security::{
    Action, FETCH_RATE, FetchKind, Login, Mechanism, PRODUCE_RATE, PasswordChange, QuotaChange,
    QuotaValue, Security, Step, UserScript,
};
use crate::script::{Aim, Fault, MS, Nanos, Operation, SECOND, Script};

/// The topics, groups and transactional ids.
const NAMES: [&str; 3] = ["sa", "sab", "sb"];
const COORDINATED: [ResourceKind; 2] = [ResourceKind::Group, ResourceKind::TransactionalId];

struct Generator<'a> {
    stream: &'a mut Stream,
    /// The ACLs that some user tries to create.
    rules: Vec<Rule>,
    /// When the steps start and end.
    period: (Nanos, Nanos),
    has_tokens: bool,
}

pub(super) fn add(stream: &mut Stream, script: &mut Script) {
    // Users need connections, and their coordinators should be cheap.
    script.settings.remove("max.connections");
    for name in [
        "offsets.topic.num.partitions",
        "transaction.state.log.num.partitions",
    ] {
        script.settings.entry(name.into()).or_insert("1".into());
    }
    if !script.is_cluster() {
        // The model clients would lose their ACLs.
        script.faults.retain(|it| it.what != Fault::Wipe);
    }
    // The runs are short, and users learn nothing from nodes that are always down.
    let one_in = *stream.pick(&[1, 2, 4]);
    script.faults.retain(|it| mix(it.at).is_multiple_of(one_in));
    if script.is_cluster() && stream.coin() {
        let_node_fall_behind(stream, script);
    }
    // The oracles of share, consumer and streams groups do not allow for throttling.
    let limits_workload = stream.one_in(3) && !has_new_groups(script);
    for client in &mut script.clients {
        client.listener = 0;
        for op in client.ops.iter_mut().filter(|_| limits_workload) {
            // Without a response, the oracles would not learn of the throttling.
            if let Operation::Produce { acks: acks @ 0, .. } = &mut op.what {
                *acks = 1;
            }
        }
    }
    let start = if script.is_cluster() {
        STARTUP * 3 / 4
    } else {
        200 * MS
    };
    let has_tokens = !stream.one_in(4);
    let mut generator = Generator {
        stream,
        rules: Vec::new(),
        period: (start, script.horizon),
        has_tokens,
    };
    let mut users = vec![generator.administrator(limits_workload)];
    for (id, name) in (2..).zip(RESTRICTED) {
        users.push(generator.restricted(id, name));
    }
    script.security = Some(Security {
        brokers: *stream.pick(&[Mechanism::Plain, Mechanism::Scram, Mechanism::Tls]),
        controllers: *stream.pick(&[Mechanism::Plain, Mechanism::Tls]),
        nodes_reauthenticate: stream.coin(),
        session_ms: stream.within(1_400, 3_000),
        allow_everyone: stream.one_in(3),
        sha_512: stream.coin(),
        tokens: has_tokens,
        users,
    });
}

fn has_new_groups(script: &Script) -> bool {
    script
        .operations()
        .any(|it| matches!(it, Operation::Share(_) | Operation::JoinModern { .. }))
}

/// Cuts a node off while the others trim the metadata log, so that it has to load a snapshot.
fn let_node_fall_behind(stream: &mut Stream, script: &mut Script) {
    let bytes = stream.size(1_000, 3_000);
    for name in [
        "internal.metadata.log.segment.bytes",
        "metadata.log.max.record.bytes.between.snapshots",
    ] {
        script.set(name, bytes);
        for node in &mut script.topology.nodes {
            node.settings.remove(name);
        }
    }
    let earliest = strikes::earliest(script).max(STARTUP);
    let at = earliest + stream.below(2 * SECOND);
    let isolation = Fault::unplug(false, stream.within(1_500 * MS, 3 * SECOND));
    let node = stream.within(1, script.topology.nodes.len() as u64);
    script.add_fault(at, Aim::Node(node as i32), isolation);
}

/// A request that sets a byte rate of a user.
fn limit(user: &str, with_client_id: bool, key: &str, rate: u64) -> Action {
    let mut entity = vec![("user".to_owned(), Some(user.to_owned()))];
    if with_client_id {
        entity.push(("client-id".to_owned(), Some(CLIENT_ID.to_owned())));
    }
    let values = vec![(key.to_owned(), Some(QuotaValue(rate as f64)))];
    Action::AlterQuotas(vec![QuotaChange { entity, values }], false)
}

impl Generator<'_> {
    fn changes(&mut self) -> Changes<'_> {
        Changes {
            stream: self.stream,
            rules: &mut self.rules,
        }
    }

    fn administrator(&mut self, limits_workload: bool) -> UserScript {
        let mut first = Vec::new();
        for mechanism in [SHA_256, SHA_512] {
            let passwords = RESTRICTED[1..].iter().map(|user| PasswordChange {
                user: (*user).to_owned(),
                mechanism,
                password: Some((0, ITERATIONS)),
            });
            first.push(Action::AlterUsers(passwords.collect()));
        }
        if !self.stream.one_in(3) {
            first.push(Action::Upgrade(CIDR_LEVEL + i16::from(self.stream.coin())));
        }
        let count = self.stream.size(2, 16);
        first.push(Action::CreateAcls(
            (0..count).map(|_| self.changes().rule()).collect(),
        ));
        // Most requests need several permissions, so most users start with broad ones.
        let mut broad = Vec::new();
        for user in RESTRICTED {
            for kind in COORDINATED.into_iter().chain([ResourceKind::Topic]) {
                let rule = accounts::grant(user, kind, NAMESPACE);
                broad.extend((!self.stream.one_in(3)).then_some(rule));
            }
        }
        self.rules.extend(broad.clone());
        first.extend((!broad.is_empty()).then_some(Action::CreateAcls(broad)));
        first.extend(NAMES.map(|it| Action::CreateTopic(it.to_owned())));
        for kind in COORDINATED {
            first.push(Action::FindCoordinator(kind, self.name()));
        }
        first.extend((0..3).map(|_| self.changes().alter_quotas()));
        if limits_workload {
            // The final clients must be able to read everything in time.
            let mut rate = 0;
            for key in [PRODUCE_RATE, FETCH_RATE] {
                rate = rate.max(self.stream.size(20_000, 200_000));
                first.push(limit(APP, self.stream.coin(), key, rate));
            }
        }
        if self.stream.coin() {
            // It would stop replication, if that were not exempt.
            first.push(limit(NODE, false, FETCH_RATE, 1));
        }
        let mut steps: Vec<Step> = first
            .into_iter()
            .map(|it| step(self.period.0, it))
            .collect();
        for at in self.times(50, 120) {
            let action = match self.stream.below(18) {
                3 | 4 => self.call(),
                0 => Action::CreateTopic(self.name()),
                1 => Action::Produce(self.name(), 2_000, None),
                2 => Action::FindCoordinator(*self.stream.pick(&COORDINATED), self.name()),
                _ => self.changes().action(),
            };
            steps.push(step(at, action));
        }
        user(1, ADMIN, true, steps)
    }

    fn restricted(&mut self, id: u32, name: &str) -> UserScript {
        let (polled, mut steps) = (self.name(), Vec::new());
        for at in self.times(50, 120) {
            let mut step = step(at, self.action(&polled));
            match (self.stream.below(40), &mut step.action) {
                (0, _) => step.login = Login::Skipped,
                (1, _) => step.login = Login::WrongPassword,
                (2, _) => step.login = Login::OtherUser,
                (8 | 9, _) if self.has_tokens => step.login = Login::Token,
                (3..8, Action::Produce(_, bytes, None)) => (*bytes, step.times) = (2_000, 16),
                (3..8, Action::Fetch(..)) => step.times = 16,
                _ => {}
            }
            steps.push(step);
        }
        user(id, name, !self.stream.one_in(3), steps)
    }

    fn times(&mut self, least: u64, most: u64) -> Vec<Nanos> {
        let (count, (start, end)) = (self.stream.within(least, most), self.period);
        let mut times: Vec<Nanos> = (0..count).map(|_| self.stream.within(start, end)).collect();
        times.sort_unstable();
        times
    }

    fn name(&mut self) -> String {
        (*self.stream.pick(&NAMES)).to_owned()
    }

    /// A name that has a tag half of the time.
    fn new_name(&mut self) -> String {
        self.name() + if self.stream.coin() { "#" } else { "" }
    }

    fn action(&mut self, polled: &str) -> Action {
        let name = self.name();
        match self.stream.below(if self.has_tokens { 58 } else { 52 }) {
            52.. => self.changes().token_action(),
            42..52 => self.call(),
            0..6 => Action::Produce(name, 50, None),
            6..9 => Action::Produce(name, 50, Some(polled.to_owned())),
            9..11 => Action::InitProducerId(polled.to_owned()),
            11 => Action::InitProducerId(name + "#"),
            12..18 => Action::Fetch(polled.to_owned(), FetchKind::Session),
            18..21 => Action::Fetch(name, FetchKind::Full),
            21 => Action::Fetch(name, FetchKind::Replica),
            22..25 => Action::ListOffsets(name),
            25..27 => Action::Metadata(name, false),
            27 => Action::Metadata(name + "#", true),
            28 => Action::FindCoordinator(ResourceKind::Group, name),
            29..32 => Action::OffsetCommit(name, self.name()),
            32 => Action::Subscribe(name + "#"),
            33 => Action::JoinGroup(self.new_name()),
            34 => Action::CreateTopic(self.new_name()),
            35 => Action::DeleteTopic(name, self.stream.coin()),
            36 => Action::AlterConfig(name),
            37 => Action::InitIdempotence,
            _ => self.changes().action(),
        }
    }

    /// Any API in any version, except those that precede a login.
    fn call(&mut self) -> Action {
        loop {
            let key = *self.stream.pick(ApiKey::ALL);
            let versions = ottla_protocol::versions(key);
            // Earlier versions of DescribeLogDirs cannot report a denial.
            let first = if key == ApiKey::DescribeLogDirs {
                3
            } else {
                *versions.start()
            };
            let version = self.stream.within(first as u64, *versions.end() as u64) as i16;
            let is_login = matches!(
                key,
                ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
            );
            if !is_login && ottla_api_cases::case(key, version, false).is_some() {
                return Action::Call(key.code(), version);
            }
        }
    }
}

fn step(at: Nanos, action: Action) -> Step {
    Step {
        at,
        number: 0,
        times: 1,
        login: Login::Own,
        action,
    }
}

fn user(id: u32, name: &str, reauthenticates: bool, mut steps: Vec<Step>) -> UserScript {
    (1..)
        .zip(&mut steps)
        .for_each(|(number, step)| step.number = number);
    UserScript {
        id,
        name: name.to_owned(),
        reauthenticates,
        steps,
    }
}
