//! Relays one connection. Like a Kafka broker, it handles one request at a time.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ottla_protocol::messages::refusal;
use ottla_protocol::{ApiKey, ErrorCode, Reader, RequestHeader, ResponseHeader};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::addresses;
use super::observe::Exchange;
use super::security::{Login, Security};
use super::tap::{Block, Release, Tap};
use crate::history::ProcessId;
use crate::plan::{Api, Moment};

/// Kafka's default `socket.request.max.bytes`.
const LARGEST_FRAME: usize = 100 << 20;
/// A client that waits longer for records is slow to notice a rebalance.
const LONGEST_FETCH_WAIT_MS: i32 = 500;
/// The first byte of a TLS ClientHello. A frame that started with it would be too large.
const TLS_HANDSHAKE: u8 = 0x16;

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// The way from one process to one node.
pub struct Route {
    pub tap: Arc<Tap>,
    pub process: ProcessId,
    pub node: i32,
    pub broker: SocketAddr,
    /// The process's ports for nodes 1 and up.
    pub ports: Vec<u16>,
    pub security: Arc<Security>,
}

/// Why a connection ends.
enum End {
    /// A peer or a fault has closed it.
    Closed,
    /// The test cannot go on.
    Unsupported(String),
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> End {
        End::Closed
    }
}

fn unsupported(why: impl ToString) -> End {
    End::Unsupported(format!(
        "cannot relay a request of the service: {}",
        why.to_string()
    ))
}

/// A request's frame, without its length.
struct Request {
    frame: Vec<u8>,
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    body_start: usize,
}

impl Request {
    fn parse(frame: Vec<u8>) -> Result<Request, End> {
        let mut reader = Reader::new(&frame);
        let header = RequestHeader::read(&mut reader).map_err(unsupported)?;
        let key = ApiKey::from_i16(header.request_api_key).expect("the header has a known key");
        Ok(Request {
            key,
            version: header.request_api_version,
            correlation_id: header.correlation_id,
            body_start: reader.position(),
            frame,
        })
    }

    fn body(&self) -> &[u8] {
        &self.frame[self.body_start..]
    }

    /// Lowers a Fetch's `max_wait_ms`, which follows the replica id until version 14.
    fn shorten_wait(&mut self) {
        let at = self.body_start + if self.version < 15 { 4 } else { 0 };
        if self.key == ApiKey::Fetch
            && let Some(field) = self.frame.get_mut(at..).and_then(<[u8]>::first_chunk_mut)
        {
            *field = i32::from_be_bytes(*field)
                .min(LONGEST_FETCH_WAIT_MS)
                .to_be_bytes();
        }
    }

    /// The body of an error response.
    fn reject(&self, code: ErrorCode) -> Result<Vec<u8>, End> {
        let mut writer = ottla_protocol::Writer::new();
        let written = refusal::refuse(
            self.key,
            self.version,
            self.body(),
            code.code(),
            &mut writer,
        );
        written.map_err(unsupported)?.map_err(unsupported)?;
        Ok(writer.finish().0.into())
    }
}

impl Route {
    pub async fn serve(self: Arc<Self>, client: TcpStream) {
        if let Err(End::Unsupported(why)) = self.accept(client).await {
            self.tap.state().failure.get_or_insert(why);
        }
    }

    async fn accept(&self, client: TcpStream) -> Result<(), End> {
        client.set_nodelay(true)?;
        let mut first = [0];
        client.peek(&mut first).await?;
        if first != [TLS_HANDSHAKE] {
            return self.converse(client).await;
        }
        match self.security.tls.accept(client).await {
            Ok(client) => self.converse(client).await,
            // A killed process also ends its handshakes, so this is no reason to end the test.
            Err(why) => {
                self.tap.state().history.connection_error = Some(format!(
                    "the service's TLS handshake failed: {why}. It must trust the certificate in \
                     OTTLA_CHAOS_CA_FILE."
                ));
                Err(End::Closed)
            }
        }
    }

    async fn converse(&self, mut client: impl Stream) -> Result<(), End> {
        let mut broker = TcpStream::connect(self.broker).await?;
        broker.set_nodelay(true)?;
        let mut login = Login::new(&self.security);
        loop {
            let mut unexpected = [0];
            let frame = tokio::select! {
                frame = read_frame(&mut client) => frame?,
                // A broker sends nothing unless it is asked, so it has closed the connection.
                _ = broker.read(&mut unexpected) => return Err(End::Closed),
            };
            if login.expects_bare_token() {
                let token = login.step(&frame).map_err(End::Unsupported)?;
                write_frame(&mut client, &token).await?;
                continue;
            }
            let request = Request::parse(frame)?;
            if matches!(
                request.key,
                ApiKey::SaslHandshake | ApiKey::SaslAuthenticate
            ) {
                let body = login.respond(request.key, request.version, request.body());
                respond(&mut client, &request, &body.map_err(End::Unsupported)?).await?;
                continue;
            }
            self.relay(request, &mut client, &mut broker).await?;
        }
    }

