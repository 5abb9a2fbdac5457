//! Tests fetches against a mock provider on the loopback address, and the refresh rule.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use ottla_oauth::{
    ClientCredentials, Endpoint, Error, HttpSettings, RefreshSettings, Token, fetch_jwks,
    fetch_token, retry_backoff_ms,
};
use ottla_pki::{Authority, ClientKeys};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, ServerConfig, ServerConnection, StreamOwned};

const JWKS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// An unsigned JWT with the claims `{"exp":5000}`.
const JWT: &str = "eyJhbGciOiJub25lIn0.eyJleHAiOjUwMDB9.";

fn response(status: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}")
}

/// Reads one request, responds, and waits for the client to close the connection.
fn exchange(stream: impl Read + Write, response: &str) -> std::io::Result<String> {
    let (mut reader, mut request) = (BufReader::new(stream), String::new());
    while !request.ends_with("\r\n\r\n") && 0 < reader.read_line(&mut request)? {}
    let length = request
        .lines()
        .find_map(|it| it.strip_prefix("content-length: "));
    let length = length.map_or(0, |it| it.parse().unwrap());
    reader.by_ref().take(length).read_to_string(&mut request)?;
    reader.get_mut().write_all(response.as_bytes())?;
    reader.get_mut().flush()?;
    let _ = reader.read(&mut [0]);
    Ok(request)
}

/// Serves one connection. The thread returns the request, or nothing if the connection failed.
fn serve(response: String, tls: Option<Arc<ServerConfig>>) -> (Endpoint, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let address = listener.local_addr().unwrap();
    let url = format!("{scheme}://{address}/path?key=hunter2");
    let server = thread::spawn(move || {
        let (socket, _) = listener.accept().unwrap();
        let request = match tls.map(|config| ServerConnection::new(config).unwrap()) {
            Some(session) => exchange(StreamOwned::new(session, socket), &response),
            None => exchange(socket, &response),
        };
        request.unwrap_or_default()
    });
    (Endpoint::parse(&url).unwrap(), server)
}

fn credentials() -> ClientCredentials {
    ClientCredentials {
        client_id: "app".to_owned(),
        client_secret: "hunter2/+".into(),
        scope: Some("read a&b".to_owned()),
        urlencode_header: false,
    }
}

fn token_from(response: String, http: &HttpSettings) -> Result<Token, Error> {
    let (endpoint, server) = serve(response, None);
    let token = fetch_token(&endpoint, Some(&credentials()), http, 1000);
    server.join().unwrap();
    assert!(!format!("{token:?} {endpoint:?}").contains("hunter2"));
    token
}

