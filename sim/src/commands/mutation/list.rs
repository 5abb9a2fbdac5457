//! The list of mutants that `ottla-mutation` has written.

use std::{env, fs};

use ottla_mutant::VARIABLE;

const LIST: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/mutants.tsv");

/// One mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The hash that identifies it.
    pub id: u64,
    /// The part of the protocol code, such as `quorum`.
    pub area: String,
    /// Its file and line.
    pub place: String,
    /// What it changes.
    pub change: String,
}

impl Mutant {
    fn parse(line: &str) -> Option<Mutant> {
        let mut fields = line.split('\t');
        Some(Mutant {
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
            area: fields.next()?.to_owned(),
            place: fields.next()?.to_owned(),
            change: fields.next()?.to_owned(),
        })
    }
}

/// Fails if the environment enables a mutant that this build lacks. Its runs would pass, as if the
/// mutant had survived.
pub fn validate_enabled() -> Result<(), String> {
    let Some(text) = env::var_os(VARIABLE) else {
        return Ok(());
    };
    let text = text.to_string_lossy();
    let mutants = load().map_err(|why| format!("{VARIABLE} is set: {why}"))?;
    let id = u64::from_str_radix(&text, 16).ok();
    if mutants.iter().any(|it| Some(it.id) == id) {
        return Ok(());
    }
    Err(format!(
        "{VARIABLE}={text} is not a mutant of this build; copy an ID from {LIST}"
    ))
}

/// The mutants of this build, in the order of the source.
pub fn load() -> Result<Vec<Mutant>, String> {
    let text = fs::read_to_string(LIST)
        .map_err(|why| format!("cannot read {LIST}: {why}; run this command with sim/mutated"))?;
    let mut mutants = Vec::new();
    for line in text.lines() {
        mutants.push(Mutant::parse(line).ok_or_else(|| format!("{LIST} has the line {line:?}"))?);
    }
    Ok(mutants)
}
