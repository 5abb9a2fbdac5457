//! Resolves the placeholders of Kafka's configuration providers (KIP-421) in a node's static
//! settings. [`ottla_settings::providers`] defines them.

use std::path::Path;

use ottla_metadata::config::entries;
use ottla_settings::providers::{Values, substitute};

use crate::settings::Settings;

pub use ottla_settings::providers::{PREFIX, resolve_client_file};

/// Replaces the placeholders in all values. Returns the key and the error message of each setting
/// that could not be resolved, and leaves those settings unchanged.
pub(crate) fn resolve(settings: &mut Settings) -> Vec<(String, String)> {
    let written = settings.clone();
    let values = written.iter().map(|(key, it)| (key, it.value.as_str()));
    let values: Values<'_> = values.collect();
    let mut unresolved = Vec::new();
    for (key, setting) in written.iter().filter(|(_, it)| it.value.contains("${")) {
        // Older releases stored data under such a name.
        if entries(&setting.value).any(|it| it.contains("${") && Path::new(it).is_dir()) {
            continue;
        }
        match substitute(&values, &setting.value) {
            Ok(value) => settings.set(key, value.trim().to_owned(), setting.source.clone()),
            Err(why) => {
                let message = format!("{key} ({}): {why}", setting.source);
                unresolved.push((key.to_owned(), message));
            }
        }
    }
    unresolved
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::settings::Source;

    const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

    fn resolved(value: &str, others: &[(&str, &str)]) -> Result<String, String> {
        let mut settings = Settings::default();
        for (key, value) in others.iter().chain(&[("ssl.key.password", value)]) {
            settings.set(key, (*value).to_owned(), Source::Override);
        }
        match resolve(&mut settings).pop() {
            Some((_, why)) => Err(why),
            None => Ok(settings.value("ssl.key.password").unwrap().to_owned()),
        }
    }

    #[test]
    fn placeholders_are_replaced_once() {
        let dir = tempfile::TempDir::new().unwrap();
        fs::write(dir.path().join("all"), "a=1\nb=${env:HOME}\n").unwrap();
        fs::write(dir.path().join("one"), "secret\n").unwrap();
        let dir = dir.path().display();
        for (value, expected) in [
            (format!("x${{file:{dir}/all:a}}y"), "x1y"),
            (format!("${{file:{dir}/all:b}}"), "${env:HOME}"),
            (format!("${{directory:{dir}:one}}"), "secret"),
            ("${env:CARGO_PKG_NAME}".to_owned(), "ottla-runtime"),
            ("${${env:CARGO_PKG_NAME}".to_owned(), "${ottla-runtime"),
            ("a${b}${:}${c:".to_owned(), "a${b}${:}${c:"),
        ] {
            assert_eq!(resolved(&value, &[]).as_deref(), Ok(expected), "{value}");
        }
    }

    #[test]
    fn declared_provider_enforces_its_restrictions() {
        let dir = tempfile::TempDir::new().unwrap();
        fs::create_dir(dir.path().join("open")).unwrap();
        fs::write(dir.path().join("one"), "secret").unwrap();
        let open = format!("{}/open", dir.path().display());
        let (of_files, of_variables) = (
            format!("{PACKAGE}DirectoryConfigProvider"),
            format!("{PACKAGE}EnvVarConfigProvider"),
        );
        let declared = [
            ("config.providers", "d, e, v"),
            ("config.providers.d.class", &of_files),
            ("config.providers.d.param.allowed.paths", &open),
            ("config.providers.e.class", &of_variables),
            ("config.providers.e.param.allowlist.pattern", "CARGO_.*"),
            ("config.providers.v.class", "com.example.Vault"),
        ];
        assert!(resolved("${e:CARGO_PKG_NAME}", &declared).is_ok());
        for (value, word) in [
            (&*format!("${{d:{open}:../one}}"), "allowed.paths"),
            ("${e:PATH}", "allowlist.pattern"),
            ("${e:CARGO_IS_NOT_SET}", "not set"),
            ("${v:a:b}", "cannot load Java classes"),
            ("${file:a}", "expected ${file:PATH:KEY}"),
            ("${hunter2:x}", "unknown provider"),
        ] {
            let why = resolved(value, &declared).unwrap_err();
            assert!(why.contains(word) && !why.contains("hunter2"), "{why}");
        }
    }
}
