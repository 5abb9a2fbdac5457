//! Creates, stops, restarts, resets and frees a broker.

use std::ffi::{CString, c_char};
use std::mem::{MaybeUninit, offset_of};
use std::ptr;
use std::sync::Arc;
use std::time::Duration;

use ottla::LogLines;

use crate::error::{OttlaError, call, text};
use crate::list::List;
use crate::pointers::{Growing, Text, array, fill, filled, given};

/// A Kafka broker in this process.
pub struct OttlaBroker {
    broker: ottla::Broker,
    bootstrap: CString,
    console_url: Option<CString>,
    schema_registry_url: Option<CString>,
    http_url: Option<CString>,
    log: Arc<LogLines>,
}

/// A topic to create. This struct never grows.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaNewTopic {
    /// Its name.
    pub name: Text,
    /// Its partition count.
    pub partitions: i32,
}

/// A broker setting or a topic config. This struct never grows.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaSetting {
    /// Its key, for example `message.max.bytes`.
    pub key: Text,
    /// Its value, written as in a configuration file.
    pub value: Text,
}

/// A list of settings.
pub struct OttlaSettings(List<OttlaSetting>);

/// A user who can log in with PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512. This struct never grows.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaUser {
    /// The name.
    pub name: Text,
    /// The password.
    pub password: Text,
}

/// A flag of `OttlaOptions`: encrypt the clients' connections with a generated certificate.
pub const OTTLA_TLS: u32 = 1;

/// A flag of `OttlaOptions`: serve the web console on a free port. See `ottla_console_url`.
pub const OTTLA_CONSOLE: u32 = 2;

/// A flag of `OttlaOptions`: serve the Schema Registry on a free port. See
/// `ottla_schema_registry_url`.
pub const OTTLA_SCHEMA_REGISTRY: u32 = 4;

/// A flag of `OttlaOptions`: serve the HTTP API on a free port. See `ottla_http_url`.
pub const OTTLA_HTTP: u32 = 8;

/// The options of a new broker.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaOptions {
    /// `sizeof(OttlaOptions)`.
    pub size: usize,
    /// The data directory, which is created if needed. NULL keeps the data in memory.
    pub directory: Text,
    /// A comma-separated list of `HOST:PORT` to listen on. Port 0 picks a free port. NULL means
    /// `127.0.0.1:0`.
    pub listen: Text,
    /// Topics to create at the start. A topic that already exists in the directory is left
    /// unchanged.
    pub topics: *const OttlaNewTopic,
    /// The number of topics.
    pub topics_len: usize,
    /// Broker settings. If a key is repeated, the last value applies.
    pub settings: *const OttlaSetting,
    /// The number of settings.
    pub settings_len: usize,
    /// The number of nodes, at most 9. Both 0 and 1 mean a single broker. Node ids start at 1.
    /// Topics get up to three replicas, and `min.insync.replicas` is 2. A function without a
    /// `node` parameter applies to all nodes.
    pub nodes: usize,
    /// If there are users, clients must log in. See `ottla_client_settings`.
    pub users: *const OttlaUser,
    /// The number of users.
    pub users_len: usize,
    /// The names of the users that may do everything. If there are any, ACLs restrict the others.
    pub super_users: *const *const c_char,
    /// The number of super users.
    pub super_users_len: usize,
    /// Any of `OTTLA_TLS`, `OTTLA_CONSOLE`, `OTTLA_SCHEMA_REGISTRY` and `OTTLA_HTTP`, or 0.
    pub flags: u32,
}

// SAFETY: it is repr(C), starts with its size, and holds only integers and nullable pointers.
unsafe impl Growing for OttlaOptions {
    const NAME: &'static str = "OttlaOptions";
    const EARLIER_SIZES: &[usize] = &[offset_of!(OttlaOptions, users)];
}

/// Runs an operation on a broker, which may be NULL.
pub fn with(
    broker: Option<&OttlaBroker>,
    work: impl FnOnce(&ottla::Broker) -> Result<(), OttlaError>,
) -> Option<Box<OttlaError>> {
    call(|| work(&given(broker, "the broker")?.broker))
}

/// Stores the result of a broker operation in an output pointer.
pub fn ask<T>(
    broker: Option<&OttlaBroker>,
    place: Option<&mut MaybeUninit<Option<Box<T>>>>,
    what: &str,
    look: impl FnOnce(&ottla::Broker) -> Result<T, OttlaError>,
) -> Option<Box<OttlaError>> {
    call(|| fill(place, what, || look(&given(broker, "the broker")?.broker)))
}

