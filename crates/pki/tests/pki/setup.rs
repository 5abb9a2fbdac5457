//! Loads settings that are written as `name=value` pairs, and runs handshakes in memory.

use std::time::SystemTime;

use ottla_pki::rustls::{ClientConnection, Connection, ServerConnection};
use ottla_pki::{Error, Tls, Usage};

pub const TRUST: &str = "truststore.location=@ca.pem";
pub const BROKER: &str = "keystore.key=<ec.key|keystore.certificate.chain=<ec.pem";

pub fn path(name: &str) -> String {
    format!("{}/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub fn text(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Settings are separated by `|` and omit `ssl.`. The last one wins. `@a` is the path of a fixture,
/// and `<a<b` is the content of fixtures.
pub fn lookup(settings: &str) -> impl Fn(&str) -> Option<String> {
    move |name| {
        let mut pairs = settings.rsplit('|').filter_map(|it| it.split_once('='));
        let (_, value) = pairs.find(|it| it.0 == name.strip_prefix("ssl.").unwrap_or(name))?;
        Some(match value.split_at_checked(1) {
            Some(("@", name)) => path(name),
            Some(("<", names)) => names.split('<').map(text).collect(),
            _ => value.to_owned(),
        })
    }
}

pub fn load(usage: Usage, settings: &str) -> Result<Tls, Error> {
    Tls::load(usage, &lookup(settings), SystemTime::now())
}

#[track_caller]
pub fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString>, expected: &str) {
    let message = result.expect_err(expected).to_string();
    assert!(
        message.contains(expected),
        "{expected:?} is not in: {message}"
    );
}

/// Returns the server's side of a complete handshake.
pub fn handshake(server: &Tls, client: &Tls, host: &str) -> Result<Connection, String> {
    let host = host.to_owned().try_into().unwrap();
    let client = ClientConnection::new(client.client_config().unwrap(), host).unwrap();
    complete(
        ServerConnection::new(server.server_config().unwrap()).unwrap(),
        client,
    )
}

pub fn complete(server: ServerConnection, client: ClientConnection) -> Result<Connection, String> {
    let (mut server, mut client) = (server.into(), client.into());
    for _ in 0..3 {
        transfer(&mut client, &mut server).map_err(|error| format!("server: {error}"))?;
        transfer(&mut server, &mut client).map_err(|error| format!("client: {error}"))?;
    }
    assert!(!server.is_handshaking() && !client.is_handshaking());
    Ok(server)
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), ottla_pki::rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

/// Loads both sides, and connects to `localhost`.
#[track_caller]
pub fn connect(server: &str, client: &str) -> Result<Connection, String> {
    let server = load(Usage::Listener, server).expect(server);
    handshake(
        &server,
        &load(Usage::Client, client).expect(client),
        "localhost",
    )
}

/// The inline settings for a key and a chain.
pub fn identity(key: &str, chain: &str) -> String {
    format!("keystore.key=<{key}|keystore.certificate.chain=<{chain}")
}
