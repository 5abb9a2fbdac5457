//! Tests changes to ACLs, SCRAM credentials, client quotas and delegation tokens.

use ottla_controller::{
    ApiError, Controller, CreatedToken, NewToken, QuotaAlteration, QuotaValue, Request, Response,
    SaltedPassword, ScramAlteration, SecurityRequest, TokenChange, feature_values, limits,
};
use ottla_metadata::acl::{Acl, AclFilter, Operation, PatternType, Permission, ResourceType};
use ottla_protocol::ErrorCode;
use ottla_sasl::{ScramCredential, ScramMechanism, SecretBytes, delegation_token_hmac};

use crate::world::{World, code};

const OK: ErrorCode = ErrorCode::None;
const INVALID: ErrorCode = ErrorCode::InvalidRequest;
const TOKENS: &[(&str, &str)] = &[
    ("delegation.token.secret.key", "key"),
    ("delegation.token.expiry.time.ms", "100"),
    ("delegation.token.max.lifetime.ms", "250"),
    ("delegation.token.expiry.check.interval.ms", "1000"),
];

fn at_level(level: i16, settings: &[(&str, &str)]) -> World {
    let mut world = World::over(Controller::new(), 3, settings);
    let records = Ok(feature_values(&[("metadata.version", level)]));
    assert_eq!(
        world.send(Request::Bootstrap { records }),
        Response::Bootstrap(Ok(true))
    );
    world.clear_written();
    world
}

/// The error code of each result, or of the entire request.
fn send(world: &mut World, request: SecurityRequest) -> Vec<ErrorCode> {
    match world.send(Request::Security(request)) {
        Response::CreateAcls(all) | Response::AlterClientQuotas(all) => {
            all.iter().map(code).collect()
        }
        Response::DeleteAcls(all) => all.iter().map(code).collect(),
        Response::AlterScramCredentials(all) => all.iter().map(|it| code(&it.1)).collect(),
        Response::Refused((code, _)) => vec![code],
        other => panic!("{other:?}"),
    }
}

