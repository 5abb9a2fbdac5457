//! Compares with the `kafka-wire` crate, which is generated from the schemas of Kafka 4.4.

use crate::{Comparison, RoundTrip};
use ::kafka_wire::KafkaMessage;
use bytes::{Bytes, BytesMut};
use kafka_wire_core::{ApiVersion, DecodeLimits};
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

impl<M: KafkaMessage> Known for M {
    fn round_trip(version: i16, bytes: &[u8]) -> RoundTrip {
        let version = ApiVersion::new(version);
        if !M::supports(version) {
            return RoundTrip::Unknown;
        }
        let from = Bytes::copy_from_slice(bytes);
        let mut to = BytesMut::new();
        let value = match M::decode_from_bytes(from, version, DecodeLimits::default()) {
            Err(error) => return RoundTrip::Failed(format!("cannot decode: {error}")),
            Ok(value) => value,
        };
        match value.encode_into(&mut to, version) {
            Err(error) => RoundTrip::Failed(format!("cannot encode: {error}")),
            Ok(_) => RoundTrip::Encoded(to.to_vec()),
        }
    }
}

fn recode(message_version: &MessageVersion, bytes: &[u8]) -> RoundTrip {
    use ::kafka_wire::*;
    messages!(recode!(message_version, bytes))
}

#[test]
fn kafka_wire_writes_the_same_bytes() {
    let specs = specs();
    Comparison::all(&samples(&specs), recode).finish("kafka-wire 0.1", &specs);
}
