//! Lets a client's thread call JavaScript, when a future may be ready, there is a log message, or
//! the client needs an OAuth token.
//!
//! Invariant: at most one call is queued on the event loop at a time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Wake, Waker};

use napi::bindgen_prelude::Unknown;
use napi::threadsafe_function::{ThreadsafeFunction, ThreadsafeFunctionCallMode};
use napi::{Env, Status};
use napi_derive::napi;
use ottla::client::{Level, Token, TokenRequests};

use crate::values::Pair;

/// Bounds the log messages that wait for a busy event loop.
const MAX_LOG_LINES: usize = 1000;

/// A function without arguments that does not keep the process alive.
type Callback = ThreadsafeFunction<(), Unknown<'static>, (), Status, false, true>;

/// A log message.
#[napi(object)]
pub struct LogLine {
    /// `debug`, `info`, `warn` or `error`.
    pub level: String,
    /// The message.
    pub text: String,
}

#[derive(Default)]
struct Log {
    lines: Vec<LogLine>,
    dropped: usize,
}

/// The part that the client's thread shares.
pub(super) struct Signal {
    callback: Mutex<Option<Callback>>,
    is_pending: AtomicBool,
    log: Mutex<Log>,
    levels: Vec<String>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Signal {
    /// Whether JavaScript has been called and has not run yet.
    pub(super) fn is_pending(&self) -> bool {
        self.is_pending.load(Ordering::SeqCst)
    }

    pub(super) fn waker(self: &Arc<Signal>) -> Waker {
        Waker::from(self.clone())
    }

    pub(super) fn log(self: &Arc<Signal>, level: Level, text: &str) {
        let level = match level {
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Warn => "warn",
            Level::Error => "error",
        };
        if !self.levels.iter().any(|it| it == level) {
            return;
        }
        let mut log = locked(&self.log);
        if log.lines.len() < MAX_LOG_LINES {
            let (level, text) = (level.into(), text.into());
            log.lines.push(LogLine { level, text });
        } else {
            log.dropped += 1;
        }
        drop(log);
        self.wake_by_ref();
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_pending.swap(true, Ordering::SeqCst)
            && let Some(callback) = &*locked(&self.callback)
        {
            // This fails only if the environment is shutting down, and then no caller is left.
            callback.call((), ThreadsafeFunctionCallMode::NonBlocking);
        }
    }
}

/// The connection from one client to the event loop.
#[napi]
pub struct Wakeup {
    pub(super) signal: Arc<Signal>,
    /// Only if the application has a token provider.
    pub(super) tokens: Option<TokenRequests>,
}

#[napi]
impl Wakeup {
    /// Log messages are kept only if their level is in `levels`.
    #[napi(constructor)]
    pub fn new(callback: Callback, levels: Vec<String>, provides_tokens: bool) -> Wakeup {
        let signal = Arc::new(Signal {
            callback: Mutex::new(Some(callback)),
            is_pending: AtomicBool::new(false),
            log: Mutex::default(),
            levels,
        });
        let tokens = provides_tokens.then(TokenRequests::default);
        Wakeup { signal, tokens }
    }

    /// Takes the client's request for a token. If there is none, the next one calls the callback.
    #[napi]
    pub fn wants_token(&self) -> bool {
        let mut tokens = self.tokens.iter();
        tokens.any(|it| it.poll_wanted(&self.signal.waker()) == Poll::Ready(true))
    }

    /// Hands the client a token.
    #[napi]
    pub fn provide_token(&self, value: String, expires_at: Option<f64>, extensions: Vec<Pair>) {
        let expiry = expires_at.map(|ms| ms as i64).into_iter();
        let token = expiry.fold(Token::new(&value), Token::expires_at_ms);
        let token =
            (extensions.iter()).fold(token, |token, it| token.extension(&it.name, &it.value));
        if let Some(tokens) = &self.tokens {
            tokens.respond(Ok(token));
        }
    }

    /// Reports that the provider has failed.
    #[napi]
    pub fn fail_token(&self, why: String) {
        if let Some(tokens) = &self.tokens {
            tokens.respond(Err(why));
        }
    }

    /// Allows the next call, and returns the log messages. The callback starts with this.
    #[napi]
    pub fn acknowledge(&self) -> Vec<LogLine> {
        self.signal.is_pending.store(false, Ordering::SeqCst);
        let Log { mut lines, dropped } = std::mem::take(&mut *locked(&self.signal.log));
        if 0 < dropped {
            lines.push(LogLine {
                level: "warn".into(),
                text: format!("dropped {dropped} log messages because the event loop was busy"),
            });
        }
        lines
    }

    /// Sets whether the client keeps the process alive.
    #[napi]
    #[allow(deprecated, reason = "napi has no other way to toggle this")]
    pub fn keep_alive(&self, env: &Env, is_needed: bool) -> napi::Result<()> {
        match (&mut *locked(&self.signal.callback), is_needed) {
            (Some(callback), true) => callback.refer(env),
            (Some(callback), false) => callback.unref(env),
            (None, _) => Ok(()),
        }
    }

    /// Releases the callback, so that the client can be garbage collected.
    #[napi]
    pub fn close(&self) {
        locked(&self.signal.callback).take();
    }
}
