//! The conventions of Kafka's and Bitnami's images for the values of variables, and Bitnami's own
//! variables for security.

use ottla_runtime::listeners;
use ottla_runtime::settings::{Setting, Settings, Source};

/// Bitnami's variables from which its scripts create users and JAAS entries.
const USERS: [&str; 6] = [
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_INTER_BROKER_PASSWORD",
];

/// The value of a variable, unless it is empty.
pub fn find<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let (_, value) = variables.iter().find(|it| it.0 == name)?;
    Some(value.trim()).filter(|it| !it.is_empty())
}

/// The value of a `KAFKA_*` variable. The images paste it into a properties file, where a backslash
/// continues a line, and two stand for one.
///
/// Java drops any other backslash. That turns `\w` in a mapping rule into `w`, which nobody intends,
/// so a backslash stays where it has a meaning only in a regular expression.
pub fn unescape(value: &str) -> String {
    let (mut text, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once('\\') {
        text.push_str(before);
        let mut characters = after.chars();
        let next = characters.next();
        rest = characters.as_str();
        let code = rest
            .get(..4)
            .filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()));
        let code = code.and_then(|it| char::from_u32(u32::from_str_radix(it, 16).ok()?));
        match (next, code) {
            (Some('\n' | '\r'), _) => rest = rest.trim_start_matches(['\n', ' ', '\t']),
            (Some('n'), _) => text.push('\n'),
            (Some('r'), _) => text.push('\r'),
            (Some('t'), _) => text.push('\t'),
            (Some('f'), _) => text.push('\x0c'),
            (Some('u'), Some(character)) => {
                text.push(character);
                rest = &rest[4..];
            }
            (Some(literal), _) if "\\ \"'=:;#!$@".contains(literal) => text.push(literal),
            (other, _) => text.extend(['\\'].into_iter().chain(other)),
        }
    }
    text + rest
}

/// Whether a value may be meant literally, although [`unescape`] changes it. Continued lines and
/// PEM text have no other reading.
pub fn is_ambiguous(value: &str) -> bool {
    let joined = value.replace("\\\n", "").replace("\\\r", "");
    !value.contains("-----BEGIN") && unescape(&joined) != joined
}

/// The setting for one of Bitnami's variables `KAFKA_TLS_CLIENT_AUTH` and
/// `KAFKA_TLS_LISTENER_CLIENT_AUTH`.
pub fn client_auth_key(name: &str) -> Option<String> {
    match name
        .strip_prefix("KAFKA_TLS")?
        .strip_suffix("_CLIENT_AUTH")?
    {
        "" => Some("ssl.client.auth".to_owned()),
        listener => {
            let listener = listener.strip_prefix('_')?.to_ascii_lowercase();
            Some(format!("listener.name.{listener}.ssl.client.auth"))
        }
    }
}

/// Applies Bitnami's variables for client certificates, and warns about those for users. As in that
/// image, they concern only a node with TLS or SASL.
pub fn add_bitnami(settings: &mut Settings, variables: &[(String, String)]) {
    let Ok(listeners) = listeners::read(&settings.without_overruled()) else {
        return;
    };
    let protocols = || listeners.protocols.values();
    for (name, value) in variables.iter().filter(|it| !it.1.trim().is_empty()) {
        if let Some(key) = client_auth_key(name).filter(|_| protocols().any(|it| it.uses_tls())) {
            let (value, source) = (value.trim().to_owned(), Source::Environment(name.clone()));
            let setting = Setting { value, source };
            // The variable never weakens a value that the operator has set for the same key.
            let is_off = setting.value.eq_ignore_ascii_case("none");
            let replaces = |it: &Setting| {
                setting.wins_over(it) && !is_off && !it.value.eq_ignore_ascii_case("required")
            };
            // Bitnami ignores the variable of a listener that the node does not have.
            let is_for = |it: &String| {
                key.eq_ignore_ascii_case(&format!("listener.name.{it}.ssl.client.auth"))
            };
            let is_needed = !is_off || listeners.protocols.keys().any(is_for);
            if is_needed && settings.find(&key).is_none_or(replaces) {
                settings.set(&key, setting.value, setting.source);
            }
        }
    }
    let is_set = |name: &&str| variables.iter().any(|it| it.0 == *name);
    let users: Vec<&str> = USERS.into_iter().filter(is_set).collect();
    if !users.is_empty() && protocols().any(|it| it.uses_sasl()) {
        settings.warnings.push(format!(
            "ignored Bitnami's {}: create SCRAM users with sasl.scram.initial.users, and set PLAIN \
             users and the node's own login in listener.name.LISTENER.MECHANISM.sasl.jaas.config",
            users.join(", ")
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_in_a_properties_file() {
        for (value, expected) in [
            (
                "required \\\n  a=\"1\" \\\r\n\tb=2;",
                "required a=\"1\" b=2;",
            ),
            (r"^CN=(\\w+)\\\\$", r"^CN=(\w+)\\$"),
            (r#"a=\"b\"\nc\u00e9\:"#, "a=\"b\"\ncé:"),
            (r"(\w+)\.a\u12\", r"(\w+)\.a\u12\"),
            ("two\nlines", "two\nlines"),
        ] {
            assert_eq!(unescape(value), expected);
        }
    }

    #[test]
    fn only_an_escape_that_may_be_literal_is_ambiguous() {
        for value in [r"pass\tword", r"a\\b", r"CN=a\;b"] {
            assert!(is_ambiguous(value), "{value}");
        }
        for value in ["a \\\n b \\\r\n c", r"(\w+)", r"-----BEGIN X-----\nAA"] {
            assert!(!is_ambiguous(value), "{value}");
        }
    }
}
