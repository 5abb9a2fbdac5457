//! The manual's table of settings matches the code.

use ottla::client::SETTINGS;

#[test]
fn manual_lists_every_setting() {
    let manual = include_str!("../../../../../docs/client/settings.md");
    for it in SETTINGS {
        let default = match it.default {
            "" => String::new(),
            value => format!("`{value}`"),
        };
        let row = format!("| `{}` | {default} | {} |", it.name, it.meaning);
        assert!(
            manual.contains(&row),
            "docs/client/settings.md lacks: {row}"
        );
    }
}
