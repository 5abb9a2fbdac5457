//! Starts the user's commands with the variables and placeholders of a run, and keeps their output.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use ottla::Broker;
use ottla_operations::shell::quote;
use rustix::process::Signal;

use super::container::Container;
use crate::dependency::REGISTRY;
use crate::input::read_lines;
use crate::proxy::Endpoints;
use crate::scratch::process::Group;
use crate::session::{Halt, Session};
use crate::spec::Spec;

/// A report has only the end of a longer log.
const LOG_BYTES: u64 = 4 << 20;
const LINES_SHOWN: usize = 12;
const LINE_WIDTH: usize = 200;
const POLL: Duration = Duration::from_millis(10);
/// A frozen instance may hold a lock for which `--stored` waits.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// Below the ephemeral ports, so that no connection takes an instance's port during its restart.
const FIRST_PORT: usize = 20_000;
const PORTS: usize = 10_000;
/// The shell's codes for a program that it cannot execute or find.
const NOT_EXECUTED: [i32; 2] = [126, 127];

struct Variable {
    placeholder: String,
    name: String,
    value: String,
}

fn variable(placeholder: &str, name: &str, value: impl ToString) -> Variable {
    Variable {
        placeholder: format!("{{{placeholder}}}"),
        name: name.to_owned(),
        value: value.to_string(),
    }
}

/// A running instance. The engine's client ends first, so that it creates no container later.
pub struct Launched {
    group: Group,
    container: Option<Container>,
}

impl Launched {
    pub fn signal(&self, signal: Signal) {
        match &self.container {
            Some(container) => container.signal(signal),
            None => self.group.signal(signal),
        }
    }

    pub fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.group.status()
    }
}

pub struct Launcher<'a> {
    spec: &'a Spec,
    /// Has the log, and the files of the shell commands.
    directory: PathBuf,
    /// The subdirectory that belongs to the service.
    shared: PathBuf,
    /// The addresses that bypass the proxy, for the shell commands.
    direct: Endpoints,
    registry: String,
    /// A free port for each instance.
    ports: Vec<u16>,
    log: File,
}

impl<'a> Launcher<'a> {
    pub fn new(
        spec: &'a Spec,
        directory: PathBuf,
        broker: &Broker,
        ca_certificate: &str,
    ) -> Result<Self, String> {
        let failed = |why| format!("cannot write to {}: {why}", directory.display());
        directory.to_str().ok_or("set TMPDIR to a path in UTF-8")?;
        let shared = directory.join("service");
        fs::create_dir(&shared).map_err(failed)?;
        fs::write(directory.join("ca.pem"), ca_certificate).map_err(failed)?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(directory.join("log"));
        let dependencies = spec.dependencies.iter();
        Ok(Launcher {
            spec,
            shared,
            direct: Endpoints {
                bootstrap: broker.bootstrap().into(),
                dependencies: dependencies
                    .map(|it| (it.name.clone(), it.value.clone()))
                    .collect(),
            },
            registry: broker.schema_registry_url().unwrap_or_default().into(),
            ports: (0..spec.instances)
                .map(|_| free_port())
                .collect::<Result<_, _>>()?,
            log: log.map_err(failed)?,
            directory,
        })
    }

    fn variables(&self, endpoints: &Endpoints, instance: usize) -> Vec<Variable> {
        let proxied = endpoints
            .dependencies
            .iter()
            .find(|(name, _)| name == REGISTRY);
        let registry = proxied.map_or(&self.registry, |(_, url)| url);
        let mut variables = vec![
            variable("bootstrap", "KAFKA_BOOTSTRAP_SERVERS", &endpoints.bootstrap),
            variable("registry", REGISTRY, registry),
            variable("dir", "OTTLA_CHAOS_DIR", self.shared.display()),
            variable("free-port", "OTTLA_CHAOS_PORT", self.ports[instance - 1]),
            variable(
                "ca-file",
                "OTTLA_CHAOS_CA_FILE",
                self.directory.join("ca.pem").display(),
            ),
        ];
        for (name, value) in &endpoints.dependencies {
            variables.push(variable(&format!("dependency:{name}"), name, value));
        }
        variables
    }

    fn command(&self, program: &str, variables: &[Variable]) -> Command {
        let mut command = Command::new(program);
        // Python would otherwise lose its last lines when it is killed.
        command.env("PYTHONUNBUFFERED", "1");
        command.envs(&self.spec.options.env);
        command.envs(variables.iter().map(|it| (&it.name, &it.value)));
        command
    }

