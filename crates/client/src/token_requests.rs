//! The mailbox between a client that needs OAuth tokens and the code that fetches them. The
//! client's thread only sets a flag here, so a slow provider cannot stall it.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use ottla_client_core::Token;

use crate::blocking::Blocking;

/// Fetches a token, or returns the reason that it cannot.
pub(crate) type Provider = Box<dyn FnMut() -> Result<Token, String> + Send>;

/// One client's requests for OAuth tokens, for an application that serves them on its own executor.
/// See [`crate::Builder::token_requests`].
#[derive(Clone, Default)]
pub struct TokenRequests(Arc<Mutex<Mailbox>>);

#[derive(Default)]
struct Mailbox {
    is_wanted: bool,
    is_closed: bool,
    result: Option<Result<Token, String>>,
    provider: Option<Waker>,
    /// Asks the client's thread for a turn.
    client: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl TokenRequests {
    fn lock(&self) -> MutexGuard<'_, Mailbox> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the client needs a token. Returns `false` once it has closed. Only one task may
    /// wait at a time.
    pub async fn wanted(&self) -> bool {
        poll_fn(|context| self.poll_wanted(context.waker())).await
    }

    /// Polls [`TokenRequests::wanted`] once.
    pub fn poll_wanted(&self, waker: &Waker) -> Poll<bool> {
        let mut mailbox = self.lock();
        if mailbox.is_closed || std::mem::take(&mut mailbox.is_wanted) {
            return Poll::Ready(!mailbox.is_closed);
        }
        let old = mailbox.provider.replace(waker.clone());
        drop(mailbox);
        drop(old);
        Poll::Pending
    }

    /// Hands the client a token, or the reason that there is none. The reason appears in errors and
    /// in the log, so it must contain no secret.
    pub fn respond(&self, result: Result<Token, String>) {
        let mut mailbox = self.lock();
        (mailbox.result, mailbox.is_wanted) = (Some(result), false);
        let client = mailbox.client.clone();
        drop(mailbox);
        client.inspect(|wake| wake());
    }

    /// Calls `provider` for each request, until the client closes.
    pub(crate) fn serve(&self, mut provider: Provider) {
        while self.wanted().wait() {
            let result = catch_unwind(AssertUnwindSafe(&mut provider));
            self.respond(result.unwrap_or_else(|_| Err("the provider panicked".into())));
        }
    }
}

/// The client's end of the mailbox. Dropping it ends the provider's wait.
#[derive(Default)]
pub(crate) struct Requester(pub(crate) TokenRequests);

impl Requester {
    /// Sets the function that wakes the client for a result, and calls it for an earlier one.
    pub(crate) fn connect(&self, wake: impl Fn() + Send + Sync + 'static) {
        let wake = Arc::new(wake);
        self.0.lock().client = Some(wake.clone());
        wake();
    }

    /// Asks for a token. The caller wakes the provider once it holds no lock.
    pub(crate) fn request(&self) -> Option<Waker> {
        let mut mailbox = self.0.lock();
        mailbox.is_wanted = true;
        mailbox.provider.take()
    }

    pub(crate) fn take_result(&self) -> Option<Result<Token, String>> {
        self.0.lock().result.take()
    }

    /// Ends the requests. The caller wakes the provider once it holds no lock.
    pub(crate) fn close(&self) -> Option<Waker> {
        let mut mailbox = self.0.lock();
        (mailbox.is_closed, mailbox.client) = (true, None);
        mailbox.provider.take()
    }
}

impl Drop for Requester {
    fn drop(&mut self) {
        self.close().into_iter().for_each(Waker::wake);
    }
}
