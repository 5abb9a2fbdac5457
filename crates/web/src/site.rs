//! The names under which browsers may reach the console, and its certificate.
//!
//! A page of another site can resolve its own name to the console's address (DNS rebinding), so
//! only loopback and configured `Host` values are served. It can also submit forms, so a POST needs
//! the console's exact `Origin`.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use hyper::Uri;
use hyper::http::uri::Authority;
use ottla_pki::{Reloading, ServerKeys, Tls, Usage};

/// How browsers reach the console.
#[derive(Clone, Debug, Default)]
pub struct Site {
    /// The origin in the browser's address bar, if it is not the bound address.
    public: Option<String>,
    tls: Option<Arc<Reloading>>,
}

impl Site {
    /// Declares the URL of a proxy or a forwarded port. It must use HTTPS unless it is on loopback.
    pub fn set_url(&mut self, url: &str) -> Result<(), String> {
        let expected = "expected a URL without a path, such as https://kafka.example.com";
        let url: Uri = url.to_ascii_lowercase().parse().map_err(|_| expected)?;
        let (Some(scheme), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(expected.into());
        };
        let host = host_of(authority.as_str()).ok_or(expected)?;
        let default_port = match scheme {
            _ if url.path() != "/" || url.query().is_some() => return Err(expected.into()),
            "https" => ":443",
            "http" if is_loopback(&host) => ":80",
            "http" => {
                return Err("passwords would cross the network unencrypted: use https://".into());
            }
            _ => return Err(expected.into()),
        };
        // Browsers omit the default port.
        let authority = authority.as_str();
        let authority = authority.strip_suffix(default_port).unwrap_or(authority);
        self.public = Some(format!("{scheme}://{authority}"));
        Ok(())
    }

    /// Serves HTTPS with the private key and the certificate chain in a PEM file, and follows
    /// changes of that file.
    pub fn set_keystore(&mut self, path: &Path) -> Result<(), String> {
        let lookup = |name: &str| match name {
            "ssl.keystore.type" => Some("PEM".to_owned()),
            "ssl.keystore.location" => Some(path.display().to_string()),
            _ => None,
        };
        let warn = |why: &str| eprintln!("ottla: console: {why}");
        let tls = Reloading::load(Usage::Listener, &lookup, warn);
        self.tls = Some(Arc::new(tls.map_err(|why| why.to_string())?));
        Ok(())
    }

    /// Whether the console may listen on this address.
    pub fn allows(&self, address: SocketAddr) -> bool {
        address.ip().is_loopback() || self.tls.is_some() || self.public.is_some()
    }

    /// The keys for HTTPS, if there is a keystore.
    pub fn keys(&self) -> Option<ServerKeys> {
        let tls = self.tls.clone()?;
        let current = move || tls.with(Tls::server_config).expect("a listener has keys");
        Some(Arc::new(current))
    }

    fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// The origin to print for a console that listens on `host` and is bound to `bound`.
    pub fn origin(&self, host: &str, bound: SocketAddr) -> String {
        let (scheme, port) = (self.scheme(), bound.port());
        match &self.public {
            Some(origin) => origin.clone(),
            None if bound.ip().is_unspecified() => format!("{scheme}://localhost:{port}"),
            None if self.accepts_host(host) => format!("{scheme}://{host}:{port}"),
            None => format!("{scheme}://{bound}"),
        }
    }

    /// Whether a `Host` header names loopback, the declared URL or a name in the certificate.
    pub fn accepts_host(&self, header: &str) -> bool {
        let Some(host) = host_of(header) else {
            return false;
        };
        let public = self.public.as_ref().and_then(|it| it.split_once("://"));
        is_loopback(&host)
            || public.is_some_and(|(_, authority)| host_of(authority).as_ref() == Some(&host))
            || self
                .tls
                .as_ref()
                .is_some_and(|it| it.with(|tls| tls.check_host(&host).is_ok()))
    }

    /// Whether a form with these headers comes from one of the console's pages.
    pub fn accepts_origin(&self, origin: &str, host: &str) -> bool {
        // A proxy may also forward plain HTTP, which must not carry a login.
        let is_direct = self.tls.is_some() || host_of(host).is_some_and(|it| is_loopback(&it));
        let own = format!("{}://{host}", self.scheme());
        self.public.as_deref() == Some(origin) || (is_direct && origin.eq_ignore_ascii_case(&own))
    }
}

/// The host of `HOST` or `HOST:PORT`, in lower case and without brackets.
pub(crate) fn host_of(authority: &str) -> Option<String> {
    let parsed: Authority = authority.parse().ok()?;
    let port = authority.strip_prefix(parsed.host())?;
    let is_port = |it: &str| it.parse::<u16>().is_ok();
    let is_valid = port.is_empty() || port.strip_prefix(':').is_some_and(is_port);
    let host = parsed.host().trim_matches(['[', ']']);
    (is_valid && !host.is_empty()).then(|| host.to_ascii_lowercase())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_declared_host_are_served() {
        let mut site = Site::default();
        site.set_url("https://Kafka.example:443/").unwrap();
        for host in ["localhost:1", "127.0.0.2", "[::1]:80", "KAFKA.example"] {
            assert!(site.accepts_host(host), "{host}");
        }
        let foreign = ["", "localhost.example", "127.0.0.1.example", "0.0.0.0:80"];
        let malformed = ["a@localhost", "localhost:x", "localhost@localhost"];
        for host in foreign.into_iter().chain(malformed) {
            assert!(!site.accepts_host(host), "{host}");
        }
    }

    #[test]
    fn origin_must_match_exactly() {
        let mut site = Site::default();
        site.set_url("https://kafka.example").unwrap();
        assert!(site.accepts_origin("http://localhost:80", "localhost:80"));
        assert!(site.accepts_origin("https://kafka.example", "localhost:80"));
        assert!(!site.accepts_origin("http://kafka.example", "kafka.example"));
        for origin in ["", "null", "http://localhost:81", "https://localhost:80"] {
            assert!(!site.accepts_origin(origin, "localhost:80"), "{origin}");
        }
    }

    #[test]
    fn unencrypted_console_stays_on_loopback() {
        let mut site = Site::default();
        assert!(!site.allows("0.0.0.0:80".parse().unwrap()));
        for url in [
            "http://kafka.example",
            "kafka.example",
            "https://a/b",
            "ftp://a",
            "",
        ] {
            assert!(site.set_url(url).is_err(), "{url}");
        }
        site.set_url("http://localhost:8080").unwrap();
        assert!(site.allows("0.0.0.0:80".parse().unwrap()));
    }
}
