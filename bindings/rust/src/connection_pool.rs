//! A small blocking Kafka client, which the test helpers use.
//!
//! It does not negotiate versions: all that it uses exist since Kafka 3.0.

use std::io::{self, ErrorKind as Io, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::FAULT_EXEMPT_CLIENT_ID;
use ottla_protocol::{ApiKey, Reader, ResponseHeader};

use crate::error::{Error, ErrorKind};
use crate::locked;
use crate::transport::Body;

/// The timeout for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(30);

/// One connection.
struct Client {
    stream: TcpStream,
    /// The process that connected. A forked child must not share the connection.
    owner: u32,
}

/// A pool that connects on demand and keeps one idle connection.
pub(crate) struct ConnectionPool {
    address: SocketAddr,
    idle: Mutex<Option<Client>>,
}

impl ConnectionPool {
    pub(crate) fn new(address: SocketAddr) -> ConnectionPool {
        ConnectionPool {
            address,
            idle: Mutex::new(None),
        }
    }

    /// Closes the idle connection.
    pub(crate) fn disconnect(&self) {
        *locked(&self.idle) = None;
    }

    /// Sends a request and returns the body of the response.
    pub(crate) fn send(&self, key: ApiKey, version: i16, body: Body<'_>) -> Result<Bytes, Error> {
        let frame = ottla_protocol::request(key, version, 0, Some(FAULT_EXEMPT_CLIENT_ID), body)
            .map_err(|error| Error::invalid(format!("cannot encode the {key} request: {error}")))?;
        let failed = |error: io::Error| match error.kind() {
            Io::WouldBlock | Io::TimedOut => {
                let seconds = TIMEOUT.as_secs();
                let why = format!("the {key} request timed out after {seconds} seconds");
                Error::new(ErrorKind::TimedOut, why)
            }
            _ => {
                let why = format!("the {key} request failed: {error}; the broker may have stopped");
                Error::new(ErrorKind::Stopped, why)
            }
        };
        let idle = locked(&self.idle).take();
        let mut client = match idle {
            // The broker closes idle connections, so check before sending.
            Some(client) if client.owner == std::process::id() && client.is_open() => client,
            _ => Client::connect(self.address).map_err(failed)?,
        };
        let response = client.send(key, version, &frame.bytes).map_err(failed)?;
        *locked(&self.idle) = Some(client);
        Ok(response)
    }
}

impl Client {
    fn connect(address: SocketAddr) -> io::Result<Client> {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        stream.set_nodelay(true)?;
        let owner = std::process::id();
        Ok(Client { stream, owner })
    }

    /// The broker never sends unrequested data, so a readable socket has been closed.
    fn is_open(&self) -> bool {
        let end = self
            .stream
            .set_nonblocking(true)
            .and_then(|()| self.stream.peek(&mut [0]));
        let nothing = end.is_err_and(|error| error.kind() == Io::WouldBlock);
        nothing && self.stream.set_nonblocking(false).is_ok()
    }

    fn send(&mut self, key: ApiKey, version: i16, request: &[u8]) -> io::Result<Bytes> {
        self.stream.write_all(request)?;
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut frame)?;
        let mut reader = Reader::new(&frame);
        ResponseHeader::decode(&mut reader, key.response_header_version(version))
            .map_err(io::Error::other)?;
        let body = reader.position();
        Ok(Bytes::from(frame).slice(body..))
    }
}
