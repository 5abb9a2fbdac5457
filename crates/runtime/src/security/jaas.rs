//! Writes JAAS entries, for settings that Ottla derives.

use std::fmt::Write;

use ottla_sasl::LoginModule;

/// A JAAS entry with these options.
pub fn jaas<'a, K: AsRef<str>>(
    module: LoginModule,
    options: impl IntoIterator<Item = (K, &'a str)>,
) -> String {
    let mut entry = format!("{} required", module.class());
    for (key, value) in options {
        let _ = write!(entry, " {}={}", quoted(key.as_ref()), quoted(value));
    }
    entry + ";"
}

/// A JAAS string. A dollar sign is escaped too, because it could start a provider's placeholder.
fn quoted(text: &str) -> String {
    let escape = |c: char| match c {
        '"' | '\\' | '$' | '\n' | '\r' => format!("\\{:03o}", u32::from(c)),
        c => c.to_string(),
    };
    format!("\"{}\"", text.chars().map(escape).collect::<String>())
}
