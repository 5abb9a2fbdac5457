//! Keeps the pages of other sites away from an API, which may have no login.
//!
//! - A browser sends `Origin` with every request that can write. An API serves no pages, so every
//!   origin is foreign, including a name that a page has rebound to the API's address.
//! - A page cannot read the response to a GET, but could start costly reads and time them.
//! - A form cannot send a JSON content type.
//! - A rebound name could still read, so an open API serves only local names to browsers, and on
//!   loopback to everyone.

use std::net::IpAddr;

use hyper::http::request::Parts;
use hyper::{Method, header};

use crate::error::ApiError;
use crate::site::host_of;

/// The requests whose `Host` must be local.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LocalHosts {
    /// Neither a certificate nor a login works under a rebound name.
    Never,
    Browsers,
    Always,
}

/// Checks a request's headers.
pub(crate) fn check(head: &Parts, has_body: bool, local: LocalHosts) -> Result<(), ApiError> {
    let text = |name| head.headers.get(name).map(|it| it.to_str().unwrap_or("?"));
    let is_public = !text(header::HOST).is_none_or(is_local_host);
    if is_public && local == LocalHosts::Always {
        let why = "this server listens on loopback and serves no public host name: use localhost \
                   or an IP address, or listen on another interface";
        return Err(ApiError::new(421, why));
    }
    // A page can neither remove the first header nor add the second, which browsers omit over plain
    // HTTP. Node's `fetch` sends both.
    let is_browser = head.headers.contains_key(header::ACCEPT_LANGUAGE)
        && !head.headers.contains_key("sec-fetch-mode");
    if is_public && is_browser && local == LocalHosts::Browsers {
        let why = "without TLS or logins, browsers cannot use a host name here: use localhost or \
                   an IP address";
        return Err(ApiError::new(421, why));
    }
    let fetch = |name: &str, value: &str| head.headers.get(name).is_some_and(|it| it == value);
    let is_link = fetch("sec-fetch-mode", "navigate") && fetch("sec-fetch-dest", "document");
    if fetch("sec-fetch-site", "cross-site") && !is_link {
        let why = "pages of other sites cannot send requests here: serve the page and the API \
                   from one origin, through a proxy";
        return Err(ApiError::new(403, why));
    }
    if matches!(head.method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    if head.headers.contains_key(header::ORIGIN) {
        let why = "web pages cannot make changes here: send the request without an Origin header";
        return Err(ApiError::new(403, why));
    }
    if has_body && !text(header::CONTENT_TYPE).is_some_and(is_json) {
        let why = "the body must be JSON: send the header Content-Type: application/json";
        return Err(ApiError::new(415, why));
    }
    Ok(())
}

/// Whether no public DNS server can answer for the host. Docker uses `host.docker.internal`.
fn is_local_host(header: &str) -> bool {
    host_of(header).is_some_and(|host| {
        let last = host.rsplit('.').next();
        host.parse::<IpAddr>().is_ok() || matches!(last, Some("localhost" | "internal"))
    })
}

/// Confluent's servers also take `application/octet-stream` as JSON.
fn is_json(content_type: &str) -> bool {
    let essence = content_type.split([';', ',']).next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    let subtype = essence.strip_prefix("application/");
    subtype.is_some_and(|it| matches!(it, "json" | "octet-stream") || it.ends_with("+json"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_names_are_not_local() {
        for host in [
            "localhost:1",
            "[::1]:80",
            "10.0.0.1",
            "host.docker.internal",
        ] {
            assert!(is_local_host(host), "{host}");
        }
        for host in [
            "",
            "localhost.example",
            "internal.example:80",
            "a@localhost",
        ] {
            assert!(!is_local_host(host), "{host}");
        }
    }

    #[test]
    fn browsers_cannot_read_an_open_api_under_a_rebound_name() {
        let is_served = |host, headers: &[&str]| {
            let request = hyper::Request::get("/topics").header("host", host);
            let request = headers.iter().fold(request, |all, it| all.header(*it, "*"));
            let (head, ()) = request.body(()).unwrap().into_parts();
            check(&head, false, LocalHosts::Browsers).is_ok()
        };
        assert!(!is_served("a.example", &["accept-language"]));
        assert!(is_served("10.0.0.1", &["accept-language"]));
        assert!(is_served("a.example", &[]));
        assert!(is_served(
            "a.example",
            &["accept-language", "sec-fetch-mode"]
        ));
    }

    #[test]
    fn content_types_of_forms_are_not_json() {
        for it in [
            "Application/JSON; charset=utf-8",
            "application/vnd.kafka.v2+json",
        ] {
            assert!(is_json(it), "{it}");
        }
        let form = "application/x-www-form-urlencoded";
        for it in [
            "",
            form,
            "text/plain; a=application/json",
            "text/plain;+json",
        ] {
            assert!(!is_json(it), "{it}");
        }
    }
}
