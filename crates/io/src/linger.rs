//! Keeps closed TLS connections open for input until their peers close them too.
//!
//! A TLS peer sends session tickets and close_notify on its own. If they reach a closed socket, the
//! kernel resets the connection and discards the output that it has not delivered yet.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::task::{Context, Waker};

use ottla_machine::Conn;

use crate::stream::{TcpStream, disconnect, finish_output};

/// The maximum number of such sockets per thread. The oldest makes way, so peers that never close
/// hold few descriptors, and no timer is needed.
const SOCKETS: usize = 16;

/// A peer that sends more than this is sending data, and gets a reset as it would without TLS.
const INPUT_BYTES: usize = 16 << 10;

#[derive(Debug)]
struct Closing {
    conn: Conn,
    stream: TcpStream,
    waker: Waker,
    discarded: usize,
}

impl Drop for Closing {
    fn drop(&mut self) {
        disconnect(&self.stream);
    }
}

impl Closing {
    /// Discards the available input. Returns whether to wait for more.
    fn discard(&mut self) -> bool {
        let mut context = Context::from_waker(&self.waker);
        while self.stream.poll_read_ready(&mut context).is_ready() {
            match self.stream.try_read_buf(&mut &mut [0; 4096][..]) {
                Ok(count @ 1..) if self.discarded < INPUT_BYTES => self.discarded += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                _ => return false,
            }
        }
        true
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lingering(VecDeque<Closing>);

impl Lingering {
    /// Ends the output of a connection. `waker` must lead to a call of [`Lingering::poll`].
    pub(crate) fn add(&mut self, conn: Conn, stream: TcpStream, waker: Waker) {
        finish_output(&stream);
        if self.0.len() == SOCKETS {
            self.0.pop_front();
        }
        self.0.push_back(Closing {
            conn,
            stream,
            waker,
            discarded: 0,
        });
        self.poll(conn);
    }

    pub(crate) fn poll(&mut self, conn: Conn) {
        self.0.retain_mut(|it| it.conn != conn || it.discard());
    }
}
