//! Collects the settings of a client.

use std::fmt::Display;
use std::marker::PhantomData;

use ottla_machine::Level;

use crate::runtime::Runtime;

/// Receives a client's log messages.
pub(crate) type Log = Box<dyn FnMut(Level, &str) + Send>;

/// Configures a producer, a consumer or an admin client. `build` validates the settings and returns
/// immediately; the client connects in the background.
pub struct Builder<C> {
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) runtime: Option<Runtime>,
    pub(crate) log: Log,
    pub(crate) topics: Option<Vec<String>>,
    pub(crate) listens: bool,
    client: PhantomData<fn() -> C>,
}

impl<C> Builder<C> {
    pub(crate) fn new(servers: &str) -> Builder<C> {
        Builder {
            settings: vec![("bootstrap.servers".into(), servers.into())],
            runtime: None,
            log: Box::new(|level, text| {
                if Level::Warn <= level {
                    eprintln!("ottla: {text}");
                }
            }),
            topics: None,
            listens: false,
            client: PhantomData,
        }
    }

    /// Sets one of the [`SETTINGS`](crate::SETTINGS), such as `linger.ms`.
    pub fn set(mut self, name: &str, value: impl Display) -> Builder<C> {
        self.settings.push((name.into(), value.to_string()));
        self
    }

    /// Shares the threads of a runtime with other clients.
    pub fn runtime(mut self, runtime: &Runtime) -> Builder<C> {
        self.runtime = Some(runtime.clone());
        self
    }

    /// Replaces the default log, which prints warnings to standard error. `log` runs on the
    /// client's thread and must not block.
    pub fn log(mut self, log: impl FnMut(Level, &str) + Send + 'static) -> Builder<C> {
        self.log = Box::new(log);
        self
    }
}
