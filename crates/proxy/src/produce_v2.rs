//! `POST /topics/TOPIC[/partitions/N]`: a batch of records whose content type names their format.
//!
//! An invalid record fails the request before any record is sent. The status is 200 only if the
//! broker has acknowledged all records.

use ottla_client::{Outgoing, Producer};
use ottla_schema_client::{Definition, Format, Options, Part, Source};
use ottla_web::{ApiError, Request, Response};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::backend::{Backend, describe, partition};
use crate::errors::{self, BAD_SCHEMA, KEY_SCHEMA_MISSING, VALUE_SCHEMA_MISSING, within};
use crate::limits;
use crate::schemas::Choice;
use crate::sender::{Encoder, Sender, acknowledged};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"records\"")]
struct Batch<'a> {
    key_schema: Option<String>,
    #[serde(default, deserialize_with = "errors::integer")]
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    #[serde(default, deserialize_with = "errors::integer")]
    value_schema_id: Option<i32>,
    #[serde(borrow)]
    records: Vec<Record<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with \"value\"")]
struct Record<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "errors::integer")]
    partition: Option<i32>,
}

#[derive(Serialize)]
struct Results {
    offsets: Vec<Offset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
    /// The first failure.
    #[serde(flatten)]
    error: Option<ApiError>,
}

#[derive(Serialize)]
struct Offset {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u32>,
    error: Option<String>,
}

/// The format that a content type names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Embedded {
    Binary,
    Json,
    Schema(Format),
}

pub async fn produce(
    backend: &Backend,
    request: &Request,
    topic: &str,
    fixed: Option<&str>,
) -> Result<Response, ApiError> {
    let format = embedded(request.header("content-type").unwrap_or_default())?;
    let body = request.bytes(limits::BODY_BYTES).await?;
    let mut batch: Batch<'_> = errors::parse(&body)?;
    if batch.records.is_empty() {
        return Err(ApiError::new(422, "\"records\" is empty"));
    } else if limits::PRODUCED_RECORDS < batch.records.len() {
        return Err(errors::too_many_records());
    }
    request.reserve(batch.records.len() * limits::RESULT_BYTES)?;
    if let Some(index) = fixed {
        let index = partition(&describe(&request.caller, topic).await?, index)?.partition;
        // As in the REST Proxy, a record's own partition takes precedence.
        for record in &mut batch.records {
            record.partition.get_or_insert(index);
        }
    }
    let mut sender = Sender::open(backend, &request.caller, topic).await?;
    let keys = encoder(&mut sender, &batch, format, Part::Key).await?;
    let values = encoder(&mut sender, &batch, format, Part::Value).await?;
    let (mut encoded, mut total) = (Vec::new(), 0);
    for (at, record) in batch.records.iter().enumerate() {
        if let (Some(topic), Some(index)) = (&sender.description, record.partition) {
            let found = partition(topic, &index.to_string());
            found.map_err(|why| within(format!("records[{at}]"), why))?;
        }
        let mut encode = |name, encoder: &Encoder, json: Option<&RawValue>| {
            let bytes = match json {
                Some(json) => Some(encoder.encode(json)),
                None => encoder.null().map(Ok),
            };
            let bytes = bytes.map(|it| count(request, &mut total, it?));
            let bytes = bytes.transpose();
            bytes.map_err(|why| within(format!("records[{at}].{name}"), why))
        };
        let key = encode("key", &keys, record.key)?;
        encoded.push((key, encode("value", &values, record.value)?));
    }
    let (mut sent, timestamp) = (Vec::new(), Producer::now_ms());
    for (record, (key, value)) in batch.records.iter().zip(encoded) {
        let record = Outgoing {
            key: key.as_deref(),
            value: value.as_deref(),
            headers: &[],
            timestamp,
            partition: record.partition,
        };
        sent.push(sender.send(&record).await);
    }
    let mut results = Results {
        offsets: Vec::new(),
        key_schema_id: keys.writer().map(|it| it.id),
        value_schema_id: values.writer().map(|it| it.id),
        error: None,
    };
    for it in sent {
        results.add(acknowledged(it).await);
    }
    let mut response = request.reply(&results);
    if let Some(error) = &results.error {
        *response.status_mut() = error.status();
    }
    Ok(response)
}

