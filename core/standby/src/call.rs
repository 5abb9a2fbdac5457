//! The requests that a pump asks its owner to send, and their responses.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::append_standby_request::{
    AppendStandbyPartition, AppendStandbyTopic,
};
use ottla_protocol::messages::{
    AppendStandbyRequest, DeleteRecordsRequest, FetchRequest, ListOffsetsRequest, MetadataRequest,
};
use ottla_protocol::{ApiKey, DecodeError, EncodeError, Reader, Records, Writer};

use crate::limits::REPLICATION_TIMEOUT_MS;

/// One of the two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The cluster that is read.
    Source,
    /// The cluster with the standby topics.
    Target,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Side::Source => "source",
            Side::Target => "target",
        })
    }
}

/// A request and its destination. The owner sends it once, and reports one result.
#[derive(Clone, Debug)]
pub struct Call {
    /// Identifies the result.
    pub id: u64,
    /// The cluster.
    pub side: Side,
    /// The broker, or `None` for any.
    pub node: Option<i32>,
    /// The request.
    pub request: Request,
}

/// A request that can be encoded in any of its versions.
#[derive(Clone, Debug)]
pub struct Request(pub(crate) Message);

#[derive(Clone, Debug)]
pub(crate) enum Message {
    Metadata(MetadataRequest<'static>),
    Fetch(FetchRequest<'static>),
    ListOffsets(ListOffsetsRequest<'static>),
    DeleteRecords(DeleteRecordsRequest<'static>),
    Append(Vec<Copies>),
}

/// The batches for some partitions of a standby topic. Empty ones only request the offsets.
#[derive(Clone, Debug)]
pub(crate) struct Copies {
    pub topic: Arc<str>,
    pub source: Arc<str>,
    pub partitions: Vec<(i32, Bytes)>,
}

impl Request {
    /// The API.
    pub fn key(&self) -> ApiKey {
        match self.0 {
            Message::Metadata(_) => ApiKey::Metadata,
            Message::Fetch(_) => ApiKey::Fetch,
            Message::ListOffsets(_) => ApiKey::ListOffsets,
            Message::DeleteRecords(_) => ApiKey::DeleteRecords,
            Message::Append(_) => ApiKey::AppendStandby,
        }
    }

    /// The versions that the pump understands. Those for the source include one of Kafka 2.4.
    pub fn versions(&self) -> RangeInclusive<i16> {
        match &self.0 {
            Message::Metadata(_) => 9..=12,
            // Later versions name a topic only by its id.
            Message::Fetch(it) if it.topics.iter().any(|it| it.topic_id.is_zero()) => 11..=12,
            Message::Fetch(_) => 11..=16,
            Message::ListOffsets(_) => 5..=7,
            Message::DeleteRecords(_) => 1..=2,
            Message::Append(_) => 0..=0,
        }
    }

    /// Encodes the body.
    pub fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
        match &self.0 {
            Message::Metadata(it) => it.encode(w, version),
            Message::Fetch(it) => it.encode(w, version),
            Message::ListOffsets(it) => it.encode(w, version),
            Message::DeleteRecords(it) => it.encode(w, version),
            Message::Append(topics) => {
                let request = AppendStandbyRequest {
                    timeout_ms: REPLICATION_TIMEOUT_MS,
                    topics: topics.iter().map(Copies::message).collect(),
                };
                request.encode(w, version)
            }
        }
    }
}

impl Copies {
    fn message(&self) -> AppendStandbyTopic<'_> {
        let partitions = self
            .partitions
            .iter()
            .map(|(index, records)| AppendStandbyPartition {
                partition_index: *index,
                records: Some(Records::Bytes(records)),
            });
        AppendStandbyTopic {
            name: (*self.topic).into(),
            source: (*self.source).into(),
            partitions: partitions.collect(),
        }
    }
}

/// The response to a [`Call`].
#[derive(Clone, Debug, Default)]
pub struct Response {
    /// The version in which the request was sent.
    pub version: i16,
    /// The bytes after the response header.
    pub body: Bytes,
}

impl Response {
    pub(crate) fn decode<'a, T>(
        &'a self,
        decode: fn(&mut Reader<'a>, i16) -> Result<T, DecodeError>,
    ) -> Result<T, String> {
        let decoded = decode(&mut Reader::new(&self.body), self.version);
        decoded.map_err(|why| format!("the response is malformed: {why}"))
    }
}
