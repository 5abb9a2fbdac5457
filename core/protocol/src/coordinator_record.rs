//! The record format of `__consumer_offsets`, `__transaction_state` and `__share_group_state`.
//!
//! A key is the record type followed by a message, and a value is a version followed by a message.
//! The macro in this module generates the `GroupRecord`, `TransactionRecord` and `ShareRecord`
//! types of `messages`, which decode and encode them. As in Kafka, bytes after a message are
//! ignored.
//!
//! Invariants:
//! - Unknown records: a record of an unknown type is preserved unparsed, because a newer
//!   coordinator may have written it. Kafka also skips such records.
//! - Tombstones: a record without a value is a tombstone for its key.

/// Defines an enum of one topic's records from entries of the form `type Variant(Key, Value)`.
macro_rules! coordinator_records {
    (
        $(#[$doc:meta])*
        $name:ident<$a:lifetime> { $($kind:literal $variant:ident($key:ty, $value:ty),)* }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub enum $name<$a> {
            $(
                #[doc = concat!("Type ", $kind, ".")]
                $variant($key, Option<$value>),
            )*
            /// A record of an unknown type: the raw key, including the type, and the raw value.
            Unknown(&$a [u8], Option<&$a [u8]>),
        }

        impl<$a> $name<$a> {
            /// Decodes a record from its key and value.
            pub fn decode(key: &$a [u8], value: Option<&$a [u8]>) -> Result<Self, DecodeError> {
                let mut r = Reader::new(key);
                Ok(match r.i16()? {
                    $($kind => {
                        let key = <$key>::decode(&mut r, 0)?;
                        let value = value.map(|value| {
                            let mut r = Reader::new(value);
                            let version = r.i16()?;
                            <$value>::decode(&mut r, version)
                        });
                        $name::$variant(key, value.transpose()?)
                    })*
                    _ => $name::Unknown(key, value),
                })
            }

            /// Encodes the key, and the value in `version`. An unknown record is returned as it was
            /// read.
            pub fn encode(&self, version: i16) -> Result<(Bytes, Option<Bytes>), EncodeError> {
                Ok(match self {
                    $($name::$variant(key, value) => {
                        let key = crate::data(|w| {
                            w.i16($kind);
                            key.encode(w, 0)
                        });
                        let value = value.as_ref().map(|value| {
                            crate::data(|w| {
                                w.i16(version);
                                value.encode(w, version)?;
                                w.check_arrays()
                            })
                        });
                        (key?, value.transpose()?)
                    })*
                    $name::Unknown(key, value) => {
                        (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice))
                    }
                })
            }
        }
    };
}

pub(crate) use coordinator_records;
