//! Runs clients against servers, with valid and invalid messages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sasl::*;
use ring::{digest, hmac, pbkdf2};

const USER: &str = "a=l,ice";
const SCRAM: Mechanism = Mechanism::Scram(ScramMechanism::Sha256);

struct Store;

impl CredentialStore for Store {
    fn decoy_key(&self) -> &[u8] {
        b"decoy"
    }

    fn plain_password(&self, user: &str) -> Option<Secret> {
        (user == USER).then(|| "hunter2".into())
    }

    fn scram_credential(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramCredential> {
        let password = self.plain_password(user)?;
        Some(ScramCredential::from_password(
            mechanism, &password, b"salt", 4096,
        ))
    }

    fn delegation_token(
        &self,
        mechanism: ScramMechanism,
        id: &str,
    ) -> Option<DelegationTokenCredential> {
        let password = delegation_token_password(&"key".into(), id);
        (id == "id").then(|| DelegationTokenCredential {
            credential: ScramCredential::from_password(mechanism, &password, b"salt", 4096),
            owner: "owner".to_owned(),
            expires_at_ms: 100,
        })
    }

    fn validate_bearer_token(&self, token: &str, _: i64) -> Result<ValidToken, JwtError> {
        let valid = ValidToken {
            subject: "alice".to_owned(),
            scopes: Vec::new(),
            expires_at_ms: 100,
        };
        (token == "hunter2")
            .then_some(valid)
            .ok_or(JwtError::UnknownKey(None))
    }
}

fn password(mechanism: Mechanism, user: &str, password: &str) -> Credentials {
    Credentials::password(mechanism, user, password.into()).unwrap()
}

/// Returns the number of rounds and the server's result.
fn log_in(credentials: &Credentials, now_ms: i64) -> (usize, Result<Identity, AuthError>) {
    let (mut client, mut message) = ClientExchange::start(credentials, [1; 16]).unwrap();
    let mut server = ServerExchange::new(credentials.mechanism(), [2; 16]);
    let mut cache = SaltedPasswordCache::default();
    for round in 1.. {
        let step = server.step(message.expose(), &Store, now_ms);
        let printed =
            format!("{credentials:?} {client:?} {message:?} {server:?} {step:?} {cache:?}");
        assert!(!printed.contains("hunter2"));
        let result = match step {
            ServerStep::Challenge(bytes) | ServerStep::Rejecting(bytes, _) => {
                let Ok(ClientStep::Send(next)) = client.step(&bytes, &mut cache) else {
                    panic!("the client must respond");
                };
                message = next;
                continue;
            }
            ServerStep::Authenticated(bytes, identity) => {
                assert_eq!(
                    client.step(&bytes, &mut cache),
                    Ok(ClientStep::Authenticated)
                );
                Ok(identity)
            }
            ServerStep::Failed(error) => Err(error),
        };
        let again = server.step(message.expose(), &Store, now_ms);
        assert!(matches!(again, ServerStep::Failed(_)));
        return (round, result);
    }
    unreachable!()
}

fn first_step(mechanism: Mechanism, message: &str) -> ServerStep {
    ServerExchange::new(mechanism, [2; 16]).step(message.as_bytes(), &Store, 0)
}

#[test]
fn unknown_user_and_wrong_password_fail_identically() {
    for &mechanism in &Mechanism::ALL[..3] {
        let (rounds, identity) = log_in(&password(mechanism, USER, "hunter2"), 0);
        assert_eq!(identity.unwrap().user, USER);
        let [wrong, unknown] = [(USER, "hunter22"), ("bob", "hunter2")].map(|(user, secret)| {
            let (rounds, result) = log_in(&password(mechanism, user, secret), 0);
            (
                rounds,
                result.unwrap_err().client_message(mechanism.name(), false),
            )
        });
        assert_eq!(wrong, unknown);
        assert_eq!(wrong.0, rounds);
    }
}

#[test]
fn decoy_salt_is_stable_and_differs_between_users() {
    let salt = |user: &str, random| {
        let message = format!("n,,n={user},r=x");
        let step = ServerExchange::new(SCRAM, [random; 16]).step(message.as_bytes(), &Store, 0);
        let ServerStep::Challenge(challenge) = step else {
            panic!("{step:?}");
        };
        String::from_utf8(challenge)
            .unwrap()
            .split_once(',')
            .unwrap()
            .1
            .to_owned()
    };
    assert_eq!(salt("bob", 1), salt("bob", 2));
    assert_ne!(salt("bob", 1), salt("eve", 1));
}

/// Computes a valid proof for any final message, independently of the crate's client.
fn final_step(without_proof: impl Fn(&str) -> String) -> ServerStep {
    let mut server = ServerExchange::new(SCRAM, [2; 16]);
    let first = "n=a=3Dl=2Cice,r=mine";
    let ServerStep::Challenge(challenge) = server.step(format!("n,,{first}").as_bytes(), &Store, 0)
    else {
        panic!("the first message is valid");
    };
    let challenge = String::from_utf8(challenge).unwrap();
    let last = without_proof(&challenge.split(',').next().unwrap()[2..]);
    let (mut salted, iterations) = ([0; 32], 4096.try_into().unwrap());
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        iterations,
        b"salt",
        b"hunter2",
        &mut salted,
    );
    let sign = |key: &[u8], data: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), data.as_bytes())
    };
    let key = sign(&salted, "Client Key");
    let stored = digest::digest(&digest::SHA256, key.as_ref());
    let signature = sign(stored.as_ref(), &format!("{first},{challenge},{last}"));
    let proof: Vec<u8> = key
        .as_ref()
        .iter()
        .zip(signature.as_ref())
        .map(|(a, b)| a ^ b)
        .collect();
    server.step(
        format!("{last},p={}", STANDARD.encode(proof)).as_bytes(),
        &Store,
        0,
    )
}