#[test]
fn token_request_follows_the_client_credentials_grant() {
    for (urlencode_header, basic) in [
        (false, "YXBwOmh1bnRlcjIvKw=="),
        (true, "YXBwOmh1bnRlcjIlMkYlMkI="),
    ] {
        let (endpoint, server) = serve(response("200 OK", r#"{"access_token":"abc"}"#), None);
        let credentials = ClientCredentials {
            urlencode_header,
            ..credentials()
        };
        let token = fetch_token(&endpoint, Some(&credentials), &HttpSettings::default(), 0);
        assert_eq!(token.unwrap().value.expose(), "abc");
        let request = server.join().unwrap();
        assert!(request.starts_with("POST /path?key=hunter2 HTTP/1.1\r\n"));
        assert!(request.contains(&format!("authorization: Basic {basic}\r\n")));
        assert!(request.ends_with("\r\ngrant_type=client_credentials&scope=read%20a%26b"));
    }
}

#[test]
fn expiry_comes_from_the_response_or_else_the_token() {
    for (token, extra, expected) in [
        (JWT, r#","expires_in":60"#, Some(61_000)),
        ("opaque", r#","expires_in":"60""#, Some(61_000)),
        (
            "opaque",
            r#","expires_in":9223372036854775807"#,
            Some(i64::MAX),
        ),
        (JWT, "", Some(5_000_000)),
        ("opaque", "", None),
    ] {
        let body = format!(r#"{{"access_token":"{token}"{extra}}}"#);
        let token = token_from(response("200 OK", &body), &HttpSettings::default());
        assert_eq!(token.unwrap().expires_at_ms, expected, "{body}");
    }
}

#[test]
fn bad_responses_are_explained_without_secrets() {
    let echo = r#"{"error":"invalid_client","error_description":"hunter2 is wrong"}"#;
    for (response, expected, is_retriable) in [
        (response("401 No", echo), "401 (invalid_client)", false),
        (response("400 No", r#"{"error":"hunter2"}"#), "400;", false),
        (response("503 No", "hunter2"), "503", true),
        (response("404 No", "hunter2"), "404", true),
        (
            response("302 Found\r\nLocation: /other", ""),
            "redirects",
            true,
        ),
        (response("200 OK", "hunter2"), "access_token", false),
        (
            response("200 OK", r#"{"access_token":"hunter2\u0001"}"#),
            "bearer token",
            false,
        ),
        (response("200 OK", &" ".repeat(300_000)), "exceeds", false),
        ("hunter2\r\n\r\n".to_owned(), "not valid HTTP", true),
    ] {
        let error = token_from(response, &HttpSettings::default()).unwrap_err();
        assert!(error.message.contains(expected), "{error}");
        assert_eq!(error.is_retriable, is_retriable, "{error}");
    }
}

#[test]
fn stalled_provider_times_out() {
    let http = HttpSettings {
        read_timeout: Duration::from_millis(100),
        ..HttpSettings::default()
    };
    for partial in ["", "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"] {
        let error = token_from(partial.to_owned(), &http).unwrap_err();
        assert!(error.message.contains("timed out"), "{error}");
        assert!(error.is_retriable);
    }
}

#[test]
fn https_verifies_the_issuer_and_the_host() {
    let (now, day) = (SystemTime::now(), Duration::from_secs(86_400));
    let [trusted, other] = ["a", "b"].map(|name| Authority::generate(name, now, day).unwrap());
    let parse = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(parse(trusted.certificate())).unwrap();
    #[allow(
        deprecated,
        reason = "Ottla uses ring, which has no post-quantum algorithms"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let client = ClientConfig::builder_with_provider(provider.clone());
    let client = client.with_safe_default_protocol_versions().unwrap();
    let client = client.with_root_certificates(roots);
    let client = Arc::new(client.with_no_client_auth());
    let http = HttpSettings {
        tls: Some(ClientKeys::new(move || Some(client.clone()))),
        ..HttpSettings::default()
    };
    for (authority, host, is_valid) in [
        (&trusted, "127.0.0.1", true),
        (&trusted, "localhost", false),
        (&other, "127.0.0.1", false),
    ] {
        let issued = authority.issue("provider", &[host], now, day).unwrap();
        let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
        let config = ServerConfig::builder_with_provider(provider.clone());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_no_client_auth();
        let config = config.with_single_cert(vec![parse(&issued.certificate)], key);
        let (endpoint, server) = serve(response("200 OK", JWKS), Some(Arc::new(config.unwrap())));
        let without_tls = fetch_jwks(&endpoint, &HttpSettings::default()).unwrap_err();
        assert!(without_tls.message.contains("needs a TLS configuration"));
        match fetch_jwks(&endpoint, &http) {
            Ok(keys) => assert!(is_valid && keys.len() == 1),
            Err(error) => assert!(
                !is_valid && error.message.contains("certificate"),
                "{error}"
            ),
        }
        assert_eq!(server.join().unwrap().starts_with("GET /path"), is_valid);
    }
}

#[test]
fn files_supply_tokens_and_keys() {
    let (directory, http) = (tempfile::tempdir().unwrap(), HttpSettings::default());
    let url =
        |name: &str| Endpoint::parse(&format!("file://{}/{name}", directory.path().display()));
    let (file, path) = (url("a%20b").unwrap(), directory.path().join("a b"));
    assert!(fetch_token(&file, None, &http, 0).unwrap_err().is_retriable);
    std::fs::write(&path, format!("{JWT}\n")).unwrap();
    let token = fetch_token(&file, None, &http, 0).unwrap();
    assert_eq!(
        (token.value.expose(), token.expires_at_ms),
        (JWT, Some(5_000_000))
    );
    assert!(!fetch_jwks(&file, &http).unwrap_err().message.contains(JWT));
    std::fs::write(&path, JWKS).unwrap();
    assert_eq!(fetch_jwks(&file, &http).unwrap().len(), 1);
    let error = fetch_jwks(&url("").unwrap(), &http).unwrap_err();
    assert!(error.message.contains("regular file"), "{error}");
}

#[test]
fn invalid_urls_are_rejected_without_being_repeated() {
    for url in [
        "",
        "hunter2",
        "ftp://127.0.0.1/hunter2",
        "https://app:hunter2@127.0.0.1/",
        "https://127.0.0.1:hunter2/",
        "https://127.0.0.1:99999/",
        "http:///hunter2",
        "file:hunter2",
        "file://host/hunter2",
    ] {
        assert!(
            !Endpoint::parse(url)
                .unwrap_err()
                .message
                .contains("hunter2")
        );
    }
    assert!(Endpoint::parse("HTTPS://[::1]:8443/a").unwrap().is_https());
    assert!(Endpoint::parse("file:/a").unwrap().is_file());
}

#[test]
fn refresh_respects_the_window_the_buffer_and_the_minimum_period() {
    let defaults = RefreshSettings::default();
    let delay = |settings: RefreshSettings, seconds: i64, random| {
        settings.delay_ms(7, Some(7 + seconds * 1000), random) / 1000
    };
    assert_eq!(delay(defaults, 3600, 0), 2880);
    assert_eq!(delay(defaults, 3600, u64::MAX), 3060);
    assert_eq!(delay(defaults, 600, 0), 300);
    assert_eq!(delay(defaults, 100, 0), 80);
    assert_eq!(delay(defaults, -5, 0), 10);
    assert_eq!(defaults.delay_ms(0, Some(1), 0), 100);
    assert_eq!(defaults.delay_ms(0, None, 0), 60_000);
    let mut settings = defaults;
    (settings.min_period_seconds, settings.buffer_seconds) = (900, 0);
    assert_eq!(delay(settings, 1000, 0), 900);
    assert_eq!(settings.validate(), Ok(()));
    settings.window_factor = f64::NAN;
    assert!(settings.validate().is_err());
    let backoffs = [1, 2, 3, u32::MAX].map(|failures| retry_backoff_ms(failures, 100, 10_000));
    assert_eq!(backoffs, [100, 200, 400, 10_000]);
}

#[test]
fn key_set_may_redirect_only_within_its_server() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let redirect = |to: &str| {
        response(
            &format!("302 Found\r\nConnection: close\r\nLocation: {to}"),
            "",
        )
    };
    let responses = [
        redirect("/moved"),
        redirect(&format!("{url}/keys")),
        response("200 OK", JWKS),
        redirect(&format!("http://{}/", other.local_addr().unwrap())),
    ];
    let server = thread::spawn(move || {
        responses.map(|response| {
            let (mut socket, _) = listener.accept().unwrap();
            let lines = BufReader::new(&socket).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|it| !it.is_empty()).collect();
            socket.write_all(response.as_bytes()).unwrap();
            head[0].clone()
        })
    });
    let fetch = || fetch_jwks(&Endpoint::parse(&url).unwrap(), &HttpSettings::default());
    assert_eq!(fetch().unwrap().len(), 1);
    assert!(fetch().unwrap_err().message.contains("status 302"));
    assert_eq!(server.join().unwrap()[2], "GET /keys HTTP/1.1");
}
