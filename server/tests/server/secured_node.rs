//! The binary with TLS and SASL: `ottla security init`, reloads, key sets and file permissions.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_metadata::config::properties;
use ottla_pki::rustls::{ClientConnection, StreamOwned};
use ottla_pki::{Authority, Tls, Usage};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, ErrorCode, Reader, Writer};
use ottla_sasl::{
    BearerToken, ClientExchange, ClientStep, Credentials, JaasEntry, Mechanism, ScramMechanism,
};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::embedded::PATIENCE;
use crate::process::{Node, http, ottla, run};

const DAY: Duration = Duration::from_secs(86_400);
const KEYSTORE: &str = "listener.name.ssl.ssl.keystore.location";

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A connection that sends only request versions without tagged fields.
struct Connection(Box<dyn Stream>);

impl Connection {
    /// Uses TLS if there is a CA to trust.
    fn open(address: &str, trusted: Option<&str>) -> io::Result<Connection> {
        let mut socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        let Some(trusted) = trusted else {
            return Ok(Connection(Box::new(socket)));
        };
        let lookup = |key: &str| (key == "ssl.ca.pem").then(|| trusted.to_owned());
        let tls = Tls::load(Usage::Client, &lookup, SystemTime::now()).unwrap();
        let name = "localhost".try_into().unwrap();
        let mut session = ClientConnection::new(tls.client_config().unwrap(), name).unwrap();
        session.complete_io(&mut socket)?;
        Ok(Connection(Box::new(StreamOwned::new(session, socket))))
    }

    fn call(
        &mut self,
        (key, version): (ApiKey, i16),
        body: impl Fn(&mut Writer, i16) -> Result<(), EncodeError>,
    ) -> io::Result<Vec<u8>> {
        let body = ottla_protocol::data(|w: &mut Writer| body(w, version)).unwrap();
        let size = (10 + body.len() as u32).to_be_bytes();
        let (key, version) = (key.code().to_be_bytes(), version.to_be_bytes());
        let header: [&[u8]; 5] = [&size, &key, &version, &[0, 0, 0, 1, 0xff, 0xff], &body];
        self.0.write_all(&header.concat())?;
        let mut size = [0; 4];
        self.0.read_exact(&mut size)?;
        let mut response = Vec::new();
        let size = u64::from(u32::from_be_bytes(size));
        (&mut self.0).take(size).read_to_end(&mut response)?;
        let body = response.get(4..).ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(body.to_vec())
    }

    fn log_in(mut self, mechanism: Mechanism, credentials: &Credentials) -> Option<Connection> {
        let mechanism = mechanism.name().into();
        let request = SaslHandshakeRequest { mechanism };
        self.call((SaslHandshakeRequest::KEY, 1), |w, v| request.encode(w, v))
            .ok()?;
        let (mut exchange, mut message) = ClientExchange::start(credentials, [7; 16])?;
        loop {
            let auth_bytes = message.expose().to_vec().into();
            let request = SaslAuthenticateRequest { auth_bytes };
            let body = self
                .call((SaslAuthenticateRequest::KEY, 1), |w, v| {
                    request.encode(w, v)
                })
                .ok()?;
            let response = SaslAuthenticateResponse::decode(&mut Reader::new(&body), 1).unwrap();
            if response.error_code != 0 {
                return None;
            }
            match exchange
                .step(&response.auth_bytes, &mut Default::default())
                .ok()?
            {
                ClientStep::Send(next) => message = next,
                ClientStep::Authenticated => return Some(self),
            }
        }
    }

