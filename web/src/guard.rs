//! Keeps the pages of other sites away from an API, which may have no login.
//!
//! - A browser sends `Origin` with every request that can write. An API serves no pages, so every
//!   origin is foreign, including a name that a page has rebound to the API's address.
//! - A form cannot send a JSON content type.
//! - A rebound name could still read, so an open API on loopback serves only local names.

use std::net::IpAddr;

use hyper::http::request::Parts;
use hyper::{Method, header};

use crate::error::ApiError;
use crate::site::host_of;

/// Checks a request's headers. `is_local` restricts the `Host`.
pub(crate) fn check(head: &Parts, has_body: bool, is_local: bool) -> Result<(), ApiError> {
    let text = |name| head.headers.get(name).map(|it| it.to_str().unwrap_or("?"));
    if is_local && !text(header::HOST).is_none_or(is_local_host) {
        let why = "this server listens on loopback and serves no public host name: use localhost \
                   or an IP address, or listen on another interface";
        return Err(ApiError::new(421, why));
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
