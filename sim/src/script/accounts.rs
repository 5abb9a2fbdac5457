//! The users of a secured run, their credentials, and the settings that define them.

use std::num::NonZeroU32;
use std::sync::LazyLock;

use ottla_metadata::Image;
use ring::pbkdf2::{PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA512, derive};

use crate::script::Place;
use crate::script::acls::{AclOperation, Pattern, Permission, ResourceKind, Rule};
use crate::script::security::{Mechanism, Security};
use crate::script::share::SHARE_GROUP_PREFIX;

/// The user of the nodes, and of the operator who changes voters.
pub const NODE: &str = "node";
/// The user of the model clients.
pub const APP: &str = "app";
/// The administrator.
pub const ADMIN: &str = "admin";
/// The users whose permissions change.
pub const RESTRICTED: [&str; 3] = ["alice", "bob", "carol"];
/// The first letter of the topics, groups and transactional ids that the model clients do not use.
pub const NAMESPACE: &str = "s";
/// The name of the cluster in ACLs.
pub const CLUSTER: &str = "kafka-cluster";
/// The client id of all simulated clients.
pub const CLIENT_ID: &str = "sim";
/// The addresses that ACLs and quotas name. The first three are those of the restricted users.
pub const ADDRESSES: [&str; 6] = [
    "10.32.0.2",
    "10.32.0.3",
    "10.32.0.4",
    "192.0.2.1",
    "2001:db8::1",
    "2001:db8::2",
];
/// The index of the users' listener.
pub const LISTENER: u16 = 1;
/// The length of the windows over which rates are measured, in seconds.
pub const QUOTA_WINDOW_SECONDS: u64 = 2;
/// The code of SCRAM-SHA-256.
pub(crate) const SHA_256: i8 = 1;
/// The code of SCRAM-SHA-512.
pub(crate) const SHA_512: i8 = 2;
/// The iteration count of the passwords that users log in with.
pub(crate) const ITERATIONS: i32 = 4_096;
/// `delegation.token.secret.key`.
pub(crate) const TOKEN_KEY: &str = "token-key";
/// `delegation.token.expiry.time.ms`.
pub(crate) const TOKEN_PERIOD_MS: i64 = 1_500;
/// `delegation.token.max.lifetime.ms`.
pub(crate) const TOKEN_LIFETIME_MS: i64 = 3_000;
/// The first `metadata.version` with CIDR ranges in ACLs.
pub(crate) const CIDR_LEVEL: i16 = 32;
/// Added to a user's id to get its id on the network.
const FIRST_CLIENT: u32 = 1 << 21;

/// A user's id on the network.
pub fn client(id: u32) -> u32 {
    FIRST_CLIENT + id
}

/// The address of a client.
pub fn address(client: u32) -> String {
    let [_, high, middle, low] = client.to_be_bytes();
    format!("10.{high}.{middle}.{low}")
}

/// Whether a user logs in with SCRAM instead of PLAIN.
pub fn uses_scram(user: &str) -> bool {
    RESTRICTED[1..].contains(&user)
}

/// Another user with the same mechanism.
pub fn other_user(user: &str) -> &'static str {
    match user {
        "alice" => ADMIN,
        "bob" => "carol",
        "carol" => "bob",
        _ => "alice",
    }
}

/// The password with this number. PLAIN users have password 0, and SCRAM users 0 or 1.
pub fn password(number: u8) -> String {
    format!("password{number}")
}

/// The salt of a password. It is the password's number, so that the metadata shows the password.
pub(crate) fn salt(number: u8) -> [u8; 16] {
    [number; 16]
}

pub(crate) fn salted_password(mechanism: i8, number: u8) -> &'static [u8] {
    static SALTED: LazyLock<[[Vec<u8>; 2]; 2]> = LazyLock::new(|| {
        let rounds = NonZeroU32::new(ITERATIONS as u32).expect("it is not zero");
        [(PBKDF2_HMAC_SHA256, 32), (PBKDF2_HMAC_SHA512, 64)].map(|(algorithm, bytes)| {
            [0, 1].map(|number| {
                let mut salted = vec![0; bytes];
                let text = password(number).into_bytes();
                derive(algorithm, rounds, &salt(number), &text, &mut salted);
                salted
            })
        })
    });
    &SALTED[usize::from(mechanism == SHA_512)][usize::from(number)]
}

/// The code of the SCRAM mechanism that users log in with.
pub fn scram_mechanism(security: &Security) -> i8 {
    if security.sha_512 { SHA_512 } else { SHA_256 }
}

