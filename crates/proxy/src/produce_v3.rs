//! `POST /v3/clusters/CLUSTER/topics/TOPIC/records`: concatenated JSON records, each of which gets
//! a report, in order.
//!
//! A chunked request is a stream: reports follow while the records still arrive, and the status is
//! 200. Otherwise the status is that of the first failure.

use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use hyper::StatusCode;
use ottla_client::{Outgoing, Producer, RecordHeader};
use ottla_machine::quoted;
use ottla_operations::records::{format_time, parse_time};
use ottla_schema_client::{Definition, Format, Options, Part, Source, Subject};
use ottla_web::{Admission, ApiError, Caller, Request, Response, Upload, complete, streamed};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::{spawn_local, yield_now};

use crate::backend::{Backend, Clients};
use crate::errors::{self, BAD_SCHEMA, within};
use crate::limits;
use crate::schemas::Choice;
use crate::sender::{Encoder, Sender, Sent, acknowledged, base64};
use crate::splitter::Splitter;

/// The REST Proxy reads a numeric timestamp as seconds. From here on, that is after the year 5000,
/// which brokers reject by default, so the number counts milliseconds as in the records of a read.
const FIRST_MILLISECONDS: i64 = 100_000_000_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'a> {
    #[serde(default, deserialize_with = "errors::integer")]
    partition_id: Option<i32>,
    headers: Option<Vec<Header>>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    #[serde(borrow)]
    value: Option<Data<'a>>,
    timestamp: Option<Value>,
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with \"name\" and \"value\""
)]
struct Header {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "an object with \"type\" and \"data\""
)]
struct Data<'a> {
    #[serde(rename = "type")]
    kind: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    #[serde(default, deserialize_with = "errors::integer")]
    schema_id: Option<i32>,
    #[serde(default, deserialize_with = "errors::integer")]
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow, default, deserialize_with = "including_null")]
    data: Option<&'a RawValue>,
}

fn including_null<'de, D: Deserializer<'de>>(input: D) -> Result<Option<&'de RawValue>, D::Error> {
    Deserialize::deserialize(input).map(Some)
}

/// The part of a report that describes a key or a value.
#[derive(Serialize)]
struct Encoded {
    #[serde(rename = "type")]
    kind: &'static str,
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
}

/// A record that awaits its report.
struct Pending {
    sent: Sent,
    timestamp: i64,
    key: Option<Encoded>,
    value: Option<Encoded>,
}

/// Turns the JSON of records into pending ones.
struct Input {
    sender: Sender,
    admission: Admission,
    yielded: Instant,
}

/// Turns pending records into reports.
struct Output {
    cluster: String,
    topic: String,
    caller: Rc<Caller>,
    clients: Rc<Clients>,
}

pub async fn produce(
    backend: &Backend,
    request: &Request,
    cluster: &str,
    topic: &str,
) -> Result<Response, ApiError> {
    let mut input = Input {
        sender: Sender::open(backend, &request.caller, topic).await?,
        admission: request.admission.clone(),
        yielded: Instant::now(),
    };
    let output = Output {
        cluster: cluster.chars().take(64).collect(),
        topic: topic.to_owned(),
        caller: request.caller.clone(),
        clients: backend.clients(&request.caller),
    };
    if request.header("transfer-encoding").is_some()
        && let Some(upload) = request.upload()
    {
        return stream(backend, upload, input, output).await;
    }
    let (mut splitter, mut records) = (Splitter::new(limits::BODY_BYTES), Vec::new());
    splitter.push(&request.bytes(limits::BODY_BYTES).await?);
    while let Some(record) = splitter.pop()? {
        if limits::PRODUCED_RECORDS <= records.len() {
            return Err(errors::too_many_records());
        }
        records.push(record);
    }
    splitter.finish()?;
    if records.is_empty() {
        return Err(ApiError::new(422, "the body has no record"));
    }
    request.reserve(records.len() * limits::RESULT_BYTES)?;
    let mut pending = Vec::new();
    for record in records {
        pending.push(input.send(&record).await);
    }
    let (mut body, mut status) = (Vec::new(), None);
    for it in pending {
        status = status.or(output.report(it, &mut body).await);
    }
    let status = status.unwrap_or(StatusCode::OK);
    Ok(complete(status, "application/json", body))
}

