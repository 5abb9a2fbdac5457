//! Resolves Kafka's configuration providers (KIP-421), which keep secrets out of a node's file.
//!
//! | Placeholder | Value |
//! |---|---|
//! | `${env:NAME}` | An environment variable |
//! | `${file:PATH:KEY}` | One key of a properties file |
//! | `${directory:PATH:NAME}` | The content of one file in a directory |
//!
//! These three names need no declaration, and `config.providers` adds others for the same classes.
//! Only static settings and client files pass through here: a client must never make a node read a
//! file. A resolved value is not scanned again.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::Path;

use ottla_formats::properties::{self, Pair, entries};

/// Starts the keys that configure a provider.
pub const PREFIX: &str = "config.providers.";

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The largest file of secrets or of JAAS entries.
const FILE_BYTES: u64 = 1 << 20;

/// The values of settings by key, among which `config.providers` declares the providers.
pub type Values<'a> = BTreeMap<&'a str, &'a str>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Environment,
    File,
    Directory,
}

/// Each provider with its default name and its class in Kafka.
const KINDS: [(Kind, &str, &str); 3] = [
    (Kind::Environment, "env", "EnvVarConfigProvider"),
    (Kind::File, "file", "FileConfigProvider"),
    (Kind::Directory, "directory", "DirectoryConfigProvider"),
];

/// Removes the providers from the pairs of a client's file, and replaces the placeholders in the
/// settings that `is_used`. As in Java, a file without `config.providers` has no placeholders. The
/// error has a line number.
pub fn resolve_client_file(
    mut pairs: Vec<Pair>,
    is_used: impl Fn(&str) -> bool,
) -> Result<Vec<Pair>, (usize, String)> {
    let is_declaration = |it: &mut Pair| it.key.starts_with(PREFIX.trim_end_matches('.'));
    let declarations: Vec<Pair> = pairs.extract_if(.., is_declaration).collect();
    let mut providers = Values::new();
    for pair in &declarations {
        providers.insert(&pair.key, &pair.value);
    }
    let is_declared = providers.contains_key("config.providers");
    for pair in pairs
        .iter_mut()
        .filter(|it| is_declared && is_used(&it.key))
    {
        let value = substitute(&providers, &pair.value).map_err(|why| (pair.line, why))?;
        pair.value = value.trim().to_owned();
    }
    Ok(pairs)
}

/// Replaces the placeholders in one value.
pub fn substitute(settings: &Values<'_>, mut rest: &str) -> Result<String, String> {
    let is_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    let mut value = String::new();
    while let Some((before, after)) = rest.split_once("${") {
        value.push_str(before);
        let placeholder = after.split_once('}').and_then(|(inner, tail)| {
            let (name, argument) = inner.split_once(':')?;
            is_name(name).then_some((name, argument, tail))
        });
        match placeholder {
            Some((name, argument, tail)) => {
                value.push_str(&provide(settings, name, argument)?);
                rest = tail;
            }
            None => {
                value.push_str("${");
                rest = after;
            }
        }
    }
    Ok(value + rest)
}

fn provide(settings: &Values<'_>, name: &str, argument: &str) -> Result<String, String> {
    let kind = kind(settings, name)?;
    let parameter = |key: &str| {
        settings
            .get(&*format!("{PREFIX}{name}.param.{key}"))
            .copied()
    };
    let value = match (kind, argument.split_once(':')) {
        (Kind::Environment, _) => variable(
            argument.trim_start_matches(':'),
            parameter("allowlist.pattern"),
        ),
        (Kind::File, Some((path, key))) => {
            read_allowed(Path::new(path), parameter("allowed.paths"))
                .and_then(|text| property(&text, key))
        }
        (Kind::Directory, Some((path, file))) => {
            read_allowed(&Path::new(path).join(file), parameter("allowed.paths"))
        }
        (_, None) => Err(format!("expected ${{{name}:PATH:KEY}}")),
    };
    value.map_err(|why| format!("cannot resolve ${{{name}:{argument}}}: {why}"))
}

