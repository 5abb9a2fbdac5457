//! Decodes a response frame into a [`Reply`], or reports why it is invalid.
//!
//! A valid response has the correlation id of the oldest in-flight request and no trailing bytes.
//! It lists each requested partition exactly once; only an incremental fetch may omit partitions.

mod consumer_and_streams;
mod groups;
mod share;
mod transactions;

use bytes::Bytes;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsResponse, AlterReplicaLogDirsResponse, ApiVersionsResponse,
    CreatePartitionsResponse, CreateTopicsResponse, DeleteRecordsResponse, DeleteTopicsResponse,
    DescribeConfigsResponse, DescribeProducersResponse, ElectLeadersResponse, FetchResponse,
    IncrementalAlterConfigsResponse, InitProducerIdResponse, ListOffsetsResponse, MetadataResponse,
    OffsetForLeaderEpochResponse, ProduceResponse, UpdateFeaturesResponse,
};
use ottla_protocol::{ApiKey, DecodeError, Reader, Records, ResponseHeader};

use super::encode::Frame;
use crate::history::batch;
use crate::history::{EpochEnd, Fetched, Listed, Named, Produced, Reply, Request, TopicMetadata};
use crate::script::{MS, Nanos, Operation};

const UNSUPPORTED_VERSION: i16 = 35;

/// Decodes the response to `body`.
pub(crate) fn response(request: Frame, body: &Request, frame: &Bytes) -> Result<Reply, String> {
    let (key, version, correlation) = (request.key, request.version, request.correlation);
    let reader = &mut Reader::new(frame);
    let header = ResponseHeader::decode(reader, key.response_header_version(version));
    let header = header.map_err(|error| format!("invalid {key} response header: {error}"))?;
    if header.correlation_id != correlation {
        return Err(format!(
            "{key} response has correlation id {}, expected {correlation}",
            header.correlation_id
        ));
    }
    let reply = match body {
        Request::ApiVersions => api_versions(reader, version),
        Request::Metadata { .. } => metadata(reader, version),
        Request::InitProducerId => init_producer_id(reader, version),
        Request::Produce { parts, .. } => produce(reader, version, Parts::of(parts)),
        Request::Fetch {
            requested, session, ..
        } => {
            let parts = Parts::new(requested.iter().map(|(named, ..)| named));
            let is_full = session.1 <= 0;
            fetch(reader, version, parts, is_full)
        }
        Request::ListOffsets { parts, .. } => list_offsets(reader, version, Parts::of(parts)),
        Request::EpochEnd { parts, .. } => epoch_end(reader, version, Parts::of(parts)),
        Request::DeleteRecords { parts } => delete_records(reader, version, Parts::of(parts)),
        Request::CreateTopic { name, .. } => create_topic(reader, version, name),
        Request::DeleteTopic { name, id, by_id } => {
            delete_topic(reader, version, (!by_id).then_some(name), id)
        }
        Request::Admin(operation) => admin(reader, version, operation),
        Request::DescribeConfigs {
            name,
            documentation,
        } => describe_configs(reader, version, name, *documentation),
        Request::Group(body) => groups::response(reader, version, body).map(Reply::Group),
        Request::Modern(body) => {
            consumer_and_streams::response(reader, version, body).map(|it| Reply::Modern(it.into()))
        }
        Request::Share(_, body) => share::response(reader, version, body).map(Reply::Share),
        Request::Transaction(body) => {
            transactions::response(reader, version, body).map(Reply::Transaction)
        }
    };
    let reply = reply.map_err(|error| error.of(key))?;
    reader.end().map_err(|error| Invalid::from(error).of(key))?;
    Ok(reply)
}

/// The throttle time of a valid Produce or Fetch response, unless it is zero.
pub(crate) fn throttle_time(key: ApiKey, version: i16, frame: &Bytes) -> Option<Nanos> {
    let reader = &mut Reader::new(frame);
    ResponseHeader::decode(reader, key.response_header_version(version)).ok()?;
    let ms = match key {
        ApiKey::Produce => ProduceResponse::decode(reader, version).map(|it| it.throttle_time_ms),
        ApiKey::Fetch => FetchResponse::decode(reader, version).map(|it| it.throttle_time_ms),
        _ => return None,
    };
    ms.ok().filter(|ms| *ms > 0).map(|ms| ms as u64 * MS)
}

type Decoded<T> = Result<T, Invalid>;

