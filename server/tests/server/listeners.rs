//! Listeners from flags and files, and their error messages.

use ottla_runtime::listeners::{Listener, Listeners, read};
use ottla_server::arguments::Serve;
use ottla_server::settings::{ConfigFile, gather as settings_of};

fn of(lines: &str, flags: &[&str]) -> Result<Listeners, String> {
    let file = ConfigFile {
        name: "server.properties".into(),
        bytes: lines.as_bytes().to_vec(),
    };
    let mut serve = Serve::default();
    for flag in flags {
        match flag.split_once(' ').unwrap() {
            ("listen", value) => serve.listen.push(value.into()),
            ("advertise", value) => serve.advertise.push(value.into()),
            other => panic!("{other:?}"),
        }
    }
    let settings = settings_of(&serve, &[], Some(&file)).unwrap();
    read(&settings.without_overruled()).map_err(|misuse| misuse.0)
}

fn told(listeners: &Listeners) -> Vec<String> {
    let advertised = |l: &Listener| {
        l.advertised
            .as_ref()
            .map(|a| a.to_string())
            .unwrap_or_default()
    };
    listeners
        .client
        .iter()
        .map(|l| format!("{}://{}>{}", l.name, l.bind, advertised(l)))
        .collect()
}

#[test]
fn default_listener_is_localhost_9092() {
    let listeners = of("", &[]).unwrap();
    assert_eq!(told(&listeners), ["PLAINTEXT://127.0.0.1:9092>"]);
    assert_eq!(
        (
            listeners.controller_name.as_str(),
            listeners.controller.to_string()
        ),
        ("CONTROLLER", "localhost:9093".into())
    );
}

#[test]
fn kafkas_single_node_file_serves_one_listener_and_records_the_other() {
    let file = "controller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9193\n\
        inter.broker.listener.name=PLAINTEXT\n\
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://ctl:9193\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL\n";
    let listeners = of(file, &[]).unwrap();
    assert_eq!(told(&listeners), ["PLAINTEXT://:9092>localhost:9092"]);
    assert_eq!(listeners.controller.to_string(), "ctl:9193");
    assert!(!listeners.is_secured());
    // A flag replaces the listeners, the rest of the file stays.
    let listeners = of(file, &["listen 127.0.0.1:0", "advertise here:1"]).unwrap();
    assert_eq!(told(&listeners), ["PLAINTEXT://127.0.0.1:0>here:1"]);
}

#[test]
fn replaced_listener_does_not_advertise_the_files_address() {
    let file = "listeners=PLAINTEXT://:9092,IN://:9094\ninter.broker.listener.name=IN\n\
        advertised.listeners=PLAINTEXT://localhost:9092,IN://in:9094\n\
        listener.security.protocol.map=PLAINTEXT:PLAINTEXT,IN:PLAINTEXT\n";
    let with = |flag: &str| of(file, &[flag]).map(|listeners| told(&listeners));
    let second = with("listen 127.0.0.1:9192").unwrap();
    assert_eq!(second, ["PLAINTEXT://127.0.0.1:9192>"]);
    // The same port on all interfaces, so the advertised address still reaches it.
    let same = with("listen 0.0.0.0:9092").unwrap();
    assert_eq!(same, ["PLAINTEXT://0.0.0.0:9092>localhost:9092"]);
    let why = with("listen 0.0.0.0:9192").unwrap_err();
    assert!(why.contains("add --advertise"), "{why}");
}

#[test]
fn each_listener_gets_its_advertised_address() {
    let listeners = of(
        "",
        &[
            "listen 127.0.0.1:1",
            "listen EXTERNAL://0.0.0.0:2",
            "advertise EXTERNAL://out:3",
        ],
    )
    .unwrap();
    assert_eq!(
        told(&listeners),
        ["PLAINTEXT://127.0.0.1:1>", "EXTERNAL://0.0.0.0:2>out:3"]
    );
    let listeners = of(
        "",
        &["listen a:1", "listen b:2", "advertise c:3", "advertise d:4"],
    )
    .unwrap();
    assert_eq!(
        told(&listeners),
        ["PLAINTEXT://a:1>c:3", "PLAINTEXT_2://b:2>d:4"]
    );
}

#[test]
fn protocol_comes_from_the_map_or_from_the_name() {
    let protocols = |file, flags| {
        let all = of(file, flags).unwrap().protocols.into_iter();
        all.map(|(name, it)| format!("{name}:{it}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let file = "listeners=IN://a:1,OUT://b:2\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:SASL_SSL,X:SSL\n";
    assert_eq!(
        protocols(file, &[]),
        "CONTROLLER:PLAINTEXT,IN:PLAINTEXT,OUT:SASL_SSL"
    );
    assert_eq!(
        protocols(file, &["listen SSL://a:1"]),
        "CONTROLLER:PLAINTEXT,SSL:SSL"
    );
}

#[test]
fn invalid_listeners_are_reported_with_their_source() {
    for (file, flags, needles) in [
        (
            "listeners=:9092",
            &[][..],
            &["listeners=:9092 (server.properties line 1): expected NAME://HOST:PORT"][..],
        ),
        (
            "",
            &["listen 9092"],
            &["listen=9092 (--listen): expected HOST:PORT"],
        ),
        (
            "listeners=A://x:1,a://x:2",
            &[],
            &["duplicate listener name A"],
        ),
        ("listeners=", &[], &["at least one"]),
        (
            "listeners=CONTROLLER://:9093",
            &[],
            &["needs a client listener"],
        ),
        (
            "listeners=EXTRA://x:1",
            &[],
            &["EXTRA has no security protocol", "EXTRA:PLAINTEXT"],
        ),
        (
            "listener.security.protocol.map=A:TLS",
            &[],
            &["\"A:TLS\" is not NAME:PROTOCOL", "SASL_SSL"],
        ),
        (
            "inter.broker.listener.name=X",
            &[],
            &["inter.broker.listener.name=X", "client listener: PLAINTEXT"],
        ),
        (
            "advertised.listeners=X://a:1",
            &[],
            &["X does not match any listener; the client listeners are PLAINTEXT"],
        ),
        (
            "advertised.listeners=PLAINTEXT://0.0.0.0:1",
            &[],
            &["cannot advertise a wildcard address"],
        ),
        (
            "",
            &["listen a:1", "advertise b:1", "advertise c:1"],
            &["c:1 does not match any listener"],
        ),
        (
            "",
            &["listen 0.0.0.0:1"],
            &["listen=0.0.0.0:1 (--listen)", "add --advertise"],
        ),
    ] {
        let why = of(file, flags).unwrap_err();
        assert!(
            needles.iter().all(|needle| why.contains(needle)),
            "{file} {flags:?}: {why}"
        );
    }
}

#[test]
fn advertised_listener_without_a_host_uses_the_machines_name() {
    let machine = rustix::system::uname();
    let machine = machine.nodename().to_str().unwrap();
    let file = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\n\
        advertised.listeners=PLAINTEXT://:19092,CONTROLLER://:19093\n";
    let listeners = of(file, &[]).unwrap();
    assert_eq!(listeners.controller.to_string(), format!("{machine}:19093"));
    let (_sockets, told) = ottla_runtime::binding::bind(&listeners).unwrap();
    assert_eq!(told[0].address.to_string(), format!("{machine}:19092"));
}
