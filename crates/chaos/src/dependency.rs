//! A `--dependency`: a database or an HTTP server that the service reaches through the proxy.

use std::net::{SocketAddr, ToSocketAddrs};
use std::ops::Range;

/// The name under which `--inject registry` makes the Schema Registry a dependency.
pub const REGISTRY: &str = "SCHEMA_REGISTRY_URL";

#[derive(Clone, Debug)]
pub struct Dependency {
    /// The environment variable in which the service expects it.
    pub name: String,
    /// A URL, or `HOST:PORT`.
    pub value: String,
    pub addresses: Vec<SocketAddr>,
    /// Where `value` has the host and the port.
    authority: Range<usize>,
}

impl Dependency {
    /// An error does not repeat the value, which may have a password.
    pub fn new(name: &str, value: &str) -> Result<Dependency, String> {
        let start = value.find("://").map_or(0, |it| it + "://".len());
        let length = value[start..].find(['/', '?', '#', ';']);
        let end = length.map_or(value.len(), |it| start + it);
        let host = value[start..end]
            .rfind('@')
            .map_or(start, |it| start + it + 1);
        let addresses = value[host..end].to_socket_addrs().map_err(|why| {
            format!(
                "--dependency {name} needs a known host and a port, as in localhost:5432: {why}"
            )
        })?;
        Ok(Dependency {
            name: name.to_owned(),
            value: value.to_owned(),
            addresses: addresses.collect(),
            authority: host..end,
        })
    }

    /// Whether the value has no user, path or parameters, any of which may be a credential.
    pub fn is_only_address(&self) -> bool {
        let Range { start, end } = self.authority;
        !self.value[..start].contains('@') && matches!(&self.value[end..], "" | "/")
    }

    /// Its value, with this port of the proxy as the address.
    pub fn through(&self, port: u16) -> String {
        let mut value = self.value.clone();
        value.replace_range(self.authority.clone(), &format!("127.0.0.1:{port}"));
        value
    }
}

pub fn parse_all(texts: &[String]) -> Result<Vec<Dependency>, String> {
    let is_variable = |name: &str| {
        name.starts_with(|it: char| !it.is_ascii_digit())
            && name
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || it == '_')
    };
    let mut all: Vec<Dependency> = Vec::new();
    for text in texts {
        let Some((name, value)) = text.split_once('=').filter(|(name, _)| is_variable(name)) else {
            return Err(
                "--dependency must be NAME=ADDRESS, with an environment variable as the \
                        name, as in DATABASE_URL=postgres://localhost:5432/shop"
                    .into(),
            );
        };
        if [REGISTRY, "KAFKA_BOOTSTRAP_SERVERS"].contains(&name) || name.starts_with("OTTLA_CHAOS")
        {
            return Err(format!(
                "the test sets {name} itself: rename that --dependency"
            ));
        }
        if all.iter().any(|it| it.name == name) {
            return Err(format!("--dependency names {name} twice"));
        }
        all.push(Dependency::new(name, value)?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_address_is_replaced() {
        for (given, replaced) in [
            ("127.0.0.1:5432", "127.0.0.1:7"),
            ("http://[::1]:80?a=b@c", "http://127.0.0.1:7?a=b@c"),
            (
                "jdbc:pg://u:p@w@127.0.0.2:1/d",
                "jdbc:pg://u:p@w@127.0.0.1:7/d",
            ),
        ] {
            assert_eq!(Dependency::new("A", given).unwrap().through(7), replaced);
        }
    }

    #[test]
    fn invalid_dependency_is_rejected_without_its_password() {
        for text in [
            "pg://u:secret@127.0.0.1:1/?a=b",
            "A=pg://u:secret@127.0.0.1/d",
            "=127.0.0.1:1",
        ] {
            let why = parse_all(&[text.into()]).unwrap_err();
            assert!(
                why.contains("--dependency") && !why.contains("secret"),
                "{why}"
            );
        }
    }
}
