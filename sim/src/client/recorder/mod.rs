//! The oracles need every request and response, and the real client reports none. This module
//! decodes them from the bytes on its sockets, into the same [`Act`]s that a model client emits.

mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use ottla_protocol::{Reader, RequestHeader};

use super::encode::Frame;
use super::framing::next_frame;
use super::{Act, decode};
use crate::environment::net::{ClientSocketEvent, Link, NodeId};
use crate::history::SentRequest;
use crate::history::ledger::Ledger;
use crate::script::Nanos;
use requests::{Decoder, Sender};

/// See the module documentation.
#[derive(Default)]
pub struct Recorder {
    senders: BTreeMap<u32, Sender>,
    links: BTreeMap<Link, Connection>,
}

#[derive(Default)]
struct Connection {
    node: NodeId,
    input: BytesMut,
    in_flight: VecDeque<(Frame, Arc<SentRequest>)>,
}

impl Recorder {
    /// Records a request frame, which includes its length.
    pub fn on_request(
        &mut self,
        (client, node, link): (u32, NodeId, Link),
        at: Nanos,
        bytes: &Bytes,
        ledger: &mut Ledger,
    ) -> Act {
        const VALID: &str = "the client sends well-formed requests";
        let mut reader = Reader::new(&bytes[4..]);
        let mut start = reader.clone();
        let key = ottla_protocol::ApiKey::from_i16(start.i16().expect(VALID)).expect(VALID);
        let version = start.i16().expect(VALID);
        let header = RequestHeader::decode(&mut reader, key.request_header_version(version));
        let frame = Frame {
            key,
            version,
            correlation: header.expect(VALID).correlation_id,
        };
        let sender = self.senders.entry(client).or_default();
        sender.requests += 1;
        let number = u64::from(client) << 32 | u64::from(sender.requests);
        let mut decoder = Decoder {
            reader,
            version,
            client,
            node,
            sender,
            ledger,
        };
        let sent = Arc::new(SentRequest {
            number,
            client,
            node,
            link: link.0,
            at,
            version,
            body: decoder.request(key).expect(VALID),
        });
        let connection = self.links.entry(link).or_default();
        connection.node = node;
        connection.in_flight.push_back((frame, Arc::clone(&sent)));
        Act::SentRequest(sent)
    }

    /// The client will read nothing more from this connection.
    pub fn on_abandoned(&mut self, link: Link) -> Vec<Act> {
        let connection = self.links.remove(&link);
        let in_flight = connection.into_iter().flat_map(|it| it.in_flight);
        in_flight.map(|(_, sent)| Act::Lost(sent)).collect()
    }

    /// Records an event of a connection.
    pub fn on_net(&mut self, event: &ClientSocketEvent) -> Vec<Act> {
        let Some(connection) = self.links.get_mut(&event.link()) else {
            return Vec::new();
        };
        let mut acts = Vec::new();
        match event {
            ClientSocketEvent::Connected(_) => {}
            ClientSocketEvent::Received(_, bytes) => {
                connection.input.extend_from_slice(bytes);
                if let Err(why) = read(connection, &mut acts) {
                    acts.push(Act::Garbled(connection.node, why));
                }
            }
            ClientSocketEvent::HungUp(link) => {
                let in_flight = connection.in_flight.iter();
                let open = in_flight.map(|(_, sent)| Arc::clone(sent));
                acts.push(Act::HungUp(connection.node, *link, open.collect()));
            }
            ClientSocketEvent::Gone(link) => return self.on_abandoned(*link),
        }
        acts
    }
}

/// Decodes the complete responses of a connection.
fn read(connection: &mut Connection, acts: &mut Vec<Act>) -> Result<(), String> {
    while let Some(bytes) = next_frame(&mut connection.input)? {
        let oldest = connection.in_flight.pop_front();
        let (frame, sent) = oldest.ok_or("response without a request")?;
        let reply = decode::response(frame, &sent.body, &bytes)?;
        acts.push(Act::Responded(sent, reply));
    }
    Ok(())
}
