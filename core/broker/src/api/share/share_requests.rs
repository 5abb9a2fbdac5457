//! The parts that ShareFetch and ShareAcknowledge have in common: checks, acknowledgements and
//! leader hints. Not an API.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_coordinator::GroupType;
use ottla_machine::Now;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_shard::PartitionId;
use ottla_share::{WireBatch, parse_batches};

use crate::api::groups::group_features;
use crate::limits;
use crate::request::pending_request::ApiCall;
use crate::security::authorization::{Guard, Operation, Resource};
use crate::share::{FINAL_EPOCH, Failure, Member, ShareRequest};
use crate::state::cluster::{self, BrokerAddress};
use crate::state::request_context::RequestContext;

/// The maximum length of a member id, which is a UUID in Kafka's clients.
pub(super) const MEMBER_ID_CHARS: usize = 36;

/// The acknowledgement batches of a request, by partition.
pub(super) type WireAcknowledgements<'a> = BTreeMap<PartitionId, Vec<WireBatch<'a>>>;

/// Checks the feature, the ids and the caller's permission on the group, in Kafka's order.
pub(super) fn identify(
    context: &mut RequestContext,
    now: Now,
    call: &ApiCall,
    group: Option<&str>,
    member: Option<&str>,
) -> Result<Member, Failure> {
    group_features::require(context, now, call, GroupType::Share)
        .map_err(|message| Failure::new(ErrorCode::UnsupportedVersion, message))?;
    let invalid = |message| Failure::new(ErrorCode::InvalidRequest, message);
    let group = group.filter(|it| !it.is_empty());
    let group = group.ok_or_else(|| invalid("The group id must not be null or empty."))?;
    context.authorize(call, Operation::Read, Resource::Group(group))?;
    let member = member.filter(|it| (1..=MEMBER_ID_CHARS).contains(&it.chars().count()));
    let member = member.ok_or_else(|| invalid("The member id must have 1 to 36 characters."))?;
    Ok(Member {
        group: group.into(),
        id: member.into(),
    })
}

/// Creates a request that does not pin the receive buffer while it waits.
pub(super) fn detach(context: &mut RequestContext, call: &ApiCall, member: Member) -> ShareRequest {
    // A close cancels the request without a response, which would otherwise end its lease.
    context.connections.release_frame(call.reply_to);
    let call = ApiCall {
        // Quotas need the client id.
        head: match context.has_quotas() {
            true => Bytes::copy_from_slice(&call.head),
            false => Bytes::new(),
        },
        body: Bytes::new(),
        ..call.clone()
    };
    ShareRequest::new(call, member)
}

/// Checks that partitions exist and that the caller may read them. Each topic is checked once.
pub(super) struct PartitionAccess {
    guard: Guard,
    /// The number of partitions of each topic that the caller may read.
    topics: BTreeMap<Uuid, Result<usize, ErrorCode>>,
}

impl PartitionAccess {
    pub fn new(context: &RequestContext, call: &ApiCall) -> PartitionAccess {
        PartitionAccess {
            guard: context.guard(call),
            topics: BTreeMap::new(),
        }
    }

    pub fn check(
        &mut self,
        context: &mut RequestContext,
        id: PartitionId,
    ) -> Result<(), ErrorCode> {
        let partitions = *self.topics.entry(id.topic_id).or_insert_with(|| {
            let (audit, image) = (&mut context.audit, &context.image);
            let topic = (self.guard).topic_with_id(audit, image, Operation::Read, id.topic_id)?;
            Ok(topic.partitions.len())
        });
        let partitions = partitions?;
        match usize::try_from(id.index) {
            Ok(index) if index < partitions => Ok(()),
            _ => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }
}

/// Validates a request's acknowledgements and starts it. The final epoch then closes its session.
pub(super) fn submit(
    context: &mut RequestContext,
    now: Now,
    mut request: ShareRequest,
    (batches, may_renew): (WireAcknowledgements<'_>, bool),
    epoch: i32,
    access: &mut PartitionAccess,
) {
    let (mut valid, mut capacity) = (Vec::new(), limits::ACKNOWLEDGED_RANGES);
    for (id, batches) in batches {
        let result = match (
            access.check(context, id),
            parse_batches(&batches, may_renew, &mut capacity),
        ) {
            (Err(code @ ErrorCode::UnknownTopicId), _) => Err(code.into()),
            (_, Err(message)) => Err(Failure::new(ErrorCode::InvalidRequest, message)),
            (Err(code), _) => Err(code.into()),
            (Ok(()), Ok(acknowledgements)) => {
                valid.extend((!acknowledgements.is_empty()).then_some((id, acknowledgements)));
                Ok(())
            }
        };
        request.acknowledged.insert(id, result);
    }
    let leaving = (epoch == FINAL_EPOCH).then(|| request.member.clone());
    (context.shares).submit(now.mono, &context.image, request, valid);
    if let Some(member) = leaving {
        context.shares.leave(&member);
    }
}

/// Collects the errors of a response, and the addresses of the leaders that it names.
pub(super) struct ErrorReport<'a> {
    pub context: &'a mut RequestContext,
    pub call: &'a ApiCall,
    pub leaders: Vec<BrokerAddress>,
}

impl ErrorReport<'_> {
    /// Counts a partition's error, and returns its code and message. If the leader has moved, this
    /// also sets `leader` to the current leader's id and epoch.
    pub fn add(
        &mut self,
        id: PartitionId,
        failure: Failure,
        leader: (&mut i32, &mut i32),
    ) -> (i16, Option<Cow<'static, str>>) {
        self.context.counters.error(self.call.key, failure.code);
        if [ErrorCode::NotLeaderOrFollower, ErrorCode::FencedLeaderEpoch].contains(&failure.code) {
            let topic = self.context.image.topic(id.topic_id).map(|it| &**it);
            let listener = self.call.listener;
            let found = cluster::leader(self.context, listener, topic, id.index, &mut self.leaders);
            (*leader.0, *leader.1) = found.unwrap_or((-1, -1));
        }
        (failure.code.code(), failure.message.map(Into::into))
    }
}
