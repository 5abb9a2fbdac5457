//! Prints and parses scripts as RON, with one line per operation or fault.

use ron::extensions::Extensions;
use ron::ser::PrettyConfig;

use crate::script::Script;

/// The nesting depth down to which lists and maps are broken into lines.
const DEPTH: usize = 3;

/// Prints a script, with `about` as a comment above it.
pub fn print(script: &Script, about: &str) -> String {
    let config = PrettyConfig::new()
        .depth_limit(DEPTH)
        .indentor("  ")
        .extensions(Extensions::IMPLICIT_SOME);
    let text = ron::ser::to_string_pretty(script, config).expect("every script can be serialized");
    let about: String = about.lines().map(|line| format!("// {line}\n")).collect();
    format!("{about}{text}\n")
}

/// Parses a script.
pub fn parse(text: &str) -> Result<Script, String> {
    let options = ron::Options::default().with_default_extension(Extensions::IMPLICIT_SOME);
    options.from_str(text).map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use super::{parse, print};
    use crate::swarm::{self, Profile};

    #[test]
    fn script_round_trips() {
        for seed in 0..50 {
            let script = swarm::script(seed, Profile::Mixed);
            let text = print(&script, "a seed\nand more");
            assert_eq!(parse(&text), Ok(script), "{text}");
        }
    }

    #[test]
    fn invalid_time_is_rejected_with_a_message() {
        let text = print(&swarm::script(1, Profile::Mixed), "");
        let wrong = text.replacen("horizon: \"", "horizon: \"x", 1);
        let why = parse(&wrong).expect_err("the time is invalid");
        assert!(why.contains("invalid time"), "{why}");
    }
}
