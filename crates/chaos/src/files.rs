//! Writes the plan, the timeline and the log of a violation.

use std::fs;
use std::path::{Path, PathBuf};

use ottla_operations::shell;

use crate::plan::PlanFile;
use crate::report::Violation;
use crate::run::Outcome;
use crate::spec::Spec;
use crate::timeline;

const DEFAULT_DIRECTORY: &str = "ottla-chaos";

/// Also sets the violation's paths, and the command that repeats it.
pub fn write(
    spec: &Spec,
    name: &str,
    outcome: &Outcome,
    violation: &mut Violation,
) -> Result<(), String> {
    let directory = spec.options.report_dir.as_deref();
    let directory = directory.unwrap_or(Path::new(DEFAULT_DIRECTORY));
    let failed = |why| {
        let directory = directory.display();
        format!("cannot write to {directory}: {why}. Choose another --report-dir.")
    };
    let write = |extension: &str, content: &[u8]| -> Result<PathBuf, String> {
        let path = directory.join(format!("{name}.{extension}"));
        fs::write(&path, content).map_err(failed)?;
        Ok(path)
    };
    fs::create_dir_all(directory).map_err(failed)?;
    let plan = write(
        "json",
        PlanFile::write(&outcome.plan, &spec.options).as_bytes(),
    )?;
    violation.repeat = Some(repeat_command(spec, &plan));
    violation.plan = Some(plan);
    violation.log = Some(write("log", &outcome.log)?);
    let page = timeline::page(spec, outcome, violation);
    violation.timeline = Some(write("html", page.as_bytes())?);
    Ok(())
}

fn repeat_command(spec: &Spec, plan: &Path) -> String {
    let options = &spec.options;
    let seconds = |it: std::time::Duration| format!("{}s", it.as_secs());
    let mut words = vec!["ottla".to_owned(), "chaos".to_owned()];
    let flags = [
        ("--plan", Some(plan.display().to_string())),
        ("--setup", options.setup.clone()),
        ("--feed", options.feed.clone()),
        ("--stored", options.stored.clone()),
        ("--check", options.check.clone()),
        ("--time", options.time.map(seconds)),
        ("--patience", options.patience.map(seconds)),
    ];
    for (flag, value) in flags {
        if let Some(value) = value {
            words.extend([flag.to_owned(), shell::quote(&value)]);
        }
    }
    // Reports end up in CI logs, so the command takes credentials from the user's environment.
    if options.scram_password.is_some() {
        words.push(r#"--scram-password "${SCRAM_PASSWORD:?}""#.into());
    }
    for dependency in &spec.dependencies {
        let name = &dependency.name;
        let argument = match dependency.is_only_address() {
            true => shell::quote(&format!("{name}={}", dependency.value)),
            false => format!(r#""{name}=${{{name}:?}}""#),
        };
        words.extend(["--dependency".to_owned(), argument]);
    }
    format!("{} -- {}", words.join(" "), shell::join(&options.command))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;

    #[test]
    fn repeat_command_has_no_credentials() {
        let mut options = Options::new(["./billing", "a b"], "orders");
        options.stored = Some("cat {dir}/ids".into());
        options.scram_password = Some("secret".into());
        options.dependency = vec![
            "A=http://127.0.0.1:1".into(),
            "B=pg://user:secret@127.0.0.1:2".into(),
            "C=http://127.0.0.1:3?token=secret".into(),
        ];
        assert_eq!(
            repeat_command(&Spec::new(options).unwrap(), Path::new("a.json")),
            "ottla chaos --plan a.json --stored 'cat {dir}/ids' \
             --scram-password \"${SCRAM_PASSWORD:?}\" --dependency A=http://127.0.0.1:1 \
             --dependency \"B=${B:?}\" --dependency \"C=${C:?}\" -- ./billing 'a b'"
        );
    }
}
