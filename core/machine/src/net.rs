//! Types for network I/O. A machine requests input explicitly with a [`Want`], and tracks the
//! progress of its output through `Event::Sent`.

use bytes::Bytes;

use crate::{Fault, File, TlsFailure};

/// A request for input from a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Want {
    /// Previously received bytes to prepend to the delivered buffer.
    pub carry: Bytes,
    /// The minimum number of bytes to deliver, including `carry`.
    pub least: usize,
    /// The maximum number of bytes to deliver, including `carry`.
    pub most: usize,
}

/// The origin of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The listener that accepted the connection, as an index into the listeners that the machine
    /// was started with.
    pub listener: u16,
    /// The remote address, for display.
    pub address: Box<str>,
}

/// The destination of an outbound connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Endpoint {
    /// The host name or IP address.
    pub host: Box<str>,
    /// TCP port.
    pub port: u16,
}

/// Whether the driver encrypts an outbound connection. The machine always sees plaintext.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Transport {
    /// No encryption.
    #[default]
    Plaintext,
    /// TLS, with the keys and trust of the listener that has this index. A client uses 0.
    Tls(u16),
}

/// How to close a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseMode {
    /// Closes after all queued data has been handed to the kernel.
    Drained,
    /// Closes immediately. Queued data is dropped before any later effect is performed.
    Now,
}

/// The reason a connection closed. Each connection gets exactly one `Closed` event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The peer closed its side of the connection.
    Eof,
    /// The peer or the network reset the connection.
    Reset,
    /// Nothing is listening at the endpoint.
    Refused,
    /// The connection attempt timed out.
    TimedOut,
    /// The TLS handshake or session failed. This does not mean that the peer is down.
    Tls(TlsFailure),
    /// A queued file range could not be read.
    Disk(File, Fault),
    /// The machine requested the close.
    Requested,
}

/// One part of an outgoing message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a file. The driver may read it at any time until a `Sent` event covers it.
    File {
        /// The file.
        file: File,
        /// The byte position at which the range starts.
        position: u64,
        /// The length of the range in bytes.
        length: u32,
    },
}

impl Part {
    /// Length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Part::Bytes(bytes) => bytes.len(),
            Part::File { length, .. } => *length as usize,
        }
    }

    /// Whether the part is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// An outgoing message: header bytes, followed by byte buffers and file ranges. The core only
/// selects the file ranges; the kernel transfers their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts(pub Vec<Part>);

impl Parts {
    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.0.iter().map(Part::len).sum()
    }

    /// Whether the message is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends a part, unless it is empty.
    pub fn push(&mut self, part: Part) {
        if !part.is_empty() {
            self.0.push(part);
        }
    }

    /// Joins the in-memory parts that precede the first file range.
    pub fn leading_bytes(&self) -> Bytes {
        let in_memory = self.0.iter().map_while(|part| match part {
            Part::Bytes(bytes) => Some(bytes),
            Part::File { .. } => None,
        });
        match &in_memory.collect::<Vec<_>>()[..] {
            [only] => (*only).clone(),
            all => all
                .iter()
                .map(|it| &it[..])
                .collect::<Vec<_>>()
                .concat()
                .into(),
        }
    }
}

impl From<Bytes> for Parts {
    fn from(bytes: Bytes) -> Parts {
        Parts(vec![Part::Bytes(bytes)])
    }
}
