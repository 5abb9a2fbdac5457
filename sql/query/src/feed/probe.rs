//! A request that repeats in the background, and whose caller polls it without waiting.

use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;

pub(super) struct Probe<T> {
    sent: Instant,
    response: Option<BoxFuture<'static, T>>,
    /// Whether the next request need not wait for the interval.
    is_urgent: bool,
}

impl<T> Probe<T> {
    /// The first request follows after one interval.
    pub(super) fn new() -> Probe<T> {
        Probe {
            sent: Instant::now(),
            response: None,
            is_urgent: false,
        }
    }

    /// The first poll sends a request.
    pub(super) fn urgent() -> Probe<T> {
        Probe {
            is_urgent: true,
            ..Probe::new()
        }
    }

    /// Sends the next request early, unless the last one was sent after this time.
    pub(super) fn want_after(&mut self, time: Instant) {
        self.is_urgent |= self.sent <= time;
    }

    /// Returns a response that has arrived, with the time of its request.
    pub(super) fn poll(
        &mut self,
        every: Duration,
        send: impl FnOnce() -> BoxFuture<'static, T>,
    ) -> Option<(T, Instant)> {
        let arrived = self.response.as_mut().and_then(FutureExt::now_or_never);
        let arrived = arrived.map(|it| (it, self.sent));
        if arrived.is_some() {
            self.response = None;
        }
        if self.response.is_none() && (self.is_urgent || every <= self.sent.elapsed()) {
            self.is_urgent = false;
            self.sent = Instant::now();
            self.response = Some(send());
        }
        arrived
    }
}