fn kind(settings: &Values<'_>, name: &str) -> Result<Kind, String> {
    let key = format!("{PREFIX}{name}.class");
    let mut declared = entries(
        settings
            .get("config.providers")
            .copied()
            .unwrap_or_default(),
    );
    let class = settings.get(&*key).copied();
    let Some(class) = class.filter(|_| declared.any(|it| it == name)) else {
        // The text may be part of a password, so the message does not repeat it.
        let found = KINDS.iter().find(|it| it.1 == name);
        return found.map(|it| it.0).ok_or_else(|| {
            "a placeholder names an unknown provider: use ${env:NAME}, ${file:PATH:KEY} or \
             ${directory:PATH:NAME}, or declare the name in config.providers"
                .to_owned()
        });
    };
    let found = (KINDS.iter()).find(|it| class.strip_prefix(PACKAGE) == Some(it.2));
    found.map(|it| it.0).ok_or_else(|| {
        let classes = KINDS.map(|it| it.2).join(", ");
        format!("{key}={class}: Ottla cannot load Java classes: use one of Kafka's {classes}")
    })
}

fn variable(name: &str, allowed: Option<&str>) -> Result<String, String> {
    if let Some(pattern) = allowed {
        let pattern = regex_lite::Regex::new(&format!("^(?:{pattern})$"));
        let pattern = pattern.map_err(|error| format!("allowlist.pattern is invalid: {error}"))?;
        if !pattern.is_match(name) {
            return Err("the provider's allowlist.pattern does not match it".to_owned());
        }
    }
    std::env::var(name).map_err(|_| "the variable is not set, or is not UTF-8".to_owned())
}

fn property(text: &str, key: &str) -> Result<String, String> {
    let pairs = properties::parse(text).map_err(|(line, _)| format!("line {line} is malformed"))?;
    let pair = pairs.into_iter().rfind(|pair| pair.key == key);
    pair.map(|pair| pair.value)
        .ok_or_else(|| "the file does not have this key".to_owned())
}

fn read_allowed(path: &Path, allowed: Option<&str>) -> Result<String, String> {
    let path = fs::canonicalize(path).map_err(|error| error.to_string())?;
    let contains = |dir: &str| fs::canonicalize(dir).is_ok_and(|dir| path.starts_with(dir));
    if allowed.is_some_and(|list| !list.is_empty() && !entries(list).any(contains)) {
        return Err("the file is outside the provider's allowed.paths".to_owned());
    }
    read_text(&path).map_err(|error| error.to_string())
}

/// Reads a small UTF-8 file.
pub fn read_text(path: &Path) -> io::Result<String> {
    // Opening a FIFO could block forever.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let mut text = String::new();
    let file = fs::File::open(path)?;
    if file.take(FILE_BYTES + 1).read_to_string(&mut text)? as u64 > FILE_BYTES {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_file_has_placeholders_only_if_it_declares_providers() {
        let values = |text: &str| {
            let pairs = resolve_client_file(properties::parse(text).unwrap(), |it| it == "a");
            pairs.map(|all| all.into_iter().map(|it| it.value).collect::<Vec<_>>())
        };
        let declared =
            format!("config.providers=e\nconfig.providers.e.class={PACKAGE}EnvVarConfigProvider");
        let resolved = values(&format!("{declared}\na=${{e:CARGO_PKG_NAME}}\nb=${{v:x}}"));
        assert_eq!(resolved.unwrap(), ["ottla-settings", "${v:x}"]);
        assert_eq!(
            values(&format!("{declared}\na=${{e:IS_NOT_SET}}"))
                .unwrap_err()
                .0,
            3
        );
        assert_eq!(values("a=${env:HOME}").unwrap(), ["${env:HOME}"]);
    }
}
