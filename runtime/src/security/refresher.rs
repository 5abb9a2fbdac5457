//! The thread that reloads TLS keys, warns before certificates expire, and fetches OAuth key sets
//! and tokens. A node without any of these has no such thread.
//!
//! After a failure, the node keeps what it has and the thread tries again. An error that repeats is
//! logged once.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use ottla_broker::{Broker, BrokerCommand};
use ottla_io::CommandSender;
use ottla_machine::{Level, NodeId, Note};
use ottla_metadata::config::StaticConfig;

use super::oauth::OAuthSource;
use super::tls::{TlsEntry, TlsListeners};

/// How often the thread checks the files, the dynamic settings and the count of unknown key ids.
const POLL: Duration = Duration::from_millis(500);
/// Any client can send an unknown key id, so that causes at most one fetch in this time.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(10);
const DAY: Duration = Duration::from_secs(86_400);
/// A certificate that expires within this many days causes a daily warning.
const WARNING_DAYS: u64 = 30;
/// How long a stopping node waits for the thread, which may be waiting for an identity provider.
const STOP_TIMEOUT: Duration = Duration::from_millis(200);

type Notes = Box<dyn FnMut(Note) + Send>;

/// The state of the thread.
pub(crate) struct Refresher {
    listeners: Option<Arc<TlsListeners>>,
    entries: Vec<TlsEntry>,
    /// The last error of each entry's reload.
    errors: Vec<Option<ottla_pki::Error>>,
    fetches: Vec<Fetch>,
    /// The commands that the broker has not received yet.
    outbox: Vec<BrokerCommand>,
    statics: Arc<StaticConfig>,
    notes: Arc<Mutex<Notes>>,
}

/// The schedule of one key set or token.
struct Fetch {
    source: OAuthSource,
    due: Instant,
    failures: u32,
    error: Option<String>,
    /// The broker's count of unknown key ids, and the earliest time at which it may cause a fetch.
    unknown_keys: (u64, Instant),
}

/// Stops the thread when it is dropped.
pub(crate) struct RefresherThread {
    stop: Option<Sender<()>>,
    /// Disconnects when the thread ends. The lock only makes a node `Sync`.
    ended: Mutex<Receiver<()>>,
}

impl Refresher {
    /// Fetches each key set and token once, so that the first client can log in. Returns `None` if
    /// there is nothing to refresh. Otherwise it shares `notes` with the caller.
    pub(super) fn prepare(
        (listeners, entries): (Option<Arc<TlsListeners>>, &[TlsEntry]),
        sources: &[OAuthSource],
        statics: &StaticConfig,
        notes: &mut Notes,
    ) -> Result<Option<Refresher>, String> {
        if entries.is_empty() && sources.is_empty() {
            return Ok(None);
        }
        let shared = Arc::new(Mutex::new(std::mem::replace(notes, Box::new(drop))));
        let mut refresher = Refresher {
            listeners,
            entries: entries.to_vec(),
            errors: vec![None; entries.len()],
            fetches: Vec::new(),
            outbox: Vec::new(),
            statics: Arc::new(statics.clone()),
            notes: shared.clone(),
        };
        *notes = Box::new(move |note| log(&shared, note.level, note.text));
        for source in sources {
            let mut fetch = Fetch {
                source: source.clone(),
                due: Instant::now(),
                failures: 0,
                error: None,
                unknown_keys: (0, Instant::now()),
            };
            match fetch.attempt() {
                Err(error) if source.is_misuse(&error) => {
                    return Err(format!("listener {}: {error}", source.listener));
                }
                result => refresher
                    .outbox
                    .extend(fetch.report(result, &refresher.notes)),
            }
            refresher.fetches.push(fetch);
        }
        Ok(Some(refresher))
    }

    /// Starts the thread. The broker must have received its start command.
    pub fn start(mut self, broker: CommandSender<Broker>) -> io::Result<RefresherThread> {
        broker.send_all(self.outbox.drain(..));
        let ((stop, stopped), (alive, ended)) = (channel(), channel::<()>());
        let builder = thread::Builder::new().name("ottla-keys".to_owned());
        builder.spawn(move || {
            self.run(&broker, &stopped);
            drop(alive);
        })?;
        Ok(RefresherThread {
            stop: Some(stop),
            ended: Mutex::new(ended),
        })
    }

    fn run(mut self, broker: &CommandSender<Broker>, stopped: &Receiver<()>) {
        let mut next_warning = Instant::now();
        loop {
            if next_warning <= Instant::now() {
                next_warning = Instant::now() + DAY;
                for (level, text) in self.entries.iter().flat_map(expiry_warnings) {
                    log(&self.notes, level, text);
                }
            }
            let due = self
                .fetches
                .iter()
                .map(|it| it.due.saturating_duration_since(Instant::now()));
            if stopped.recv_timeout(due.fold(POLL, Duration::min)) != Err(RecvTimeoutError::Timeout)
            {
                return;
            }
            self.reload(broker);
            for fetch in &mut self.fetches {
                if fetch.has_unknown_keys(broker) || fetch.due <= Instant::now() {
                    let result = fetch.attempt();
                    broker.send_all(fetch.report(result, &self.notes));
                }
            }
        }
    }

