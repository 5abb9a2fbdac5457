//! Converts the probes of a comparison to and from DescribeLogEnds.

use std::ops::RangeInclusive;

use bytes::Bytes;
use ottla_channel::Failure;
use ottla_log::inventory::Partners;
use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::messages::describe_log_ends_request::{
    DescribeLogEndsPartition, DescribeLogEndsTopic,
};
use ottla_protocol::messages::{DescribeLogEndsRequest, DescribeLogEndsResponse};
use ottla_protocol::{EncodeError, ErrorCode, Reader, Writer};
use ottla_shard::{FetchRound, Fetched};

pub(super) const VERSIONS: RangeInclusive<i16> = 0..=0;

pub(super) fn write_request(
    round: &FetchRound,
    by: NodeId,
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    let topics = (round.wanted).chunk_by(|a, b| a.partition.topic_id == b.partition.topic_id);
    let topics = topics.map(|wanted| {
        let partitions = wanted.iter().map(|it| DescribeLogEndsPartition {
            partition_index: it.partition.index,
            current_leader_epoch: it.leader_epoch.0,
            log_start_offset: it.log_start.0,
        });
        DescribeLogEndsTopic {
            topic_id: wanted[0].partition.topic_id,
            partitions: partitions.collect(),
        }
    });
    let request = DescribeLogEndsRequest {
        replica_id: by.0,
        topics: topics.collect(),
    };
    request.encode(w, version)
}

/// Returns `None` if the request has failed. A node without the API yields UNSUPPORTED_VERSION for
/// each partition.
pub(super) fn read_result(
    round: &FetchRound,
    result: Result<(i16, Bytes), Failure>,
) -> Option<Vec<Fetched>> {
    let unsupported = round.wanted.iter().map(|it| Fetched {
        partition: it.partition,
        leader_epoch: it.leader_epoch,
        error: Some(ErrorCode::UnsupportedVersion),
        diverging: None,
        high_watermark: Offset(-1),
        log_start: Offset(-1),
        log_end: Offset(-1),
        erased_offset: None,
        unconfirmed_end: None,
        partners: None,
        records: Bytes::new(),
    });
    let mut fetched = Vec::from_iter(unsupported);
    let (version, body) = match result {
        Err(Failure::Unsupported { .. }) => return Some(fetched),
        result => result.ok()?,
    };
    let response = DescribeLogEndsResponse::decode(&mut Reader::new(&body), version).ok()?;
    let mut results = (response.topics.iter())
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it)));
    // The response has the order of the request.
    for part in &mut fetched {
        let (topic_id, log) = results.next()?;
        if (topic_id, log.partition_index) != (part.partition.topic_id, part.partition.index) {
            return None;
        }
        let error = ErrorCode::from_code(log.error_code).unwrap_or(ErrorCode::UnknownServerError);
        part.error = (error != ErrorCode::None).then_some(error);
        part.diverging = (0 <= log.log_end_offset)
            .then_some((LeaderEpoch(log.last_epoch), Offset(log.log_end_offset)));
        part.high_watermark = Offset(log.high_watermark);
        part.log_start = Offset(log.log_start_offset);
        part.unconfirmed_end = (0 <= log.unconfirmed_from).then_some(Offset(log.unconfirmed_from));
        if 0 <= log.partners_from {
            let nodes = log.partners.iter().copied().map(NodeId);
            part.partners = Partners::new(
                LeaderEpoch(log.partners_epoch),
                Offset(log.partners_from),
                nodes,
            );
        }
    }
    Some(fetched)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::{Uuid, data};
    use ottla_shard::{FetchPosition, FetcherId, LOG_END_PROBE, PartitionId};

    use super::*;

    #[test]
    fn only_a_missing_api_counts_as_unsupported() {
        let position = FetchPosition {
            partition: PartitionId {
                topic_id: Uuid([7; 16]),
                index: 3,
            },
            leader_epoch: LeaderEpoch(2),
            from: Offset(0),
            last_epoch: LOG_END_PROBE,
            log_start: Offset(0),
        };
        let round = FetchRound {
            leader: NodeId(2),
            fetcher: FetcherId::default(),
            number: 1,
            wanted: vec![position],
            forgotten: Default::default(),
        };
        let read = |result| {
            let part = read_result(&round, result)?.pop()?;
            Some((part.error, part.diverging, part.unconfirmed_end))
        };
        let unsupported = Some((Some(ErrorCode::UnsupportedVersion), None, None));
        assert_eq!(
            read(Err(Failure::Unsupported { offered: None })),
            unsupported
        );
        assert_eq!(read(Err(Failure::TimedOut)), None);

        let request = data(|w| write_request(&round, NodeId(1), w, 0)).expect("a request");
        let request = DescribeLogEndsRequest::decode(&mut Reader::new(&request), 0);
        let mut response = request.expect("valid").refused(0, 0);
        let log = &mut response.topics[0].partitions[0];
        (log.log_end_offset, log.last_epoch, log.unconfirmed_from) = (5, 1, 0);
        let encode =
            |it: &DescribeLogEndsResponse| Ok((0, data(|w| it.encode(w, 0)).expect("valid")));
        let end = Some((LeaderEpoch(1), Offset(5)));
        assert_eq!(read(encode(&response)), Some((None, end, Some(Offset(0)))));
        let partners =
            |it: &DescribeLogEndsResponse| read_result(&round, encode(it))?.pop()?.partners;
        assert_eq!(partners(&response), None);
        let log = &mut response.topics[0].partitions[0];
        (log.partners_epoch, log.partners_from, log.partners) = (1, 4, vec![1]);
        assert_eq!(
            partners(&response),
            Partners::new(LeaderEpoch(1), Offset(4), [NodeId(1)])
        );
        response.topics[0].partitions.clear();
        assert_eq!(read(encode(&response)), None);
    }
}
