//! Converts between the share coordinator's requests and responses and Kafka's five share state
//! RPCs, for both the caller and the server. All five list partitions by topic for one group.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_coordinator::share::{
    Operation, Request, Response, SharePartitionKey, StateBatch, StateWrite,
};
use ottla_machine::{LeaderEpoch, Offset};
use ottla_protocol::messages::{
    delete_share_group_state_request as delete, delete_share_group_state_response as deleted,
    initialize_share_group_state_request as initialize,
    initialize_share_group_state_response as initialized, read_share_group_state_request as read,
    read_share_group_state_response as state, read_share_group_state_summary_request as summarize,
    read_share_group_state_summary_response as summary, write_share_group_state_request as write,
    write_share_group_state_response as written,
};
use ottla_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode, Reader, Uuid, Writer};

/// A response, with the topic id and the index of its partition.
pub(crate) type PartitionResponse = ((Uuid, i32), Response);

/// The API that carries an operation.
pub(crate) fn api_key(operation: &Operation) -> ApiKey {
    match operation {
        Operation::Initialize { .. } => ApiKey::InitializeShareGroupState,
        Operation::Read { .. } => ApiKey::ReadShareGroupState,
        Operation::Write(_) => ApiKey::WriteShareGroupState,
        Operation::Delete => ApiKey::DeleteShareGroupState,
        Operation::Summarize => ApiKey::ReadShareGroupStateSummary,
    }
}

/// Whether this is one of the five APIs.
pub(crate) fn is_api(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary
    )
}

/// Converts state batches to the type of a message, or from it.
macro_rules! batches {
    ($batches:expr => $module:ident) => {{
        let batches = $batches.iter().map(|it| $module::StateBatch {
            first_offset: it.first_offset.0,
            last_offset: it.last_offset.0,
            delivery_state: it.delivery_state,
            delivery_count: it.delivery_count,
        });
        batches.collect()
    }};
    ($batches:expr) => {{
        let batches = $batches.iter().map(|it| StateBatch {
            first_offset: Offset(it.first_offset),
            last_offset: Offset(it.last_offset),
            delivery_state: it.delivery_state,
            delivery_count: it.delivery_count,
        });
        batches.collect()
    }};
}

/// Encodes requests that have the same group and API. There must be at least one.
pub(crate) fn encode_request(
    requests: &[Request],
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    macro_rules! encode {
        ($module:ident::{$request:ident, $topic:ident}, $operation:pat => $($fields:tt)*) => {{
            let topics = requests.chunk_by(|a, b| a.key.topic_id == b.key.topic_id);
            let topics = topics.map(|of_topic| {
                let partitions = of_topic.iter().map(|request| match &request.operation {
                    $operation => $module::PartitionData {
                        partition: request.key.partition,
                        $($fields)*
                    },
                    _ => unreachable!("the operations of one request have the same API"),
                });
                let topic_id = of_topic[0].key.topic_id;
                $module::$topic { topic_id, partitions: partitions.collect() }
            });
            let group_id = (&*requests[0].key.group).into();
            $module::$request { group_id, topics: topics.collect() }.encode(w, version)
        }};
    }
    match requests[0].operation {
        Operation::Initialize { .. } => encode!(
            initialize::{InitializeShareGroupStateRequest, InitializeStateData},
            Operation::Initialize { state_epoch, start_offset } =>
            state_epoch: *state_epoch,
            start_offset: start_offset.0,
        ),
        Operation::Read { .. } => encode!(
            read::{ReadShareGroupStateRequest, ReadStateData},
            Operation::Read { leader_epoch } => leader_epoch: leader_epoch.0
        ),
        Operation::Write(_) => encode!(
            write::{WriteShareGroupStateRequest, WriteStateData},
            Operation::Write(it) =>
            state_epoch: it.state_epoch,
            leader_epoch: it.leader_epoch.0,
            start_offset: it.start_offset.0,
            delivery_complete_count: it.delivery_complete_count,
            state_batches: batches!(it.batches => write),
        ),
        Operation::Delete => encode!(
            delete::{DeleteShareGroupStateRequest, DeleteStateData},
            Operation::Delete =>
        ),
        Operation::Summarize => encode!(
            summarize::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData},
            Operation::Summarize => leader_epoch: 0
        ),
    }
}

/// Decodes a request into one per partition. As in Kafka, there is none if the group id is empty.
pub(crate) fn decode_request(
    key: ApiKey,
    r: &mut Reader<'_>,
    version: i16,
) -> Result<Vec<Request>, DecodeError> {
    macro_rules! decode {
        ($request:ty, $it:ident => $operation:expr) => {{
            let request = <$request>::decode(r, version)?;
            let group: Arc<str> = (&*request.group_id).into();
            let mut requests = Vec::new();
            for topic in request.topics.iter().filter(|_| !group.is_empty()) {
                requests.extend(topic.partitions.iter().map(|$it| Request {
                    key: SharePartitionKey {
                        group: Arc::clone(&group),
                        topic_id: topic.topic_id,
                        partition: $it.partition,
                    },
                    operation: $operation,
                }));
            }
            Ok(requests)
        }};
    }
    match key {
        ApiKey::InitializeShareGroupState => {
            decode!(initialize::InitializeShareGroupStateRequest, it => Operation::Initialize {
                state_epoch: it.state_epoch,
                start_offset: Offset(it.start_offset),
            })
        }
        ApiKey::ReadShareGroupState => {
            decode!(read::ReadShareGroupStateRequest, it => Operation::Read {
                leader_epoch: LeaderEpoch(it.leader_epoch),
            })
        }
        ApiKey::WriteShareGroupState => {
            decode!(write::WriteShareGroupStateRequest, it => Operation::Write(StateWrite {
                state_epoch: it.state_epoch,
                leader_epoch: LeaderEpoch(it.leader_epoch),
                start_offset: Offset(it.start_offset),
                delivery_complete_count: it.delivery_complete_count,
                batches: batches!(it.state_batches),
            }))
        }
        ApiKey::DeleteShareGroupState => {
            decode!(delete::DeleteShareGroupStateRequest, it => Operation::Delete)
        }
        _ => decode!(summarize::ReadShareGroupStateSummaryRequest, it => Operation::Summarize),
    }
}