async fn stream(
    backend: &Backend,
    mut upload: Upload,
    mut input: Input,
    output: Output,
) -> Result<Response, ApiError> {
    let permit = backend.reserve_stream()?;
    // The first read sends "100 Continue", which has to precede the response.
    let first = upload.next(0).await?;
    let (parts, response) = streamed("application/json");
    let (pending, mut queue) = mpsc::channel(limits::UNREPORTED_RECORDS);
    spawn_local(async move {
        let read = async {
            if let Err(error) = input.read(&mut upload, first, &pending).await {
                let _peer_has_left = pending.send(Err(error)).await;
            }
            drop(pending);
            std::future::pending().await
        };
        let write = async {
            let mut reports = Vec::new();
            while let Some(it) = queue.recv().await {
                // Finished reports must not wait for a record that is still in flight.
                let is_in_flight = |it: &Pending| it.sent.as_ref().is_ok_and(|it| !it.is_done());
                if it.as_ref().is_ok_and(is_in_flight) || 1 << 16 <= reports.len() {
                    flush(&parts, &mut reports).await;
                }
                output.report(it, &mut reports).await;
                if queue.is_empty() {
                    flush(&parts, &mut reports).await;
                }
            }
        };
        tokio::select! {
            () = read => {}
            () = write => {}
            () = parts.closed() => {}
        }
        drop((parts, permit));
        upload.discard().await;
    });
    Ok(response)
}

async fn flush(parts: &mpsc::Sender<Bytes>, reports: &mut Vec<u8>) {
    if !reports.is_empty() {
        let _peer_has_left = parts.send(std::mem::take(reports).into()).await;
    }
}

impl Input {
    /// Sends the records of a stream. An error ends it, and becomes its last report.
    async fn read(
        &mut self,
        upload: &mut Upload,
        mut part: Option<Bytes>,
        pending: &mpsc::Sender<Result<Pending, ApiError>>,
    ) -> Result<(), ApiError> {
        let mut splitter = Splitter::new(limits::BODY_BYTES);
        while let Some(bytes) = part {
            self.admission.verify().await?;
            splitter.push(&bytes);
            while let Some(record) = splitter.pop()? {
                let sent = self.send(&record).await;
                if pending.send(sent).await.is_err() || self.sender.is_stalled() {
                    return Ok(());
                }
            }
            part = upload.next(splitter.buffered()).await?;
        }
        splitter.finish()
    }

    async fn send(&mut self, json: &[u8]) -> Result<Pending, ApiError> {
        // Otherwise records that never wait would hold up other requests, and a shutdown.
        if limits::TIME_SLICE <= self.yielded.elapsed() {
            yield_now().await;
            self.yielded = Instant::now();
        }
        let record: Record<'_> = errors::parse(json)?;
        let timestamp = timestamp(record.timestamp)?;
        let mut headers = Vec::new();
        for Header { name, value } in record.headers.unwrap_or_default() {
            let value = value.as_deref().map(base64).transpose();
            let value = value.map_err(|why| within(format!("header {}", quoted(&name)), why))?;
            headers.push((name, value));
        }
        let headers = headers.iter().map(|(name, value)| RecordHeader {
            key: name.as_bytes(),
            value: value.as_deref(),
        });
        let key = self.encode(Part::Key, record.key).await;
        let (key_bytes, key) = key.map_err(|why| within("key", why))?.unzip();
        let value = self.encode(Part::Value, record.value).await;
        let (value_bytes, value) = value.map_err(|why| within("value", why))?.unzip();
        let record = Outgoing {
            key: key_bytes.as_deref(),
            value: value_bytes.as_deref(),
            headers: &headers.collect::<Vec<_>>(),
            timestamp,
            partition: record.partition_id,
        };
        Ok(Pending {
            sent: self.sender.send(&record).await,
            timestamp,
            key,
            value,
        })
    }

    async fn encode(
        &mut self,
        part: Part,
        data: Option<Data<'_>>,
    ) -> Result<Option<(Vec<u8>, Encoded)>, ApiError> {
        let Some((json, data)) = data.and_then(|it| Some((it.data?, it))) else {
            return Ok(None);
        };
        let is_null = json.get() == "null";
        let (kind, encoder) = match self.encoder(part, &data).await {
            // A tombstone needs no schema.
            Err(error) if is_null && error.code == BAD_SCHEMA && !data.names_schema() => {
                return Ok(None);
            }
            found => found?,
        };
        let bytes = match is_null {
            true => encoder.null(),
            false => Some(encoder.encode(json)?),
        };
        let Some(bytes) = bytes else {
            return Ok(None);
        };
        let encoded = Encoded {
            kind,
            size: bytes.len(),
            subject: encoder.writer().and_then(|it| it.subject.clone()),
            schema_id: encoder.writer().map(|it| it.id),
        };
        Ok(Some((bytes, encoded)))
    }

