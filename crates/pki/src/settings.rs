//! The names of the settings, and a snapshot of their values and of the files that they name.
//!
//! Every load works from one snapshot, so the fingerprint describes exactly what was parsed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use ring::digest::{Context, SHA256};

use crate::contents::Password;
use crate::error::Error;
use crate::limits::STORE_BYTES;

/// Returns the value of a setting, or `None` if it is not set. Names have no listener prefix.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Kafka's settings that brokers and clients share.
pub const SETTINGS: &[&str] = &[
    "security.providers",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.engine.factory.class",
    "ssl.key.password",
    "ssl.keymanager.algorithm",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.provider",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// The settings that only brokers have.
pub const BROKER_SETTINGS: &[&str] = &[
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
];

/// librdkafka's settings, which clients accept in addition to [`SETTINGS`].
pub const LIBRDKAFKA_SETTINGS: &[&str] = &[
    "enable.ssl.certificate.verification",
    "ssl.ca.certificate.stores",
    "ssl.ca.location",
    "ssl.ca.pem",
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.crl.location",
    "ssl.curves.list",
    "ssl.engine.id",
    "ssl.engine.location",
    "ssl.key.location",
    "ssl.key.pem",
    "ssl.providers",
    "ssl.sigalgs.list",
];

const STORE_TYPES: &[&str] = &["JKS", "PKCS12", "PEM"];
/// The operating system's generator, which Ottla uses, is as strong as each of these.
const JDK_GENERATORS: &[&str] = &[
    "DRBG",
    "NativePRNG",
    "NativePRNGBlocking",
    "NativePRNGNonBlocking",
    "SHA1PRNG",
    "Windows-PRNG",
];
const DEFAULT_FACTORY: &str = "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory";

/// Settings that select an implementation, with the values that describe what Ottla does.
const FIXED: &[(&str, &[&str])] = &[
    ("enable.ssl.certificate.verification", &["true"]),
    ("security.providers", &[]),
    ("ssl.ca.certificate.stores", &["Root"]),
    ("ssl.crl.location", &[]),
    ("ssl.curves.list", &[]),
    ("ssl.engine.factory.class", &[DEFAULT_FACTORY]),
    ("ssl.engine.id", &[]),
    ("ssl.engine.location", &[]),
    (
        "ssl.keymanager.algorithm",
        &["SunX509", "NewSunX509", "PKIX"],
    ),
    ("ssl.keystore.type", STORE_TYPES),
    ("ssl.provider", &["SunJSSE"]),
    ("ssl.providers", &[]),
    ("ssl.secure.random.implementation", JDK_GENERATORS),
    ("ssl.sigalgs.list", &[]),
    ("ssl.trustmanager.algorithm", &["PKIX", "SunX509"]),
    ("ssl.truststore.type", STORE_TYPES),
];

const KEY: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.key.location",
    "ssl.key.pem",
];
const CHAIN: &[&str] = &[
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
];
const TRUST: &[&str] = &[
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.ca.location",
    "ssl.ca.pem",
];

/// Whether the value of one of these settings must not be displayed. Inline certificates count,
/// as they do in Kafka.
pub fn is_secret(name: &str) -> bool {
    let endings = [".password", ".key", ".pem", ".chain", ".certificates"];
    endings.iter().any(|ending| name.ends_with(ending))
}

/// The content of a file or of an inline value.
pub(crate) struct Source {
    /// The setting and the file, for messages.
    pub label: String,
    pub bytes: Vec<u8>,
}

impl Source {
    pub fn error(&self, cause: String) -> Error {
        Error::new(&self.label, cause)
    }
}

pub(crate) struct Snapshot {
    values: BTreeMap<&'static str, String>,
    pub key: Option<Source>,
    pub chain: Option<Source>,
    pub trust: Option<Source>,
}

