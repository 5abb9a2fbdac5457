//! Validates tokens. OpenSSL made the keys and signatures in `signed.json`.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_sasl::{JaasEntry, Jwks, JwtError, JwtSettings, LoginModule, unsigned_token};
use serde_json::{Value, json};

fn fixture() -> Value {
    serde_json::from_str(include_str!("signed.json")).unwrap()
}

fn keys(document: &Value) -> Jwks {
    Jwks::parse(document.to_string().as_bytes()).unwrap()
}

fn settings() -> JwtSettings {
    JwtSettings {
        expected_issuer: Some("idp".to_owned()),
        expected_audiences: vec!["other".to_owned(), "kafka".to_owned()],
        ..JwtSettings::default()
    }
}

fn encode(value: &Value) -> String {
    URL_SAFE_NO_PAD.encode(value.to_string())
}

fn claims() -> Value {
    json!({"sub": "admin", "iss": "idp", "aud": ["kafka"], "exp": 2000})
}

#[test]
fn every_algorithm_verifies_the_signature() {
    let (fixture, keys) = (fixture(), keys(&fixture()));
    let tokens = fixture["tokens"].as_object().unwrap();
    assert_eq!(tokens.len(), 9);
    for token in tokens.values().map(|it| it.as_str().unwrap()) {
        let valid = settings().validate(token, &keys, 0).unwrap();
        assert_eq!((&*valid.subject, valid.expires_at_ms), ("alice", 2_000_000));
        let changed = token.replace(token.split('.').nth(1).unwrap(), &encode(&claims()));
        let stripped = &token[..=token.rfind('.').unwrap()];
        for token in [&changed, stripped] {
            let error = settings().validate(token, &keys, 0).unwrap_err();
            assert!(error.to_string().contains("signature"), "{error}");
        }
        assert!(JwtSettings::default().validate(token, &keys, 0).is_err());
    }
}

#[test]
fn key_determines_the_algorithm() {
    let mut fixture = fixture();
    fixture["keys"][0]["alg"] = "RS256".into();
    fixture["keys"][1]["use"] = "enc".into();
    let validate = |token: &str| settings().validate(token, &keys(&fixture), 0);
    let signed = |name: &str| validate(fixture["tokens"][name].as_str().unwrap());
    assert!(signed("RS256").is_ok());
    assert!(matches!(signed("PS256"), Err(JwtError::Invalid(_))));
    assert_eq!(
        signed("ES256"),
        Err(JwtError::UnknownKey(Some("p256".to_owned())))
    );
    for (header, expected) in [
        (json!({"alg": "none"}), "not signed"),
        (json!({"kid": "rsa"}), "not signed"),
        (json!({"alg": "None"}), "not supported"),
        (json!({"alg": "HS256", "kid": "rsa"}), "not supported"),
        (json!({"alg": "EdDSA", "kid": "rsa"}), "not meant for"),
        (json!({"alg": "RS256", "crit": ["x"]}), "critical"),
    ] {
        let error = validate(&format!("{}.{}.", encode(&header), encode(&claims()))).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn every_claim_is_checked() {
    let mut settings = settings();
    settings.allow_unsigned = true;
    for (name, value, is_valid) in [
        ("exp", json!(970.001), true),
        ("exp", json!(970), false),
        ("exp", json!("2000"), false),
        ("nbf", json!(1030), true),
        ("nbf", json!(1031), false),
        ("iss", json!("idp/"), false),
        ("aud", json!("kafka"), true),
        ("aud", json!(["kafka2"]), false),
        ("sub", json!(" "), false),
        ("scope", json!(1), false),
        ("exp", Value::Null, false),
        ("iss", Value::Null, false),
        ("aud", Value::Null, false),
        ("sub", Value::Null, false),
    ] {
        let mut claims = claims();
        claims[name] = value;
        claims
            .as_object_mut()
            .unwrap()
            .retain(|_, it| !it.is_null());
        let token = format!("{}.{}.", encode(&json!({"alg": "none"})), encode(&claims));
        let result = settings.validate(&token, &Jwks::default(), 1_000_000);
        assert_eq!(result.is_ok(), is_valid, "{claims}");
    }
}

#[test]
fn unusable_keys_are_skipped() {
    for key in [
        json!({"kty": "oct", "k": "AAAA"}),
        json!({"kty": "RSA", "n": "AQAB", "e": "AQAB"}),
        json!(null),
    ] {
        assert!(
            Jwks::parse(json!({"keys": [key]}).to_string().as_bytes())
                .unwrap()
                .is_empty()
        );
    }
    assert!(Jwks::parse("[".repeat(100_000).as_bytes()).is_err());
}

#[test]
fn unsigned_token_follows_the_jaas_options() {
    let entry = |options: &str| {
        JaasEntry::parse(&format!(
            "{} required {options};",
            LoginModule::OAuthBearer.class()
        ))
        .unwrap()
    };
    let login = entry(
        "unsecuredLoginStringClaim_sub=alice unsecuredLoginListClaim_scope=\"|a|b\" \
         unsecuredLoginLifetimeSeconds=5 unsecuredLoginExtension_trace=x",
    );
    let (token, expiry) = unsigned_token(&login, 1_700_000_000_123).unwrap();
    assert_eq!((expiry, token.extensions().len()), (1_700_000_005_123, 1));
    let validate = |scope: &str, now_ms| {
        let entry = entry(&format!("unsecuredValidatorRequiredScope={scope}"));
        let settings = JwtSettings::unsigned(Some(&entry)).unwrap();
        settings.validate(token.value().expose(), &Jwks::default(), now_ms)
    };
    assert_eq!(validate("b", expiry - 1).unwrap().subject, "alice");
    assert_eq!(validate("b", expiry), Err(JwtError::Expired));
    assert_eq!(
        validate("c", 0),
        Err(JwtError::MissingScope("c".to_owned()))
    );
    assert!(unsigned_token(&entry(""), 0).is_err());
}
