//! The rules of this repository that neither the compiler nor clippy can check.

mod cycles;
mod dependencies;
mod documents;
mod layout;
mod links;
mod modules;
mod planted;
mod purity;
mod subsystems;
mod tokens;

/// Fails with the rule and one line per violation, if there are any.
fn report(rule: &str, violations: Vec<String>) {
    assert!(
        violations.is_empty(),
        "{rule}:\n  {}",
        violations.join("\n  ")
    );
}