    async fn relay(
        &self,
        mut request: Request,
        client: &mut impl Stream,
        broker: &mut TcpStream,
    ) -> Result<(), End> {
        request.shorten_wait();
        let (key, version) = (request.key, request.version);
        let exchange = Exchange::start(&self.tap, self.process, key, version, request.body());
        let mut exchange = exchange.map_err(unsupported)?;
        let mut release = self.hold(&exchange, Moment::Before).await;
        if release == Release::Pass {
            release = self.apply_block(&exchange).await?;
        }
        let mut body = Vec::new();
        if release == Release::Pass {
            write_frame(broker, &request.frame).await?;
            if exchange.has_response {
                body = read_body(broker, &request).await?;
            }
            exchange.handled(&body).map_err(unsupported)?;
            release = self.hold(&exchange, Moment::After).await;
        }
        let body = match release {
            Release::Pass if !exchange.has_response => return Ok(()),
            Release::Pass => {
                let replaced = addresses::replace(key, version, &body, &self.ports);
                replaced.map_err(unsupported)?.unwrap_or(body)
            }
            // With `acks=0`, a broker reports an error by closing the connection.
            Release::Reject(code) if exchange.has_response => request.reject(code)?,
            Release::Reject(_) | Release::Drop => return Err(End::Closed),
        };
        self.wait_while(|block| block == Block::Unreachable).await?;
        if self.tap.has_ended(self.process) {
            return Err(End::Closed);
        }
        exchange.delivered(&body).map_err(unsupported)?;
        respond(client, &request, &body).await?;
        self.tap.catch(
            &exchange.points,
            Moment::LaterMs(0),
            self.process,
            self.node,
        );
        Ok(())
    }

    async fn hold(&self, exchange: &Exchange<'_>, moment: Moment) -> Release {
        self.tap
            .hold(&exchange.points, moment, self.process, self.node)
            .await
    }

    async fn apply_block(&self, exchange: &Exchange<'_>) -> Result<Release, End> {
        let is = |api| exchange.points.iter().any(|it| it.api == api);
        self.wait_while(|block| match block {
            Block::Unreachable => true,
            Block::Stall => is(Api::Produce),
            Block::None | Block::Reject(..) => false,
        })
        .await?;
        Ok(match self.tap.block() {
            Block::Reject(api, code) if is(api) => Release::Reject(code),
            _ => Release::Pass,
        })
    }

    /// Fails if the process ends meanwhile.
    async fn wait_while(&self, is_blocked: impl Fn(Block) -> bool) -> Result<(), End> {
        let mut blocks = self.tap.block.subscribe();
        while is_blocked(*blocks.borrow_and_update()) {
            if blocks.changed().await.is_err() || self.tap.has_ended(self.process) {
                return Err(End::Closed);
            }
        }
        Ok(())
    }
}

async fn respond(client: &mut impl Stream, request: &Request, body: &[u8]) -> Result<(), End> {
    let id = request.correlation_id;
    let frame = ottla_protocol::response(request.key, request.version, id, |writer| {
        writer.raw(body);
        Ok(())
    });
    client.write_all(&frame.map_err(unsupported)?.bytes).await?;
    Ok(client.flush().await?)
}

async fn read_frame(from: &mut impl Stream) -> Result<Vec<u8>, End> {
    let mut prefix = [0; 4];
    from.read_exact(&mut prefix).await?;
    let length = u32::from_be_bytes(prefix) as usize;
    if LARGEST_FRAME < length {
        return Err(End::Closed);
    }
    let mut frame = Vec::new();
    from.take(length as u64).read_to_end(&mut frame).await?;
    if frame.len() < length {
        return Err(End::Closed);
    }
    Ok(frame)
}

async fn write_frame(to: &mut impl Stream, frame: &[u8]) -> io::Result<()> {
    let length = (frame.len() as u32).to_be_bytes();
    to.write_all(&[&length, frame].concat()).await?;
    to.flush().await
}

/// Reads the response to a request, and removes its header.
async fn read_body(broker: &mut TcpStream, request: &Request) -> Result<Vec<u8>, End> {
    let frame = read_frame(broker).await?;
    let mut reader = Reader::new(&frame);
    let version = request.key.response_header_version(request.version);
    ResponseHeader::decode(&mut reader, version).map_err(unsupported)?;
    Ok(reader.rest().to_vec())
}
