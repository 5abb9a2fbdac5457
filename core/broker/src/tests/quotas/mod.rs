//! Quotas and connection limits. This file has the client that the tests share.

mod byte_rates;
mod connection_limits;
mod mutations;
mod requests;

use std::collections::BTreeMap;

use ottla_machine::{Conn, Inspect};
use ottla_protocol::messages::client_quota_record::EntityData;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, Records, Writer};

use super::harness::{Harness, batch, opened};
use crate::request::caller::{Caller, Principal, Proof};

/// The controller listener is numbered after the client listeners.
const CONTROLLER: u16 = 2;

type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

const EACH_CLIENT: Entity<'_> = &[("client-id", None)];
const EACH_USER: Entity<'_> = &[("user", None)];

/// A broker with the topic `t` and one quota.
fn limited(entity: Entity<'_>, key: &str, value: f64) -> Harness {
    let mut harness = Harness::new();
    harness.topic("t", 2);
    harness.set_quota(entity, key, Some(value));
    harness
}

pub(super) fn frame(
    client_id: &str,
    key: ApiKey,
    version: i16,
    body: impl FnOnce(&mut Writer, i16) -> Result<(), EncodeError>,
) -> Vec<u8> {
    let frame = ottla_protocol::request(key, version, 42, Some(client_id), |w| body(w, version));
    frame.expect("a valid request").bytes.to_vec()
}

/// A Produce request with one record of this size.
fn produce(client_id: &str, acks: i16, partition: i32, bytes: usize) -> Vec<u8> {
    let batch = batch(&vec![7; bytes]);
    let partition = PartitionProduceData {
        index: partition,
        records: Some(Records::Bytes(&batch)),
    };
    let request = ProduceRequest {
        acks,
        topic_data: vec![TopicProduceData {
            name: "t".into(),
            partition_data: [partition].into(),
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    frame(client_id, ApiKey::Produce, 9, |w, v| request.encode(w, v))
}

#[derive(Default)]
struct Page(BTreeMap<String, i64>);

impl Inspect for Page {
    fn counter(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: u64) {
        self.gauge(name, labels, value as i64);
    }

    fn gauge(&mut self, name: &'static str, labels: &[(&'static str, &str)], value: i64) {
        let labels = labels.iter().map(|(_, value)| *value);
        let key: Vec<&str> = [name].into_iter().chain(labels).collect();
        self.0.insert(key.join(" "), value);
    }
}

impl Harness {
    pub(super) fn set_quota(&mut self, entity: Entity<'_>, key: &str, value: Option<f64>) {
        let entity = entity.iter().map(|(kind, name)| EntityData {
            entity_type: (*kind).into(),
            entity_name: name.map(Into::into),
        });
        self.apply(MetadataRecord::ClientQuota(ClientQuotaRecord {
            entity: entity.collect(),
            key: key.into(),
            value: value.unwrap_or(0.0),
            remove: value.is_none(),
        }));
        self.turn();
    }

    fn connect_as(&mut self, user: &str) -> Conn {
        let conn = self.connect();
        let caller = Caller {
            principal: Principal::user(user),
            address: None,
            proof: Proof::Credential,
        };
        (self.front.context.connections).set_caller(conn, caller.into());
        conn
    }

    /// Produces one record, and returns the reported delay.
    fn produce_delay(&mut self, conn: Conn, client_id: &str, bytes: usize) -> i32 {
        self.send(conn, &produce(client_id, 1, 0, bytes));
        answered!(self, conn, Produce, 9, ProduceResponse, |it| it
            .throttle_time_ms)
    }

    pub(super) fn batches(&self) -> usize {
        self.logs.values().map(|log| log.batches.len()).sum()
    }

    /// The sample with this name and these label values, separated by spaces.
    pub(super) fn sample(&self, series: &str) -> i64 {
        let mut page = Page::default();
        self.front.inspect(&mut page);
        page.0[series]
    }
}
