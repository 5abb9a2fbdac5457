//! Settings, requests, errors and failover.

use std::net::TcpListener;
use std::time::Duration;

use serde_json::json;

use super::server::{HANG_UP, Server, failure, registry};
use crate::{Config, ErrorKind, Listing, Registry, Settings, Version, Which};

#[test]
fn invalid_settings_are_rejected_without_showing_a_secret() {
    for (name, value, expected) in [
        ("url", " , ", "URL is missing"),
        ("url", "a:hunter2@host:1", "must start with http://"),
        ("url", "file:///hunter2", "must start with http://"),
        ("url", "http://a:hunter2@host:port", "URL is invalid"),
        ("url", "http://host?key=hunter2", "cannot have a query"),
        ("basic.auth.user.info", "hunter2", "USER:PASSWORD"),
        ("bearer.auth.token", "hunter2\nX: y", "printable ASCII"),
        (
            "bearer.auth.tokn",
            "hunter2",
            "unknown Schema Registry setting",
        ),
        ("schema.registry.timeout.ms", "-1", "not negative"),
        ("timeout.ms", "0", "must be positive"),
        ("cache.capacity", "0", "at least 1"),
    ] {
        let mut settings = Settings::new("http://host");
        let result = settings.set(name, value);
        assert!(!format!("{settings:?}").contains("hunter2"));
        let error = result.and_then(|()| Registry::new(settings)).unwrap_err();
        assert!(error.message.contains(expected), "{name}: {error}");
        assert!(!format!("{error:?}").contains("hunter2"), "{error}");
    }
}

#[test]
fn credentials_are_sent_and_never_repeated() {
    let server = Server::start(|it| {
        (
            403,
            json!({"error_code": 40301, "message": it.authorization}),
        )
    });
    let with_password = server.url.replace("//", "//a%40b:p%3Aw@");
    for (url, header) in [
        (&server.url, "Bearer t0ken"),
        (&with_password, "Basic YUBiOnA6dw=="),
    ] {
        let mut settings = Settings::new(url);
        settings.set("bearer.auth.token", "t0ken").unwrap();
        let registry = Registry::new(settings).unwrap();
        assert_eq!(registry.urls(), std::slice::from_ref(&server.url));
        let error = registry.versions("s", false).unwrap_err();
        assert!(error.message.contains(" [hidden] ("), "{error}");
        assert_eq!(server.take()[0].authorization.as_deref(), Some(header));
    }
}

#[test]
fn responses_become_errors_and_redirects_are_not_followed() {
    for (response, kind, is_retriable) in [
        (failure(40401), ErrorKind::NotFound, false),
        (failure(40901), ErrorKind::Incompatible, false),
        (failure(42201), ErrorKind::Rejected, false),
        (failure(40101), ErrorKind::Denied, false),
        (failure(50001), ErrorKind::Server, true),
        ((404, json!("another web server")), ErrorKind::Server, false),
        ((200, json!("another web server")), ErrorKind::Server, false),
        ((302, json!(null)), ErrorKind::Server, false),
        ((HANG_UP, json!(null)), ErrorKind::Network, true),
    ] {
        let server = Server::start(move |_| response.clone());
        let error = server.registry().versions("s", false).unwrap_err();
        assert_eq!(
            (error.kind, error.is_retriable()),
            (kind, is_retriable),
            "{error}"
        );
        assert_eq!(server.take().len(), 1);
    }
}

#[test]
fn client_fails_over_and_stays_with_the_server_that_works() {
    let (broken, good) = (
        Server::start(|_| failure(50001)),
        Server::start(|_| (200, json!([1]))),
    );
    let registry = registry(&format!("{}, {}/", broken.url, good.url));
    for _ in 0..2 {
        assert_eq!(registry.versions("s", false).unwrap(), [1]);
    }
    assert_eq!((broken.take().len(), good.take().len()), (1, 2));
}

#[test]
fn silent_server_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut settings = Settings::new(&format!("http://{}", silent.local_addr().unwrap()));
    settings.timeout = Duration::from_millis(50);
    let error = Registry::new(settings)
        .unwrap()
        .versions("s", false)
        .unwrap_err();
    assert!(error.message.contains("timed out"), "{error}");
}

#[test]
fn request_is_retried_unless_it_is_a_deletion_that_may_have_happened() {
    let server = Server::start(|_| (HANG_UP, json!(null)));
    let registry = Registry::new(Settings::new(&server.url)).unwrap();
    registry.versions("s", false).unwrap_err();
    assert_eq!(server.take().len(), 3);
    registry
        .delete_version("s", Which::Latest, false)
        .unwrap_err();
    assert_eq!(server.lines(), ["DELETE /subjects/s/versions/latest"]);
}

#[test]
fn import_and_config_survive_a_round_trip() {
    let stored = json!({
        "subject": "a/b ü", "version": 3, "id": 7, "guid": "g", "deleted": true, "schema": "{}",
        "schemaType": "JSON", "references": null, "ruleSet": {"domainRules": []}, "ts": 1,
    });
    let server = Server::start(move |it| match it.line.contains("/config") {
        true => (
            200,
            json!({"compatibilityLevel": "FULL", "normalize": true}),
        ),
        false => (200, stored.clone()),
    });
    let registry = server.registry();
    let version: Version = registry.version("a/b ü", Which::Number(3), true).unwrap();
    assert_eq!(
        server.lines(),
        ["GET /subjects/a%2Fb%20%C3%BC/versions/3?deleted=true"]
    );
    assert_eq!(registry.import(&version), Ok(7));
    let expected = json!({
        "version": 3, "id": 7, "guid": "g", "schema": "{}", "schemaType": "JSON",
        "ruleSet": {"domainRules": []},
    });
    let request = &server.take()[0];
    assert!(request.line.ends_with("/versions?force=true"));
    assert_eq!(request.body, expected);
    let config: Config = registry.config(None, false).unwrap().unwrap();
    registry.set_config(Some("s"), &config).unwrap();
    assert_eq!(
        server.take()[1].body,
        json!({"compatibility": "FULL", "normalize": true})
    );
    assert_eq!(
        registry.delete_config(Some("")).unwrap_err().kind,
        ErrorKind::Settings
    );
}

#[test]
fn listing_ends_whether_or_not_the_server_has_pages() {
    for (total, has_pages) in [(250, true), (200, true), (100, false), (250, false)] {
        let server = Server::start(move |request| {
            let offset = request
                .line
                .rsplit_once("offset=")
                .unwrap()
                .1
                .parse()
                .unwrap();
            let (skip, take) = if has_pages { (offset, 100) } else { (0, total) };
            let all =
                (0..total).map(|it| json!({"subject": "s", "version": it, "id": it, "schema": ""}));
            (200, all.skip(skip).take(take).collect())
        });
        assert_eq!(
            server
                .registry()
                .schemas(&Listing::default())
                .unwrap()
                .len(),
            total
        );
    }
}