/// Adds an encoded key or value to the memory of its request.
fn count(request: &Request, total: &mut usize, bytes: Vec<u8>) -> Result<Vec<u8>, ApiError> {
    *total += bytes.len();
    if limits::ENCODED_BYTES < *total {
        let most = limits::ENCODED_BYTES;
        let why = format!("the encoded records exceed {most} bytes: send fewer in one request");
        return Err(ApiError::new(413, why));
    }
    request.reserve(bytes.len()).map(|()| bytes)
}

impl Results {
    fn add(&mut self, result: Result<ottla_client::Position, ApiError>) {
        if let (None, Err(why)) = (&self.error, &result) {
            let at = self.offsets.len();
            self.error = Some(within(format!("records[{at}]"), why.clone()));
        }
        self.offsets.push(Offset {
            partition: result.as_ref().ok().map(|it| it.partition),
            offset: result.as_ref().ok().map(|it| it.offset),
            error_code: result.as_ref().err().map(|it| it.code),
            error: result.err().map(|it| it.message),
        });
    }
}

fn embedded(content_type: &str) -> Result<Embedded, ApiError> {
    let essence = content_type.split(';').next().unwrap_or_default();
    let essence = essence.trim().to_ascii_lowercase();
    let name = essence.strip_prefix("application/vnd.kafka.");
    let name = name.and_then(|it| it.strip_suffix("v2+json").or(it.strip_suffix("v1+json")));
    match name {
        Some("binary." | "") => Ok(Embedded::Binary),
        Some("json.") => Ok(Embedded::Json),
        Some("avro.") => Ok(Embedded::Schema(Format::Avro)),
        Some("protobuf.") => Ok(Embedded::Schema(Format::Protobuf)),
        Some("jsonschema.") => Ok(Embedded::Schema(Format::Json)),
        _ => Err(ApiError::new(
            415,
            "send the header Content-Type: application/vnd.kafka.FORMAT.v2+json, where FORMAT is \
             json, binary, avro, protobuf or jsonschema",
        )),
    }
}

async fn encoder(
    sender: &mut Sender,
    batch: &Batch<'_>,
    embedded: Embedded,
    part: Part,
) -> Result<Encoder, ApiError> {
    let (name, text, id, missing) = match part {
        Part::Key => (
            "key",
            &batch.key_schema,
            batch.key_schema_id,
            KEY_SCHEMA_MISSING,
        ),
        Part::Value => (
            "value",
            &batch.value_schema,
            batch.value_schema_id,
            VALUE_SCHEMA_MISSING,
        ),
    };
    let has_data = |it: &Record<'_>| if part == Part::Key { it.key } else { it.value }.is_some();
    let (format, source) = match (embedded, id, text) {
        (Embedded::Schema(format), Some(id), _) => (format, Source::Id(id)),
        (Embedded::Schema(format), None, Some(text)) => {
            (format, Source::Register(Definition::new(format, text)))
        }
        (Embedded::Schema(_), None, None) if batch.records.iter().any(has_data) => {
            let why = format!("a record has a {name}: set {name}_schema or {name}_schema_id");
            return Err(ApiError::new(missing, why));
        }
        (Embedded::Json, None, None) => return Ok(Encoder::json(part)),
        (_, None, None) => return Ok(Encoder::Binary),
        _ => {
            let why = format!("a {name} schema needs the format avro, protobuf or jsonschema");
            return Err(ApiError::new(422, why));
        }
    };
    let choice = Choice {
        topic: sender.topic.clone(),
        source,
        options: Options {
            part,
            ..Options::default()
        },
    };
    let writer = sender.writer(choice).await?;
    if writer.format() != format {
        let (id, found) = (writer.id, writer.format());
        let why = format!("schema {id} is {found}, but the content type names {format}");
        return Err(ApiError::new(BAD_SCHEMA, why));
    }
    Ok(Encoder::Schema(writer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_type_names_the_format() {
        let format = |it: &str| embedded(&format!("application/{it}")).ok();
        assert_eq!(format("vnd.kafka.v2+json"), Some(Embedded::Binary));
        assert_eq!(format("vnd.kafka.JSON.v1+json ; a=b"), Some(Embedded::Json));
        assert_eq!(format("vnd.kafka.xml.v2+json"), None);
        assert_eq!(format("json"), None);
    }
}
