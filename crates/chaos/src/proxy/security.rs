//! TLS and SASL, for a service that cannot turn them off. The proxy ends both, because it must read
//! the requests, so the cluster has neither.
//!
//! Every login with PLAIN or OAUTHBEARER succeeds. In SCRAM the server has to prove that it knows
//! the password, so that needs `--scram-password`.

use std::time::{Duration, SystemTime};

use ottla_operations::units::now_ms;
use ottla_pki::{Authority, Tls, Usage};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, Reader};
use ottla_sasl::limits::MIN_SCRAM_ITERATIONS;
use ottla_sasl::{
    CredentialStore, Mechanism, ScramCredential, ScramMechanism, Secret, ServerExchange, ServerStep,
};
use tokio_rustls::TlsAcceptor;

/// Longer than any test.
const LIFETIME: Duration = Duration::from_secs(30 * 86_400);
/// The credentials protect nothing.
const SALT: &[u8] = b"ottla-chaos-salt";

pub struct Security {
    /// In PEM.
    pub ca_certificate: String,
    pub(super) tls: TlsAcceptor,
    credentials: Vec<(ScramMechanism, ScramCredential)>,
}

impl Security {
    pub fn new(scram_password: Option<&str>) -> Result<Security, String> {
        let failed = |why: ottla_pki::Error| format!("cannot create a certificate: {why}");
        let now = SystemTime::now();
        let authority = Authority::generate("Ottla chaos CA", now, LIFETIME).map_err(failed)?;
        let own = authority.issue("ottla", &["127.0.0.1", "localhost"], now, LIFETIME);
        let own = own.map_err(failed)?;
        let settings = |name: &str| match name {
            "ssl.keystore.type" => Some("PEM".to_owned()),
            "ssl.keystore.key" => Some(own.key.clone()),
            "ssl.keystore.certificate.chain" => Some(own.certificate.clone()),
            _ => None,
        };
        let tls = Tls::load(Usage::Listener, &settings, now).map_err(failed)?;
        let mut credentials = Vec::new();
        if let Some(password) = scram_password.map(Secret::new) {
            for it in ScramMechanism::ALL {
                let credential =
                    ScramCredential::from_password(it, &password, SALT, MIN_SCRAM_ITERATIONS);
                credentials.push((it, credential));
            }
        }
        Ok(Security {
            ca_certificate: authority.certificate().to_owned(),
            tls: tls.server_config().expect("a listener has a key").into(),
            credentials,
        })
    }
}

impl CredentialStore for Security {
    fn decoy_key(&self) -> &[u8] {
        SALT
    }

    fn scram_credential(&self, mechanism: ScramMechanism, _: &str) -> Option<ScramCredential> {
        let (_, credential) = self.credentials.iter().find(|(it, _)| *it == mechanism)?;
        Some(credential.clone())
    }
}

/// The login of one connection. An error ends the test.
pub struct Login<'a> {
    security: &'a Security,
    scram: Option<ServerExchange>,
    expects_bare_token: bool,
}

fn malformed(why: impl ToString) -> String {
    format!("cannot handle the service's login: {}", why.to_string())
}

impl Login<'_> {
    pub fn new(security: &Security) -> Login<'_> {
        Login {
            security,
            scram: None,
            expects_bare_token: false,
        }
    }

    /// After version 0 of SaslHandshake, the tokens come in frames without a header.
    pub fn expects_bare_token(&self) -> bool {
        self.expects_bare_token
    }

    /// Returns the body of the response to a SaslHandshake or a SaslAuthenticate.
    pub fn respond(&mut self, key: ApiKey, version: i16, body: &[u8]) -> Result<Vec<u8>, String> {
        let reader = &mut Reader::of_request(body);
        let body = if key == ApiKey::SaslHandshake {
            let request = SaslHandshakeRequest::decode(reader, version).map_err(malformed)?;
            self.start(&request.mechanism)?;
            self.expects_bare_token = version == 0;
            let response = SaslHandshakeResponse {
                error_code: 0,
                mechanisms: vec![request.mechanism],
            };
            ottla_protocol::data(|writer| response.encode(writer, version))
        } else {
            let request = SaslAuthenticateRequest::decode(reader, version).map_err(malformed)?;
            let response = SaslAuthenticateResponse {
                auth_bytes: self.step(&request.auth_bytes)?.into(),
                ..SaslAuthenticateResponse::default()
            };
            ottla_protocol::data(|writer| response.encode(writer, version))
        };
        Ok(body.map_err(malformed)?.into())
    }

    fn start(&mut self, name: &str) -> Result<(), String> {
        self.scram = match Mechanism::from_name(name) {
            Some(Mechanism::Scram(_)) if self.security.credentials.is_empty() => {
                return Err(format!(
                    "the service logs in with {name}: pass --scram-password"
                ));
            }
            Some(mechanism @ Mechanism::Scram(_)) => {
                let mut random = [0; 16];
                getrandom::fill(&mut random).map_err(malformed)?;
                Some(ServerExchange::new(mechanism, random))
            }
            Some(_) => None,
            None => {
                return Err(format!(
                    "the service logs in with {name}, which the test cluster does not have: set its \
                     sasl.mechanism to PLAIN"
                ));
            }
        };
        Ok(())
    }

    /// Returns the response to a token.
    pub fn step(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let step = self
            .scram
            .as_mut()
            .map(|it| it.step(token, self.security, now_ms()));
        let last = match step {
            Some(ServerStep::Challenge(token)) => return Ok(token),
            Some(ServerStep::Authenticated(token, _)) => token,
            Some(ServerStep::Failed(why) | ServerStep::Rejecting(_, why)) => {
                return Err(format!(
                    "the service's login failed: {}. Check --scram-password.",
                    why.reason
                ));
            }
            None => Vec::new(),
        };
        self.expects_bare_token = false;
        Ok(last)
    }
}
