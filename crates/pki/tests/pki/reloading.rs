//! Replacing keys and trusted certificates while they are in use.

use std::fs;
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime};

use ottla_pki::rustls::{ClientConnection, ServerConnection};
use ottla_pki::{Authority, ClientKeys, Error, Tls, Usage};

use crate::setup::{BROKER, TRUST, assert_fails, complete, handshake, load, lookup};

const DAY: Duration = Duration::from_secs(86_400);

fn authority(name: &str) -> Authority {
    Authority::generate(name, SystemTime::now(), 100 * DAY).unwrap()
}

fn keystore(ca: &Authority, name: &str, hosts: &[&str], days: u32) -> String {
    ca.issue(name, hosts, SystemTime::now(), days * DAY)
        .unwrap()
        .keystore()
}

fn reload(tls: &mut Tls, settings: &str) -> Result<bool, Error> {
    tls.reload(&lookup(settings), SystemTime::now())
}

#[test]
#[cfg(unix)]
fn swapped_symlink_is_reloaded_and_a_failure_keeps_the_old_key() {
    let (ca, directory) = (authority("CA"), tempfile::tempdir().unwrap());
    let at = |name: &str| directory.path().join(name);
    let swap = |name: &str, content: &str| {
        fs::write(at(name), content).unwrap();
        std::os::unix::fs::symlink(at(name), at("next")).unwrap();
        fs::rename(at("next"), at("current")).unwrap();
    };
    let settings = format!("keystore.location={}", at("current").display());
    let client = load(Usage::Client, &format!("ca.pem={}", ca.certificate())).unwrap();
    let first = keystore(&ca, "broker", &["a"], 1);
    swap("1", &first);
    let mut tls = load(Usage::Listener, &settings).unwrap();
    swap("2", &first);
    assert_eq!(reload(&mut tls, &settings), Ok(false));
    swap("3", &first[..first.len() - 40]);
    for _ in 0..2 {
        assert_fails(reload(&mut tls, &settings), "no matching END");
        handshake(&tls, &client, "a").unwrap();
    }
    swap("4", &keystore(&ca, "broker", &["a", "b"], 9));
    assert_eq!(reload(&mut tls, &settings), Ok(true));
    handshake(&tls, &client, "b").unwrap();
    assert!(tls.expiry().unwrap() > SystemTime::now() + 8 * DAY);
}

#[test]
fn changed_names_need_permission() {
    let ca = authority("CA");
    let settings = |name, host| format!("keystore.key={}", keystore(&ca, name, &[host], 1));
    let tls = load(Usage::Listener, &settings("broker", "a")).unwrap();
    assert_eq!(reload(&mut tls.clone(), &settings("BROKER", "a")), Ok(true));
    for (next, flag, other) in [
        (settings("other", "a"), "dn", "san"),
        (settings("broker", "b"), "san", "dn"),
    ] {
        let with = |flag| {
            reload(
                &mut tls.clone(),
                &format!("{next}|allow.{flag}.changes=true"),
            )
        };
        assert_fails(with(other), &format!("ssl.allow.{flag}.changes=true"));
        assert_eq!(with(flag), Ok(true));
    }
}

#[test]
fn keystore_cannot_be_removed() {
    let mut tls = load(Usage::Client, &format!("{TRUST}|{BROKER}")).unwrap();
    assert_fails(reload(&mut tls, TRUST), "added or removed");
}

#[test]
fn inter_broker_ca_is_replaced_in_steps_or_after_expiry() {
    let (old, new) = (authority("old"), authority("new"));
    let [old_key, new_key] =
        [(&old, 1), (&new, 9)].map(|(ca, days)| keystore(ca, "b", &["a"], days));
    let settings = |key: &str, ca: &str| format!("keystore.key={key}|truststore.certificates={ca}");
    let mut tls = load(Usage::InterBroker, &settings(&old_key, old.certificate())).unwrap();
    let last = settings(&new_key, new.certificate());
    assert_fails(reload(&mut tls, &last), "trust both CAs");
    assert_eq!(
        tls.clone()
            .reload(&lookup(&last), SystemTime::now() + 2 * DAY),
        Ok(true)
    );
    let both = [old.certificate(), new.certificate()].concat();
    for step in [settings(&old_key, &both), settings(&new_key, &both), last] {
        assert_eq!(reload(&mut tls, &step), Ok(true));
    }
}

#[test]
fn client_follows_its_files_and_reports_an_unusable_one() {
    let (old, new, dir) = (
        authority("old"),
        authority("new"),
        tempfile::tempdir().unwrap(),
    );
    let (path, (warn, warnings)) = (dir.path().join("ca.pem"), mpsc::channel());
    fs::write(&path, old.certificate()).unwrap();
    let settings = format!("truststore.location={}", path.display());
    let warn = move |it: &str| warn.send(it.to_owned()).unwrap();
    let keys = ClientKeys::load(&lookup(&settings), warn).unwrap();
    let trusts = |ca: &Authority| {
        let settings = format!("keystore.key={}", keystore(ca, "b", &["a"], 1));
        let server = load(Usage::Listener, &settings).unwrap().server_config();
        let client = ClientConnection::new(keys.current().unwrap(), "a".try_into().unwrap());
        complete(
            ServerConnection::new(server.unwrap()).unwrap(),
            client.unwrap(),
        )
        .is_ok()
    };
    let until = |is_done: &dyn Fn() -> bool| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !is_done() {
            assert!(Instant::now() < deadline, "the keys were not reloaded");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    fs::write(&path, "broken").unwrap();
    until(&|| {
        assert!(trusts(&old));
        warnings.try_recv().is_ok_and(|it| it.contains("ca.pem"))
    });
    fs::write(&path, new.certificate()).unwrap();
    until(&|| trusts(&new));
    assert!(!trusts(&old));
}