/// The reason why a response is invalid.
enum Invalid {
    /// It cannot be decoded.
    Encoding(DecodeError),
    /// It does not match the request.
    Content(String),
}

impl Invalid {
    fn of(self, key: ApiKey) -> String {
        match self {
            Invalid::Encoding(error) => format!("cannot decode the {key} response: {error}"),
            Invalid::Content(error) => format!("invalid {key} response: {error}"),
        }
    }
}

impl From<DecodeError> for Invalid {
    fn from(error: DecodeError) -> Invalid {
        Invalid::Encoding(error)
    }
}

fn invalid<T>(error: String) -> Decoded<T> {
    Err(Invalid::Content(error))
}

/// The requested partitions, and whether the response has listed each.
struct Parts<'a> {
    listed: Vec<(&'a Named, bool)>,
    next: usize,
}

impl<'a> Parts<'a> {
    fn new(requested: impl Iterator<Item = &'a Named>) -> Parts<'a> {
        Parts {
            listed: requested.map(|named| (named, false)).collect(),
            next: 0,
        }
    }

    fn of<T>(entries: &'a [(Named, T)]) -> Parts<'a> {
        Parts::new(entries.iter().map(|(named, _)| named))
    }

    /// Marks a partition as listed. Fails if it was not requested or is listed twice.
    fn take(&mut self, name: &str, id: [u8; 16], index: i32) -> Decoded<&'a Named> {
        let is = |named: &Named| {
            let topic = if named.by_id {
                named.id == id
            } else {
                *named.topic == *name
            };
            topic && named.index == index
        };
        let count = self.listed.len();
        // Responses usually keep the order of the request.
        let mut found = (self.next..count).chain(0..self.next.min(count));
        let found = found.find(|at| is(self.listed[*at].0));
        let Some(at) = found else {
            return invalid(format!("{name} {id:02x?}-{index} was not requested"));
        };
        let (named, entry) = &mut self.listed[at];
        if std::mem::replace(entry, true) {
            return invalid(format!("{}-{index} is listed twice", named.topic));
        }
        self.next = at + 1;
        Ok(named)
    }

    /// Checks that the response has listed every partition.
    fn all(&self) -> Decoded<()> {
        match self.listed.iter().find(|(_, entry)| !entry) {
            Some((named, _)) => invalid(format!("{named} is missing")),
            None => Ok(()),
        }
    }
}

fn api_versions(reader: &mut Reader<'_>, version: i16) -> Decoded<Reply> {
    let known = ottla_protocol::versions(ApiKey::ApiVersions);
    let version = if known.contains(&version) { version } else { 0 };
    // A broker rejects an unknown version in version 0. The error code is always the first field.
    let rejected = reader.clone().i16()? == UNSUPPORTED_VERSION;
    let response = ApiVersionsResponse::decode(reader, if rejected { 0 } else { version })?;
    let ranges = response.api_keys.iter();
    Ok(Reply::ApiVersions {
        error: response.error_code,
        ranges: ranges
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect(),
    })
}

fn metadata(reader: &mut Reader<'_>, version: i16) -> Decoded<Reply> {
    let response = MetadataResponse::decode(reader, version)?;
    let mut topics = Vec::with_capacity(response.topics.len());
    for topic in &response.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            (
                partition.partition_index,
                partition.leader_id,
                partition.leader_epoch,
                partition.error_code,
            )
        });
        let offline = topic.partitions.iter().flat_map(|it| {
            let nodes = it.offline_replicas.iter();
            nodes.map(|node| (it.partition_index, *node))
        });
        topics.push(TopicMetadata {
            error: topic.error_code,
            name: topic.name.as_deref().unwrap_or("").into(),
            id: topic.topic_id.0,
            partitions: partitions.collect(),
            offline: offline.collect(),
        });
    }
    Ok(Reply::Metadata { topics })
}

fn init_producer_id(reader: &mut Reader<'_>, version: i16) -> Decoded<Reply> {
    let response = InitProducerIdResponse::decode(reader, version)?;
    Ok(Reply::InitProducerId {
        error: response.error_code,
        producer: response.producer_id,
        epoch: response.producer_epoch,
    })
}

