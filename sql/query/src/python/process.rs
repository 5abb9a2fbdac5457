//! The child process of one Python function.
//!
//! The child's standard output is a socket for requests and responses. Each is a kind (1 byte), a
//! length (4) and a payload. The first request is the schema of the results, with the function in
//! its metadata. The others, and the results, are Arrow IPC streams with one batch.
//!
//! Its standard input is a pipe to which nothing is written. The pipe closes when this process
//! ends for any reason, and the child's process group is then killed.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use ottla_sql_dialect::{CreateFunction, PythonBody};

/// Returns true once the query no longer needs the results of its functions.
pub type Cancel = Arc<dyn Fn() -> bool + Send + Sync>;

/// Keeps the working directory out of `sys.path`, and the program out of the list of processes.
const BOOTSTRAP: &str = "import os, sys; sys.path = [it for it in sys.path if it]; \
                         exec(os.environ.pop('OTTLA_SQL_HOST'))";
/// The variables that a child inherits. The others may have credentials.
const INHERITED: [&str; 6] = ["LANG", "LC_ALL", "PATH", "PYTHONPATH", "TMPDIR", "TZ"];
/// A module may load a large model.
const LOAD_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between checks for the timeout and for a cancellation.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The limit of the built-in functions for one batch.
const MAX_RESPONSE_BYTES: u32 = 256 << 20;

const DATA: u8 = b'D';
const RAISED: u8 = b'R';
const TEMPORARY: u8 = b'T';

/// The reason why a call has no result.
pub(super) enum Failure {
    /// The function has failed, and its process continues.
    Raised(String),
    /// No row is the cause.
    Temporary(String),
    /// The process has ended, or does not respond.
    Lost(String),
}

/// All that is needed to start a function again.
pub(super) struct Program {
    pub(super) name: String,
    pub(super) returns: DataType,
    pub(super) timeout: Duration,
    interpreter: PathBuf,
    variables: Vec<String>,
    first_request: Vec<u8>,
    cancel: Cancel,
}

impl Program {
    pub(super) fn new(
        interpreter: &Path,
        variables: &[String],
        function: &CreateFunction,
        body: &PythonBody,
        cancel: &Cancel,
    ) -> Result<Program, ArrowError> {
        let returns = function.returns.to_arrow();
        // Without an argument, a function could not know the length of its result.
        let is_per_row = body.is_per_row || function.parameters.is_empty();
        let metadata = HashMap::from([
            ("name".to_owned(), function.name.text.clone()),
            ("source".to_owned(), body.source.clone()),
            ("per_row".to_owned(), is_per_row.to_string()),
        ]);
        let result = Field::new("result", returns.clone(), true);
        let schema = Schema::new_with_metadata(vec![result], metadata);
        Ok(Program {
            name: function.name.text.clone(),
            returns,
            timeout: Duration::from_millis(body.timeout_ms.unsigned_abs()),
            interpreter: interpreter.to_owned(),
            variables: variables.to_vec(),
            first_request: StreamWriter::try_new(Vec::new(), &schema)?.into_inner()?,
            cancel: cancel.clone(),
        })
    }

    /// Starts a process, and waits until it has loaded the function.
    pub(super) fn start(&self) -> Result<Process, String> {
        let failed = |why: String| {
            let interpreter = self.interpreter.display();
            format!(
                "cannot load {} with --python {interpreter}: {why}",
                self.name
            )
        };
        let mut process = self.spawn().map_err(|why| failed(why.to_string()))?;
        match process.exchange(self, &self.first_request, LOAD_TIMEOUT) {
            Ok(_) => Ok(process),
            Err(Failure::Raised(why) | Failure::Temporary(why) | Failure::Lost(why)) => {
                Err(failed(why))
            }
        }
    }

    fn spawn(&self) -> io::Result<Process> {
        let (socket, theirs) = UnixStream::pair()?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(POLL_INTERVAL))?;
        let names = self.variables.iter().map(String::as_str).chain(INHERITED);
        let child = Command::new(&self.interpreter)
            .args(["-c", BOOTSTRAP, &self.name])
            .env_clear()
            // `hash()` of a string must not change with a restart, because it may be in a key.
            .env("PYTHONHASHSEED", "0")
            .envs(names.filter_map(|it| Some((it, std::env::var_os(it)?))))
            .env("OTTLA_SQL_HOST", include_str!("host.py"))
            .stdin(Stdio::piped())
            .stdout(OwnedFd::from(theirs))
            // The child kills its own group, and Ctrl-C must not look like a crash.
            .process_group(0)
            .spawn()?;
        Ok(Process { child, socket })
    }
}