#[test]
fn server_accepts_only_its_nonce_and_the_old_librdkafka_form() {
    for (template, is_valid) in [
        ("c=biws,r=#", true),
        ("c=biws,r=mine#", true),
        ("c=biws,r=minemine#", false),
        ("c=biws,r=other#", false),
        ("c=biws,r=#x", false),
        ("c=biws,r=mine", false),
        ("c=eSws,r=#", false),
    ] {
        let step = final_step(|nonce| template.replace('#', nonce));
        assert_eq!(
            matches!(step, ServerStep::Authenticated(..)),
            is_valid,
            "{template}"
        );
    }
}

#[test]
fn client_rejects_a_bad_challenge_or_signature() {
    let (client, first) = ClientExchange::start(&password(SCRAM, "a", "b"), [1; 16]).unwrap();
    let nonce = str::from_utf8(first.expose())
        .unwrap()
        .split_once("r=")
        .unwrap()
        .1;
    let mut cache = SaltedPasswordCache::default();
    let mut step = |client: &mut ClientExchange, message: &str| {
        client.step(message.replace('#', nonce).as_bytes(), &mut cache)
    };
    for (challenge, expected) in [
        ("r=#x,s=AAAA,i=4095", "iterations"),
        ("r=#x,s=AAAA,i=16385", "iterations"),
        ("r=#x,s=AAAA,i=4294971392", "iterations"),
        ("r=#,s=AAAA,i=4096", "nonce"),
        ("r=x#,s=AAAA,i=4096", "nonce"),
        ("", "malformed"),
    ] {
        assert!(
            step(&mut client.clone(), challenge)
                .unwrap_err()
                .0
                .contains(expected)
        );
    }
    for (salt, last) in [
        ("AAAA", "v=AAAA"),
        ("AAAA", "v="),
        ("AAAA", ""),
        ("BBBB", "e=no"),
    ] {
        let mut client = client.clone();
        step(&mut client, &format!("r=#x,s={salt},i=4096")).unwrap();
        assert!(step(&mut client, last).is_err());
    }
    assert_eq!(cache.derivations(), 2);
}