/// Stores the buffered log lines in an output pointer.
pub fn fetch_log<T>(
    broker: Option<&OttlaBroker>,
    place: Option<&mut MaybeUninit<Option<Box<T>>>>,
    fetch: impl FnOnce(&LogLines) -> T,
) -> Option<Box<OttlaError>> {
    let lines = || Ok(fetch(&given(broker, "the broker")?.log));
    call(|| fill(place, "the output pointer for the log lines", lines))
}

/// Starts a broker. It accepts clients when this returns.
///
/// `options`: NULL for an in-memory broker on a free port of 127.0.0.1.
/// `broker`: output. Free it with `ottla_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_new(
    options: *const OttlaOptions,
    broker: Option<&mut MaybeUninit<Option<Box<OttlaBroker>>>>,
) -> Option<Box<OttlaError>> {
    let make = || {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let builder = unsafe { filled(options).and_then(|options| builder(&options)) }?;
        let log = Arc::new(LogLines::default());
        let sink = log.clone();
        let builder = builder.log(move |level, line| sink.push(level, line));
        let broker = builder.start()?;
        Ok(OttlaBroker {
            bootstrap: text(broker.bootstrap()),
            console_url: broker.console_url().map(text),
            schema_registry_url: broker.schema_registry_url().map(text),
            http_url: broker.http_url().map(text),
            broker,
            log,
        })
    };
    call(|| fill(broker, "the output pointer for the broker", make))
}

/// # Safety
///
/// The arrays must have the lengths that the options specify.
unsafe fn builder(options: &OttlaOptions) -> Result<ottla::Builder, OttlaError> {
    let mut builder = ottla::Broker::builder().nodes(options.nodes.max(1));
    if let Some(directory) = options.directory.read_optional("the directory")? {
        builder = builder.directory(directory);
    }
    if let Some(addresses) = options.listen.read_optional("the listen address")? {
        builder = builder.listen(addresses);
    }
    // SAFETY: guaranteed by this function's caller.
    for topic in unsafe { array(options.topics, options.topics_len, "topics") }? {
        builder = builder.topic(topic.name.read("a topic's name")?, topic.partitions);
    }
    // SAFETY: guaranteed by this function's caller.
    for (key, value) in unsafe { settings(options.settings, options.settings_len) }? {
        builder = builder.set(key, value);
    }
    // SAFETY: guaranteed by this function's caller.
    for user in unsafe { array(options.users, options.users_len, "users") }? {
        let name = user.name.read("a user's name")?;
        builder = builder.user(name, user.password.read_secret("a user's password")?);
    }
    let names = options.super_users.cast::<Text>();
    // SAFETY: guaranteed by this function's caller.
    for name in unsafe { array(names, options.super_users_len, "super_users") }? {
        builder = builder.super_user(name.read("a super user's name")?);
    }
    let flags = options.flags;
    if flags & !(OTTLA_TLS | OTTLA_CONSOLE | OTTLA_SCHEMA_REGISTRY | OTTLA_HTTP) != 0 {
        return Err(OttlaError::invalid(format!(
            "OttlaOptions.flags is {flags}: set it to any of OTTLA_TLS, OTTLA_CONSOLE, \
             OTTLA_SCHEMA_REGISTRY and OTTLA_HTTP, or 0"
        )));
    }
    if flags & OTTLA_TLS != 0 {
        builder = builder.tls();
    }
    if flags & OTTLA_CONSOLE != 0 {
        builder = builder.console();
    }
    if flags & OTTLA_SCHEMA_REGISTRY != 0 {
        builder = builder.schema_registry();
    }
    if flags & OTTLA_HTTP != 0 {
        builder = builder.http();
    }
    Ok(builder)
}

/// Reads an array of settings as key-value pairs.
///
/// # Safety
///
/// See [`array`].
pub unsafe fn settings<'a>(
    first: *const OttlaSetting,
    len: usize,
) -> Result<Vec<(&'a str, &'a str)>, OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let settings = unsafe { array(first, len, "settings") }?;
    let pair = |setting: &'a OttlaSetting| {
        let key = setting.key.read("a setting's key")?;
        Ok((key, setting.value.read(key)?))
    };
    settings.iter().map(pair).collect()
}

/// Shuts a broker down and frees it. Accepts NULL. No other call may be using the broker. In a
/// forked child, the parent's broker keeps running.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_free(broker: Option<Box<OttlaBroker>>) {
    // `ottla_free` cannot return an error. After an unclean stop, the next start recovers the logs.
    drop(call(|| {
        drop(broker);
        Ok(())
    }));
}

/// Returns the value for `bootstrap.servers`, or NULL for a NULL broker. The broker owns the
/// string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_bootstrap(broker: Option<&OttlaBroker>) -> *const c_char {
    broker.map_or(ptr::null(), |broker| broker.bootstrap.as_ptr())
}