    /// The type for the report, and its encoder.
    async fn encoder(
        &mut self,
        part: Part,
        data: &Data<'_>,
    ) -> Result<(&'static str, Encoder), ApiError> {
        let kind = data.kind.as_deref().map(str::to_ascii_uppercase);
        let (kind, encoder) = match kind.as_deref() {
            Some("BINARY") => ("BINARY", Encoder::Binary),
            Some("JSON") => ("JSON", Encoder::json(part)),
            Some("STRING") => ("STRING", Encoder::String),
            kind => {
                let format = kind.map(format).transpose()?;
                let choice = data.choice(&self.sender.topic, part, format)?;
                let writer = self.sender.writer(choice).await.map_err(|mut error| {
                    if error.code == BAD_SCHEMA && format.is_none() && !data.names_schema() {
                        error.message += ". To send data without a schema, set \"type\" to JSON, \
                                          STRING or BINARY";
                    }
                    error
                })?;
                let found = type_name(writer.format());
                if format.is_some_and(|it| it != writer.format()) {
                    let why = format!("schema {} has the type {found}", writer.id);
                    return Err(ApiError::new(BAD_SCHEMA, why));
                }
                (found, Encoder::Schema(writer))
            }
        };
        if encoder.writer().is_none() && data.names_schema() {
            let why = format!("the type {kind} takes no schema or subject");
            return Err(ApiError::new(422, why));
        }
        Ok((kind, encoder))
    }
}

impl Data<'_> {
    fn names_schema(&self) -> bool {
        let texts = [&self.subject, &self.subject_name_strategy, &self.schema];
        texts.iter().any(|it| it.is_some()) || self.schema_id.or(self.schema_version).is_some()
    }

    fn choice(&self, topic: &str, part: Part, format: Option<Format>) -> Result<Choice, ApiError> {
        let invalid = |why| Err(ApiError::new(422, why));
        let source = match (&self.schema, format, self.schema_id, self.schema_version) {
            (None, _, None, None) => Source::Latest,
            (None, _, Some(id), None) => Source::Id(id),
            (None, _, None, Some(version)) => Source::Version(version),
            (Some(text), Some(format), None, None) => {
                Source::Register(Definition::new(format, text))
            }
            (Some(_), None, None, None) => return invalid("\"schema\" needs \"type\""),
            _ => return invalid("set only one of schema, schema_id and schema_version"),
        };
        let subject = match (&self.subject, self.subject_name_strategy.as_deref()) {
            (Some(name), None) => Subject::Named(name.clone()),
            (None, None | Some("TOPIC_NAME")) => Subject::Topic,
            (None, Some("RECORD_NAME")) => Subject::Record,
            (None, Some("TOPIC_RECORD_NAME")) => Subject::TopicRecord,
            _ => {
                return invalid(
                    "set either subject, or subject_name_strategy to TOPIC_NAME, RECORD_NAME or \
                     TOPIC_RECORD_NAME",
                );
            }
        };
        let options = Options {
            part,
            subject,
            ..Options::default()
        };
        let topic = topic.to_owned();
        Ok(Choice {
            topic,
            source,
            options,
        })
    }
}

fn type_name(format: Format) -> &'static str {
    match format {
        Format::Json => "JSONSCHEMA",
        other => other.name(),
    }
}

fn format(kind: &str) -> Result<Format, ApiError> {
    let mut all = [Format::Avro, Format::Protobuf, Format::Json].into_iter();
    all.find(|it| type_name(*it) == kind).ok_or_else(|| {
        let types = "BINARY, JSON, STRING, AVRO, PROTOBUF or JSONSCHEMA";
        ApiError::new(422, format!("unknown type {}: use {types}", quoted(kind)))
    })
}

fn timestamp(given: Option<Value>) -> Result<i64, ApiError> {
    let ms = match given {
        None => Ok(Producer::now_ms()),
        Some(Value::String(text)) => parse_time(&text),
        Some(other) => match other.as_i64() {
            Some(seconds @ 0..FIRST_MILLISECONDS) => Ok(seconds * 1000),
            Some(ms @ FIRST_MILLISECONDS..) => Ok(ms),
            _ => Err("expected an RFC 3339 time, or an integer of seconds since 1970".to_owned()),
        },
    };
    ms.map_err(|why| errors::error(422, format!("timestamp: {why}")))
}

impl Output {
    /// Waits for a record's result, and appends its report. Returns the status of a failure.
    async fn report(
        &self,
        pending: Result<Pending, ApiError>,
        out: &mut Vec<u8>,
    ) -> Option<StatusCode> {
        let report = async {
            let it = pending?;
            let position = acknowledged(it.sent).await?;
            let mut report = json!({
                "error_code": 200,
                "cluster_id": self.cluster,
                "topic_name": self.topic,
                "partition_id": position.partition,
                "offset": position.offset,
            });
            let timestamps = &self.clients.timestamps;
            if !timestamps.are_replaced(&self.caller, &self.topic).await {
                report["timestamp"] = format_time(it.timestamp).into();
            }
            for (name, encoded) in [("key", it.key), ("value", it.value)] {
                if let Some(encoded) = encoded {
                    report[name] = json!(encoded);
                }
            }
            Ok::<_, ApiError>(report)
        };
        let (report, status) = match report.await {
            Ok(report) => (report, None),
            Err(error) => (json!(error), Some(error.status())),
        };
        out.extend_from_slice(format!("{report}\r\n").as_bytes());
        status
    }
}
