//! Secures a script, and adds an administrator who keeps changing ACLs, passwords and quotas, and
//! restricted users who try everything. All share a few names, so that ACLs overlap.

use ottla_protocol::ApiKey;

use super::cluster::STARTUP;
use crate::draw::{Stream, mix};
use crate::script::accounts::{self, ADMIN, APP, CLUSTER, NAMESPACE, NODE, RESTRICTED};
use crate::script::security::{
    AclOperation, Action, FetchKind, Login, Mechanism, QuotaTarget, ResourceKind, Rule, Security,
    Step, UserScript,
};
use crate::script::{Fault, MS, Nanos, Operation, Script};

/// The topics, groups and transactional ids.
const NAMES: [&str; 3] = ["sa", "sab", "sb"];
/// The resources of `ottla_api_cases`, in the order of `ResourceKind`.
const CALLED: [&str; 4] = ["t", "g", CLUSTER, "x"];
const COORDINATED: [ResourceKind; 2] = [ResourceKind::Group, ResourceKind::TransactionalId];

struct Generator<'a> {
    stream: &'a mut Stream,
    /// The ACLs that some user tries to create.
    rules: Vec<Rule>,
    /// When the steps start and end.
    period: (Nanos, Nanos),
}

pub(super) fn add(stream: &mut Stream, script: &mut Script) {
    // Users need connections, and their coordinators should be cheap.
    script.settings.remove("max.connections");
    for name in [
        "offsets.topic.num.partitions",
        "transaction.state.log.num.partitions",
    ] {
        script
            .settings
            .entry(name.to_owned())
            .or_insert("1".to_owned());
    }
    if !script.is_cluster() {
        // The model clients would lose their ACLs.
        script.faults.retain(|it| it.what != Fault::Wipe);
    }
    // The runs are short, and users learn nothing from nodes that are always down.
    let one_in = *stream.pick(&[1, 2, 4]);
    script.faults.retain(|it| mix(it.at).is_multiple_of(one_in));
    let limits_workload = stream.one_in(3);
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
    let (rules, period) = (Vec::new(), (start, script.horizon));
    let mut generator = Generator {
        stream,
        rules,
        period,
    };
    let mut users = vec![generator.administrator(limits_workload)];
    users.extend(
        (2..)
            .zip(RESTRICTED)
            .map(|(id, name)| generator.restricted(id, name)),
    );
    script.security = Some(Security {
        brokers: *stream.pick(&[Mechanism::Plain, Mechanism::Scram, Mechanism::Tls]),
        controllers: *stream.pick(&[Mechanism::Plain, Mechanism::Tls]),
        nodes_reauthenticate: stream.coin(),
        session_ms: stream.within(1_400, 3_000),
        allow_everyone: stream.one_in(4),
        users,
    });
}

impl Generator<'_> {
    fn administrator(&mut self, limits_workload: bool) -> UserScript {
        let mut first = Vec::new();
        for user in RESTRICTED {
            first.extend(
                accounts::uses_scram(user).then(|| Action::AlterUser(user.to_owned(), Some(0))),
            );
        }
        first.push(Action::CreateAcls((0..8).map(|_| self.rule()).collect()));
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
        first.extend((0..3).map(|_| self.alter_quota()));
        // The final clients must be able to read everything in time.
        let mut rate = 0;
        for is_fetch in [false, true].into_iter().filter(|_| limits_workload) {
            let (user, with_client_id) = (APP.to_owned(), self.stream.coin());
            rate = rate.max(self.stream.size(20_000, 200_000) as u32);
            first.push(Action::AlterQuota(
                QuotaTarget {
                    user,
                    with_client_id,
                    is_fetch,
                },
                Some(rate),
            ));
        }
        if self.stream.coin() {
            // It would stop replication, if that were not exempt.
            let (user, with_client_id, is_fetch) = (NODE.to_owned(), false, true);
            first.push(Action::AlterQuota(
                QuotaTarget {
                    user,
                    with_client_id,
                    is_fetch,
                },
                Some(1),
            ));
        }
        let mut steps: Vec<Step> = first
            .into_iter()
            .map(|it| step(self.period.0, it))
            .collect();
        for at in self.times(30, 80) {
            let action = match self.stream.below(12) {
                3 | 4 => self.call(),
                0 => Action::CreateTopic(self.name()),
                1 => Action::Produce(self.name(), 2_000, None),
                2 => Action::FindCoordinator(*self.stream.pick(&COORDINATED), self.name()),
                _ => self.security_change(),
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
        match self.stream.below(50) {
            40.. => self.call(),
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
            _ => self.security_change(),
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

    fn security_change(&mut self) -> Action {
        match self.stream.below(12) {
            0..5 => Action::CreateAcls(vec![self.rule()]),
            5..9 => {
                Action::DeleteAcls(self.stream.pick(&self.rules).clone(), self.stream.one_in(6))
            }
            9 => {
                let password = *self.stream.pick(&[None, Some(0), Some(1), Some(1)]);
                Action::AlterUser((*self.stream.pick(&RESTRICTED[1..])).to_owned(), password)
            }
            _ => self.alter_quota(),
        }
    }

    fn alter_quota(&mut self) -> Action {
        let target = QuotaTarget {
            user: (*self.stream.pick(&RESTRICTED)).to_owned(),
            with_client_id: self.stream.one_in(3),
            is_fetch: self.stream.coin(),
        };
        let rate = self.stream.size(2_000, 20_000) as u32;
        Action::AlterQuota(target, (!self.stream.one_in(4)).then_some(rate))
    }

    fn rule(&mut self) -> Rule {
        use ResourceKind::{Cluster, Group, Topic, TransactionalId};
        let kind =
            *self
                .stream
                .pick(&[Topic, Topic, Topic, Topic, Group, Cluster, TransactionalId]);
        let (name, is_prefix) = match self.stream.below(7) {
            _ if kind == Cluster => (CLUSTER.to_owned(), false),
            6 => (CALLED[kind as usize - Topic as usize].to_owned(), false),
            0 => ("*".to_owned(), false),
            1 | 2 => (NAMESPACE.to_owned(), true),
            choice => (self.name(), choice == 3),
        };
        let (allows, index) = (!self.stream.one_in(4), self.stream.below(3) as usize);
        // The model clients must not be denied.
        let is_for_all = self.stream.one_in(3) && (allows || name.starts_with(NAMESPACE));
        let host = accounts::address(accounts::client(self.stream.within(2, 4) as u32));
        let rule = Rule {
            allows,
            user: if is_for_all { "*" } else { RESTRICTED[index] }.to_owned(),
            host: if self.stream.one_in(5) {
                host
            } else {
                "*".to_owned()
            },
            operation: match self.stream.one_in(3) {
                true => AclOperation::All,
                false => *self.stream.pick(kind.operations()),
            },
            kind,
            name,
            is_prefix,
        };
        self.rules.push(rule.clone());
        rule
    }
}

fn step(at: Nanos, action: Action) -> Step {
    let (number, times, login) = (0, 1, Login::Own);
    Step {
        at,
        number,
        times,
        login,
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
