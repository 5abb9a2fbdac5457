//! A setting is documented as having an effect exactly if the product's source reads it. The
//! startup warning, DescribeConfigs and the manual all rely on this.

use ottla_metadata::config::{Definition, Scope, definitions};
use ottla_tidy::{Source, sources};

const CONFIG_MODULE: &str = "core/metadata/src/config/";

/// The product's code without whitespace, comments, tests and the catalog's own tables.
fn product_code() -> Vec<(String, String)> {
    let is_table = |source: &Source| {
        let file = source.path.strip_prefix(CONFIG_MODULE);
        file.is_some_and(|file| file.starts_with("keys/") || file == "synonyms.rs")
    };
    let code = |source: Source| {
        let words = source.code().flat_map(|(_, line)| line.split_whitespace());
        (source.path.clone(), words.collect())
    };
    [
        "core",
        "crates/runtime/src",
        "crates/settings/src",
        "bindings/rust/src",
        "server/src",
    ]
    .into_iter()
    .flat_map(|folder| sources(folder, ".rs"))
    .filter(|source| !source.is_test() && !source.is_generated() && !is_table(source))
    // The client has settings of its own, some with the same names.
    .filter(|source| !source.path.starts_with("core/client/"))
    .map(code)
    .collect()
}

/// Whether the code names the setting other than to assign it a default, as in `("name", "1")`.
fn is_read(code: &[(String, String)], setting: &Definition) -> bool {
    let literal = format!("\"{}\"", setting.name);
    code.iter().any(|(_, text)| {
        text.match_indices(&literal).any(|(at, _)| {
            let (before, after) = (&text[..at], &text[at + literal.len()..]);
            !(before.ends_with('(') && after.starts_with(",\""))
        })
    })
}

/// The group config whose default or bound a broker setting is. `GroupConfig` reads them together.
fn group_config(setting: &Definition) -> Option<&'static Definition> {
    let name = setting.name.strip_prefix("group.")?;
    let (protocol, rest) = name.split_once('.')?;
    let bounded = rest.strip_prefix("min.").or(rest.strip_prefix("max."));
    let names = match bounded {
        Some(rest) => vec![
            format!("{protocol}.{rest}"),
            format!("{protocol}.num.{rest}"),
        ],
        None => vec![name.to_owned()],
    };
    let mut configs = definitions(Scope::Group).iter();
    configs.find(|config| names.iter().any(|name| name == config.name))
}

#[test]
fn settings_have_a_description_exactly_if_the_code_reads_them() {
    let code = product_code();
    let mut wrong = Vec::new();
    let settings = [Scope::Broker, Scope::Topic, Scope::Group]
        .into_iter()
        .flat_map(definitions);
    for setting in settings.filter(|it| !it.security) {
        let names = [setting].into_iter().chain(setting.topic_setting());
        let mut names = names.chain(group_config(setting));
        match (names.any(|it| is_read(&code, it)), setting.has_effect()) {
            (true, false) => wrong.push(format!("{} is read: describe it", setting.name)),
            (false, true) => wrong.push(format!("{} is not read: remove its text", setting.name)),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "in {CONFIG_MODULE}keys: {wrong:#?}");
}

/// The test above cannot see a name that is assembled at run time.
#[test]
fn setting_names_are_spelled_out() {
    for (path, text) in product_code() {
        for getter in ["integer", "is", "list", "configured", "explicit"] {
            let computed = text.contains(&format!(".{getter}(&format!("));
            assert!(!computed, "{path} computes the name of a setting");
        }
    }
}
