//! The TLS state of one connection: it runs the handshake, decrypts input and encrypts output. No
//! method blocks; `None` means that the caller must wait for the socket.
//!
//! - Handshake first: no plaintext passes in either direction until the handshake has completed and
//!   the peer's certificate has a user name.
//! - Bounded input: a read takes little more ciphertext than the caller has space for, so a session
//!   retains about two records. During the handshake, rustls limits a message to 64 KiB.
//! - Bounded output: a batch is encrypted only after the kernel has accepted the previous one.
//! - Only [`Session::flush`], [`Session::send`] and [`Session::close`] write to the socket.

use std::io::{self, BufRead, IoSlice, Write};
use std::sync::Arc;
use std::{fmt, mem};

use bytes::{BufMut, BytesMut};
use ottla_driver::limits::SEND_BYTES;
use ottla_driver::{Errno, SendError};
use ottla_machine::TlsFailure;
use ottla_machine::limits::TURN_BYTES;
use rustls::{Connection, ServerConfig, ServerConnection};
use tokio::io::Interest;

use super::failures::{FailureLog, classify, detail};
use super::slices::{SLICE_BYTES, Slices};
use super::source::Tls;
use crate::perform::of_io;
use crate::stream::{TcpStream, clear_readiness, read_now, send_now};

/// The size of a read that is not for plaintext: in the handshake, and at the end.
const PROTOCOL_READ_BYTES: usize = 16 << 10;

/// A read takes this much more than the plaintext that is needed, to cover the records' overhead.
const READ_SLACK: usize = 2 << 10;

/// The number of bytes that are encrypted for one write. A stalled connection retains as many.
const BATCH_BYTES: usize = 2 * SLICE_BYTES;

/// The buffers that the sessions of one thread share. They are allocated on first use.
#[derive(Default)]
pub(crate) struct Scratch {
    ciphertext: Vec<u8>,
    file: Vec<u8>,
    /// The ciphertext that the current connection has read. Records need not contain plaintext, so
    /// the size of a `Recv` alone does not limit the work.
    read: usize,
}

impl Scratch {
    /// Starts counting the reads of a connection.
    pub(crate) fn reset(&mut self) {
        self.read = 0;
    }

    /// Whether the connection must let others run before it reads again.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.read >= TURN_BYTES
    }
}

impl fmt::Debug for Scratch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Scratch")
    }
}

/// The origin of an accepted connection.
pub(super) struct Inbound {
    pub(super) listener: u16,
    pub(super) config: Arc<ServerConfig>,
    pub(super) address: Box<str>,
    pub(super) source: Arc<dyn Tls>,
    pub(super) log: Arc<FailureLog>,
}

pub(crate) struct Session {
    tls: Connection,
    inbound: Option<Inbound>,
    /// The host of an outbound connection, and the log for the details of its certificate.
    pub(super) outbound: Option<(Box<str>, Arc<FailureLog>)>,
    is_established: bool,
    /// Whether the peer has sent anything, which a port probe does not.
    has_input: bool,
    /// The result of an inbound handshake, until the driver core has it.
    secured: Option<Option<Box<str>>>,
    /// Ciphertext that was read from the socket, but not passed to rustls.
    unread: Vec<u8>,
    /// How the input ended, after any plaintext that rustls still holds.
    end: Option<Result<(), Errno>>,
    /// Why nothing more can be written. Input that has already arrived stays readable.
    write_error: Option<Errno>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Session")
    }
}

impl Session {
    pub(super) fn new(mut tls: Connection, inbound: Option<Inbound>) -> Box<Session> {
        // `send` limits the output itself.
        tls.set_buffer_limit(None);
        Box::new(Session {
            tls,
            inbound,
            outbound: None,
            is_established: false,
            has_input: false,
            secured: None,
            unread: Vec::new(),
            end: None,
            write_error: None,
        })
    }

    /// Whether the handshake has neither completed nor failed.
    pub(crate) fn is_handshaking(&self) -> bool {
        !self.is_established && self.end.is_none()
    }

    /// The error that prevents sending, once the handshake is over.
    pub(crate) fn error(&self) -> Option<Errno> {
        match self.end {
            Some(Err(errno)) => Some(errno),
            Some(Ok(())) if !self.is_established => Some(Errno::Reset),
            _ => None,
        }
    }

    /// Returns the user name once, after an inbound handshake has completed.
    pub(crate) fn take_secured(&mut self) -> Option<Option<Box<str>>> {
        self.secured.take()
    }

    /// Continues the handshake with one read. Returns whether there was any input.
    pub(crate) fn handshake(&mut self, stream: &TcpStream, scratch: &mut Scratch) -> bool {
        if !self.has_input {
            self.use_current_config();
        }
        if !self.is_handshaking() || !self.read_socket(stream, scratch, PROTOCOL_READ_BYTES) {
            return false;
        }
        let mut input = &scratch.ciphertext[..];
        while !input.is_empty() && self.is_handshaking() {
            self.feed(&mut input);
        }
        self.unread = input.to_vec();
        true
    }

