//! Keys that follow their files, for clients and servers that have no thread to reload them.
//!
//! A new connection checks the files, at most once in [`RELOAD_INTERVAL`]. If the new files are
//! unusable, the old keys stay in use.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Instant, SystemTime};

use rustls::{ClientConfig, ServerConfig};

use crate::error::Error;
use crate::limits::RELOAD_INTERVAL;
use crate::settings::{BROKER_SETTINGS, LIBRDKAFKA_SETTINGS, Lookup, SETTINGS};
use crate::tls::{Tls, Usage};

/// A [`Tls`] whose settings are fixed, and whose files may change.
pub struct Reloading {
    settings: BTreeMap<&'static str, String>,
    warn: Box<dyn Fn(&str) + Send + Sync>,
    state: Mutex<State>,
}

struct State {
    tls: Tls,
    checked: Instant,
    error: Option<Error>,
}

impl Reloading {
    /// Loads the stores. `warn` receives each new reason why a reload has failed.
    pub fn load(
        usage: Usage,
        lookup: Lookup<'_>,
        warn: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Reloading, Error> {
        let tls = Tls::load(usage, lookup, SystemTime::now())?;
        let names = SETTINGS.iter().chain(match usage {
            Usage::Client => LIBRDKAFKA_SETTINGS,
            Usage::Listener | Usage::InterBroker => BROKER_SETTINGS,
        });
        Ok(Reloading {
            settings: names.filter_map(|it| Some((*it, lookup(it)?))).collect(),
            warn: Box::new(warn),
            state: Mutex::new(State {
                tls,
                checked: Instant::now(),
                error: None,
            }),
        })
    }

    /// Reloads the stores if their files have changed, and passes them to `read`.
    pub fn with<T>(&self, read: impl FnOnce(&Tls) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if RELOAD_INTERVAL <= state.checked.elapsed() {
            let lookup = |name: &str| self.settings.get(name).cloned();
            let error = state.tls.replace(&lookup, SystemTime::now()).err();
            if let Some(error) = error.as_ref().filter(|_| error != state.error) {
                (self.warn)(&format!(
                    "cannot reload, so the old TLS keys stay in use: {error}"
                ));
            }
            (state.checked, state.error) = (Instant::now(), error);
        }
        read(&state.tls)
    }
}

impl fmt::Debug for Reloading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reloading").finish_non_exhaustive()
    }
}

/// Returns the TLS configuration for the next connection of a server.
pub type ServerKeys = Arc<dyn Fn() -> Arc<ServerConfig> + Send + Sync>;

/// Supplies the TLS configuration for each new connection of a client. Clones are equal.
#[derive(Clone)]
pub struct ClientKeys(Arc<dyn Fn() -> Option<Arc<ClientConfig>> + Send + Sync>);

impl ClientKeys {
    /// Keys that `current` supplies. Without a configuration, a connection fails.
    pub fn new(current: impl Fn() -> Option<Arc<ClientConfig>> + Send + Sync + 'static) -> Self {
        ClientKeys(Arc::new(current))
    }

    /// Loads a client's `ssl.*` settings, and follows their files. `warn` receives the problems of
    /// the stores now, and those of later reloads.
    pub fn load(
        lookup: Lookup<'_>,
        warn: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<ClientKeys, Error> {
        let keys = Reloading::load(Usage::Client, lookup, warn)?;
        for warning in keys.with(|tls| tls.warnings().to_vec()) {
            (keys.warn)(&warning.to_string());
        }
        Ok(ClientKeys::new(move || keys.with(Tls::client_config)))
    }

    /// The configuration for the next connection.
    pub fn current(&self) -> Option<Arc<ClientConfig>> {
        (self.0)()
    }
}

impl fmt::Debug for ClientKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientKeys")
    }
}

impl PartialEq for ClientKeys {
    fn eq(&self, other: &ClientKeys) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for ClientKeys {}

// A panic leaves no half-made change: a reload replaces the keys as a whole.
impl std::panic::UnwindSafe for ClientKeys {}
impl std::panic::RefUnwindSafe for ClientKeys {}