    pub fn start_instance(
        &self,
        instance: usize,
        name: &str,
        endpoints: &Endpoints,
    ) -> io::Result<Launched> {
        let mut variables = self.variables(endpoints, instance);
        variables.push(variable("instance", "OTTLA_CHAOS_INSTANCE", instance));
        let mut words = self.spec.options.command.clone();
        for word in &mut words {
            for it in &variables {
                *word = word.replace(&it.placeholder, &it.value);
            }
        }
        let names = variables.iter().map(|it| it.name.as_str());
        let container = Container::wrap(&mut words, names, &self.directory)?;
        let mut command = self.command(&words[0], &variables);
        command.args(&words[1..]);
        command
            .stdout(self.log.try_clone()?)
            .stderr(self.log.try_clone()?);
        writeln!(&self.log, "--- {name} starts")?;
        let group = Group::spawn(command)?;
        Ok(Launched { group, container })
    }

    pub fn program(&self) -> &str {
        &self.spec.options.command[0]
    }

    /// Runs `--setup`, and returns the processes that it has left in the background.
    pub fn run_setup(&self, session: Session<'_>) -> Result<Option<Group>, Halt> {
        let Some(script) = &self.spec.options.setup else {
            return Ok(None);
        };
        let mut group = self.start_shell("setup", script, Vec::new())?;
        let status = wait("setup", &mut group, Duration::MAX, session)?;
        self.require_success("setup", status)?;
        Ok(Some(group))
    }

    /// The lines that `--stored` prints, if there is such a command.
    pub fn list_stored(&self, session: Session<'_>) -> Result<Vec<String>, Halt> {
        let Some(script) = &self.spec.options.stored else {
            return Ok(Vec::new());
        };
        let mut group = self.start_shell("stored", script, Vec::new())?;
        self.require_success("stored", wait("stored", &mut group, READ_TIMEOUT, session)?)?;
        let lines = read_lines(&self.directory.join("stored.out"));
        let lines = lines.map_err(|why| format!("the output of --stored is invalid: {why}"))?;
        Ok(lines.into_iter().map(|(_, line)| line).collect())
    }

    /// Runs `--check` on these JSON lines, and returns its complaint.
    pub fn run_check(
        &self,
        script: &str,
        inputs: &str,
        outputs: &str,
        session: Session<'_>,
    ) -> Result<Option<String>, Halt> {
        let inputs = self.write("inputs.jsonl", inputs.as_bytes())?;
        let outputs = self.write("outputs.jsonl", outputs.as_bytes())?;
        let files = vec![
            variable("inputs-file", "OTTLA_CHAOS_INPUTS_FILE", inputs),
            variable("outputs-file", "OTTLA_CHAOS_OUTPUTS_FILE", outputs),
        ];
        let mut group = self.start_shell("check", &format!("exec >&2; {script}"), files)?;
        let status = wait("check", &mut group, READ_TIMEOUT, session)?;
        if status.code().is_some_and(|it| NOT_EXECUTED.contains(&it)) {
            self.require_success("check", status)?;
        }
        let output = output_lines(&self.directory.join("check.err")).pop();
        Ok((!status.success()).then(|| output.unwrap_or(format!("it {}", describe_exit(status)))))
    }

    /// Starts `--feed`, with a record's value as its standard input.
    pub fn start_feed(&self, script: &str, value: &[u8]) -> Result<Group, String> {
        let record = quote(&self.write("feed.in", value)?);
        self.start_shell("feed", &format!("exec <{record}; {script}"), Vec::new())
    }

    /// Returns the file's path.
    fn write(&self, name: &str, content: &[u8]) -> Result<String, String> {
        let path = self.directory.join(name);
        fs::write(&path, content)
            .map_err(|why| format!("cannot write {}: {why}", path.display()))?;
        Ok(path.display().to_string())
    }

    /// Starts the shell command of a flag, with its output in `FLAG.out` and `FLAG.err`.
    fn start_shell(
        &self,
        flag: &str,
        script: &str,
        mut variables: Vec<Variable>,
    ) -> Result<Group, String> {
        let failed = |why: io::Error| format!("cannot run --{flag}: {why}");
        variables.extend(self.variables(&self.direct, 1));
        let mut script = script.to_owned();
        for it in &variables {
            script = script.replace(&it.placeholder, &quote(&it.value));
        }
        let errors = self.directory.join(format!("{flag}.err"));
        let mut command = self.command("/bin/sh", &variables);
        command.args(["-c", &script]);
        command.stdout(File::create(errors.with_extension("out")).map_err(failed)?);
        command.stderr(File::create(&errors).map_err(failed)?);
        Group::spawn(command).map_err(failed)
    }

