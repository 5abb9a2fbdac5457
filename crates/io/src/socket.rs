//! One established connection and its pending calls. A call that cannot complete registers the
//! socket's waker, and is retried when the socket is ready.
//!
//! With TLS, any pending call drives the handshake. A receive takes the plaintext that the session
//! holds before it waits, and ciphertext is flushed whether or not a call is pending.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};

use ottla_driver::{CallDone, CallId};
use ottla_machine::Conn;

use crate::arena::Arena;
use crate::files::Finished;
use crate::linger::Lingering;
use crate::notifier::locked;
use crate::stream::{TcpStream, disconnect};
use crate::tls::{Scratch, Session};
use crate::transfer::{Receiving, Sending, Transfer, read_plaintext};

/// The maximum number of TLS handshake steps and deferred reads per thread and turn. A step can
/// take a millisecond, so a flood of connections would otherwise stall the established ones.
const TLS_STEPS: usize = 8;

/// Lets the machine's thread stop the output of a connection on another thread.
#[derive(Debug, Default)]
pub(crate) struct Gate {
    /// Locked during each send.
    is_closed: Mutex<bool>,
}

impl Gate {
    /// Waits for a send in progress, which does not block, and prevents all later ones. The machine
    /// may then overwrite the file ranges that were queued.
    pub(crate) fn close(&self) {
        *locked(&self.is_closed) = true;
    }
}

/// The state that the sockets of one thread share.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    arena: Arena,
    scratch: Scratch,
    /// The number of TLS steps in this turn.
    steps: usize,
    /// The sockets that wait for a TLS step, oldest first.
    deferred: VecDeque<Conn>,
}

impl Workspace {
    pub(crate) fn start_turn(&mut self) {
        self.steps = 0;
    }

    pub(crate) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty()
    }

    /// The next deferred socket, if this turn has a step left for it.
    pub(crate) fn next_deferred(&mut self) -> Option<Conn> {
        self.deferred.pop_front_if(|_| self.steps < TLS_STEPS)
    }
}

/// A TCP stream, with its session if it uses TLS.
#[derive(Debug)]
pub(crate) struct Link<S = TcpStream> {
    pub(crate) stream: S,
    pub(crate) session: Option<Box<Session>>,
}

#[derive(Debug)]
pub(crate) struct Socket {
    conn: Conn,
    link: Link,
    gate: Option<Arc<Gate>>,
    waker: Waker,
    /// Whether the socket is in [`Workspace::deferred`].
    pub(crate) is_deferred: bool,
    connecting: Option<(CallId, Box<str>)>,
    receiving: Option<(CallId, Receiving)>,
    sending: Option<(CallId, Sending)>,
}

impl Socket {
    pub(crate) fn new(conn: Conn, link: Link, gate: Option<Arc<Gate>>, waker: Waker) -> Socket {
        if link.session.as_ref().is_some_and(|it| it.has_output()) {
            waker.wake_by_ref();
        }
        Socket {
            conn,
            link,
            gate,
            waker,
            is_deferred: false,
            connecting: None,
            receiving: None,
            sending: None,
        }
    }

    /// Returns the connection and its pending calls.
    pub(crate) fn into_parts(self) -> (Link, Vec<(CallId, Transfer)>) {
        let connecting = self
            .connecting
            .map(|(id, it)| (id, Transfer::Handshake(it)));
        let receiving = self.receiving.map(|(id, it)| (id, Transfer::Receive(it)));
        let sending = self.sending.map(|(id, it)| (id, Transfer::Send(it)));
        let calls = [connecting, receiving, sending].into_iter().flatten();
        (self.link, calls.collect())
    }

    pub(crate) fn close(self, lingering: &mut Lingering) {
        let Link { stream, session } = self.link;
        if session.is_some_and(|mut it| it.close(&stream)) {
            lingering.add(self.conn, stream, self.waker);
        } else {
            disconnect(&stream);
        }
    }

    /// Makes a call, and returns its result unless it has to wait.
    pub(crate) fn submit(
        &mut self,
        id: CallId,
        call: Transfer,
        work: &mut Workspace,
    ) -> Option<Finished> {
        let attempt = match call {
            Transfer::Handshake(address) => {
                self.connecting = Some((id, address));
                Socket::connect
            }
            Transfer::Receive(receiving) => {
                self.receiving = Some((id, receiving));
                Socket::receive
            }
            Transfer::Send(sending) => {
                self.sending = Some((id, sending));
                Socket::send
            }
        };
        let finished = self.handshake(work).then(|| attempt(self, work));
        self.flush();
        finished.flatten()
    }

