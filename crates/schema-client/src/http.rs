//! Sends a request to one of the registry's servers, with failover and retries.
//!
//! A request starts at the server that responded last. After a retriable failure it moves to the
//! next one, and it pauses after each round. A deletion is repeated only if it was certainly not
//! sent, because deleting `latest` twice removes two versions.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_oauth::HttpSettings;
use ottla_oauth::client::{agent_at, describe, read_limited};
use ottla_pki::ClientKeys;
use ottla_sasl::Secret;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use ureq::http::{Method, Request, Response};
use ureq::{Agent, AsSendBody, Body, Timeout};

use crate::error::{Error, ErrorKind, Result};
use crate::limits::{BACKOFF, MAX_BACKOFF, MAX_TIMEOUT, MESSAGE_CHARS, RESPONSE_BYTES};
use crate::settings::{Credentials, Settings};
use crate::url::{Url, invalid};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const ACCEPT: &str = "application/vnd.schemaregistry.v1+json, application/json";

pub struct Servers {
    servers: Vec<Server>,
    preferred: AtomicUsize,
    timeout: Duration,
    retries: u32,
    http: HttpSettings,
    address: Option<SocketAddr>,
    /// The connections, and the process that owns them. After a fork, parent and child would read
    /// each other's responses.
    pool: Mutex<(u32, Agent)>,
}

struct Server {
    /// Without credentials and without a trailing slash.
    url: String,
    authorization: Option<Secret>,
}

struct Failure {
    error: Error,
    /// Whether the server certainly has not received the request.
    is_unsent: bool,
}

impl Servers {
    pub fn new(settings: &Settings, address: Option<SocketAddr>) -> Result<Servers> {
        let urls = Url::parse_list(settings.urls.expose())?.into_iter();
        let servers = urls.map(|url| Server::new(url, settings.credentials.as_ref()));
        let servers = servers.collect::<Result<Vec<_>>>()?;
        if servers.is_empty() {
            return Err(invalid("its URL is missing; write http://HOST:PORT"));
        }
        if settings.timeout.is_zero() {
            return Err(invalid("the timeout must be positive"));
        }
        let timeout = settings.timeout.min(MAX_TIMEOUT);
        let mut http = HttpSettings {
            tls: None,
            connect_timeout: timeout,
            read_timeout: timeout,
        };
        if servers.iter().any(|it| it.url.starts_with("https:")) {
            let lookup = |name: &str| Some(settings.ssl.get(name)?.expose().to_owned());
            // This client has no log. A failed reload shows when the old keys stop working.
            let load = || ClientKeys::load(&lookup, |_| {}).map_err(invalid);
            http.tls = Some(settings.keys.clone().map_or_else(load, Ok)?);
        }
        Ok(Servers {
            servers,
            preferred: AtomicUsize::new(0),
            timeout,
            retries: settings.retries,
            pool: Mutex::new((std::process::id(), agent_at(&http, address))),
            http,
            address,
        })
    }

    pub fn urls(&self) -> Vec<String> {
        self.servers.iter().map(|it| it.url.clone()).collect()
    }

    /// Returns the JSON of a successful response. `target` is an encoded path with its query.
    pub fn call<T: DeserializeOwned>(
        &self,
        method: &Method,
        target: &str,
        body: Option<&str>,
    ) -> Result<T> {
        let (deadline, count) = (Instant::now() + self.timeout, self.servers.len());
        let remaining = || deadline.saturating_duration_since(Instant::now());
        let (agent, first) = (self.agent(), self.preferred.load(Ordering::Relaxed));
        let (mut backoff, mut attempts) = (BACKOFF, 0);
        loop {
            let index = (first + attempts) % count;
            // A silent server must leave time for the others.
            let timeout = remaining() / (count - attempts % count) as u32;
            let server = &self.servers[index];
            let failure = match server.send(&agent, method, target, body, timeout) {
                Ok(body) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return server.parse_body(&body);
                }
                Err(failure) => failure,
            };
            if !failure.error.is_retriable() && failure.error.status.is_some() {
                self.preferred.store(index, Ordering::Relaxed);
            }
            attempts += 1;
            let ends_round = attempts % count == 0;
            let pause = if ends_round { backoff } else { Duration::ZERO };
            let may_repeat = failure.is_unsent || method != Method::DELETE;
            let is_exhausted = (self.retries as usize) < attempts / count || remaining() <= pause;
            if !failure.error.is_retriable() || !may_repeat || is_exhausted {
                return Err(failure.error);
            }
            std::thread::sleep(pause);
            backoff = (backoff + pause).min(MAX_BACKOFF);
        }
    }

    fn agent(&self) -> Agent {
        let mut pool = self.pool.lock().unwrap_or_else(PoisonError::into_inner);
        if pool.0 != std::process::id() {
            *pool = (std::process::id(), agent_at(&self.http, self.address));
        }
        pool.1.clone()
    }
}

impl Server {
    fn new(url: Url, credentials: Option<&Credentials>) -> Result<Server> {
        let credentials = url.credentials.as_ref().or(credentials);
        Ok(Server {
            authorization: credentials.map(header).transpose()?,
            url: url.public,
        })
    }