    /// The error has the end of what the flag's command wrote to standard error.
    pub fn require_success(&self, flag: &str, status: ExitStatus) -> Result<(), String> {
        if status.success() {
            return Ok(());
        }
        let errors = last_lines(&self.directory.join(format!("{flag}.err")));
        Err(format!("--{flag} {}{errors}", describe_exit(status)))
    }

    fn files(&self) -> impl Iterator<Item = fs::DirEntry> {
        fs::read_dir(&self.shared).into_iter().flatten().flatten()
    }

    /// Whether the service has created files in `{dir}`.
    pub fn has_files(&self) -> bool {
        self.files().next().is_some()
    }

    /// The name, size and time of each file in `{dir}` that `--stored` or `--check` names, and of
    /// their SQLite journals.
    pub fn store_files(&self) -> Vec<(String, u64, Option<SystemTime>)> {
        let options = &self.spec.options;
        let mut files = Vec::new();
        for file in self.files() {
            let name = file.file_name().to_string_lossy().into_owned();
            let database = name.trim_end_matches("-wal").trim_end_matches("-journal");
            let mut scripts = options.stored.iter().chain(&options.check);
            if scripts.any(|it| it.contains(&format!("/{database}")))
                && let Ok(metadata) = file.metadata()
                && metadata.is_file()
            {
                files.push((name, metadata.len(), metadata.modified().ok()));
            }
        }
        files
    }

    /// Whether the service keeps state outside Kafka, as far as the test can tell.
    pub fn has_state(&self) -> bool {
        let options = &self.spec.options;
        let has_store = options.stored.is_some() || !options.dependency.is_empty();
        has_store || options.setup.is_some() || self.has_files()
    }

    pub fn log(&self) -> Vec<u8> {
        tail(&self.directory.join("log"))
    }

    /// The end of the log, to be appended to a sentence.
    pub fn last_lines(&self) -> String {
        last_lines(&self.directory.join("log"))
    }
}

/// The runs of one process never get the same port, and other processes start elsewhere.
fn free_port() -> Result<u16, String> {
    static TAKEN: AtomicUsize = AtomicUsize::new(0);
    let start = std::process::id() as usize * 101;
    let mut ports = (0..PORTS).map(|_| {
        let index = start + TAKEN.fetch_add(1, Ordering::Relaxed);
        (FIRST_PORT + index % PORTS) as u16
    });
    let free = ports.find(|it| TcpListener::bind((Ipv4Addr::LOCALHOST, *it)).is_ok());
    free.ok_or_else(|| format!("cannot find a free port from {FIRST_PORT} on 127.0.0.1"))
}

fn wait(
    flag: &str,
    group: &mut Group,
    limit: Duration,
    session: Session<'_>,
) -> Result<ExitStatus, Halt> {
    let started = Instant::now();
    loop {
        session.check()?;
        let status = group.status();
        if let Some(status) = status.map_err(|why| format!("cannot run --{flag}: {why}"))? {
            return Ok(status);
        }
        if limit < started.elapsed() {
            return Err(format!("--{flag} did not end within {limit:?}").into());
        }
        thread::sleep(POLL);
    }
}

pub fn describe_exit(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("exits with code {code}"),
        None => format!("ends with {status}"),
    }
}

fn tail(path: &Path) -> Vec<u8> {
    let read = || -> io::Result<Vec<u8>> {
        let mut file = File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(LOG_BYTES);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(LOG_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().unwrap_or_else(|why| format!("cannot read {}: {why}", path.display()).into())
}

/// The last lines of a file, shortened.
fn output_lines(path: &Path) -> Vec<String> {
    let bytes = tail(path);
    let text = String::from_utf8_lossy(&bytes);
    let is_output = |it: &&str| !it.trim().is_empty() && !it.starts_with("--- instance ");
    let lines: Vec<&str> = text.lines().filter(is_output).collect();
    let shown = lines[lines.len().saturating_sub(LINES_SHOWN)..].iter();
    shown
        .map(|it| it.replace('\t', "    ").chars().take(LINE_WIDTH).collect())
        .collect()
}

fn last_lines(path: &Path) -> String {
    match &output_lines(path)[..] {
        [] => String::new(),
        lines => format!("\n  Its output ends with:\n  | {}", lines.join("\n  | ")),
    }
}