impl Snapshot {
    /// Reads [`SETTINGS`], the `extra` settings, and the files.
    pub fn read(lookup: Lookup<'_>, extra: &[&[&'static str]]) -> Result<Snapshot, Error> {
        let names = SETTINGS.iter().chain(extra.iter().copied().flatten());
        // Kafka trims every value, including passwords.
        let values = names.filter_map(|name| Some((*name, lookup(name)?.trim().to_owned())));
        let mut snapshot = Snapshot {
            values: values.collect(),
            key: None,
            chain: None,
            trust: None,
        };
        snapshot.check_fixed()?;
        snapshot.key = snapshot.source(KEY)?;
        snapshot.chain = snapshot.source(CHAIN)?;
        snapshot.trust = snapshot.source(TRUST)?;
        Ok(snapshot)
    }

    /// The value, which may be empty.
    pub fn raw(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value, unless it is empty.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    pub fn list(&self, name: &str) -> Vec<&str> {
        let items = self.raw(name).unwrap_or("").split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }

    pub fn password(&self, setting: &'static str) -> Password<'_> {
        let value = self.value(setting);
        Password { setting, value }
    }

    /// Looks up the value in `choices`, ignoring case. The first choice is the default.
    pub fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<T, Error> {
        let value = self.raw(name).unwrap_or(choices[0].0);
        let found = choices.iter().find(|it| it.0.eq_ignore_ascii_case(value));
        found.map(|it| it.1).ok_or_else(|| {
            let valid: Vec<_> = choices.iter().map(|it| it.0).collect();
            Error::new(
                name,
                format!("{value:?} is not valid; use one of {valid:?}"),
            )
        })
    }

    /// A digest of all values and contents. It detects changes without retaining secrets.
    pub fn fingerprint(&self) -> Vec<u8> {
        let values = self.values.iter();
        let values = values.flat_map(|(name, value)| [name.as_bytes(), value.as_bytes()]);
        let sources = [&self.key, &self.chain, &self.trust].into_iter().flatten();
        let mut digest = Context::new(&SHA256);
        for part in values.chain(sources.map(|it| &it.bytes[..])) {
            digest.update(&part.len().to_be_bytes());
            digest.update(part);
        }
        digest.finish().as_ref().to_vec()
    }

    fn check_fixed(&self) -> Result<(), Error> {
        for (name, accepted) in FIXED {
            if let Some(value) = self.value(name)
                && !accepted.iter().any(|it| it.eq_ignore_ascii_case(value))
            {
                let fix = match accepted {
                    [] => String::new(),
                    _ => format!(", or use one of {accepted:?}"),
                };
                let cause = format!("Ottla does not support {value:?}; remove the setting{fix}");
                return Err(Error::new(name, cause));
            }
        }
        Ok(())
    }

    /// Reads whichever of these alternative settings is set.
    fn source(&self, names: &[&'static str]) -> Result<Option<Source>, Error> {
        let mut set = names.iter().filter_map(|it| Some((*it, self.value(it)?)));
        let Some((name, value)) = set.next() else {
            return Ok(None);
        };
        if let Some((other, _)) = set.next() {
            return Err(Error::new(
                name,
                format!("{other} is also set; remove one of them"),
            ));
        }
        if !name.ends_with(".location") {
            let (label, bytes) = (name.to_owned(), value.as_bytes().to_vec());
            return Ok(Some(Source { label, bytes }));
        }
        if name == "ssl.ca.location" && value == "probe" {
            return Ok(None);
        }
        // The value may be a private key, so the message must not repeat it.
        if value.contains("-----") || value.len() > 1_024 {
            let inline: Vec<_> = names.iter().filter(|it| is_secret(it)).collect();
            let cause = format!(
                "the value must be a path; inline PEM belongs in {}",
                inline[0]
            );
            return Err(Error::new(name, cause));
        }
        let label = format!("{name} ({value})");
        let (path, mut bytes) = (Path::new(value), Vec::new());
        let read = match name == "ssl.ca.location" && path.is_dir() {
            true => read_directory(path, &mut bytes),
            false => read_file(path, &mut bytes),
        };
        match read {
            Ok(()) => Ok(Some(Source { label, bytes })),
            Err(error) => {
                let cause = format!("cannot read it: {error}; check the path and its permissions");
                Err(Error::new(label, cause))
            }
        }
    }
}

/// Appends a file to `bytes`.
fn read_file(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    // Opening a FIFO could block forever.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    File::open(path)?.take(STORE_BYTES + 1).read_to_end(bytes)?;
    if bytes.len() as u64 > STORE_BYTES {
        return Err(io::Error::other(format!(
            "it is larger than {} MiB",
            STORE_BYTES >> 20
        )));
    }
    Ok(())
}

/// Concatenates the files of a CA directory that OpenSSL would use: those named `HASH.N`.
fn read_directory(path: &Path, bytes: &mut Vec<u8>) -> io::Result<()> {
    let entries = fs::read_dir(path)?.map(|entry| Ok(entry?.file_name()));
    let mut names = entries.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| {
        let parts = name.to_str().and_then(|name| name.split_once('.'));
        parts.is_some_and(|(hash, index)| {
            hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && index.parse::<u32>().is_ok()
        })
    });
    if names.is_empty() {
        let cause = "the directory has no hashed certificates (`openssl rehash` creates them)";
        return Err(io::Error::other(cause));
    }
    names.sort();
    names
        .iter()
        .try_for_each(|name| read_file(&path.join(name), bytes))
}
