//! Decodes and validates the responses of share groups.

use ottla_protocol::messages::share_fetch_response::PartitionData;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsResponse, DeleteGroupsResponse, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponse, ShareAcknowledgeResponse, ShareFetchResponse,
    ShareGroupHeartbeatResponse,
};
use ottla_protocol::{Reader, Uuid};

use super::{Decoded, Parts, first_error, invalid, record_bytes};
use crate::history::batch;
use crate::history::share::{
    Delivery, DescribedOffset, SessionRequest, ShareRequest, ShareResponse,
};
use crate::history::{Named, Partition};
use crate::readers::share_log::MAX_IN_FLIGHT;

pub(super) fn response(
    reader: &mut Reader<'_>,
    version: i16,
    body: &ShareRequest,
) -> Decoded<ShareResponse> {
    let error = match body {
        ShareRequest::Heartbeat { .. } => return heartbeat(reader, version),
        ShareRequest::Session(request) => return session(reader, version, request),
        ShareRequest::DescribeOffsets(parts) => return offsets(reader, version, parts),
        ShareRequest::AlterOffsets(_) => {
            let response = AlterShareGroupOffsetsResponse::decode(reader, version)?;
            let parts = response.responses.iter().flat_map(|it| &it.partitions);
            first_error(response.error_code, parts.map(|it| it.error_code))
        }
        ShareRequest::DeleteOffsets(_) => {
            let response = DeleteShareGroupOffsetsResponse::decode(reader, version)?;
            let topics = response.responses.iter().map(|it| it.error_code);
            first_error(response.error_code, topics)
        }
        ShareRequest::DeleteGroup => {
            let response = DeleteGroupsResponse::decode(reader, version)?;
            first_error(0, response.results.iter().map(|it| it.error_code))
        }
    };
    Ok(ShareResponse::Changed { error })
}

fn heartbeat(reader: &mut Reader<'_>, version: i16) -> Decoded<ShareResponse> {
    let response = ShareGroupHeartbeatResponse::decode(reader, version)?;
    let assignment = response.assignment.map(|it| {
        let all = it.topic_partitions.iter().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| Partition::new(topic.topic_id.0, *index))
        });
        all.collect()
    });
    Ok(ShareResponse::Heartbeat {
        error: response.error_code,
        epoch: response.member_epoch,
        interval_ms: response.heartbeat_interval_ms,
        assignment,
    })
}

fn session(
    reader: &mut Reader<'_>,
    version: i16,
    request: &SessionRequest,
) -> Decoded<ShareResponse> {
    let mut parts = Vec::new();
    let error = if request.fetch.is_some() {
        let response = ShareFetchResponse::decode(reader, version)?;
        for topic in &response.responses {
            for entry in &topic.partitions {
                parts.push(delivery(topic.topic_id, entry)?);
            }
        }
        response.error_code
    } else {
        let response = ShareAcknowledgeResponse::decode(reader, version)?;
        for topic in &response.responses {
            parts.extend(topic.partitions.iter().map(|entry| Delivery {
                partition: Partition::new(topic.topic_id.0, entry.partition_index),
                error: 0,
                acknowledge_error: entry.error_code,
                acquired: Vec::new(),
                records: Vec::new(),
            }));
        }
        response.error_code
    };
    let times = |of: Partition| parts.iter().filter(|it| it.partition == of).count();
    let acknowledged = request.parts.iter().filter(|it| !it.1.is_empty());
    let required = acknowledged.filter(|_| error == 0).map(|it| it.0);
    let mut all = required.chain(parts.iter().map(|it| it.partition));
    if let Some(wrong) = all.find(|it| times(*it) != 1) {
        return invalid(format!("{wrong:?} is listed {} times", times(wrong)));
    }
    Ok(ShareResponse::Session { error, parts })
}

fn delivery(topic: Uuid, entry: &PartitionData<'_>) -> Decoded<Delivery> {
    let shown = batch::show(record_bytes(entry.records));
    if shown.garbled.is_some() || shown.batches.iter().any(|it| !it.crc_is_valid) {
        return invalid(format!("a batch is corrupt: {:?}", shown.garbled));
    }
    let (mut acquired, mut next) = (Vec::new(), 0);
    for it in &entry.acquired_records {
        let (first, last) = (it.first_offset, it.last_offset);
        if first < next || !(0..MAX_IN_FLIGHT).contains(&(last - first)) || entry.error_code != 0 {
            return invalid(format!("{first}..={last} is acquired after offset {next}"));
        }
        next = last + 1;
        acquired.push((first..=last, it.delivery_count));
    }
    let batches = shown.batches.iter().filter(|it| !it.is_control());
    let records = batches.flat_map(|it| &it.records).map(|it| (it.0, it.3));
    let records: Vec<(i64, u64)> = records.collect();
    if !records.is_sorted_by(|a, b| a.0 < b.0) {
        return invalid("the records are out of order".to_owned());
    }
    Ok(Delivery {
        partition: Partition::new(topic.0, entry.partition_index),
        error: entry.error_code,
        acknowledge_error: entry.acknowledge_error_code,
        acquired,
        records,
    })
}

fn offsets(reader: &mut Reader<'_>, version: i16, named: &[Named]) -> Decoded<ShareResponse> {
    let response = DescribeShareGroupOffsetsResponse::decode(reader, version)?;
    let [group] = &response.groups[..] else {
        return invalid(format!("{} groups, expected 1", response.groups.len()));
    };
    let mut requested = Parts::new(named.iter());
    let mut parts = Vec::new();
    for topic in &group.topics {
        for entry in &topic.partitions {
            if !named.is_empty() {
                requested.take(&topic.topic_name, [0; 16], entry.partition_index)?;
            }
            parts.push(DescribedOffset {
                partition: Partition::new(topic.topic_id.0, entry.partition_index),
                error: entry.error_code,
                start: entry.start_offset,
                lag: entry.lag,
            });
        }
    }
    let error = group.error_code;
    if error == 0 {
        requested.all()?;
    }
    Ok(ShareResponse::Offsets { error, parts })
}
