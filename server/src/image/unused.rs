//! Warns about the variables, files and mounts of a container that the node does not use. The
//! warnings never have a variable's value, which may be a secret.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use ottla_metadata::config::broker_key;
use ottla_runtime::providers;
use ottla_runtime::settings::{Settings, Source};

use super::files::{self, MOUNTED_DIR, OWN_FILE};
use super::layout::Layout;
use crate::{environment, initial_topics};

/// The beginnings of the variables that Kafka's images read.
const PREFIXES: [&str; 9] = [
    "ALLOW_PLAINTEXT_LISTENER",
    "BITNAMI_",
    "CLUSTER_ID",
    "CONFLUENT_",
    "EXTRA_ARGS",
    "JAVA_TOOL_OPTIONS",
    "JMX_",
    "KAFKA_",
    "LOG_DIR",
];

/// Bitnami's image runs the scripts in this directory.
const SCRIPTS: &str = "/docker-entrypoint-initdb.d";

/// Names the variables that have no effect, unless one of `warnings` does.
pub(crate) fn variables(
    settings: &Settings,
    variables: &[(String, String)],
    warnings: &[String],
) -> Option<String> {
    let settings = settings.without_overruled();
    let mut used = BTreeSet::from([
        MOUNTED_DIR,
        initial_topics::TOPICS,
        initial_topics::SEPARATOR,
    ]);
    for (key, setting) in settings.iter() {
        let is_known = broker_key(key).is_some() || key.starts_with(providers::PREFIX);
        if is_known && let Source::Environment(name) = &setting.source {
            used.insert(name.as_str());
        }
    }
    let words = warnings
        .iter()
        .flat_map(|it| it.split([' ', ',', ':', '(', ')']));
    used.extend(words);
    let mut unused = BTreeSet::new();
    for (name, value) in variables {
        let is_for_kafka = PREFIXES.iter().any(|it| name.starts_with(it));
        if !is_for_kafka || value.trim().is_empty() || environment::is_of_a_service(name) {
            continue;
        }
        if name == "KAFKA_OPTS" && environment::jaas_file(value).is_some() {
            if value.split_whitespace().count() > 1 {
                unused.insert("KAFKA_OPTS (except for its JAAS file)");
            }
        } else if !used.contains(name.as_str()) {
            unused.insert(name.as_str());
        }
    }
    let unused = Vec::from_iter(unused);
    (!unused.is_empty()).then(|| {
        format!(
            "these variables have no effect in Ottla, or another setting overrides them: {}",
            unused.join(", ")
        )
    })
}

/// Names the mounts, and the files in the images' directories, to which nothing refers. `used` has
/// the settings file and the data directories.
pub(crate) fn paths(
    settings: &Settings,
    variables: &[(String, String)],
    layout: &Layout,
    used: &[PathBuf],
) -> Option<String> {
    let mut given: BTreeSet<PathBuf> = layout.mounts.iter().cloned().collect();
    for dir in files::dirs(layout, variables)
        .into_iter()
        .chain([layout.path(SCRIPTS)])
    {
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            // Kubernetes keeps its own entries, which begin with a dot, in a mounted directory.
            if entry.path().is_file() && !entry.file_name().as_encoded_bytes().starts_with(b".") {
                given.insert(entry.path());
            }
        }
    }
    let mut named: Vec<PathBuf> = used.iter().chain(&settings.jaas_file).cloned().collect();
    named.extend([OWN_FILE, "/tmp", "/var/lib/ottla"].map(|it| layout.path(it)));
    let values = settings.iter().map(|it| &it.1.value);
    for text in values.chain(variables.iter().map(|it| &it.1)) {
        named.extend(paths_in(text));
    }
    let is_used = |path: &PathBuf| {
        named.iter().any(|it| it.starts_with(path)) || used.iter().any(|it| path.starts_with(it))
    };
    let unused = given.iter().filter(|it| !is_used(it));
    let unused: Vec<String> = unused.map(|it| it.display().to_string()).collect();
    (!unused.is_empty()).then(|| {
        format!(
            "the node does not use these files and volumes, because no setting names them: {}",
            unused.join(", ")
        )
    })
}

/// The absolute paths in a list, a URL or a placeholder.
fn paths_in(text: &str) -> Vec<PathBuf> {
    let mut paths = vec![PathBuf::from(text)];
    let parts: Vec<&str> = text.split([',', ' ', '=', ':', '"', '{', '}']).collect();
    for (index, part) in parts.iter().enumerate() {
        paths.push(part.into());
        // The provider for directories has the file's name as its next part.
        paths.extend(parts.get(index + 1).map(|name| Path::new(part).join(name)));
    }
    paths.retain(|it| it.is_absolute());
    paths
}