fn acl(principal: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        resource_name: "t".to_owned(),
        pattern_type: PatternType::Literal,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn filter(principal: Option<&str>) -> AclFilter {
    AclFilter {
        resource_type: ResourceType::Any,
        resource_name: None,
        pattern_type: PatternType::Any,
        principal: principal.map(str::to_owned),
        host: None,
        operation: Operation::Any,
        permission: Permission::Any,
    }
}

#[test]
fn acls_are_created_once_and_deleted_individually() {
    let mut world = at_level(30, &[]);
    let create = SecurityRequest::CreateAcls(["User:a", "User:b", "User:a"].map(acl).into());
    for _ in 0..2 {
        assert_eq!(send(&mut world, create.clone()), [OK; 3]);
        assert_eq!(world.log.values.len(), 2);
    }
    let unknown = AclFilter {
        operation: Operation::Unknown,
        ..filter(None)
    };
    let filters = vec![filter(Some("User:a")), unknown, filter(Some("User:a"))];
    let response = world.send(Request::Security(SecurityRequest::DeleteAcls(filters)));
    let (deleted, error) = (
        Ok(vec![acl("User:a")]),
        (INVALID, "Unknown entryFilter.".to_owned()),
    );
    assert_eq!(
        response,
        Response::DeleteAcls(vec![deleted.clone(), Err(error), deleted])
    );
    assert!(
        world
            .image()
            .acls()
            .iter()
            .map(|it| it.1)
            .eq([&acl("User:b")])
    );
    assert_eq!(world.log.values.len(), 3);
}

#[test]
fn invalid_acls_are_rejected() {
    let changes: [fn(&mut Acl); 11] = [
        |it| it.resource_type = ResourceType::Any,
        |it| it.resource_type = ResourceType::Cluster,
        |it| it.resource_name.clear(),
        |it| it.resource_name = "x".repeat(40_000),
        |it| it.pattern_type = PatternType::Match,
        |it| it.operation = Operation::Any,
        |it| it.permission = Permission::Unknown,
        |it| it.principal = "alice".to_owned(),
        |it| it.host.clear(),
        |it| it.host = "10.0.0.0/33".to_owned(),
        |it| it.host = "::ffff:10.0.0.0/104".to_owned(),
    ];
    let acls = changes.map(|change| {
        let mut acl = acl("User:a");
        change(&mut acl);
        acl
    });
    let mut world = at_level(32, &[]);
    assert_eq!(
        send(&mut world, SecurityRequest::CreateAcls(acls.into())),
        [INVALID; 11]
    );
    assert!(world.log.values.is_empty());
}

#[test]
fn features_need_their_metadata_version() {
    let range = Acl {
        host: "10.0.0.0/8".to_owned(),
        ..acl("User:a")
    };
    for (level, request) in [
        (32, SecurityRequest::CreateAcls(vec![range])),
        (
            11,
            SecurityRequest::AlterScramCredentials(vec![upsert("a", 1, 4096)]),
        ),
    ] {
        let too_old = send(&mut at_level(level - 1, &[]), request.clone());
        assert_eq!(too_old, [ErrorCode::UnsupportedVersion]);
        assert_eq!(send(&mut at_level(level, &[]), request), [OK]);
    }
    let create = |level, settings| code(&create_token(&mut at_level(level, settings), "User:o"));
    assert_eq!(create(13, TOKENS), ErrorCode::UnsupportedVersion);
    assert_eq!(create(14, TOKENS), OK);
    assert_eq!(create(14, &[]), ErrorCode::DelegationTokenAuthDisabled);
}

#[test]
fn oversized_request_changes_nothing() {
    let mut world = at_level(30, &[]);
    let acls = (0..=limits::SECURITY_CHANGES_PER_REQUEST).map(|n| acl(&format!("User:{n}")));
    let mut acls: Vec<Acl> = acls.collect();
    let all = SecurityRequest::CreateAcls(acls.clone());
    assert_eq!(send(&mut world, all), [ErrorCode::PolicyViolation]);
    assert!(world.image().acls().is_empty());
    send(&mut world, SecurityRequest::CreateAcls(acls.split_off(1)));
    send(&mut world, SecurityRequest::CreateAcls(acls));
    assert_eq!(
        send(&mut world, SecurityRequest::DeleteAcls(vec![filter(None)])),
        [INVALID]
    );
    assert_eq!(
        world.image().acls().len(),
        limits::SECURITY_CHANGES_PER_REQUEST + 1
    );
}

fn upsert(user: &str, mechanism: i8, iterations: i32) -> ScramAlteration {
    let password = SaltedPassword {
        salt: SecretBytes::new(*b"salt"),
        iterations,
        derived: SecretBytes::new([7; 32]),
    };
    ScramAlteration {
        user: user.to_owned(),
        mechanism,
        password: Some(password),
    }
}

#[test]
fn scram_credentials_are_validated_per_user_and_stored_as_keys() {
    let mut world = at_level(30, &[]);
    let delete = |user, mechanism| ScramAlteration {
        password: None,
        ..upsert(user, mechanism, 0)
    };
    let mut alter = |changes| send(&mut world, SecurityRequest::AlterScramCredentials(changes));
    let results = alter(vec![
        upsert("", 1, 4096),
        upsert("a", 1, 4096),
        upsert("b", 1, 4095),
        upsert("c", 2, 16_385),
        upsert("d", 3, 4096),
        upsert("e", 1, 4096),
        upsert("e", 2, 4096),
        delete("f", 1),
    ]);
    let bad = ErrorCode::UnacceptableCredential;
    let (twice, missing) = (ErrorCode::DuplicateResource, ErrorCode::ResourceNotFound);
    assert_eq!(
        results,
        [
            bad,
            OK,
            bad,
            bad,
            ErrorCode::UnsupportedSaslMechanism,
            twice,
            missing
        ]
    );
    assert_eq!(alter(vec![upsert("a", 2, 16_384)]), [OK]);
    assert_eq!(alter(vec![delete("a", 2)]), [OK]);
    assert_eq!(alter(vec![delete("a", 2)]), [missing]);

    assert!(world.image().scram_users().eq(["a"]));
    let stored = world.image().scram_credential("a", 1).unwrap();
    let keys =
        ScramCredential::from_salted_password(ScramMechanism::Sha256, &[7; 32], b"salt", 4096);
    assert_eq!(stored.stored_key, keys.stored_key.expose());
    assert_eq!(stored.server_key, keys.server_key.expose());
    assert_eq!((&stored.salt[..], stored.iterations), (&b"salt"[..], 4096));
}

fn quota(entity: &[(&str, &str)], changes: &[(&str, Option<f64>)]) -> QuotaAlteration {
    let entity = entity
        .iter()
        .map(|(kind, name)| (kind.to_string(), Some(name.to_string())));
    let changes = changes
        .iter()
        .map(|(key, value)| (key.to_string(), value.map(QuotaValue)));
    QuotaAlteration {
        entity: entity.collect(),
        changes: changes.collect(),
    }
}

fn alter_quotas(
    world: &mut World,
    entities: &[QuotaAlteration],
    validate_only: bool,
) -> Vec<ErrorCode> {
    let entities = entities.to_vec();
    send(
        world,
        SecurityRequest::AlterClientQuotas {
            entities,
            validate_only,
        },
    )
}

#[test]
fn quotas_are_written_only_when_they_change() {
    let mut world = at_level(30, &[]);
    let entity = [("user", "u"), ("client-id", "c")];
    for (value, validate_only, records) in [
        (Some(0.5), true, 0),
        (None, false, 0),
        (Some(0.5), false, 1),
        (Some(0.5), false, 1),
        (None, false, 2),
    ] {
        let change = quota(&entity, &[("request_percentage", value)]);
        assert_eq!(alter_quotas(&mut world, &[change], validate_only), [OK]);
        assert_eq!(world.log.values.len(), records);
    }
    assert!(world.image().quotas().is_empty());
}

#[test]
fn invalid_quota_leaves_its_entity_unchanged() {
    let mut world = at_level(30, &[]);
    let (user, ip) = (("user", "u"), ("ip", "10.0.0.1"));
    let (rate, connect) = ("producer_byte_rate", "connection_creation_rate");
    let valid = ("consumer_byte_rate", Some(1.0));
    for change in [
        quota(&[], &[valid]),
        quota(&[("user", "")], &[valid]),
        quota(&[("rack", "r")], &[valid]),
        quota(&[user, ("user", "v")], &[valid]),
        quota(&[user, ip], &[(connect, Some(1.0))]),
        quota(&[("ip", "some.host")], &[(connect, Some(1.0))]),
        quota(&[ip], &[valid]),
        quota(&[ip], &[(connect, Some(3e9))]),
        quota(&[user], &[valid, valid]),
        quota(&[user], &[valid, (connect, Some(1.0))]),
        quota(&[user], &[valid, (rate, Some(0.0))]),
        quota(&[user], &[valid, (rate, Some(1.5))]),
        quota(&[user], &[valid, ("request_percentage", Some(f64::NAN))]),
        quota(
            &[user],
            &[valid, ("request_percentage", Some(f64::INFINITY))],
        ),
    ] {
        let change = [change];
        assert_eq!(
            alter_quotas(&mut world, &change, false),
            [INVALID],
            "{change:?}"
        );
    }
    let twice = [quota(&[user], &[valid]), quota(&[user], &[valid])];
    assert_eq!(alter_quotas(&mut world, &twice, false), [INVALID; 2]);
    assert!(world.log.values.is_empty());
}

fn create_token(world: &mut World, owner: &str) -> Result<CreatedToken, ApiError> {
    let token = NewToken {
        owner: owner.to_owned(),
        requester: "User:requester".to_owned(),
        renewers: vec!["User:renewer".to_owned()],
        max_lifetime_ms: i64::MAX,
    };
    match world.send(Request::Security(SecurityRequest::CreateToken(token))) {
        Response::CreateToken(created) => Ok(*created),
        Response::Refused(error) => Err(error),
        other => panic!("{other:?}"),
    }
}

fn change_token(
    world: &mut World,
    request: fn(TokenChange) -> SecurityRequest,
    (principal, hmac): (&str, &SecretBytes),
    period_ms: i64,
) -> Result<i64, ErrorCode> {
    let change = TokenChange {
        principal: principal.to_owned(),
        hmac: hmac.clone(),
        period_ms,
    };
    match world.send(Request::Security(request(change))) {
        Response::ChangeToken(token) => Ok(token.expires.0),
        Response::Refused((code, _)) => Err(code),
        other => panic!("{other:?}"),
    }
}

#[test]
fn token_is_renewed_up_to_its_maximum_lifetime_and_then_removed() {
    let world = &mut at_level(30, TOKENS);
    let (renew, expire) = (SecurityRequest::RenewToken, SecurityRequest::ExpireToken);
    let CreatedToken { token, hmac } = create_token(world, "User:o").unwrap();
    assert_eq!((token.expires.0, token.max_expires.0), (100, 250));
    assert_eq!(hmac, delegation_token_hmac(&"key".into(), &token.id));
    world.wait(90);
    assert_eq!(
        change_token(world, renew, ("User:renewer", &hmac), i64::MAX),
        Ok(190)
    );
    assert_eq!(change_token(world, renew, ("User:o", &hmac), 20), Ok(110));
    assert_eq!(
        change_token(world, expire, ("User:o", &hmac), i64::MAX),
        Ok(250)
    );
    world.wait(160);
    assert_eq!(change_token(world, renew, ("User:o", &hmac), -1), Ok(250));
    world.wait(1);
    for request in [renew, expire] {
        let result = change_token(world, request, ("User:o", &hmac), 10);
        assert_eq!(result, Err(ErrorCode::DelegationTokenExpired));
    }
    world.wait(700);
    let fresh = create_token(world, "User:o").unwrap().token;
    world.wait(49);
    assert!(world.image().delegation_tokens().eq([&fresh]));
    world.wait(1000);
    assert_eq!(world.image().delegation_tokens().len(), 0);
}

#[test]
fn only_owner_and_renewers_change_a_token() {
    let world = &mut at_level(30, TOKENS);
    assert_eq!(
        code(&create_token(world, "Group:o")),
        ErrorCode::InvalidPrincipalType
    );
    assert_eq!(
        code(&create_token(
            world,
            &format!("User:{}", "x".repeat(32_767))
        )),
        INVALID
    );
    let hmac = create_token(world, "User:o").unwrap().hmac;
    for request in [SecurityRequest::RenewToken, SecurityRequest::ExpireToken] {
        let result = change_token(world, request, ("User:requester", &hmac), -1);
        assert_eq!(result, Err(ErrorCode::DelegationTokenOwnerMismatch));
        let result = change_token(world, request, ("User:o", &SecretBytes::default()), -1);
        assert_eq!(result, Err(ErrorCode::DelegationTokenNotFound));
    }
    assert_eq!(
        change_token(world, SecurityRequest::ExpireToken, ("User:o", &hmac), -1),
        Ok(0)
    );
    assert_eq!(world.image().delegation_tokens().len(), 0);
}

#[test]
fn size_and_number_of_a_users_tokens_are_limited() {
    use ottla_controller::limits::{TOKEN_PRINCIPAL_BYTES, TOKEN_RENEWERS, TOKENS_PER_OWNER};
    let world = &mut at_level(30, TOKENS);
    let long = format!("User:{}", "x".repeat(TOKEN_PRINCIPAL_BYTES / 2));
    for (renewer, count, is_created) in [
        ("User:r", TOKEN_RENEWERS, true),
        ("User:r", TOKEN_RENEWERS + 1, false),
        (&long, 1, true),
        (&long, 2, false),
    ] {
        let token = NewToken {
            owner: "User:o".to_owned(),
            requester: "User:o".to_owned(),
            renewers: vec![renewer.to_owned(); count],
            max_lifetime_ms: -1,
        };
        let response = world.send(Request::Security(SecurityRequest::CreateToken(token)));
        let is_rejected = matches!(response, Response::Refused((ErrorCode::PolicyViolation, _)));
        assert_eq!(is_rejected, !is_created, "{count} renewers");
    }
    for _ in 2..TOKENS_PER_OWNER {
        create_token(world, "User:o").unwrap();
    }
    assert_eq!(
        code(&create_token(world, "User:o")),
        ErrorCode::PolicyViolation
    );
    create_token(world, "User:other").unwrap();
}
