//! Finds the settings, the JAAS file and the keys that are mounted where Kafka's images read them.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ottla_runtime::listeners;
use ottla_runtime::settings::{Misuse, Settings, Source};

use super::layout::{DEFAULTS, Layout};
use super::variables::find;

/// The file that the image's `OTTLA_CONFIG` names.
pub(crate) const OWN_FILE: &str = "/etc/ottla/ottla.toml";

/// Moves Bitnami's directory for mounted files.
pub(crate) const MOUNTED_DIR: &str = "KAFKA_MOUNTED_CONF_DIR";

const BITNAMI_DIRS: [&str; 3] = [
    "/bitnami/kafka/config",
    "/opt/bitnami/kafka/config",
    "/opt/bitnami/kafka/conf",
];

/// Apache's directories, then Confluent's, then Ottla's.
const OTHER_DIRS: [&str; 4] = [
    "/mnt/shared/config",
    "/opt/kafka/config",
    "/etc/kafka",
    "/etc/ottla",
];

const SETTINGS_FILES: [&str; 4] = [
    "server.properties",
    "kafka.properties",
    "kraft/server.properties",
    "docker/server.properties",
];

fn bitnami_dirs(layout: &Layout, variables: &[(String, String)]) -> Vec<PathBuf> {
    let dirs = find(variables, MOUNTED_DIR).into_iter().chain(BITNAMI_DIRS);
    dirs.map(|it| layout.path(it)).collect()
}

/// The directories from which any of the images reads files.
pub(crate) fn dirs(layout: &Layout, variables: &[(String, String)]) -> Vec<PathBuf> {
    let mut dirs = bitnami_dirs(layout, variables);
    dirs.extend(OTHER_DIRS.map(|it| layout.path(it)));
    dirs
}

/// A dangling link or a closed directory counts too: it may hide the settings that secure the node.
fn may_exist(path: &Path) -> bool {
    let is_absent = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::NotADirectory);
    !path
        .symlink_metadata()
        .is_err_and(|it| is_absent(it.kind()))
}

/// The mounted properties file that replaces the image's defaults.
pub(crate) fn settings_file(
    layout: &Layout,
    variables: &[(String, String)],
) -> Result<Option<PathBuf>, Misuse> {
    let mut found: Vec<PathBuf> = Vec::new();
    for dir in dirs(layout, variables) {
        found.extend(
            SETTINGS_FILES
                .iter()
                .map(|it| dir.join(it))
                .filter(|it| may_exist(it)),
        );
    }
    let Some(first) = found.first().cloned() else {
        return Ok(None);
    };
    let Ok(content) = fs::read(&first) else {
        // The caller reports the error when it reads the file.
        return Ok(Some(first));
    };
    found.retain(|it| fs::read(it).ok().as_ref() != Some(&content));
    let own = layout.path(OWN_FILE);
    if own.exists() && fs::read(&own).ok() != fs::read(layout.path(DEFAULTS)).ok() {
        found.push(own);
    }
    match found.first() {
        None => Ok(Some(first)),
        Some(other) => Err(Misuse(format!(
            "both {} and {} have settings, but a node reads one file: remove one, or name it with --config",
            first.display(),
            other.display()
        ))),
    }
}

/// Uses the JAAS file and the keys that Bitnami's image finds by their names, unless a setting names
/// others. A setting for the keystore leaves the truststore and client authentication in effect.
pub(crate) fn add_bitnami(
    settings: &mut Settings,
    layout: &Layout,
    variables: &[(String, String)],
) {
    let dirs = bitnami_dirs(layout, variables);
    let locate = |name: &str| dirs.iter().map(|it| it.join(name)).find(|it| it.exists());
    if settings.jaas_file.is_none() {
        settings.jaas_file = locate("kafka_jaas.conf");
    }
    let listeners = listeners::read(&settings.without_overruled());
    let uses_tls = listeners.is_ok_and(|it| it.protocols.values().any(|it| it.uses_tls()));
    let is_key =
        |key: &str| key.ends_with("ssl.keystore.location") || key.ends_with("ssl.keystore.key");
    if !uses_tls {
        return;
    }
    let has_keystore = settings.iter().any(|(key, _)| is_key(key));
    let has_certificates = settings.find("ssl.truststore.certificates").is_some();
    const TYPE: &str = "KAFKA_TLS_TYPE";
    const TRUSTSTORE: &str = "KAFKA_TLS_TRUSTSTORE_FILE";
    const PASSWORD: &str = "KAFKA_CERTIFICATE_PASSWORD";
    let is_pem = find(variables, TYPE).is_some_and(|it| it.eq_ignore_ascii_case("PEM"));
    let extension = if is_pem { "pem" } else { "jks" };
    let store = |kind: &str| locate(&format!("certs/kafka.{kind}.{extension}"));
    let truststore = || store("truststore").filter(|_| has_keystore);
    let Some(found) = store("keystore").or_else(truststore) else {
        return;
    };
    let dir = found.parent().expect("the file is in certs").display();
    let mut set = |key: &str, value: &str, variable: &str| {
        if settings.find(key).is_none() {
            settings.set(
                key,
                value.to_owned(),
                Source::Environment(variable.to_owned()),
            );
        }
    };
    let mut passwords: Vec<&str> = Vec::new();
    if !has_certificates {
        let beside = format!("{dir}/kafka.truststore.{extension}");
        let path = find(variables, TRUSTSTORE).unwrap_or(&beside);
        set("ssl.truststore.type", &extension.to_uppercase(), TYPE);
        set("ssl.truststore.location", path, TRUSTSTORE);
        passwords.extend((!is_pem).then_some("ssl.truststore.password"));
    }
    if !has_keystore {
        set("ssl.keystore.type", &extension.to_uppercase(), TYPE);
        passwords.push("ssl.key.password");
        if is_pem {
            let content = |name: &str| format!("${{directory:{dir}:kafka.keystore.{name}}}");
            set("ssl.keystore.key", &content("key"), TYPE);
            set("ssl.keystore.certificate.chain", &content("pem"), TYPE);
        } else {
            set("ssl.keystore.location", &found.display().to_string(), TYPE);
            passwords.push("ssl.keystore.password");
        }
    }
    if let Some(password) = find(variables, PASSWORD) {
        for key in passwords {
            set(key, password, PASSWORD);
        }
    }
    // Unlike Kafka, that image requires client certificates by default.
    const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
    let client_auth = find(variables, CLIENT_AUTH).unwrap_or("required");
    set("ssl.client.auth", client_auth, CLIENT_AUTH);
}
