//! Runs Python functions, each in a child process of its query. `docs/sql/user-functions.md` is the
//! guide.
//!
//! `calls` decides whether a failure is temporary or belongs to a row, `process` talks to the
//! child, and `host.py` is the child's program. No process starts without `--python`, and none for
//! code that `allowed` does not list.

mod allowed;
mod calls;
mod process;

use std::path::PathBuf;
use std::sync::Arc;

use ottla_sql_dialect::{CreateFunction, Edit, Foreign, FunctionBody, Functions, Statement};

use self::allowed::Allowed;
use self::calls::Calls;
pub use self::process::Cancel;
use self::process::Program;
use crate::error::{Error, ErrorKind, Result};

/// The flags that enable Python functions. By default, none runs.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(about = None, long_about = None, next_help_heading = "Python functions")]
pub struct Python {
    /// Run the catalog's Python functions with this interpreter. Their code gets your rights on
    /// this machine
    #[arg(long, value_name = "PROGRAM")]
    python: Option<PathBuf>,
    /// Pass this environment variable to the functions
    #[arg(long, value_name = "NAME", requires = "python")]
    python_env: Vec<String>,
    /// Run only the Python functions that this SQL script creates, with exactly its source. You can
    /// repeat the flag [default: any function of the catalog]
    #[arg(long, value_name = "FILE", requires = "python", value_parser = Allowed::read)]
    python_allow: Vec<Allowed>,
}

impl Python {
    /// Whether it runs any code that the catalog has.
    pub fn trusts_catalog(&self) -> bool {
        self.python.is_some() && self.python_allow.is_empty()
    }

    /// Starts and loads the Python functions among `functions`, and blocks meanwhile. A process
    /// ends when the last plan that calls it is dropped. `host` names this program in errors.
    pub fn start(&self, functions: &mut Functions, host: &str, cancel: &Cancel) -> Result {
        for function in &functions.definitions {
            if function.is_python() {
                let running = self.load(&function.parse()?, host, cancel)?;
                functions.running.insert(function.name.clone(), running);
            }
        }
        Ok(())
    }

    fn load(
        &self,
        function: &CreateFunction,
        host: &str,
        cancel: &Cancel,
    ) -> Result<Arc<dyn Foreign>> {
        let name = &function.name.text;
        let FunctionBody::Python(body) = &function.body else {
            let message = format!("the statement of the function {name} is corrupt; replace it");
            return Err(Error::invalid(message));
        };
        let Some(interpreter) = &self.python else {
            return Err(Error::invalid(format!(
                "{name} is a Python function, and {host} does not run those: start it with \
                 --python PROGRAM, if you trust the authors of the functions"
            )));
        };
        if !self.trusts_catalog() && !self.python_allow.iter().any(|it| it.has(name, body)) {
            return Err(Error::invalid(format!(
                "no --python-allow script of {host} has this source of the Python function {name}: \
                 review it, add its statement to such a script, and start the program again"
            )));
        }
        let program = Program::new(interpreter, &self.python_env, function, body, cancel)?;
        let calls = Calls::start(program).map_err(|why| Error::new(ErrorKind::Unavailable, why))?;
        Ok(Arc::new(calls))
    }
}

/// The rights of a session's statements to Python functions.
#[derive(Clone, Debug)]
pub enum PythonAccess {
    /// The user has started this process.
    Local(Python),
    /// An HTTP caller can create functions, and run those of the catalog.
    Remote(Python),
    /// An HTTP caller can neither create nor call one.
    Denied,
}

impl PythonAccess {
    /// Checks a statement, and starts the functions that it runs in this process.
    pub(crate) fn prepare(&self, statement: &mut Statement, cancel: &Cancel) -> Result {
        const HOST: &str = "this command";
        if let Statement::Edit(edit) = statement
            && let Edit::CreateFunction(function) = &**edit
            && let FunctionBody::Python(_) = function.body
        {
            self.check(&function.name.text)?;
            // Loading finds syntax errors and missing modules early. A worker must not do it,
            // because its caller may lack the permission to write to the catalog.
            if let PythonAccess::Local(python) = self
                && python.python.is_some()
            {
                python.load(function, HOST, cancel)?;
            }
            return Ok(());
        }
        let runs_here = !matches!(statement, Statement::Persist(_));
        if let Some(functions) = statement.functions_mut()
            && let Some(first) = functions.definitions.iter().find(|it| it.is_python())
        {
            let python = self.check(&first.name)?;
            if runs_here {
                python.start(functions, HOST, cancel)?;
            }
        }
        Ok(())
    }

    fn check(&self, name: &str) -> Result<&Python> {
        match self {
            PythonAccess::Local(python) | PythonAccess::Remote(python) => Ok(python),
            PythonAccess::Denied => Err(Error::invalid(format!(
                "{name} is a Python function, and this worker accepts none over HTTP: use `ottla \
                 sql`, or start the worker with --python PROGRAM and --python-over-http"
            ))),
        }
    }
}
