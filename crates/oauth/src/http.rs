//! One HTTP request on its own connection, with timeouts and a size limit.

use std::io::{self, Read};
use std::net::SocketAddr;
use std::time::Duration;

use ottla_pki::ClientKeys;
use ottla_sasl::Secret;
use serde_json::Value;
use ureq::http::{Response, Uri};
use ureq::unversioned::transport::{Connector, TcpConnector};
use ureq::{Agent, Body};

use crate::error::Error;
use crate::transport::{BlockingResolver, TlsConnector};

/// The error codes of RFC 6749, 5.2. Any other text in a response might repeat a secret.
const ERROR_CODES: [&str; 7] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
    "access_denied",
];

const MAX_REDIRECTS: usize = 5;

/// How to reach an identity provider. Files need none of this.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    /// The TLS configuration, which an `https:` URL requires.
    pub tls: Option<ClientKeys>,
    /// `sasl.login.connect.timeout.ms`. It includes the TLS handshake.
    pub connect_timeout: Duration,
    /// `sasl.login.read.timeout.ms`. It applies once to the headers and once to the body.
    pub read_timeout: Duration,
}

impl Default for HttpSettings {
    /// Kafka has no default timeouts, so a silent provider would stop all refreshes.
    fn default() -> HttpSettings {
        HttpSettings {
            tls: None,
            connect_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(10),
        }
    }
}

/// The content of a POST request.
pub(crate) struct Form {
    pub authorization: Secret,
    pub body: String,
}

/// Sends a GET request, or a POST request if there is a form, and returns a successful body.
pub(crate) fn request(
    uri: &Uri,
    form: Option<&Form>,
    settings: &HttpSettings,
    max_bytes: usize,
) -> Result<Vec<u8>, Error> {
    if uri.scheme_str() == Some("https") && settings.tls.is_none() {
        return Err(Error::fatal("an https URL needs a TLS configuration"));
    }
    let agent = agent(settings);
    let response = match form {
        None => get(&agent, uri),
        Some(form) => agent
            .post(uri)
            .header("Authorization", form.authorization.expose())
            .header("Cache-Control", "no-cache")
            .content_type("application/x-www-form-urlencoded")
            .send(&form.body),
    };
    let response = response.map_err(describe)?;
    let status = response.status().as_u16();
    let body = read_limited(response.into_body().into_reader(), max_bytes);
    match status {
        200 | 201 => body,
        _ => Err(status_error(status, &body.unwrap_or_default())),
    }
}

/// Follows the redirects that stay on the configured server.
fn get(agent: &Agent, uri: &Uri) -> Result<Response<Body>, ureq::Error> {
    let mut response = agent.get(uri).call()?;
    for _ in 0..MAX_REDIRECTS {
        let location = response.headers().get("location");
        let location = location.filter(|_| response.status().is_redirection());
        let Some(next) = location.and_then(|it| on_same_server(uri, it.to_str().ok()?)) else {
            break;
        };
        response = agent.get(next).call()?;
    }
    Ok(response)
}

fn on_same_server(uri: &Uri, location: &str) -> Option<Uri> {
    let next: Uri = match location.starts_with('/') && !location.starts_with("//") {
        true => format!("{}://{}{location}", uri.scheme()?, uri.authority()?).parse(),
        false => location.parse(),
    }
    .ok()?;
    ((next.scheme(), next.authority()) == (uri.scheme(), uri.authority())).then_some(next)
}

/// An HTTP client with our TLS configuration, which follows no redirects and uses no proxies.
pub fn agent(settings: &HttpSettings) -> Agent {
    agent_at(settings, None)
}

/// Like [`agent`]. With an `address`, it dials that for every URL, whose host TLS still verifies.
pub fn agent_at(settings: &HttpSettings, address: Option<SocketAddr>) -> Agent {
    // The clock cannot represent a deadline that is arbitrarily far away.
    let bounded = |timeout: Duration| Some(timeout.min(Duration::from_secs(86_400)));
    let config = Agent::config_builder()
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .user_agent(concat!("ottla/", env!("CARGO_PKG_VERSION")))
        .accept("application/json")
        .timeout_connect(bounded(settings.connect_timeout))
        .timeout_send_request(bounded(settings.read_timeout))
        .timeout_send_body(bounded(settings.read_timeout))
        .timeout_recv_response(bounded(settings.read_timeout))
        .timeout_recv_body(bounded(settings.read_timeout))
        .build();
    let connector = ().chain(TcpConnector::default());
    let connector = connector.chain(TlsConnector(settings.tls.clone()));
    Agent::with_parts(config, connector, BlockingResolver(address))
}

/// Reads a body or a file to its end, and fails if it exceeds `max_bytes`.
pub fn read_limited(reader: impl Read, max_bytes: usize) -> Result<Vec<u8>, Error> {
    let mut content = Vec::new();
    let read = reader.take(max_bytes as u64 + 1).read_to_end(&mut content);
    read.map_err(|error| describe(error.into()))?;
    if max_bytes < content.len() {
        return Err(Error::fatal(format!("it exceeds {max_bytes} bytes")));
    }
    Ok(content)
}

fn status_error(status: u16, body: &[u8]) -> Error {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let code = ERROR_CODES.into_iter().find(|code| body["error"] == *code);
    let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
    let advice = match status {
        300..400 => "; such redirects are not followed, so configure the final URL",
        400 | 401 | 403 => "; check the client id, the client secret and the scope",
        404 | 405 => "; check the URL",
        _ => "",
    };
    Error {
        message: format!("the server responded with HTTP status {status}{code}{advice}"),
        // A proxy whose provider is down responds with almost any status, but not with these.
        is_retriable: !matches!(status, 400 | 401 | 403),
    }
}

/// Converts an error of ureq, whose own messages can contain the URL or a part of the response.
pub fn describe(error: ureq::Error) -> Error {
    match error {
        ureq::Error::Timeout(_) => Error::retriable("the request timed out"),
        ureq::Error::HostNotFound => Error::retriable("the host name has no address"),
        ureq::Error::Io(error) => describe_io(&error),
        ureq::Error::Tls(why) => Error::fatal(why),
        ureq::Error::ConnectionFailed => Error::retriable("cannot connect"),
        _ => Error::retriable("the response is not valid HTTP; check the URL's scheme and port"),
    }
}

fn describe_io(error: &io::Error) -> Error {
    match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(why)) => Error::fatal(format!(
            "the server's certificate is invalid: {why}; check the host name and the trusted CAs"
        )),
        _ => Error::retriable(error.to_string()),
    }
}