    /// Creates a topic with the default replication factor, and returns the error code.
    fn create_topic(&mut self, name: &str) -> io::Result<i16> {
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.into(),
                num_partitions: 1,
                replication_factor: -1,
                ..CreatableTopic::default()
            }],
            timeout_ms: 60_000,
            validate_only: false,
        };
        let body = self.call((CreateTopicsRequest::KEY, 4), |w, v| request.encode(w, v))?;
        let response = CreateTopicsResponse::decode(&mut Reader::new(&body), 4).unwrap();
        Ok(response.topics[0].error_code)
    }

    /// The error is the broker's message.
    fn set_broker_config(&mut self, name: &str, value: &str) -> Result<(), String> {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: 4,
                resource_name: "1".into(),
                configs: vec![AlterableConfig {
                    name: name.into(),
                    config_operation: 0,
                    value: Some(value.into()),
                }],
            }],
            validate_only: false,
        };
        let key = IncrementalAlterConfigsRequest::KEY;
        let body = self.call((key, 0), |w, v| request.encode(w, v)).unwrap();
        let response = IncrementalAlterConfigsResponse::decode(&mut Reader::new(&body), 0).unwrap();
        match &response.responses[0] {
            it if it.error_code == 0 => Ok(()),
            it => Err(format!("{:?}", it.error_message)),
        }
    }
}

