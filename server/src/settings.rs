//! Collects [`Settings`] from the defaults, a file, the environment and flags, in ascending order
//! of precedence.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_cli::{encoding, toml_file};
use ottla_metadata::config::REBALANCE_DELAY;
use ottla_runtime::settings::{Misuse, Setting, Settings, Source};

use crate::arguments::Serve;
use crate::environment;
use crate::image::{listeners, variables as image_variables};

/// A configuration file that was read.
#[derive(Clone, Debug)]
pub struct ConfigFile {
    /// Its name as the operator gave it.
    pub name: String,
    /// Its contents.
    pub bytes: Vec<u8>,
}

/// Merges all sources.
pub fn gather(
    flags: &Serve,
    variables: &[(String, String)],
    file: Option<&ConfigFile>,
) -> Result<Settings, Misuse> {
    gather_with(flags, variables, file, |_| {})
}

/// Like [`gather`]. `adapt` runs before any setting is derived from the others.
pub(crate) fn gather_with(
    flags: &Serve,
    variables: &[(String, String)],
    file: Option<&ConfigFile>,
    adapt: impl FnOnce(&mut Settings),
) -> Result<Settings, Misuse> {
    let mut settings = Settings::shipped();
    if let Some(file) = file {
        add_file(&mut settings, file)?;
    }
    add_environment(&mut settings, variables);
    add_flags(&mut settings, flags)?;
    adapt(&mut settings);
    listeners::derive_listeners(&mut settings)?;
    add_secret_files(&mut settings, variables);
    image_variables::add_bitnami(&mut settings, variables);
    Ok(settings)
}

/// TOML cannot have both a value `log` and a table `log`, so the level is also called `log.level`.
fn canonical(key: &str) -> &str {
    match key {
        "log.level" | "log-level" => "log",
        other => other,
    }
}

fn add_file(settings: &mut Settings, file: &ConfigFile) -> Result<(), Misuse> {
    let parsed = if is_toml(&file.name) {
        toml_file::parse(&file.bytes).map(|mut pairs| {
            for pair in &mut pairs {
                pair.value = pair.value.trim().to_owned();
            }
            pairs
        })
    } else {
        // A Kafka properties file gets Kafka's default.
        settings.unset(REBALANCE_DELAY);
        encoding::parse_properties(&file.bytes)
    };
    let pairs =
        parsed.map_err(|(line, why)| Misuse(format!("{} line {line}: {why}", file.name)))?;
    let name: Arc<str> = file.name.as_str().into();
    for pair in pairs {
        let source = Source::File(name.clone(), pair.line);
        settings.set(canonical(&pair.key), pair.value, source);
    }
    Ok(())
}

fn add_environment(settings: &mut Settings, variables: &[(String, String)]) {
    // Sorted, KAFKA_* comes before OTTLA_*, and later values win.
    let mut variables: Vec<&(String, String)> = variables.iter().collect();
    variables.sort();
    for (name, value) in variables {
        if name == "KAFKA_OPTS" {
            settings.jaas_file = environment::jaas_file(value).map(PathBuf::from);
        } else if image_variables::client_auth_key(name).is_none()
            && let Some(key) = environment::key(name)
        {
            let has_escapes = name.starts_with("KAFKA_");
            if has_escapes && image_variables::is_ambiguous(value) {
                settings.warnings.push(format!(
                    "the backslashes in {name} are read as escapes, as in Kafka's image: for a \
                     literal value, or to remove this warning, use an OTTLA_* variable"
                ));
            }
            let value = match has_escapes {
                true => image_variables::unescape(value),
                false => value.clone(),
            };
            settings.set(
                canonical(&key),
                value.trim().to_owned(),
                Source::Environment(name.clone()),
            );
        }
    }
}

/// As in Kafka's image, these variables apply only if a listener uses TLS.
fn add_secret_files(settings: &mut Settings, variables: &[(String, String)]) {
    let listeners = ottla_runtime::listeners::read(&settings.without_overruled());
    if listeners.is_ok_and(|it| !it.protocols.values().any(|it| it.uses_tls())) {
        return;
    }
    for (name, file) in variables {
        let Some((key, value)) = environment::secret_file(name, file.trim()) else {
            continue;
        };
        let source = Source::Environment(name.clone());
        let setting = Setting { value, source };
        if settings.find(key).is_none_or(|it| setting.wins_over(it)) {
            settings.set(key, setting.value, setting.source);
        }
    }
}