fn produce(reader: &mut Reader<'_>, version: i16, mut requested: Parts<'_>) -> Decoded<Reply> {
    let response = ProduceResponse::decode(reader, version)?;
    let mut parts = Vec::with_capacity(requested.listed.len());
    for topic in &response.responses {
        for entry in &topic.partition_responses {
            let named = requested.take(&topic.name, topic.topic_id.0, entry.index)?;
            let produced = Produced {
                error: entry.error_code,
                base_offset: entry.base_offset,
                log_start: entry.log_start_offset,
            };
            parts.push((named.clone(), produced));
        }
    }
    requested.all()?;
    Ok(Reply::Produce { parts })
}

fn fetch(
    reader: &mut Reader<'_>,
    version: i16,
    mut requested: Parts<'_>,
    all: bool,
) -> Decoded<Reply> {
    let response = FetchResponse::decode(reader, version)?;
    let mut parts = Vec::new();
    for topic in &response.responses {
        for entry in &topic.partitions {
            let named = requested.take(&topic.topic, topic.topic_id.0, entry.partition_index)?;
            let shown = batch::show(record_bytes(entry.records));
            let aborted = entry.aborted_transactions.iter().flatten();
            let diverging = &entry.diverging_epoch;
            let fetched = Fetched {
                error: entry.error_code,
                high_watermark: entry.high_watermark,
                last_stable: entry.last_stable_offset,
                log_start: entry.log_start_offset,
                diverging: (diverging.epoch >= 0 || diverging.end_offset >= 0)
                    .then_some((diverging.epoch, diverging.end_offset)),
                is_redirected: 0 <= entry.preferred_read_replica,
                batches: shown.batches,
                aborted: aborted
                    .map(|it| (it.producer_id, it.first_offset))
                    .collect(),
                garbled: shown.garbled,
            };
            parts.push((named.clone(), fetched));
        }
    }
    // A throttled fetch returns no partitions.
    let is_withheld = response.throttle_time_ms > 0 && parts.is_empty();
    if all && !is_withheld && response.error_code == 0 {
        requested.all()?;
    }
    Ok(Reply::Fetch {
        error: response.error_code,
        session: response.session_id,
        parts,
    })
}

/// The records of a partition in a response, which may be null.
pub(super) fn record_bytes(records: Option<Records<'_>>) -> &[u8] {
    match records {
        Some(Records::Bytes(bytes)) => bytes,
        _ => &[],
    }
}

fn list_offsets(reader: &mut Reader<'_>, version: i16, mut requested: Parts<'_>) -> Decoded<Reply> {
    let response = ListOffsetsResponse::decode(reader, version)?;
    let mut parts = Vec::with_capacity(requested.listed.len());
    for topic in &response.topics {
        for entry in &topic.partitions {
            let named = requested.take(&topic.name, [0; 16], entry.partition_index)?;
            let listed = Listed {
                error: entry.error_code,
                timestamp: entry.timestamp,
                offset: entry.offset,
                leader_epoch: entry.leader_epoch,
            };
            parts.push((named.clone(), listed));
        }
    }
    requested.all()?;
    Ok(Reply::ListOffsets { parts })
}

fn delete_records(
    reader: &mut Reader<'_>,
    version: i16,
    mut requested: Parts<'_>,
) -> Decoded<Reply> {
    let response = DeleteRecordsResponse::decode(reader, version)?;
    let mut parts = Vec::with_capacity(requested.listed.len());
    for topic in &response.topics {
        for entry in &topic.partitions {
            let named = requested.take(&topic.name, [0; 16], entry.partition_index)?;
            parts.push((named.clone(), entry.low_watermark, entry.error_code));
        }
    }
    requested.all()?;
    Ok(Reply::DeleteRecords { parts })
}

fn epoch_end(reader: &mut Reader<'_>, version: i16, mut requested: Parts<'_>) -> Decoded<Reply> {
    let response = OffsetForLeaderEpochResponse::decode(reader, version)?;
    let mut parts = Vec::with_capacity(requested.listed.len());
    for topic in &response.topics {
        for entry in &topic.partitions {
            let named = requested.take(&topic.topic, [0; 16], entry.partition)?;
            let end = EpochEnd {
                error: entry.error_code,
                leader_epoch: entry.leader_epoch,
                end_offset: entry.end_offset,
            };
            parts.push((named.clone(), end));
        }
    }
    requested.all()?;
    Ok(Reply::EpochEnd { parts })
}