/// Returns the URL of the web console, with its access token, or NULL unless the broker was started
/// with `OTTLA_CONSOLE`. The broker owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_console_url(broker: Option<&OttlaBroker>) -> *const c_char {
    nullable(broker.and_then(|broker| broker.console_url.as_ref()))
}

/// Returns the URL of the Schema Registry, or NULL unless the broker was started with
/// `OTTLA_SCHEMA_REGISTRY`. The broker owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_schema_registry_url(broker: Option<&OttlaBroker>) -> *const c_char {
    nullable(broker.and_then(|broker| broker.schema_registry_url.as_ref()))
}

/// Returns the URL of the HTTP API, or NULL unless the broker was started with `OTTLA_HTTP`. The
/// broker owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_http_url(broker: Option<&OttlaBroker>) -> *const c_char {
    nullable(broker.and_then(|broker| broker.http_url.as_ref()))
}

fn nullable(text: Option<&CString>) -> *const c_char {
    text.map_or(ptr::null(), |text| text.as_ptr())
}

/// Returns the settings with which Ottla's client or librdkafka connects and logs in.
///
/// `user`: one of the options' users, or NULL for the first.
/// `mechanism`: `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`. NULL means `PLAIN`.
/// `settings`: output. Free it with `ottla_settings_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_client_settings(
    broker: Option<&OttlaBroker>,
    user: Text,
    mechanism: Text,
    settings: Option<&mut MaybeUninit<Option<Box<OttlaSettings>>>>,
) -> Option<Box<OttlaError>> {
    ask(
        broker,
        settings,
        "the output pointer for the settings",
        |broker| {
            let mechanism = mechanism.read_optional("the mechanism")?.unwrap_or("PLAIN");
            let found = broker.client_settings(user.read_optional("the user")?)?;
            let pairs = found.mechanism(mechanism)?.pairs();
            Ok(OttlaSettings(List::new(pairs, |(key, value), memory| {
                OttlaSetting {
                    key: memory.text(key),
                    value: memory.text(&value),
                }
            })))
        },
    )
}

/// Returns the number of settings, or 0 for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_settings_len(settings: Option<&OttlaSettings>) -> usize {
    settings.map_or(0, |settings| settings.0.count())
}

/// Returns the setting at an index, or NULL past the end. The list owns it. The settings form an
/// array, so the pointer for index 0 fits `OttlaClientOptions.settings`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_settings_at(
    settings: Option<&OttlaSettings>,
    index: usize,
) -> *const OttlaSetting {
    List::at(settings.map(|settings| &settings.0), index)
}

/// Frees a list of settings. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_settings_free(settings: Option<Box<OttlaSettings>>) {
    drop(settings);
}

/// Returns whether any node is running.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_is_running(broker: Option<&OttlaBroker>) -> bool {
    broker.is_some_and(|broker| broker.broker.is_running())
}

/// Restarts a stopped broker with the same data and port. Does nothing if it is running.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_start(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.start()?))
}

/// Stops the broker cleanly. Connections are refused until `ottla_start`. Does nothing if it is
/// stopped.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_stop(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.stop()?))
}

/// Kills the broker as `kill -9` would. Written data survives, whether it was synced or not.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_crash(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.crash()?))
}

/// Simulates a power failure: data that was not synced is lost. Requires an in-memory broker.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_power_cut(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.power_cut()?))
}

/// Applies what `by_ms` of idle time would cause: retention, compaction, transaction timeouts and
/// offset expiry. The clock is unchanged afterwards.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_advance(
    broker: Option<&OttlaBroker>,
    by_ms: u64,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        Ok(broker.advance(Duration::from_millis(by_ms))?)
    })
}

/// Restores a clean state: clears all faults, deletes all topics, groups and transactional ids,
/// restores dynamic configs, and recreates the topics of the options.
///
/// A service that `ottla_begin_test` detected or `ottla_keep_group` named keeps its group. Its
/// topics are emptied rather than recreated, so their offsets continue.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_reset(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.reset()?))
}

/// Prepares a shared broker for a test: starts stopped nodes and resets the broker.
///
/// What was set up since `ottla_new`, or since `ottla_end_test`, survives this and all later resets:
/// groups that gained members, transactional ids, dynamic configs, and topics from
/// `ottla_create_topic`. Records never survive.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_begin_test(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.begin_test(&[])?))
}

/// Marks the end of a test: starts stopped nodes and clears all faults.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_end_test(broker: Option<&OttlaBroker>) -> Option<Box<OttlaError>> {
    with(broker, |broker| Ok(broker.end_test()?))
}

/// Makes every reset treat a group as a long-lived service whenever it has members.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_keep_group(
    broker: Option<&OttlaBroker>,
    group: Text,
) -> Option<Box<OttlaError>> {
    with(broker, |broker| {
        Ok(broker.keep_group(group.read("the group")?)?)
    })
}
