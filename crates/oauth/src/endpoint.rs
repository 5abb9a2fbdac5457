//! The URL of a token endpoint or a key set.

use std::fmt;
use std::path::PathBuf;

use percent_encoding::percent_decode_str;
use ureq::http::Uri;

use crate::error::Error;

#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Location {
    File(PathBuf),
    Http(Uri),
}

/// An `https:`, `http:` or `file:` URL. It must come from static configuration, never from a
/// client's request. `Display` and `Debug` omit the query, which may contain a secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint(pub(crate) Location);

impl Endpoint {
    /// Parses a URL. An error does not repeat it.
    pub fn parse(url: &str) -> Result<Endpoint, Error> {
        let (scheme, rest) = url.trim().split_once(':').unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" => parse_file(rest),
            scheme @ ("http" | "https") => parse_http(&format!("{scheme}:{rest}")),
            _ => Err(Error::fatal(
                "the URL must start with https://, http:// or file:",
            )),
        }
        .map(Endpoint)
    }

    /// Whether a fetch needs [`crate::HttpSettings::tls`].
    pub fn is_https(&self) -> bool {
        matches!(&self.0, Location::Http(uri) if uri.scheme_str() == Some("https"))
    }

    /// Whether the URL names a local file.
    pub fn is_file(&self) -> bool {
        matches!(self.0, Location::File(_))
    }
}

fn parse_file(rest: &str) -> Result<Location, Error> {
    let path = match rest.strip_prefix("//") {
        Some(rest) => rest.strip_prefix("localhost").unwrap_or(rest),
        None => rest,
    };
    match percent_decode_str(path).decode_utf8() {
        Ok(path) if path.starts_with('/') => Ok(Location::File(PathBuf::from(&*path))),
        _ => Err(Error::fatal(
            "a file URL needs an absolute path, as in file:///etc/ottla/jwks.json",
        )),
    }
}

fn parse_http(url: &str) -> Result<Location, Error> {
    let invalid = || Error::fatal("the URL is invalid; write https://host[:port]/path");
    let uri: Uri = url.parse().map_err(|_| invalid())?;
    let authority = uri.authority().ok_or_else(invalid)?;
    if authority.as_str().contains('@') {
        return Err(Error::fatal(
            "the URL must not contain a user name or password",
        ));
    }
    let has_port = authority.as_str() != authority.host();
    if authority.host().is_empty() || (has_port && authority.port_u16().is_none()) {
        return Err(invalid());
    }
    Ok(Location::Http(uri))
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Location::File(path) => write!(f, "file:{}", path.display()),
            Location::Http(uri) => {
                let url = uri.to_string();
                f.write_str(url.split('?').next().unwrap_or_default())
            }
        }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
