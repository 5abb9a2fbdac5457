//! The oracles need every request and response, and the real client reports none. This module
//! decodes them from the bytes on its sockets, into the same [`Act`]s that a model client emits.

mod requests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{Reader, RequestHeader};

use super::connection::Connection;
use super::encode::Frame;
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
    /// Each connection, with its requests in flight.
    links: BTreeMap<Link, (Connection, InFlight)>,
}

type InFlight = VecDeque<(Frame, Arc<SentRequest>)>;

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
        let new = || (Connection::new(node), InFlight::new());
        let (_, in_flight) = self.links.entry(link).or_insert_with(new);
        in_flight.push_back((frame, Arc::clone(&sent)));
        Act::SentRequest(sent)
    }

    /// The client will read nothing more from this connection.
    pub fn on_abandoned(&mut self, link: Link) -> Vec<Act> {
        let in_flight = self.links.remove(&link).into_iter().flat_map(|it| it.1);
        in_flight.map(|(_, sent)| Act::Lost(sent)).collect()
    }

    /// Records an event of a connection.
    pub fn on_net(&mut self, event: &ClientSocketEvent) -> Vec<Act> {
        let Some((connection, in_flight)) = self.links.get_mut(&event.link()) else {
            return Vec::new();
        };
        let mut acts = Vec::new();
        match event {
            ClientSocketEvent::Connected(_) => {}
            ClientSocketEvent::Received(_, bytes) => {
                connection.feed(bytes.clone());
                if let Err(why) = read(connection, in_flight, &mut acts) {
                    acts.push(Act::Garbled(connection.node, why));
                }
            }
            ClientSocketEvent::HungUp(link) => {
                let open = in_flight.iter().map(|(_, sent)| Arc::clone(sent));
                acts.push(Act::HungUp(connection.node, *link, open.collect()));
            }
            ClientSocketEvent::Gone(link) => return self.on_abandoned(*link),
        }
        acts
    }
}

/// Decodes the complete responses of a connection.
fn read(
    connection: &mut Connection,
    in_flight: &mut InFlight,
    acts: &mut Vec<Act>,
) -> Result<(), String> {
    while let Some(bytes) = connection.frame()? {
        let (frame, sent) = in_flight.pop_front().ok_or("response without a request")?;
        let reply = decode::response(frame, &sent.body, &bytes)?;

        acts.push(Act::Responded(sent, reply));
    }
    Ok(())
}
