//! The URL of a registry's server. It decides where credentials go and whether that is safe, so
//! there is one parser.

use std::net::IpAddr;

use ottla_oauth::Endpoint;
use percent_encoding::percent_decode_str;
use ureq::http::Uri;

use crate::error::{Error, ErrorKind, Result};
use crate::settings::Credentials;

/// One of [`Settings::urls`](crate::Settings::urls).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Url {
    /// The URL without credentials and without a trailing slash.
    pub public: String,
    /// The credentials in the URL.
    pub credentials: Option<Credentials>,
}

impl Url {
    /// Parses URLs that commas separate. An error does not repeat them.
    pub fn parse_list(urls: &str) -> Result<Vec<Url>> {
        let urls = urls.split(',').map(str::trim);
        urls.filter(|it| !it.is_empty()).map(Url::parse).collect()
    }

    fn parse(url: &str) -> Result<Url> {
        let (scheme, rest) = url.split_once("://").unwrap_or_default();
        if !["http", "https"].contains(&scheme.to_ascii_lowercase().as_str()) {
            return Err(invalid("each URL must start with http:// or https://"));
        }
        // Splitting at the last @ keeps a password with a slash in it out of messages.
        let (credentials, address) = match rest.rsplit_once('@') {
            Some((info, address)) => (Some(user_info(info)?), address),
            None => (None, rest),
        };
        if address.contains(['?', '#']) {
            return Err(invalid("a URL cannot have a query or a fragment"));
        }
        let endpoint = Endpoint::parse(&format!("{scheme}://{address}")).map_err(invalid)?;
        Ok(Url {
            public: endpoint.to_string().trim_end_matches('/').to_owned(),
            credentials,
        })
    }

    /// Whether the network cannot read a request: it uses HTTPS or a loopback address.
    pub fn is_private(&self) -> bool {
        let uri = self.public.parse::<Uri>().unwrap_or_default();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        uri.scheme_str() == Some("https")
            || host.eq_ignore_ascii_case("localhost")
            || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    }
}

fn user_info(info: &str) -> Result<Credentials> {
    let decode = |text| {
        let decoded = percent_decode_str(text).decode_utf8();
        decoded.map_err(|_| invalid("the credentials in a URL must be percent-encoded UTF-8"))
    };
    let (user, password) = info.split_once(':').unwrap_or((info, ""));
    Ok(Credentials::Basic {
        user: decode(user)?.into_owned(),
        password: decode(password)?.into_owned().into(),
    })
}

pub(crate) fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Settings, why).context("cannot use the Schema Registry")
}