#[test]
fn delegation_token_authenticates_its_owner_until_it_expires() {
    let token = |is_delegation_token| {
        Credentials::Scram {
        mechanism: ScramMechanism::Sha512,
        user: "id".to_owned(),
        password: "aSA7IkWyB8Yvd5QD6kFnqpTOWxStWVN2+Jx9S1KGvERNr7Vtzbym26dQs3UQ858IduHslsBkS5g2QsF591iFjA==".into(),
        is_delegation_token,
    }
    };
    let identity = log_in(&token(true), 99).1.unwrap();
    assert_eq!(identity.user, "owner");
    assert_eq!(identity.delegation_token_id.as_deref(), Some("id"));
    assert!(log_in(&token(true), 100).1.is_err());
    assert!(log_in(&token(false), 0).1.is_err());
    let lifetimes = [(0, 0), (0, 30), (100, 0), (500, 30)];
    let lifetimes = lifetimes.map(|(now, max)| identity.session_lifetime_ms(now, max));
    assert_eq!(lifetimes, [100, 30, 1, 1].map(Some));
}

#[test]
fn invalid_bearer_token_fails_after_the_error_exchange() {
    let bearer = |token: &str| {
        let extensions = [("cluster".to_owned(), "a=b".into())].into();
        Credentials::OAuthBearer(Some(BearerToken::new(token.into(), extensions).unwrap()))
    };
    assert_eq!(
        log_in(&bearer("hunter2"), 0).1.unwrap().expires_at_ms,
        Some(100)
    );
    let (rounds, result) = log_in(&bearer("other"), 0);
    let error = result.unwrap_err();
    assert!(rounds == 2 && error.is_unknown_key);
    assert_eq!(
        error.client_message("", false),
        r#"{"status":"invalid_token"}"#
    );
    assert!(BearerToken::new("a\u{1}b".into(), Default::default()).is_err());
    assert!(BearerToken::new("a".into(), [("auth".to_owned(), "b".into())].into()).is_err());
}

#[test]
fn malformed_messages_and_foreign_authorization_ids_fail() {
    let long = format!(
        "n,,n=a,r={}",
        "x".repeat(limits::MAX_PASSWORD_MESSAGE_BYTES)
    );
    for (mechanism, valid, invalid) in [
        (
            Mechanism::Plain,
            "a=l,ice\0a=l,ice\0hunter2",
            &[
                "admin\0a=l,ice\0hunter2",
                "\0bob\0",
                "\0a=l,ice\0hunter2\0",
                "",
            ][..],
        ),
        (
            SCRAM,
            "n,a=bob,n=bob,r=x,other=1",
            &[
                "n,a=admin,n=bob,r=x",
                "p=tls,,n=a,r=x",
                "n,,n=a=2,r=x",
                "n,,n=,r=x",
                "n,,n=a,r=",
                &long,
            ],
        ),
        (
            Mechanism::OAuthBearer,
            "n,a=alice,\x01auth=bearer  hunter2\x01\x01",
            &[
                "n,a=admin,\x01auth=Bearer hunter2\x01\x01",
                "n,,\x01auth=Basic hunter2\x01\x01",
                "n,,\x01auth=Bearer a\x01auth=Bearer hunter2\x01\x01",
                "n,,\x01auth=Bearer hunter2\x01",
                "\x01",
            ],
        ),
    ] {
        let step = first_step(mechanism, valid);
        assert!(matches!(
            step,
            ServerStep::Challenge(_) | ServerStep::Authenticated(..)
        ));
        for message in invalid {
            assert!(
                matches!(first_step(mechanism, message), ServerStep::Failed(_)),
                "{message:?}"
            );
        }
    }
}