fn add_flags(settings: &mut Settings, flags: &Serve) -> Result<(), Misuse> {
    let list = |values: &[String]| (!values.is_empty()).then(|| values.join(","));
    let switch = |is_set: bool| is_set.then(|| "true".to_owned());
    let by_flag = [
        ("--data-dir", flags.data_dir.clone()),
        ("--listen", list(&flags.listen)),
        ("--advertise", list(&flags.advertise)),
        ("--in-memory", switch(flags.in_memory)),
        ("--metrics", flags.metrics.clone()),
        ("--console", flags.console.clone()),
        ("--console-url", flags.console_url.clone()),
        ("--console-keystore", flags.console_keystore.clone()),
        ("--console-sql", flags.console_sql.clone()),
        (
            "--console-sql-truststore",
            flags.console_sql_truststore.clone(),
        ),
        ("--schema-registry", flags.schema_registry.clone()),
        (
            "--schema-registry-client-config",
            flags.schema_registry_client_config.clone(),
        ),
        ("--http", flags.http.clone()),
        ("--http-avro-json", switch(flags.http_avro_json)),
        ("--http-plaintext", switch(flags.http_plaintext)),
        ("--log", flags.log.clone()),
    ];
    for (flag, value) in by_flag {
        if let Some(value) = value {
            settings.set(flag.trim_start_matches('-'), value, Source::Flag(flag));
        }
    }
    for pair in &flags.overrides {
        let is_of_key = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let split = pair.split_once('=');
        let Some((key, value)) = split.filter(|it| it.0.trim().chars().all(is_of_key)) else {
            // The rest may be a password.
            let key = pair.split(|c| !is_of_key(c)).next().unwrap_or_default();
            return Err(Misuse(format!(
                "--override {key}: expected KEY=VALUE, for example --override num.partitions=3"
            )));
        };
        settings.set(
            canonical(key.trim()),
            value.trim().to_owned(),
            Source::Override,
        );
    }
    Ok(())
}

/// Whether a configuration file's name says that it is TOML.
pub fn is_toml(name: &str) -> bool {
    Path::new(name)
        .extension()
        .is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs
            .iter()
            .map(|&(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    fn file(name: &str, text: &str) -> ConfigFile {
        ConfigFile {
            name: name.to_owned(),
            bytes: text.as_bytes().to_vec(),
        }
    }

    #[test]
    fn removed_flag_and_its_variable_become_a_removed_setting() {
        let flags = Serve {
            http_avro_json: true,
            ..Serve::default()
        };
        let variables = variables(&[("OTTLA_HTTP_AVRO_JSON", "true")]);
        for settings in [
            gather(&flags, &[], None),
            gather(&Serve::default(), &variables, None),
        ] {
            assert_eq!(settings.unwrap().value("http-avro-json"), Some("true"));
        }
        assert!(ottla_metadata::config::removed("http-avro-json").is_some());
    }

    #[test]
    fn each_layer_wins_over_the_one_below() {
        let key = "offsets.topic.replication.factor";
        let toml = file(
            "c.toml",
            "# a comment\n[offsets.topic]\nreplication.factor = 2\n",
        );
        let variables = variables(&[("OTTLA_OFFSETS_TOPIC_REPLICATION_FACTOR", "3")]);
        let flags = Serve {
            overrides: vec![format!("{key}=4")],
            ..Serve::default()
        };
        let none = Serve::default();
        let lookup = |flags: &Serve, variables: &[_], file: Option<&ConfigFile>| {
            let settings = gather(flags, variables, file).unwrap();
            let setting = settings.find(key).cloned();
            setting.map(|s| (s.value, s.source.to_string()))
        };
        let value = |value: &str, source: &str| Some((value.to_owned(), source.to_owned()));
        assert_eq!(lookup(&none, &[], None), value("1", "the default"));
        assert_eq!(lookup(&none, &[], Some(&toml)), value("2", "c.toml line 3"));
        let variable = "environment variable OTTLA_OFFSETS_TOPIC_REPLICATION_FACTOR";
        assert_eq!(lookup(&none, &variables, Some(&toml)), value("3", variable));
        assert_eq!(
            lookup(&flags, &variables, Some(&toml)),
            value("4", "--override")
        );
    }

    #[test]
    fn flags_win_over_the_variables_of_the_same_name() {
        let flags = Serve {
            listen: vec!["a:1".into(), "b:2".into()],
            ..Serve::default()
        };
        let variables = variables(&[
            ("OTTLA_LISTEN", "c:3"),
            ("OTTLA_DATA_DIR", "there"),
            ("OTTLA_IN_MEMORY", "false"),
            ("OTTLA_CONFIG", "x.toml"),
            ("HOME", "/root"),
        ]);
        let settings = gather(&flags, &variables, None).unwrap();
        assert_eq!(settings.value("listen"), Some("a:1,b:2"));
        assert_eq!(settings.value("data-dir"), Some("there"));
        assert_eq!(settings.value("in-memory"), Some("false"));
        assert_eq!(settings.value("config"), None);
        assert_eq!(settings.value("home"), None);
    }

    #[test]
    fn synonyms_in_one_source_conflict() {
        let flags = Serve {
            data_dir: Some("x".into()),
            overrides: vec!["log.dirs=y".into()],
            ..Serve::default()
        };
        let settings = gather(&flags, &[], None).unwrap();
        let why = settings.stronger("data-dir", "log.dirs").unwrap_err().0;
        assert!(
            why.contains("data-dir=x (--data-dir)") && why.contains("log.dirs=y (--override)"),
            "{why}"
        );
        let below = file("c.properties", "log.dirs=z");
        let flags = Serve {
            data_dir: Some("x".into()),
            ..Serve::default()
        };
        let settings = gather(&flags, &[], Some(&below)).unwrap();
        let (name, setting) = settings.stronger("data-dir", "log.dirs").unwrap().unwrap();
        assert_eq!((name, setting.value.as_str()), ("data-dir", "x"));
    }

    #[test]
    fn an_override_without_a_value_is_misuse() {
        let flags = Serve {
            overrides: vec!["num.partitions:hunter2".into()],
            ..Serve::default()
        };
        let why = gather(&flags, &[], None).unwrap_err().0;
        assert!(
            why.starts_with("--override num.partitions: expected KEY=VALUE"),
            "{why}"
        );
    }
}
