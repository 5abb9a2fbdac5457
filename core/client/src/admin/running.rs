//! The admin calls that are in progress, and the interface between them and the client.

use std::collections::BTreeMap;

use super::operation::Output;
use crate::cluster::{FIRST_BOOTSTRAP, Response};
use crate::config::Config;
use crate::context::{Context, Outputs};
use crate::error::{Error, ErrorKind};
use crate::limits::MAX_ADMIN_CALLS;
use crate::reply::{Reply, Ticket};

/// Anything that the admin client can run: an [`Operation`](super::Operation), or a batched call
/// whose output is [`Results`](super::Results).
pub trait AdminCall: Send + 'static {
    /// The result.
    type Output: Clone + Send + Sync + 'static;

    /// Validates the arguments.
    fn prepare(self, options: &Options) -> Result<Prepared, Error>;
}

/// Overrides of the client's behavior for one call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Replaces `default.api.timeout.ms`.
    pub timeout_ms: Option<i64>,
    /// The broker for the requests that any broker can serve, or [`Options::BOOTSTRAP`].
    pub via: Option<i32>,
}

impl Options {
    /// Stands for the first bootstrap address, whichever broker it leads to.
    pub const BOOTSTRAP: i32 = FIRST_BOOTSTRAP;

    pub(super) fn timeout_ms(&self, config: &Config) -> i64 {
        self.timeout_ms.unwrap_or(config.api_timeout_ms)
    }

    pub(super) fn timed_out(&self, config: &Config, cause: Option<&str>) -> Error {
        let setting = match self.timeout_ms {
            Some(_) => "",
            None => " (default.api.timeout.ms)",
        };
        let what = format!("timed out after {} ms{setting}", self.timeout_ms(config));
        Error::timed_out(&what, cause)
    }
}

/// A call that is ready to start.
pub struct Prepared(pub(super) Box<dyn Running>);

/// A call in progress. `poll` and `on_response` return its result once it has one.
pub(super) trait Running: Send {
    fn poll(&mut self, cx: &mut Context<'_>) -> Option<Result<Output, Error>>;

    fn awaits(&self, id: u64) -> bool;

    fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        response: &Response,
    ) -> Option<Result<Output, Error>>;

    /// Adds the call's description and outcome to an error.
    fn conclude(&mut self, result: Result<Output, Error>) -> Result<Output, Error>;
}

#[derive(Default)]
pub(crate) struct Admin {
    calls: BTreeMap<u64, Box<dyn Running>>,
    last_ticket: u64,
    pub(crate) wants_turn: bool,
}

impl Admin {
    pub(crate) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    pub(crate) fn start(&mut self, call: Prepared) -> Result<Ticket, Error> {
        if MAX_ADMIN_CALLS <= self.calls.len() {
            let why = format!(
                "{MAX_ADMIN_CALLS} admin calls are already running: wait for their results"
            );
            return Err(Error::new(ErrorKind::Full, why));
        }
        (self.last_ticket, self.wants_turn) = (self.last_ticket + 1, true);
        self.calls.insert(self.last_ticket, call.0);
        Ok(Ticket::Admin(self.last_ticket))
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) {
        self.wants_turn = false;
        self.calls.retain(|ticket, call| {
            let Some(result) = call.poll(cx) else {
                return true;
            };
            cx.reply(Reply::Done(Ticket::Admin(*ticket), call.conclude(result)));
            false
        });
    }

    pub(crate) fn on_response(&mut self, cx: &mut Context<'_>, response: &Response) {
        let mut calls = self.calls.iter_mut();
        if let Some((&ticket, call)) = calls.find(|(_, it)| it.awaits(response.id))
            && let Some(result) = call.on_response(cx, response)
        {
            cx.reply(Reply::Done(Ticket::Admin(ticket), call.conclude(result)));
            self.calls.remove(&ticket);
        }
    }

    pub(crate) fn stop(&mut self, error: &Error, out: &mut Outputs) {
        for (ticket, mut call) in std::mem::take(&mut self.calls) {
            let result = call.conclude(Err(error.clone()));
            out.replies.push(Reply::Done(Ticket::Admin(ticket), result));
        }
    }
}