fn until(what: &str, mut is_done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_done() {
        assert!(started.elapsed() < PATIENCE, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Starts a node with these settings. It logs to the file `log`.
fn serve(dir: &Path, settings: &str, flags: &[&str]) -> Node {
    fs::write(dir.join("server.properties"), settings).unwrap();
    let arguments = [&["serve", "--config", "server.properties"], flags].concat();
    let mut command = ottla(dir, &arguments);
    command.stderr(fs::File::create(dir.join("log")).unwrap());
    Node::start(command, 1)
}

fn log(dir: &Path) -> String {
    fs::read_to_string(dir.join("log")).unwrap()
}

/// The first of 23 free ports, below those that the system hands out.
fn free_ports() -> u16 {
    let first = 10_000 + std::process::id() as u16 % 500 * 30;
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut candidates = (first..).step_by(30);
    candidates
        .find(|first| (*first..first + 23).all(is_free))
        .unwrap()
}

/// Logs in with a generated file of client settings.
fn log_in_with(file: &Path) -> Connection {
    let pairs = properties::parse(&fs::read_to_string(file).unwrap()).unwrap();
    let value = |key: &str| &pairs.iter().find(|it| it.key == key).unwrap().value;
    let trusted = fs::read_to_string(value("ssl.truststore.location")).unwrap();
    let mechanism = Mechanism::Scram(ScramMechanism::Sha512);
    let entry = JaasEntry::parse(value("sasl.jaas.config")).unwrap();
    let last = value("bootstrap.servers").rsplit(',').next().unwrap();
    let connection = Connection::open(last, Some(&trusted)).unwrap();
    connection
        .log_in(mechanism, &entry.credentials(mechanism).unwrap())
        .unwrap()
}

#[test]
fn generated_cluster_starts_and_enforces_acls() {
    for hosts in ["localhost", "localhost,127.0.0.1,localhost"] {
        let dir = TempDir::new().unwrap();
        let (out, port) = (dir.path().join("é x"), free_ports().to_string());
        let init = [
            "security", "init", "--hosts", hosts, "--users", "alice", "--port", &port, "--out",
            "é x",
        ];
        let (code, printed, errors) = run(dir.path(), &init);
        assert!(
            code == 0 && printed.contains("ottla serve --config '/"),
            "{printed}{errors}"
        );
        for name in [
            "ca.key",
            "admin.properties",
            "alice.kcat.conf",
            "node-1/server.properties",
            "node-1/keystore.pem",
        ] {
            assert_eq!(
                out.join(name).metadata().unwrap().mode() & 0o777,
                0o600,
                "{name}"
            );
        }
        let settings = fs::read_to_string(out.join("node-1/server.properties")).unwrap();
        for user in ["admin", "alice"] {
            let client = fs::read_to_string(out.join(format!("{user}.kcat.conf"))).unwrap();
            let (_, password) = client.trim().rsplit_once("sasl.password=").unwrap();
            assert!(!settings.contains(password) && !settings.contains("password="));
        }
        let key = fs::read(out.join("ca.key")).unwrap();
        assert_eq!(run(dir.path(), &init).0, 2);
        assert_eq!(fs::read(out.join("ca.key")).unwrap(), key);

        let start = |id| {
            let config = format!("node-{id}/server.properties");
            let command = ottla(&out, &["serve", "--config", &config]);
            thread::spawn(|| Node::start(command, 2))
        };
        let starting: Vec<_> = (1..=hosts.split(',').count()).map(start).collect();
        let nodes: Vec<Node> = starting.into_iter().map(|it| it.join().unwrap()).collect();
        let create = |user: &str| log_in_with(&out.join(user)).create_topic("orders").unwrap();
        assert_eq!(
            create("alice.properties"),
            ErrorCode::TopicAuthorizationFailed.code()
        );
        assert_eq!(create("admin.properties"), 0);
        let trusted = fs::read_to_string(out.join("ca.crt")).unwrap();
        for address in nodes[0].said("listening on ") {
            let mut anonymous = Connection::open(address, Some(&trusted)).unwrap();
            assert!(anonymous.create_topic("other").is_err(), "{address}");
        }
        for node in nodes {
            let (_, _, errors) = node.stop(Signal::KILL);
            assert!(
                !errors.contains("super.users") && !errors.contains("no effect"),
                "{errors}"
            );
        }
        assert_private(&out.join("node-1/data"));
    }
}

fn assert_private(path: &Path) {
    assert_eq!(path.metadata().unwrap().mode() & 0o007, 0, "{path:?}");
    for entry in fs::read_dir(path).into_iter().flatten() {
        assert_private(&entry.unwrap().path());
    }
}

#[test]
fn invalid_arguments_of_init_write_nothing() {
    let dir = TempDir::new().unwrap();
    for arguments in [
        &["--hosts", "a:9092"][..],
        &["--hosts", "0.0.0.0"],
        &["--hosts", "a,,b"],
        &["--hosts", "a,localhost"],
        &["--hosts", "a,a", "--port", "65530"],
        &["--hosts", "a", "--users", "../b"],
        &["--hosts", "a", "--users", "admin"],
    ] {
        let (code, _, errors) = run(
            dir.path(),
            &[&["security", "init", "--out", "x"], arguments].concat(),
        );
        assert!(
            code == 2 && !dir.path().join("x").exists(),
            "{arguments:?}: {errors}"
        );
    }
}

#[test]
fn keys_reload_from_a_changed_file_or_setting_and_a_bad_file_changes_nothing() {
    let dir = TempDir::new().unwrap();
    let write = |name: &str, days: u32| {
        let now = SystemTime::now();
        let authority = Authority::generate("CA", now, 100 * DAY).unwrap();
        let issued = authority
            .issue("node", &["localhost"], now, days * DAY)
            .unwrap();
        fs::write(dir.path().join(name), issued.keystore()).unwrap();
        authority.certificate().to_owned()
    };
    let first = write("keys.pem", 3);
    let settings = "listeners=SSL://localhost:0\nssl.keystore.location=keys.pem";
    let node = serve(
        dir.path(),
        settings,
        &["--in-memory", "--metrics", "127.0.0.1:0"],
    );
    let open = |trusted: &str| Connection::open(node.said("listening on ")[0], Some(trusted));
    let expiry = || {
        let at = node.said("metrics on http://")[0].trim_end_matches("/metrics");
        let series =
            "ottla_certificate_expiry_timestamp_seconds{listener=\"SSL\",store=\"keystore\"} ";
        let page = http(at, "GET /metrics").1;
        page.lines()
            .find_map(|it| it.strip_prefix(series)?.parse::<u64>().ok())
            .unwrap()
    };
    let (mut old, old_expiry) = (open(&first).unwrap(), expiry());
    until("the warning", || {
        log(dir.path()).contains("expires within 3 days")
    });

    fs::write(dir.path().join("keys.pem"), "not a key").unwrap();
    until("the error", || {
        log(dir.path()).contains("the old TLS keys stay in use")
    });
    open(&first).unwrap();

    let second = write("keys.pem", 90);
    until("the new file", || open(&second).is_ok());
    assert!(open(&first).is_err() && old_expiry + 80 * DAY.as_secs() < expiry());

    let third = write("other.pem", 90);
    old.set_broker_config(KEYSTORE, "other.pem").unwrap();
    until("the new setting", || open(&third).is_ok());
}

#[test]
fn waiver_opens_a_listener_without_keys() {
    let dir = TempDir::new().unwrap();
    let settings = "listeners=SASL_SSL://127.0.0.1:0\nssl.keystore.location=missing";
    fs::write(dir.path().join("a.properties"), settings).unwrap();
    assert_eq!(run(dir.path(), &["serve", "--config", "a.properties"]).0, 2);
    assert!(!dir.path().join("ottla-data").exists());
    let node = serve(
        dir.path(),
        settings,
        &["--override", "authorizer.class.name="],
    );
    let mut plaintext = Connection::open(node.said("listening on ")[0], None).unwrap();
    plaintext.create_topic("orders").unwrap();
    assert!(log(dir.path()).contains("SASL_SSL for the listener SASL_SSL"));
}

/// Writes a key set with one new key, and returns a token that the key has signed.
fn rotate(jwks: &Path, id: &str) -> String {
    let (random, encode) = (SystemRandom::new(), |bytes: &[u8]| {
        URL_SAFE_NO_PAD.encode(bytes)
    });
    let document = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
    let key = EcdsaKeyPair::from_pkcs8(&ES256, document.as_ref(), &random).unwrap();
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let (x, y) = (encode(x), encode(y));
    let keys =
        format!(r#"{{"keys":[{{"kty":"EC","crv":"P-256","kid":"{id}","x":"{x}","y":"{y}"}}]}}"#);
    fs::write(jwks, keys).unwrap();
    let header = encode(format!(r#"{{"alg":"ES256","kid":"{id}"}}"#).as_bytes());
    let claims = encode(br#"{"sub":"node","iss":"us","aud":"kafka","iat":1,"exp":99999999999}"#);
    let signed = format!("{header}.{claims}");
    format!(
        "{signed}.{}",
        encode(key.sign(&random, signed.as_bytes()).unwrap().as_ref())
    )
}

#[test]
fn nodes_log_in_with_tokens_and_an_unknown_key_id_refreshes_the_key_set() {
    let (dirs, ports) = (
        [(); 2].map(|()| TempDir::new().unwrap()),
        ottla_io::reserve("127.0.0.1:0"),
    );
    let controller = ports.unwrap().address();
    let (jwks, file) = (dirs[0].path().join("jwks"), dirs[0].path().join("token"));
    let shared = format!(
        "listener.security.protocol.map=A:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT\n\
         controller.quorum.bootstrap.servers={controller}\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.expected.issuer=us\nsasl.oauthbearer.expected.audience=kafka\n\
         sasl.oauthbearer.jwks.endpoint.url=file:{}\nsasl.oauthbearer.token.endpoint.url=file:{}\n",
        jwks.display(),
        file.display()
    );
    let first = format!("{shared}listeners=A://127.0.0.1:0,CONTROLLER://{controller}");
    fs::write(dirs[0].path().join("a.properties"), &first).unwrap();
    let (code, _, errors) = run(dirs[0].path(), &["serve", "--config", "a.properties"]);
    assert!(
        code == 2 && errors.contains("cannot get the JWKS"),
        "{errors}"
    );

    let old = rotate(&jwks, "old");
    fs::write(&file, &old).unwrap();
    let _controller = serve(dirs[0].path(), &first, &[]);
    // Unlike a file, a URL is not polled.
    let url = format!(
        "sasl.oauthbearer.jwks.endpoint.url=http://{}/",
        serve_file(&jwks)
    );
    let file_url = format!("sasl.oauthbearer.jwks.endpoint.url=file:{}", jwks.display());
    let second = format!("{shared}listeners=A://127.0.0.1:0\nprocess.roles=broker\nnode.id=2");
    let second = second.replace(&file_url, &url);
    let broker = serve(dirs[1].path(), &second, &[]);
    assert!(accepts(&broker, &old));
    let new = rotate(&jwks, "new");
    until("the new key", || accepts(&broker, &new));
    assert!(!accepts(&broker, &old));
}

/// Responds to every HTTP request with the current content of a file.
fn serve_file(path: &Path) -> std::net::SocketAddr {
    let (listener, path) = (TcpListener::bind("127.0.0.1:0").unwrap(), path.to_owned());
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = io::BufRead::lines(io::BufReader::new(&stream));
            lines.map_while(Result::ok).find(String::is_empty);
            let body = fs::read_to_string(&path).unwrap_or_default();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}", body.len());
            let _ = write!(stream, "{head}\r\nConnection: close\r\n\r\n{body}");
        }
    });
    address
}

fn accepts(node: &Node, token: &str) -> bool {
    let token = BearerToken::new(token.into(), Default::default()).unwrap();
    let credentials = Credentials::OAuthBearer(Some(token));
    let connection = Connection::open(node.said("listening on ")[0], None).unwrap();
    connection
        .log_in(Mechanism::OAuthBearer, &credentials)
        .is_some()
}

#[test]
fn node_starts_while_a_proxy_serves_a_page_in_place_of_the_key_set() {
    let dir = TempDir::new().unwrap();
    let jwks = dir.path().join("jwks");
    fs::write(&jwks, "<html>Down for maintenance").unwrap();
    let settings = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.expected.issuer=us\nsasl.oauthbearer.expected.audience=kafka\n\
         sasl.oauthbearer.jwks.endpoint.url=http://{}/",
        serve_file(&jwks)
    );
    let node = serve(dir.path(), &settings, &["--in-memory"]);
    let token = rotate(&jwks, "key");
    until("the keys", || accepts(&node, &token));
}

#[test]
fn key_that_is_removed_from_a_file_stops_working_even_if_it_was_the_last() {
    let dir = TempDir::new().unwrap();
    let jwks = dir.path().join("jwks");
    let token = rotate(&jwks, "only");
    let settings = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.expected.issuer=us\nsasl.oauthbearer.expected.audience=kafka\n\
         sasl.oauthbearer.jwks.endpoint.url=file:{}",
        jwks.display()
    );
    let node = serve(dir.path(), &settings, &["--in-memory"]);
    assert!(accepts(&node, &token));
    fs::write(&jwks, r#"{"keys":[]}"#).unwrap();
    until("the rejection", || !accepts(&node, &token));
    until("the error", || {
        log(dir.path()).contains("no usable signing key")
    });
    let (code, _, errors) = run(dir.path(), &["serve", "--config", "server.properties"]);
    assert!(
        code == 2 && errors.contains("no usable signing key"),
        "{errors}"
    );
}

#[test]
fn restarted_listener_never_uses_the_store_that_a_dynamic_config_has_replaced() {
    let dir = TempDir::new().unwrap();
    let write = |file: &str, name: &str| {
        let now = SystemTime::now();
        let authority = Authority::generate("CA", now, 100 * DAY).unwrap();
        let issued = authority
            .issue(name, &["localhost"], now, 90 * DAY)
            .unwrap();
        fs::write(dir.path().join(file), issued.keystore()).unwrap();
        authority.certificate().to_owned()
    };
    let (old, _) = (write("old.pem", "node"), write("new.pem", "renamed"));
    let at = ottla_io::reserve("127.0.0.1:0").unwrap().address();
    let at = at.to_string();
    let settings = format!("listeners=SSL://{at}\nssl.keystore.location=old.pem\nlog.dirs=data");
    let start = || serve(dir.path(), &settings, &["--metrics", "127.0.0.1:0"]);
    let has_failed = |node: &Node| {
        let at = node.said("metrics on http://")[0].trim_end_matches("/metrics");
        http(at, "GET /metrics")
            .1
            .contains("ottla_tls_reload_failed{listener=\"SSL\"} 1")
    };
    let node = start();
    assert!(!has_failed(&node));
    let mut client = Connection::open(&at, Some(&old)).unwrap();
    for (file, cause) in [
        ("typo.pem", "cannot read it"),
        ("new.pem", "ssl.allow.dn.changes"),
    ] {
        let why = client.set_broker_config(KEYSTORE, file).unwrap_err();
        assert!(why.contains(cause), "{why}");
    }
    let accepted = write("new.pem", "node");
    client.set_broker_config(KEYSTORE, "new.pem").unwrap();
    until("the new keys", || {
        Connection::open(&at, Some(&accepted)).is_ok()
    });
    // A running node rejects the change of the name.
    let new = write("new.pem", "renamed");
    until("the metric", || has_failed(&node));
    node.stop(Signal::TERM);

    let node = thread::scope(|scope| {
        let node = scope.spawn(start);
        // This client connects while the node starts.
        let error = loop {
            let error = Connection::open(&at, Some(&old)).err().expect("a failure");
            if error.kind() != io::ErrorKind::ConnectionRefused || node.is_finished() {
                break error;
            }
            thread::sleep(Duration::from_millis(1));
        };
        assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        node.join().unwrap()
    });
    Connection::open(&at, Some(&new)).unwrap();
    node.stop(Signal::TERM);

    fs::rename(dir.path().join("old.pem"), dir.path().join("away")).unwrap();
    let node = start();
    Connection::open(&at, Some(&new)).unwrap();
    node.stop(Signal::TERM);

    fs::rename(dir.path().join("away"), dir.path().join("old.pem")).unwrap();
    fs::remove_file(dir.path().join("new.pem")).unwrap();
    let node = start();
    assert!(Connection::open(&at, Some(&old)).is_err() && has_failed(&node));
    let metrics = node.said("metrics on http://")[0].trim_end_matches("/metrics");
    let readiness = || http(metrics, "GET /readyz").1;
    assert!(readiness().contains("not ready: a listener cannot load"));
    let repaired = write("new.pem", "repaired");
    until("the repaired file", || {
        Connection::open(&at, Some(&repaired)).is_ok()
    });
    assert!(!readiness().contains("not ready"));
}

const AUTHORIZER: &str =
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[test]
fn audit_lines_are_logged_by_default_and_have_their_own_level() {
    for (flags, is_logged) in [
        (&[][..], true),
        (&["--log", "warn"], true),
        (&["--log", "off,audit=info"], true),
        (&["--log", "error"], false),
        (&["--log", "info,audit=off"], false),
    ] {
        let dir = TempDir::new().unwrap();
        let settings = format!("listeners=PLAINTEXT://127.0.0.1:0\n{AUTHORIZER}");
        let node = serve(dir.path(), &settings, &[&["--in-memory"], flags].concat());
        let mut client = Connection::open(node.said("listening on ")[0], None).unwrap();
        assert_ne!(client.create_topic("orders").unwrap(), 0);
        node.stop(Signal::TERM);
        let log = log(dir.path());
        assert_eq!(
            log.contains("audit: event=denied"),
            is_logged,
            "{flags:?}: {log}"
        );
    }
}

#[test]
fn broker_enforces_its_acls_only_if_the_controller_has_no_authorizer() {
    let permissive = format!("{AUTHORIZER}\nsuper.users=User:ANONYMOUS");
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    for (on_controller, expected) in [("", denied), (&permissive, 0)] {
        let at = ottla_io::reserve("127.0.0.1:0").unwrap().address();
        let shared = format!(
            "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{at}\n\
             log.dirs=data\nlisteners=PLAINTEXT://127.0.0.1:0"
        );
        let dirs = [(); 2].map(|()| TempDir::new().unwrap());
        let settings = format!(
            "{shared},CONTROLLER://{at}\nnode.id=1\nprocess.roles=broker,controller\n{on_controller}"
        );
        let _controller = serve(dirs[0].path(), &settings, &[]);
        let settings = format!("{shared}\nnode.id=2\nprocess.roles=broker\n{AUTHORIZER}");
        let broker = serve(dirs[1].path(), &settings, &[]);
        let mut client = Connection::open(broker.said("listening on ")[0], None).unwrap();
        assert_eq!(client.create_topic("orders").unwrap(), expected);
        let is_warned = || log(dirs[1].path()).contains("the controller has no authorizer");
        match expected == denied {
            // Another thread writes the log, possibly after the response.
            true => crate::corruption::wait_until(is_warned),
            false => assert!(!is_warned()),
        }
    }
}