    fn reload(&mut self, broker: &CommandSender<Broker>) {
        let Some(listeners) = &self.listeners else {
            return;
        };
        let Some(image) = broker.inspect(|it| it.committed_image().cloned()).flatten() else {
            return;
        };
        let node = NodeId(self.statics.integer("node.id") as i32);
        let running = self
            .statics
            .running(&image.layers(None, node, &self.statics));
        for at in 0..self.entries.len() {
            let result = self.entries[at].reload(&running);
            let (entry, error) = (&self.entries[at], result.as_ref().err());
            let name = &entry.name;
            if result == Ok(true) {
                listeners.replace(self.entries.clone());
                log(
                    &self.notes,
                    Level::Info,
                    format!("listener {name}: reloaded the TLS keys"),
                );
                entry
                    .warnings()
                    .for_each(|it| log(&self.notes, Level::Warn, it));
            }
            if let Some(error) = error.filter(|it| self.errors[at].as_ref() != Some(it)) {
                let text = format!(
                    "listener {name}: cannot reload, so the old TLS keys stay in use: {error}"
                );
                log(&self.notes, Level::Error, text);
            }
            self.errors[at] = result.err();
        }
    }
}

impl Fetch {
    /// Fetches once and schedules the next fetch.
    fn attempt(&mut self) -> Result<BrokerCommand, ottla_oauth::Error> {
        // The jitter needs no cryptographic randomness.
        let fetched = self.source.fetch(RandomState::new().hash_one(0));
        self.failures = fetched
            .as_ref()
            .map_or(self.failures.saturating_add(1), |_| 0);
        let delay = fetched
            .as_ref()
            .map_or(self.source.backoff(self.failures), |it| it.1);
        self.due = Instant::now() + delay;
        fetched.map(|it| it.0)
    }

    /// Logs a new error or the end of one.
    fn report(
        &mut self,
        result: Result<BrokerCommand, ottla_oauth::Error>,
        notes: &Mutex<Notes>,
    ) -> Option<BrokerCommand> {
        let listener = &self.source.listener;
        let error = result.as_ref().err().map(ToString::to_string);
        match &error {
            _ if error == self.error => {}
            Some(error) => log(
                notes,
                Level::Error,
                format!("listener {listener}: {error}; retrying"),
            ),
            None => log(
                notes,
                Level::Info,
                format!("listener {listener}: the OAuth fetch succeeded"),
            ),
        }
        self.error = error;
        result.ok()
    }

    /// Whether the provider may have rotated its keys, and a fetch is allowed.
    fn has_unknown_keys(&mut self, broker: &CommandSender<Broker>) -> bool {
        let (seen, earliest) = self.unknown_keys;
        let listener = self
            .source
            .jwks_listener()
            .filter(|_| earliest <= Instant::now());
        let count =
            listener.and_then(|it| broker.inspect(move |broker| broker.unknown_key_ids(it)));
        let Some(count) = count.filter(|count| seen < *count) else {
            return false;
        };
        self.unknown_keys = (count, Instant::now() + UNKNOWN_KEY_PAUSE);
        true
    }
}

/// Reports our chain and the trusted certificates that expire soon. A bundle of CAs often contains
/// expired ones, which are not reported.
fn expiry_warnings(entry: &TlsEntry) -> Vec<(Level, String)> {
    let days = |expiry: SystemTime| {
        let left = expiry.duration_since(SystemTime::now()).ok()?;
        Some(left.as_secs().div_ceil(DAY.as_secs()))
    };
    let soon = |what: &str, days: u64| {
        let name = &entry.name;
        let unit = if days == 1 { "day" } else { "days" };
        let text = format!("listener {name}: {what} expires within {days} {unit}: replace it");
        (days <= WARNING_DAYS).then_some((Level::Warn, text))
    };
    let own = entry.tls.expiry().and_then(|expiry| match days(expiry) {
        Some(days) => soon("the keystore's certificate", days),
        None => {
            let text =
                "the keystore's certificate has expired, so new connections fail: replace it";
            Some((Level::Error, format!("listener {}: {text}", entry.name)))
        }
    });
    let trusted = entry.tls.trusted_certificates().iter().filter_map(|it| {
        soon(
            &format!("the trusted certificate {:?}", it.subject()),
            days(it.expiry())?,
        )
    });
    own.into_iter().chain(trusted).collect()
}

fn log(notes: &Mutex<Notes>, level: Level, text: String) {
    notes.lock().unwrap_or_else(PoisonError::into_inner)(Note { level, text });
}

impl Drop for RefresherThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        let ended = self.ended.get_mut().unwrap_or_else(PoisonError::into_inner);
        let _ = ended.recv_timeout(STOP_TIMEOUT);
    }
}
