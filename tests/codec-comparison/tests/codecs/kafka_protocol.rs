//! Compares with the `kafka-protocol` crate, which is generated from the schemas of Kafka 4.1.

use crate::{Comparison, RoundTrip};
use ::kafka_protocol::protocol::{Decodable, Encodable, Message};
use bytes::{Bytes, BytesMut};
use ottla_codec_comparison::{MessageVersion, messages, samples, specs};

/// Round-trips a message type, if the crate has it.
trait Known {
    fn round_trip(version: i16, bytes: &[u8]) -> RoundTrip;
}

/// Defines a fallback for every message. The crate's own type takes precedence if it exists.
macro_rules! unknown {
    (; $($message:ident)*) => {$(
        #[allow(dead_code)] // unused if the crate has the message
        struct $message;

        impl Known for $message {
            fn round_trip(_: i16, _: &[u8]) -> RoundTrip {
                RoundTrip::Unknown
            }
        }
    )*};
}

messages!(unknown!());

macro_rules! recode {
    ($message_version:expr, $bytes:expr; $($message:ident)*) => {
        match $message_version.name.as_str() {
            $(stringify!($message) => <$message as Known>::round_trip($message_version.version, $bytes),)*
            name => panic!("unknown message {name}"),
        }
    };
}

impl<M: Message + Decodable + Encodable> Known for M {
    fn round_trip(version: i16, bytes: &[u8]) -> RoundTrip {
        if version < M::VERSIONS.min || version > M::VERSIONS.max {
            return RoundTrip::Unknown;
        }
        let (mut from, mut to) = (Bytes::copy_from_slice(bytes), BytesMut::new());
        let read = M::decode(&mut from, version);
        match read.and_then(|value| value.encode(&mut to, version)) {
            Err(error) => RoundTrip::Failed(format!("{error:#}")),
            Ok(()) if !from.is_empty() => {
                RoundTrip::Failed(format!("{} bytes left over", from.len()))
            }
            Ok(()) => RoundTrip::Encoded(to.to_vec()),
        }
    }
}

fn recode(message_version: &MessageVersion, bytes: &[u8]) -> RoundTrip {
    use ::kafka_protocol::messages::*;
    messages!(recode!(message_version, bytes))
}

#[test]
fn kafka_protocol_writes_the_same_bytes() {
    let specs = specs();
    Comparison::all(&samples(&specs), recode).finish("kafka-protocol 0.18", &specs);
}
