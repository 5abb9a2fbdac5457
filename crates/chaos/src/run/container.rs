//! An instance that `docker run` or `podman run` starts. Signals to that command do not reach the
//! container, so they go through the engine, which finds the container by a label.

use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use ottla_operations::shell::quote;
use rustix::process::Signal;

use crate::scratch::cleaner;

const ENGINES: [&str; 2] = ["docker", "podman"];

/// Dropping it removes the container.
pub struct Container {
    /// As a word for the shell.
    engine: String,
    label: String,
    cleaner: Option<Child>,
}

impl Container {
    /// If the command runs a container, adds the options that give it these environment variables,
    /// the run's files and the proxy's ports.
    pub fn wrap<'a>(
        words: &mut Vec<String>,
        variables: impl Iterator<Item = &'a str>,
        directory: &Path,
    ) -> io::Result<Option<Container>> {
        let program = words[0].rsplit('/').next().unwrap_or_default();
        if !ENGINES.contains(&program) || words.get(1).is_none_or(|it| it != "run") {
            return Ok(None);
        }
        let label = format!("ottla-chaos={:016x}", getrandom::u64()?);
        let mut options = vec![format!("--label={label}")];
        let is_network =
            |word: &String| matches!(word.split('=').next(), Some("--net" | "--network"));
        if !words.iter().any(is_network) {
            options.push("--network=host".into());
        }
        options.extend(variables.map(|it| format!("--env={it}")));
        for name in ["service", "ca.pem"] {
            let path = directory.join(name).display().to_string();
            if !words.iter().any(|it| it.contains(&format!(":{path}"))) {
                options.push(format!("--volume={path}:{path}"));
            }
        }
        words.splice(2..2, options);
        let mut container = Container {
            engine: quote(&words[0]),
            label,
            cleaner: None,
        };
        // Podman's `rm --force` would first wait for a clean stop.
        let remove = format!(
            "{}; {}",
            container.script("kill"),
            container.script("rm --force")
        );
        container.cleaner = cleaner::start(&remove, "")?;
        Ok(Some(container))
    }

    fn script(&self, verb: &str) -> String {
        let Container { engine, label, .. } = self;
        format!(
            "for id in $({engine} ps --all --quiet --filter label={label}); do {engine} {verb} \"$id\"; done"
        )
    }

    pub fn signal(&self, signal: Signal) {
        let verb = match signal {
            // SIGSTOP would suspend only the container's first process.
            Signal::STOP => "pause",
            Signal::CONT => "unpause",
            Signal::TERM => "kill --signal TERM",
            _ => "kill",
        };
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &self.script(verb)]).stdin(Stdio::null());
        // This fails if the container has ended.
        let _ = shell.stdout(Stdio::null()).stderr(Stdio::null()).status();
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if let Some(cleaner) = &mut self.cleaner {
            // Waiting closes the pipe. It fails only if the shell has been reaped.
            let _ = cleaner.wait();
        }
    }
}