    /// An accepted connection may wait long for its first read. It must not be verified with a
    /// configuration that has been replaced since.
    fn use_current_config(&mut self) {
        let Some(inbound) = &mut self.inbound else {
            return;
        };
        let current = inbound.source.server(inbound.listener);
        let Some(current) = current.filter(|it| !Arc::ptr_eq(it, &inbound.config)) else {
            return;
        };
        inbound.config = current.clone();
        match ServerConnection::new(current) {
            Ok(tls) => {
                self.tls = tls.into();
                self.tls.set_buffer_limit(None);
            }
            Err(_) => self.end = Some(Err(Errno::Reset)),
        }
    }

    /// Appends up to `most` bytes of plaintext. Returns their number, or 0 at the end of the stream.
    pub(crate) fn read(
        &mut self,
        stream: &TcpStream,
        scratch: &mut Scratch,
        (into, most): (&mut BytesMut, usize),
    ) -> Option<Result<usize, Errno>> {
        let (start, limit) = (into.len(), into.len() + most);
        if self.is_established {
            self.take_plaintext(into, limit);
            if into.len() < limit {
                let unread = mem::take(&mut self.unread);
                self.decrypt(&unread, into, limit);
            }
            while into.len() < limit
                && self.end.is_none()
                && !scratch.is_exhausted()
                && self.read_socket(stream, scratch, limit - into.len() + READ_SLACK)
            {
                self.decrypt(&scratch.ciphertext, into, limit);
            }
        }
        match into.len() - start {
            0 => self.end.map(|end| end.map(|()| 0)),
            count => Some(Ok(count)),
        }
    }

