//! The rules of this repository that neither the compiler nor clippy can check.

mod cycles;
mod dependencies;
mod documents;
mod layout;
mod links;
mod planted;
mod purity;
mod tokens;

/// Fails with the rule and one line per violation, if there are any.
fn report(rule: &str, violations: Vec<String>) {
    assert!(
        violations.is_empty(),
        "{rule}:\n  {}",
        violations.join("\n  ")
    );
}