    /// Retries the pending calls, and appends those that complete to `into`.
    pub(crate) fn poll(&mut self, work: &mut Workspace, into: &mut Vec<Finished>) {
        let has_call =
            self.connecting.is_some() || self.receiving.is_some() || self.sending.is_some();
        if has_call && self.handshake(work) {
            into.extend(self.connect(work));
            into.extend(self.receive(work));
            into.extend(self.send(work));
        }
        self.flush();
    }

    /// Continues the TLS handshake, if there is one. Returns whether calls can proceed.
    fn handshake(&mut self, work: &mut Workspace) -> bool {
        let Some(session) = self.link.session.as_mut().filter(|it| it.is_handshaking()) else {
            return true;
        };
        if self.is_deferred || work.steps >= TLS_STEPS {
            self.defer(work);
            return false;
        }
        work.steps += usize::from(session.handshake(&self.link.stream, &mut work.scratch));
        if session.is_handshaking() {
            self.await_input();
            return false;
        }
        // Another call may have been waiting too.
        self.waker.wake_by_ref();
        true
    }

    fn connect(&mut self, _: &mut Workspace) -> Option<Finished> {
        let (id, address) = self.connecting.take()?;
        let error = self.link.session.as_ref().and_then(|it| it.error());
        Some((id, CallDone::Connected(error.map_or(Ok(address), Err))))
    }

    fn receive(&mut self, work: &mut Workspace) -> Option<Finished> {
        let (_, receiving) = self.receiving.as_mut()?;
        let (stream, arena, scratch) = (&self.link.stream, &mut work.arena, &mut work.scratch);
        scratch.reset();
        let result = match &mut self.link.session {
            None => receiving.fill(arena, |into, most| read_plaintext(stream, into, most)),
            Some(_) if self.is_deferred => return None,
            Some(session) => {
                if let Some(user) = session.take_secured() {
                    let (id, Receiving { buf, .. }) = self.receiving.take()?;
                    return Some((id, CallDone::Secured { buf, user }));
                }
                receiving.fill(arena, |into, most| {
                    session.read(stream, scratch, (into, most))
                })
            }
        };
        let Some(result) = result else {
            if work.scratch.is_exhausted() {
                // This uses up the turn's steps, so that the socket resumes in a later turn.
                work.steps = TLS_STEPS;
                self.defer(work);
            } else {
                self.await_input();
            }
            return None;
        };
        let (id, Receiving { buf, .. }) = self.receiving.take()?;
        Some((id, CallDone::Received { buf, result }))
    }

    fn send(&mut self, work: &mut Workspace) -> Option<Finished> {
        let (_, sending) = self.sending.as_mut()?;
        let is_closed = self.gate.as_ref().map(|gate| locked(&gate.is_closed));
        if is_closed.as_deref() == Some(&true) {
            return None;
        }
        let result = match &mut self.link.session {
            None => sending.send(&self.link.stream),
            Some(session) => sending.send_encrypted(&self.link.stream, session, &mut work.scratch),
        };
        let Some(result) = result else {
            self.await_output();
            return None;
        };
        let (id, Sending { parts, .. }) = self.sending.take()?;
        Some((id, CallDone::Sent { parts, result }))
    }

    /// Writes the ciphertext that belongs to no call: handshake messages and alerts.
    fn flush(&mut self) {
        let Some(session) = self.link.session.as_mut().filter(|it| it.has_output()) else {
            return;
        };
        // After the handshake, a pending send writes all ciphertext and waits for the socket.
        if self.sending.is_some() && !session.is_handshaking() && session.error().is_none() {
            return;
        }
        let is_closed = self.gate.as_ref().map(|gate| locked(&gate.is_closed));
        if is_closed.as_deref() != Some(&true) {
            session.flush(&self.link.stream);
            if session.has_output() {
                self.await_output();
            }
        }
    }

    fn defer(&mut self, work: &mut Workspace) {
        if !std::mem::replace(&mut self.is_deferred, true) {
            work.deferred.push_back(self.conn);
        }
    }

    fn await_input(&self) {
        let mut context = Context::from_waker(&self.waker);
        if self.link.stream.poll_read_ready(&mut context).is_ready() {
            self.waker.wake_by_ref();
        }
    }

    fn await_output(&self) {
        let mut context = Context::from_waker(&self.waker);
        if self.link.stream.poll_write_ready(&mut context).is_ready() {
            self.waker.wake_by_ref();
        }
    }
}