fn create_topic(reader: &mut Reader<'_>, version: i16, name: &str) -> Decoded<Reply> {
    let response = CreateTopicsResponse::decode(reader, version)?;
    match &response.topics[..] {
        [topic] if topic.name == name => Ok(Reply::CreateTopic {
            error: topic.error_code,
            id: (version >= 7).then_some(topic.topic_id.0),
        }),
        topics => invalid(format!("{} topics, expected only {name}", topics.len())),
    }
}

fn delete_topic(
    reader: &mut Reader<'_>,
    version: i16,
    name: Option<&std::sync::Arc<str>>,
    id: &[u8; 16],
) -> Decoded<Reply> {
    let response = DeleteTopicsResponse::decode(reader, version)?;
    let fits = |entry: Option<&str>, entry_id: &[u8; 16]| match name {
        Some(name) => entry == Some(&**name),
        None => entry_id == id,
    };
    match &response.responses[..] {
        [entry] if fits(entry.name.as_deref(), &entry.topic_id.0) => Ok(Reply::DeleteTopic {
            error: entry.error_code,
        }),
        entries => invalid(format!("{} topics, expected only {name:?}", entries.len())),
    }
}

fn describe_configs(
    reader: &mut Reader<'_>,
    version: i16,
    name: &str,
    documentation: bool,
) -> Decoded<Reply> {
    let response = DescribeConfigsResponse::decode(reader, version)?;
    let [entry] = &response.results[..] else {
        return invalid(format!("{} resources, expected 1", response.results.len()));
    };
    if entry.resource_name != name {
        return invalid(format!("resource {}, expected {name}", entry.resource_name));
    }
    if documentation && entry.configs.iter().any(|it| it.documentation.is_none()) {
        return invalid(format!(
            "a config of {name} lacks the requested documentation"
        ));
    }
    let settings = entry.configs.iter().map(|setting| {
        (
            setting.name.to_string(),
            setting.value.as_deref().map(str::to_owned),
        )
    });
    Ok(Reply::DescribeConfigs {
        error: entry.error_code,
        settings: settings.collect(),
    })
}

/// Decodes an admin response to its first error.
fn admin(reader: &mut Reader<'_>, version: i16, operation: &Operation) -> Decoded<Reply> {
    let error = match operation {
        Operation::Reassign { .. } => {
            let response = AlterPartitionReassignmentsResponse::decode(reader, version)?;
            let partitions = response.responses.iter().flat_map(|it| &it.partitions);
            first_error(response.error_code, partitions.map(|it| it.error_code))
        }
        Operation::AlterConfig { .. } => {
            let response = IncrementalAlterConfigsResponse::decode(reader, version)?;
            first_error(0, response.responses.iter().map(|it| it.error_code))
        }
        Operation::CreatePartitions { .. } => {
            let response = CreatePartitionsResponse::decode(reader, version)?;
            first_error(0, response.results.iter().map(|it| it.error_code))
        }
        Operation::MoveReplica { .. } => {
            let response = AlterReplicaLogDirsResponse::decode(reader, version)?;
            let partitions = response.results.iter().flat_map(|topic| &topic.partitions);
            first_error(0, partitions.map(|it| it.error_code))
        }
        Operation::DescribeProducers { .. } => {
            let response = DescribeProducersResponse::decode(reader, version)?;
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(0, partitions.map(|it| it.error_code))
        }
        Operation::Upgrade { .. } => UpdateFeaturesResponse::decode(reader, version)?.error_code,
        _ => ElectLeadersResponse::decode(reader, version)?.error_code,
    };
    Ok(Reply::Admin { error })
}

/// The top-level error, or else the first one of an entry.
fn first_error(top: i16, entries: impl Iterator<Item = i16>) -> i16 {
    let mut errors = std::iter::once(top).chain(entries);
    errors.find(|error| *error != 0).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::Parts;
    use crate::oracle::rig::topic;

    #[test]
    fn response_must_list_exactly_the_requested_partitions() {
        let requested = [topic("t", 1), topic("u", 2)];
        let is_valid = |listed: &[u8]| {
            let mut parts = Parts::new(requested.iter());
            listed.iter().all(|id| parts.take("", [*id; 16], 0).is_ok()) && parts.all().is_ok()
        };
        assert!(is_valid(&[1, 2]) && is_valid(&[2, 1]));
        assert!(!is_valid(&[1]) && !is_valid(&[1, 2, 1]) && !is_valid(&[1, 2, 3]));
    }
}
