//! Fuzz targets for SASL messages, JWTs with their key sets, and JAAS configuration.

use ottla_sasl::{
    BearerToken, ClientExchange, ClientStep, CredentialStore, Credentials, JaasEntry, JaasFile,
    Jwks, JwtError, JwtSettings, Mechanism, SaltedPasswordCache, ScramUser, ServerExchange,
    ServerStep, ValidToken, unsigned_token, unverified_expiry_ms,
};

use crate::Chooser;

/// Has no users and no keys, so no login may succeed.
struct EmptyStore;

impl CredentialStore for EmptyStore {
    fn decoy_key(&self) -> &[u8] {
        b"key"
    }

    fn validate_bearer_token(&self, token: &str, now_ms: i64) -> Result<ValidToken, JwtError> {
        signed_only().validate(token, &Jwks::default(), now_ms)
    }
}

fn signed_only() -> JwtSettings {
    JwtSettings {
        allow_unverified_issuer: true,
        allow_unverified_audience: true,
        ..JwtSettings::default()
    }
}

/// The first byte chooses the mechanism. The rest are messages for both sides, separated by 0xff.
pub fn messages(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let mechanism = Mechanism::ALL[usize::from(chooser.byte()) % Mechanism::ALL.len()];
    let token = BearerToken::new("token".into(), Default::default()).ok();
    let credentials = Credentials::password(mechanism, "user", "password".into());
    let credentials = credentials.unwrap_or(Credentials::OAuthBearer(token));
    let (mut client, _) = ClientExchange::start(&credentials, [1; 16]).expect("it has a token");
    let mut server = ServerExchange::new(mechanism, [2; 16]);
    let mut cache = SaltedPasswordCache::default();
    for message in chooser.rest().split(|byte| *byte == 0xff) {
        let step = server.step(message, &EmptyStore, 0);
        assert!(!matches!(step, ServerStep::Authenticated(..)));
        let is_accepted = client.step(message, &mut cache) == Ok(ClientStep::Authenticated);
        assert!(!(is_accepted && matches!(mechanism, Mechanism::Scram(_))));
    }
}

/// The first line is a key set, and the rest is a token.
pub fn jwt(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (keys, token) = text.split_once('\n').unwrap_or((&text, ""));
    let keys = Jwks::parse(keys.as_bytes()).unwrap_or_default();
    let signed = signed_only().validate(token, &keys, 0);
    assert!(signed.is_err() || !keys.is_empty());
    let settings = JwtSettings::unsigned(None).expect("the defaults are valid");
    if let Ok(valid) = settings.validate(token, &keys, 0) {
        assert_eq!(unverified_expiry_ms(token), Some(valid.expires_at_ms));
    }
}

/// The input is parsed as an entry, as a file and as a list of SCRAM users.
pub fn jaas(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = JaasFile::parse(&text);
    let _ = ScramUser::parse_list(&text);
    if let Ok(entry) = JaasEntry::parse(&text) {
        let _ = Mechanism::ALL.map(|mechanism| entry.credentials(mechanism));
        let _ = JwtSettings::unsigned(Some(&entry));
        if let Ok((token, expiry)) = unsigned_token(&entry, 0) {
            assert_eq!(unverified_expiry_ms(token.value().expose()), Some(expiry));
        }
    }
}