    /// Reads up to `most` bytes of ciphertext into `scratch`. Returns whether there were any.
    fn read_socket(&mut self, stream: &TcpStream, scratch: &mut Scratch, most: usize) -> bool {
        scratch.ciphertext.clear();
        scratch.ciphertext.reserve(most);
        match stream.try_read_buf(&mut (&mut scratch.ciphertext).limit(most)) {
            Ok(0) => self.on_disconnect(Ok(())),
            Ok(count) => {
                if count < most {
                    clear_readiness(stream, Interest::READABLE);
                }
                scratch.read += count;
                self.has_input = true;
                return true;
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => self.on_disconnect(Err(socket_error(&error))),
        }
        false
    }

    /// Decrypts until `into` has `limit` bytes, and retains the rest of `input`.
    fn decrypt(&mut self, mut input: &[u8], into: &mut BytesMut, limit: usize) {
        while !input.is_empty() && self.end.is_none() && into.len() < limit {
            self.feed(&mut input);
            self.take_plaintext(into, limit);
        }
        self.unread = input.to_vec();
    }

    fn take_plaintext(&mut self, into: &mut BytesMut, limit: usize) {
        let mut reader = self.tls.reader();
        while into.len() < limit
            && let Ok(chunk @ [_, ..]) = reader.fill_buf()
        {
            let count = chunk.len().min(limit - into.len());
            into.extend_from_slice(&chunk[..count]);
            reader.consume(count);
        }
    }

    /// Passes the start of `input` to rustls, which must hold no plaintext.
    fn feed(&mut self, input: &mut &[u8]) {
        if let Err(error) = self.tls.read_tls(input) {
            return self.fail(TlsFailure::Protocol, &error.to_string());
        }
        let state = match self.tls.process_new_packets() {
            Ok(state) => state,
            Err(error) => return self.fail(classify(&error, &self.tls), &detail(&error)),
        };
        if !self.is_established && !self.tls.is_handshaking() {
            self.establish();
        }
        if state.peer_has_closed() {
            self.end.get_or_insert(Ok(()));
        }
    }

    fn establish(&mut self) {
        if let Some(inbound) = &self.inbound {
            let user = match self.tls.peer_certificates() {
                Some(chain @ [_, ..]) => inbound.source.user(inbound.listener, chain),
                _ => Ok(None),
            };
            match user {
                Ok(user) => self.secured = Some(user),
                Err(why) => return self.fail(TlsFailure::NoUser, &why),
            }
        }
        self.is_established = true;
    }

    fn fail(&mut self, failure: TlsFailure, detail: &str) {
        self.end = Some(Err(Errno::Tls(failure)));
        if let Some(inbound) = &self.inbound {
            inbound.log.add(&inbound.address, failure, detail);
        }
        if let (Some((host, log)), TlsFailure::BadCertificate) = (&self.outbound, failure) {
            log.add_outbound(host, detail);
        }
        if failure == TlsFailure::NotTls {
            // A plaintext client would take an alert for the length of a huge response.
            self.write_error = Some(Errno::Tls(failure));
        }
    }

    /// Handles the end of the TCP stream. It needs no close_notify: the machine's own framing
    /// detects a truncated message, and many clients send none.
    fn on_disconnect(&mut self, how: Result<(), Errno>) {
        // A write may have consumed the socket's error.
        let reset = self.write_error.filter(|_| !self.is_established);
        self.end = Some(reset.map_or(how, Err));
        let failure = TlsFailure::Interrupted;
        match &self.inbound {
            _ if self.is_established => {}
            Some(inbound) if self.has_input => inbound.log.add(&inbound.address, failure, ""),
            None if how != Err(Errno::TimedOut) => self.fail(failure, ""),
            _ => {}
        }
    }

    /// Encrypts and sends the slices. `encrypted` is the call's progress, which starts at 0. The
    /// call completes only when the kernel has all of its ciphertext, so the count is exact and a
    /// draining close loses nothing.
    pub(crate) fn send(
        &mut self,
        stream: &TcpStream,
        scratch: &mut Scratch,
        (mut slices, encrypted): (Slices<'_>, &mut usize),
    ) -> Option<Result<usize, SendError>> {
        if let Some(errno) = self.error() {
            return Some(Err(SendError::Conn(errno)));
        }
        scratch.file.resize(SLICE_BYTES, 0);
        // A call that had to wait reports its progress as soon as it can.
        let mut more = *encrypted == 0;
        let mut flushed = self.write(stream, false)?;
        while more && flushed.is_ok() {
            let limit = *encrypted + BATCH_BYTES;
            while *encrypted < limit && !slices.is_finished() {
                let slice = slices.next(&mut scratch.file);
                let len: usize = slice.iter().map(|piece| piece.len()).sum();
                if self.tls.writer().write_vectored(&slice).ok() != Some(len) {
                    self.fail(TlsFailure::Protocol, "a record could not be encrypted");
                    return self.error().map(|errno| Err(SendError::Conn(errno)));
                }
                *encrypted += len;
            }
            more = !slices.is_finished() && *encrypted < SEND_BYTES.most();
            flushed = self.write(stream, more)?;
        }
        Some(match (flushed, slices.error) {
            (Err(errno), _) => Err(SendError::Conn(self.alert(stream).unwrap_or(errno))),
            (Ok(()), Some(error)) if *encrypted == 0 => Err(error),
            // If a part could not be read, the next call runs into the same error.
            (Ok(()), _) => Ok(*encrypted),
        })
    }

    /// Whether there is ciphertext that the kernel has yet to accept.
    pub(crate) fn has_output(&self) -> bool {
        self.tls.wants_write() && self.write_error.is_none()
    }

    /// Writes as much of the pending ciphertext as the socket accepts.
    pub(crate) fn flush(&mut self, stream: &TcpStream) {
        // The next send reports an error.
        let _ = self.write(stream, false);
    }

    fn write(&mut self, stream: &TcpStream, more: bool) -> Option<Result<(), Errno>> {
        while self.has_output() {
            match self.tls.write_tls(&mut Writer { stream, more }) {
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) => self.write_error = Some(socket_error(&error)),
            }
        }
        Some(self.write_error.map_or(Ok(()), Err))
    }

    /// Looks for the alert that explains a failed write. In TLS 1.3, a server rejects a certificate
    /// after the client has finished its handshake and may have started to send.
    fn alert(&mut self, stream: &TcpStream) -> Option<Errno> {
        let mut unread = mem::take(&mut self.unread);
        let mut last = [0; PROTOCOL_READ_BYTES];
        let count = read_now(stream, &mut last);
        unread.extend_from_slice(&last[..count]);
        let mut input = &unread[..];
        while !input.is_empty() && self.end.is_none() && self.tls.wants_read() {
            self.feed(&mut input);
        }
        self.unread = input.to_vec();
        self.error()
    }

    /// Prepares the socket for closing. Sends close_notify, unless output is being discarded or the
    /// socket is full. Returns whether the close is orderly and the peer may still send.
    pub(crate) fn close(&mut self, stream: &TcpStream) -> bool {
        let is_orderly = self.is_established && !self.tls.wants_write();
        if is_orderly {
            self.tls.send_close_notify();
            self.flush(stream);
        }
        // Unread input, such as session tickets or the peer's close_notify, would turn the close
        // into a reset, which discards the output that the kernel still holds.
        read_now(stream, &mut [0; PROTOCOL_READ_BYTES]);
        is_orderly && self.end.is_none()
    }
}

/// The peer has accepted the connection, so no error may suggest that nothing is listening.
fn socket_error(error: &io::Error) -> Errno {
    match of_io(error) {
        Errno::TimedOut => Errno::TimedOut,
        _ => Errno::Reset,
    }
}

/// Lets rustls write its records with one vectored call.
struct Writer<'a> {
    stream: &'a TcpStream,
    more: bool,
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        send_now(self.stream, records, self.more)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