/// Dropping it kills the child.
pub(super) struct Process {
    child: Child,
    socket: UnixStream,
}

impl Process {
    pub(super) fn call(
        &mut self,
        program: &Program,
        arguments: &RecordBatch,
    ) -> Result<ArrayRef, Failure> {
        let name = &program.name;
        let request = encode(arguments).map_err(|why| {
            Failure::Raised(format!("cannot pass the arguments of {name}: {why}"))
        })?;
        let response = self.exchange(program, &request, program.timeout)?;
        let invalid = |why| Failure::Lost(format!("the result of {name} is invalid: {why}"));
        let reader = StreamReader::try_new(&response[..], None);
        let batch = reader.and_then(|mut it| it.next().transpose());
        let batch = batch.map_err(|why| invalid(why.to_string()))?;
        match batch.as_ref().map(RecordBatch::columns) {
            Some([it])
                if it.len() == arguments.num_rows() && *it.data_type() == program.returns =>
            {
                Ok(it.clone())
            }
            _ => Err(invalid("it has another length or type".to_owned())),
        }
    }

    fn exchange(
        &mut self,
        program: &Program,
        request: &[u8],
        timeout: Duration,
    ) -> Result<Vec<u8>, Failure> {
        let name = &program.name;
        let mut channel = Channel {
            socket: &self.socket,
            deadline: Instant::now() + timeout,
            cancel: &program.cancel,
        };
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        let error = match channel.exchange(request) {
            Ok((DATA, payload)) => return Ok(payload),
            Ok((RAISED, payload)) => return Err(Failure::Raised(text(payload))),
            Ok((_, payload)) => return Err(Failure::Temporary(text(payload))),
            Err(error) => error,
        };
        if (program.cancel)() {
            let message = format!("the query stopped during a call of {name}");
            return Err(Failure::Temporary(message));
        }
        Err(Failure::Lost(match error.kind() {
            ErrorKind::TimedOut => {
                format!("{name} timed out after {} ms", timeout.as_millis())
            }
            ErrorKind::InvalidData => format!("the process of {name} {error}"),
            _ => match self.kill() {
                Ok(status) => format!("the process of {name} ended with {status}"),
                Err(why) => format!("the process of {name} failed: {error}, and {why}"),
            },
        }))
    }

    /// A child that has already ended keeps its own status.
    fn kill(&mut self) -> io::Result<std::process::ExitStatus> {
        drop(self.child.stdin.take());
        self.child.kill()?;
        self.child.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The pipe is closed even after an error, and that also kills the child.
        let _status = self.kill();
    }
}

fn encode(batch: &RecordBatch) -> Result<Vec<u8>, ArrowError> {
    let mut writer = StreamWriter::try_new(Vec::new(), batch.schema_ref())?;
    writer.write(batch)?;
    writer.into_inner()
}

/// The socket during one request.
struct Channel<'a> {
    socket: &'a UnixStream,
    deadline: Instant,
    cancel: &'a Cancel,
}

impl Channel<'_> {
    fn exchange(&mut self, request: &[u8]) -> io::Result<(u8, Vec<u8>)> {
        let invalid = |what| io::Error::new(ErrorKind::InvalidData, what);
        let length = u32::try_from(request.len()).map_err(|_| invalid("cannot take 4 GiB"))?;
        self.write_all(&[&[DATA][..], &length.to_be_bytes()].concat())?;
        self.write_all(request)?;
        let mut head = [0; 5];
        self.read_exact(&mut head)?;
        let [kind, length @ ..] = head;
        let length = u32::from_be_bytes(length);
        if ![DATA, RAISED, TEMPORARY].contains(&kind) {
            return Err(invalid("wrote something other than a response"));
        } else if length > MAX_RESPONSE_BYTES {
            return Err(invalid("returned more than 256 MiB"));
        }
        let mut payload = vec![0; length as usize];
        self.read_exact(&mut payload)?;
        Ok((kind, payload))
    }

    /// Only an operation that would block can time out, so a suspension of this process does not
    /// discard a response that has arrived.
    fn repeat(
        &self,
        mut operation: impl FnMut(&UnixStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        while !(self.cancel)() {
            match operation(self.socket) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
            if self.deadline <= Instant::now() {
                break;
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

impl Read for Channel<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.repeat(|mut socket| socket.read(buffer))
    }
}

impl Write for Channel<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.repeat(|mut socket| socket.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