/// Encodes the response to a request of this API.
#[allow(clippy::needless_update)] // only some results have more fields
pub(crate) fn encode_response(
    key: ApiKey,
    responses: &[PartitionResponse],
    w: &mut Writer,
    version: i16,
) -> Result<(), EncodeError> {
    macro_rules! encode {
        ($module:ident::{$response:ident, $topic:ident} $(, $success:pat => $($field:ident: $value:expr),*)?) => {{
            let topics = responses.chunk_by(|a, b| a.0.0 == b.0.0).map(|of_topic| {
                let partitions = of_topic.iter().map(|((_, partition), response)| {
                    let result = $module::PartitionResult {
                        partition: *partition,
                        error_code: response.error().code(),
                        error_message: message(response),
                        ..Default::default()
                    };
                    $(if let $success = response {
                        return $module::PartitionResult { $($field: $value,)* ..result };
                    })?
                    result
                });
                $module::$topic { topic_id: of_topic[0].0.0, partitions: partitions.collect() }
            });
            $module::$response { results: topics.collect() }.encode(w, version)
        }};
    }
    match key {
        ApiKey::InitializeShareGroupState => {
            encode!(initialized::{InitializeShareGroupStateResponse, InitializeStateResult})
        }
        ApiKey::ReadShareGroupState => encode!(
            state::{ReadShareGroupStateResponse, ReadStateResult},
            Response::State { state_epoch, start_offset, batches } =>
            state_epoch: *state_epoch,
            start_offset: start_offset.0,
            state_batches: batches!(batches => state)
        ),
        ApiKey::WriteShareGroupState => {
            encode!(written::{WriteShareGroupStateResponse, WriteStateResult})
        }
        ApiKey::DeleteShareGroupState => {
            encode!(deleted::{DeleteShareGroupStateResponse, DeleteStateResult})
        }
        _ => encode!(
            summary::{ReadShareGroupStateSummaryResponse, ReadStateSummaryResult},
            Response::Summary { state_epoch, leader_epoch, start_offset, delivery_complete_count } =>
            state_epoch: *state_epoch,
            leader_epoch: leader_epoch.0,
            start_offset: start_offset.0,
            delivery_complete_count: *delivery_complete_count
        ),
    }
}

fn message(response: &Response) -> Option<Cow<'_, str>> {
    match response {
        Response::Refused(_, message) => message.as_deref().map(Cow::from),
        _ => None,
    }
}

/// Decodes the response to a request of this API. Kafka lists the partitions in any order.
pub(crate) fn decode_response(
    key: ApiKey,
    r: &mut Reader<'_>,
    version: i16,
) -> Result<Vec<PartitionResponse>, DecodeError> {
    macro_rules! decode {
        ($response:ty, $it:ident => $success:expr) => {{
            let mut responses = Vec::new();
            for topic in <$response>::decode(r, version)?.results {
                for $it in topic.partitions {
                    let error = ErrorCode::from_code($it.error_code);
                    let response = match error.unwrap_or(ErrorCode::UnknownServerError) {
                        ErrorCode::None => $success,
                        error => Response::Refused(error, $it.error_message.map(Cow::into_owned)),
                    };
                    responses.push(((topic.topic_id, $it.partition), response));
                }
            }
            Ok(responses)
        }};
    }
    match key {
        ApiKey::InitializeShareGroupState => {
            decode!(initialized::InitializeShareGroupStateResponse, it => Response::Done)
        }
        ApiKey::ReadShareGroupState => {
            decode!(state::ReadShareGroupStateResponse, it => Response::State {
                state_epoch: it.state_epoch,
                start_offset: Offset(it.start_offset),
                batches: batches!(it.state_batches),
            })
        }
        ApiKey::WriteShareGroupState => {
            decode!(written::WriteShareGroupStateResponse, it => Response::Done)
        }
        ApiKey::DeleteShareGroupState => {
            decode!(deleted::DeleteShareGroupStateResponse, it => Response::Done)
        }
        _ => decode!(summary::ReadShareGroupStateSummaryResponse, it => Response::Summary {
            state_epoch: it.state_epoch,
            leader_epoch: LeaderEpoch(it.leader_epoch),
            start_offset: Offset(it.start_offset),
            delivery_complete_count: it.delivery_complete_count,
        }),
    }
}