    fn send(
        &self,
        agent: &Agent,
        method: &Method,
        target: &str,
        body: Option<&str>,
        timeout: Duration,
    ) -> std::result::Result<Vec<u8>, Failure> {
        let request = Request::builder().method(method).header("Accept", ACCEPT);
        let mut request = request.uri(format!("{}{target}", self.url));
        if let Some(authorization) = &self.authorization {
            request = request.header("Authorization", authorization.expose());
        }
        let response = match body {
            Some(body) => request
                .header("Content-Type", MEDIA_TYPE)
                .body(body)
                .map(|it| run(agent, it, timeout)),
            None => request.body(()).map(|it| run(agent, it, timeout)),
        };
        let sent = |error| Failure {
            error,
            is_unsent: false,
        };
        let too_long = |_| sent(invalid("the request's URL is too long"));
        let response = response.map_err(too_long)?.map_err(|error| Failure {
            is_unsent: is_unsent(&error),
            error: self.unreachable(&describe(error), ErrorKind::Settings),
        })?;
        let status = response.status().as_u16();
        let body = read_limited(response.into_body().into_reader(), RESPONSE_BYTES);
        match status {
            200..300 => body.map_err(|error| sent(self.unreachable(&error, ErrorKind::Server))),
            _ => Err(sent(self.rejection(status, &body.unwrap_or_default()))),
        }
    }

    fn parse_body<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T> {
        let body = if body.is_empty() { b"null" } else { body };
        serde_json::from_slice(body).map_err(|error| {
            let (url, error) = (&self.url, self.printable(&error.to_string()));
            let advice = "check that the URL is that of a Schema Registry";
            let message = format!("the response of {url} is not valid: {error}; {advice}");
            Error::new(ErrorKind::Server, message)
        })
    }

    fn unreachable(&self, error: &ottla_oauth::Error, permanent: ErrorKind) -> Error {
        let kind = if error.is_retriable {
            ErrorKind::Network
        } else {
            permanent
        };
        let (url, mut why) = (&self.url, error.to_string());
        // A server without TLS responds to a handshake with text.
        if why.contains("InvalidContentType") {
            why = "the server does not use TLS; check the URL's scheme and port".into();
        }
        Error::new(
            kind,
            format!("no usable response from the Schema Registry at {url}: {why}"),
        )
    }

    fn rejection(&self, status: u16, body: &[u8]) -> Error {
        let body: Json = serde_json::from_slice(body).unwrap_or_default();
        let code = body["error_code"]
            .as_i64()
            .and_then(|it| it.try_into().ok());
        let kind = match status {
            401 | 403 => ErrorKind::Denied,
            404 if code.is_some() => ErrorKind::NotFound,
            409 => ErrorKind::Incompatible,
            400..404 | 405..500 => ErrorKind::Rejected,
            _ => ErrorKind::Server,
        };
        let advice = match status {
            300..400 => "; redirects are not followed, so configure the final URL",
            401 if self.authorization.is_none() => "; set a user and a password, or a token",
            401 => "; check the credentials",
            400 | 404 | 405 => "; check the URL",
            _ => "",
        };
        let message = match (body["message"].as_str(), code) {
            // The code of a missing subject, version or schema has five digits.
            (Some(message), Some(404)) if status == 404 => format!(
                "{} (HTTP status 404); check that {} is the URL of a Schema Registry",
                self.printable(message),
                self.url
            ),
            // The message of a 401 response may repeat the credentials.
            (Some(message), Some(code)) if status != 401 => {
                format!("{} (Schema Registry error {code})", self.printable(message))
            }
            _ => format!(
                "the Schema Registry at {} responded with HTTP status {status}{advice}",
                self.url
            ),
        };
        Error {
            kind,
            code,
            status: Some(status),
            message,
        }
    }

    /// A server's text without our credentials or control characters.
    fn printable(&self, text: &str) -> String {
        let header = self.authorization.as_ref();
        let text = match header.and_then(|it| it.expose().split_once(' ')) {
            Some((_, secret)) => text.replace(secret, "[hidden]"),
            None => text.to_owned(),
        };
        let characters = text.chars().take(MESSAGE_CHARS);
        characters
            .map(|it| if it.is_control() { ' ' } else { it })
            .collect()
    }
}

fn run(
    agent: &Agent,
    request: Request<impl AsSendBody>,
    timeout: Duration,
) -> std::result::Result<Response<Body>, ureq::Error> {
    let config = agent.configure_request(request);
    agent.run(
        config
            .timeout_global(Some(timeout))
            .timeout_connect(Some(timeout / 2))
            .build(),
    )
}

fn is_unsent(error: &ureq::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable};
    match error {
        ureq::Error::HostNotFound | ureq::Error::ConnectionFailed => true,
        ureq::Error::Timeout(step) => matches!(step, Timeout::Resolve | Timeout::Connect),
        ureq::Error::Io(error) => {
            matches!(
                error.kind(),
                ConnectionRefused | HostUnreachable | NetworkUnreachable
            )
        }
        _ => false,
    }
}

fn header(credentials: &Credentials) -> Result<Secret> {
    match credentials {
        Credentials::Basic { user, .. } if user.contains(':') => {
            Err(invalid("the user name cannot contain a colon"))
        }
        Credentials::Basic { user, password } => {
            let pair = STANDARD.encode(format!("{user}:{}", password.expose()));
            Ok(format!("Basic {pair}").into())
        }
        Credentials::Bearer(token) => match token.expose().trim() {
            token if !token.is_empty() && token.bytes().all(|it| it.is_ascii_graphic()) => {
                Ok(format!("Bearer {token}").into())
            }
            _ => Err(invalid("the token must be printable ASCII without spaces")),
        },
    }
}