/// The number of a SCRAM user's password, if the user has one for this mechanism.
pub fn stored_password(image: &Image, user: &str, mechanism: i8) -> Option<u8> {
    Some(image.scram_credential(user, mechanism)?.salt[0])
}

/// The principal of a user.
pub fn principal(user: &str) -> String {
    format!("User:{user}")
}

/// The ACLs of the model clients.
pub fn grants() -> Vec<Rule> {
    let resources = [
        (ResourceKind::Topic, "t"),
        (ResourceKind::Topic, "__"),
        (ResourceKind::Topic, Place::DEAD_LETTER_PREFIX),
        (ResourceKind::Group, "g"),
        (ResourceKind::Group, SHARE_GROUP_PREFIX),
        (ResourceKind::TransactionalId, "x"),
        (ResourceKind::Cluster, CLUSTER),
    ];
    resources.map(|(kind, name)| grant(APP, kind, name)).into()
}

/// An ACL that allows all operations on the cluster, or on the names with a prefix.
pub fn grant(user: &str, kind: ResourceKind, name: &str) -> Rule {
    Rule {
        permission: Permission::Allow,
        principal: principal(user),
        host: "*".to_owned(),
        operation: AclOperation::All,
        kind,
        name: name.to_owned(),
        pattern: match kind {
            ResourceKind::Cluster => Pattern::Literal,
            _ => Pattern::Prefixed,
        },
    }
}

/// The security settings of every node.
pub fn settings(security: &Security) -> Vec<(String, String)> {
    let mut settings = login_and_acl_settings(security);
    if security.tokens {
        let of_tokens = [
            ("secret.key", TOKEN_KEY.to_owned()),
            ("expiry.time.ms", TOKEN_PERIOD_MS.to_string()),
            ("max.lifetime.ms", TOKEN_LIFETIME_MS.to_string()),
            ("expiry.check.interval.ms", TOKEN_PERIOD_MS.to_string()),
        ];
        settings.extend(of_tokens.map(|(name, value)| (format!("delegation.token.{name}"), value)));
    }
    settings
}

fn login_and_acl_settings(security: &Security) -> Vec<(String, String)> {
    let protocol = |mechanism, tls| match mechanism {
        Mechanism::Tls => tls,
        Mechanism::Plain | Mechanism::Scram => "SASL_PLAINTEXT",
    };
    let map = format!(
        "PLAINTEXT:{},OTHER:{},CONTROLLER:{}",
        protocol(security.brokers, "SSL"),
        protocol(security.brokers, "SASL_SSL"),
        protocol(security.controllers, "SSL"),
    );
    let (secret, session) = (password(0), security.session_ms.to_string());
    let module = "org.apache.kafka.common.security";
    let login = format!("required username=\"{NODE}\" password=\"{secret}\"");
    let users = [NODE, APP, ADMIN, RESTRICTED[0]].map(|it| format!("user_{it}=\"{secret}\""));
    let plain = format!(
        "{module}.plain.PlainLoginModule {login} {};",
        users.join(" ")
    );
    let scram = format!("{module}.scram.ScramLoginModule {login};");
    let (initial, supers) = (
        format!("SCRAM-SHA-256=[name={NODE},password={secret}]"),
        format!("User:{NODE};User:{ADMIN}"),
    );
    let (allow_everyone, windows) = (
        security.allow_everyone.to_string(),
        QUOTA_WINDOW_SECONDS.to_string(),
    );
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut settings: Vec<(&str, &str)> = vec![
        ("listener.security.protocol.map", &map),
        ("inter.broker.listener.name", "PLAINTEXT"),
        (
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        ),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &plain),
        ("listener.name.other.plain.sasl.jaas.config", &plain),
        ("listener.name.controller.plain.sasl.jaas.config", &plain),
        ("listener.name.other.connections.max.reauth.ms", &session),
        ("authorizer.class.name", authorizer),
        ("super.users", &supers),
        ("allow.everyone.if.no.acl.found", &allow_everyone),
        ("quota.window.num", &windows),
        ("quota.window.size.seconds", "1"),
    ];
    if security.brokers == Mechanism::Scram {
        settings.extend([
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
            (
                "listener.name.plaintext.scram-sha-256.sasl.jaas.config",
                &scram,
            ),
            ("sasl.scram.initial.users", &initial),
        ]);
    }
    if security.nodes_reauthenticate {
        let of_brokers = "listener.name.plaintext.scram-sha-256.connections.max.reauth.ms";
        let of_controllers = "listener.name.controller.connections.max.reauth.ms";
        settings.extend([(of_brokers, &*session), (of_controllers, &session)]);
    }
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    settings.into_iter().map(owned).collect()
}
