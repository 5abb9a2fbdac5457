//! Decodes the requests of the real client. A [`Request`] also has a few facts that are not on the
//! wire, such as the partitions of a fetch session. Those come from the client's earlier requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::{ApiKey, DecodeError, Reader, Records, Uuid, messages};
use ottla_record::Header;

use crate::environment::net::NodeId;
use crate::history::consumer_and_streams::{Heartbeat, Held, ModernRequest, Protocol, units};
use crate::history::groups::{Commit, GroupRequest, NO_GENERATION, Subscription, Who};
use crate::history::ledger::{Ledger, same};
use crate::history::share::{Acknowledge, SessionRequest, ShareFetch, ShareRequest};
use crate::history::transactions::{Epoch, Name, Of, TransactionRequest};
use crate::history::{Named, Partition, Request};
use crate::script::{ConfigResource, Operation, Place};

type Decoded<T> = Result<T, DecodeError>;

/// What an application's earlier requests imply for its next one.
#[derive(Default)]
pub(super) struct Sender {
    /// The number of its requests.
    pub requests: u32,
    /// The fetch offset, byte limit and leader epoch of each partition in its fetch sessions.
    sessions: BTreeMap<NodeId, BTreeMap<Named, (i64, i32, i32)>>,
    /// The producer of its latest transaction, and the number of that transaction's first request.
    transaction: (Epoch, u32),
    /// Whether it has sent EndTxn for that transaction.
    has_ended: bool,
    /// The sender of its last SyncGroup request.
    synced: Option<Who>,
}

/// One request, after its header.
pub(super) struct Decoder<'a> {
    pub reader: Reader<'a>,
    pub version: i16,
    pub client: u32,
    pub node: NodeId,
    pub sender: &'a mut Sender,
    pub ledger: &'a mut Ledger,
}

macro_rules! decode {
    ($self:ident, $message:ident) => {
        messages::$message::decode(&mut $self.reader, $self.version)?
    };
}

/// The member that a request names.
macro_rules! who {
    ($request:expr, $generation:expr) => {
        Who {
            group: Arc::from(&*$request.group_id),
            generation: $generation,
            member: Arc::from(&*$request.member_id),
            instance: $request.group_instance_id.as_deref().map(Arc::from),
        }
    };
}

/// The offsets of OffsetCommit or TxnOffsetCommit.
macro_rules! commits {
    ($self:ident, $request:expr) => {{
        let mut parts = Vec::new();
        for topic in &$request.topics {
            for it in &topic.partitions {
                let commit = Commit::new(it.committed_offset, it.committed_metadata.as_deref());
                let named = $self.named(&topic.name, topic.topic_id, it.partition_index);
                parts.push((named, commit));
            }
        }
        parts
    }};
}

/// The group and the body of ShareFetch or ShareAcknowledge.
macro_rules! share_session {
    ($request:expr, $fetch:expr) => {{
        let mut parts = Vec::new();
        for topic in &$request.topics {
            for it in &topic.partitions {
                let acks = it.acknowledgement_batches.iter().flat_map(|batch| {
                    let kinds = batch.acknowledge_types.iter().cycle();
                    (batch.first_offset..=batch.last_offset).zip(kinds.map(acknowledge))
                });
                let partition = Partition::new(topic.topic_id.0, it.partition_index);
                parts.push((partition, acks.collect()));
            }
        }
        let session = SessionRequest {
            member: $request.member_id.as_deref().unwrap_or("").into(),
            epoch: $request.share_session_epoch,
            fetch: $fetch,
            parts,
        };
        let group = $request.group_id.as_deref().unwrap_or("");
        Request::Share(group.into(), ShareRequest::Session(session))
    }};
}

impl Decoder<'_> {
    pub fn request(&mut self, key: ApiKey) -> Decoded<Request> {
        Ok(match key {
            ApiKey::ApiVersions => Request::ApiVersions,
            ApiKey::Metadata => {
                let it = decode!(self, MetadataRequest);
                let names = it.topics.iter().flatten().flat_map(|it| it.name.as_deref());
                Request::Metadata {
                    topics: it.topics.is_some().then(|| names.map(Arc::from).collect()),
                    creates: it.allow_auto_topic_creation,
                }
            }
            ApiKey::Produce => self.produce()?,
            ApiKey::Fetch => self.fetch()?,
            ApiKey::ListOffsets => {
                let request = decode!(self, ListOffsetsRequest);
                let (mut parts, mut epochs) = (Vec::new(), Vec::new());
                for topic in &request.topics {
                    for it in &topic.partitions {
                        parts.push((self.by_name(&topic.name, it.partition_index), it.timestamp));
                        epochs.push(it.current_leader_epoch);
                    }
                }
                Request::ListOffsets {
                    committed: request.isolation_level == 1,
                    parts,
                    epochs,
                }
            }
            ApiKey::ConsumerGroupHeartbeat => Request::Modern(self.consumer_heartbeat()?),
            ApiKey::ConsumerGroupDescribe => {
                let group = Arc::from(&*decode!(self, ConsumerGroupDescribeRequest).group_ids[0]);
                Request::Modern(ModernRequest::Describe(Protocol::Consumer, group))
            }
            ApiKey::ShareGroupHeartbeat | ApiKey::ShareFetch | ApiKey::ShareAcknowledge => {
                self.share(key)?
            }
            ApiKey::InitProducerId
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::TxnOffsetCommit
            | ApiKey::EndTxn => self.transaction(key)?,
            _ => match self.group(key)? {
                Some(body) => Request::Group(body),
                None => self.admin(key)?,
            },
        })
    }

    /// A request has a topic's name or its id. Metadata responses have shown the other.
    fn named(&self, name: &str, Uuid(id): Uuid, index: i32) -> Named {
        if id == [0; 16] {
            return self.by_name(name, index);
        }
        Named {
            topic: Arc::clone(&self.ledger.topics[&id].name),
            id,
            by_id: true,
            index,
        }
    }

    fn by_name(&self, name: &str, index: i32) -> Named {
        let topics = self.ledger.topics.iter();
        let topics = topics.filter(|(_, topic)| *topic.name == *name);
        let newest = topics.max_by_key(|(_, topic)| topic.since);
        Named {
            topic: name.into(),
            id: newest.map_or([0; 16], |(id, _)| *id),
            by_id: false,
            index,
        }
    }

    fn produce(&mut self) -> Decoded<Request> {
        let request = decode!(self, ProduceRequest);
        let mut parts = Vec::new();
        for topic in &request.topic_data {
            for it in &topic.partition_data {
                let Some(Records::Bytes(bytes)) = it.records else {
                    panic!("a Produce request has no batch for a partition");
                };
                let header = Header::parse(bytes).expect("the client sends valid batches");
                let name = match header.is_transactional() {
                    true => self.name((header.producer_id, header.producer_epoch), false),
                    false => (self.client, self.sender.requests),
                };
                let batch = self.ledger.record_ids.assign(bytes, name);
                let named = self.named(&topic.name, topic.topic_id, it.index);
                parts.push((named, Arc::new(batch)));
            }
        }
        Ok(Request::Produce {
            acks: request.acks,
            parts,
            again: None,
        })
    }

    fn fetch(&mut self) -> Decoded<Request> {
        let request = decode!(self, FetchRequest);
        let session = self.sender.sessions.remove(&self.node);
        let is_incremental = 0 < request.session_epoch;
        let mut session = session.filter(|_| is_incremental).unwrap_or_default();
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                let named = self.named(&topic.topic, topic.topic_id, index);
                session.retain(|cached, _| !same(cached, &named));
            }
        }
        for topic in &request.topics {
            for it in &topic.partitions {
                let named = self.named(&topic.topic, topic.topic_id, it.partition);
                let epoch = it.current_leader_epoch;
                session.retain(|cached, _| !same(cached, &named));
                session.insert(named, (it.fetch_offset, it.partition_max_bytes, epoch));
            }
        }
        let requested = session.iter();
        let requested =
            requested.map(|(named, (offset, bytes, _))| (named.clone(), *offset, *bytes));
        let body = Request::Fetch {
            max_wait_ms: request.max_wait_ms,
            min_bytes: request.min_bytes,
            max_bytes: request.max_bytes,
            committed: request.isolation_level == 1,
            session: (request.session_id, request.session_epoch),
            requested: requested.collect(),
            epochs: session.values().map(|(.., epoch)| *epoch).collect(),
        };
        self.sender.sessions.insert(self.node, session);
        Ok(body)
    }

    /// Decodes a request of the classic group protocol, if the API is one.
    fn group(&mut self, key: ApiKey) -> Decoded<Option<GroupRequest>> {
        let entry = |name: &str, bytes: &[u8]| (Arc::from(name), Bytes::copy_from_slice(bytes));
        Ok(Some(match key {
            ApiKey::FindCoordinator => {
                let it = decode!(self, FindCoordinatorRequest);
                let group = Arc::from(&**it.coordinator_keys.first().unwrap_or(&it.key));
                GroupRequest::FindCoordinator { group }
            }
            ApiKey::JoinGroup => {
                let it = decode!(self, JoinGroupRequest);
                let protocols = it.protocols.iter().map(|it| entry(&it.name, &it.metadata));
                GroupRequest::Join {
                    who: who!(it, NO_GENERATION),
                    session_ms: it.session_timeout_ms,
                    rebalance_ms: it.rebalance_timeout_ms,
                    topics: Subscription::read(&it.protocols[0].metadata)?.topics,
                    protocols: protocols.collect(),
                }
            }
            ApiKey::SyncGroup => {
                let it = decode!(self, SyncGroupRequest);
                let who = who!(it, it.generation_id);
                self.sender.synced = Some(who.clone());
                let all = it.assignments.iter();
                let assignments = all.map(|it| entry(&it.member_id, &it.assignment)).collect();
                GroupRequest::Sync { who, assignments }
            }
            ApiKey::Heartbeat => {
                let it = decode!(self, HeartbeatRequest);
                let who = who!(it, it.generation_id);
                GroupRequest::Heartbeat { who }
            }
            ApiKey::LeaveGroup => {
                let it = decode!(self, LeaveGroupRequest);
                let member = &it.members[0];
                let synced = self.sender.synced.as_ref();
                let synced = synced.filter(|who| *who.member == *member.member_id);
                let who = Who {
                    group: Arc::from(&*it.group_id),
                    generation: synced.map_or(NO_GENERATION, |who| who.generation),
                    member: Arc::from(&*member.member_id),
                    instance: member.group_instance_id.as_deref().map(Arc::from),
                };
                GroupRequest::Leave { who }
            }
            ApiKey::OffsetCommit => {
                let it = decode!(self, OffsetCommitRequest);
                GroupRequest::Commit {
                    who: who!(it, it.generation_id_or_member_epoch),
                    parts: commits!(self, it),
                }
            }
            ApiKey::OffsetFetch => self.offset_fetch()?,
            ApiKey::DescribeGroups => GroupRequest::Describe {
                group: Arc::from(&*decode!(self, DescribeGroupsRequest).groups[0]),
            },
            _ => return Ok(None),
        }))
    }

    fn offset_fetch(&mut self) -> Decoded<GroupRequest> {
        let it = decode!(self, OffsetFetchRequest);
        let mut parts = Vec::new();
        for topic in it.topics.iter().flatten() {
            let indexes = topic.partition_indexes.iter();
            parts.extend(indexes.map(|index| self.by_name(&topic.name, *index)));
        }
        for topic in it.groups.iter().flat_map(|it| it.topics.iter().flatten()) {
            let indexes = topic.partition_indexes.iter();
            parts.extend(indexes.map(|index| self.named(&topic.name, topic.topic_id, *index)));
        }
        Ok(GroupRequest::Fetch {
            group: Arc::from(&**it.groups.first().map_or(&it.group_id, |it| &it.group_id)),
            parts: Some(parts),
            who: None,
            stable: it.require_stable,
        })
    }

    fn consumer_heartbeat(&mut self) -> Decoded<ModernRequest> {
        let it = decode!(self, ConsumerGroupHeartbeatRequest);
        Ok(ModernRequest::Heartbeat(Box::new(Heartbeat {
            protocol: Protocol::Consumer,
            who: Who {
                group: Arc::from(&*it.group_id),
                generation: it.member_epoch,
                member: Arc::from(&*it.member_id),
                instance: it.instance_id.as_deref().map(Arc::from),
            },
            rebalance_ms: Some(it.rebalance_timeout_ms).filter(|ms| 0 <= *ms),
            // The oracles read subscriptions from the committed log.
            subscribed: None,
            owned: it.topic_partitions.map(|all| Held::active(units!(all))),
            shutdown: false,
        })))
    }

    fn share(&mut self, key: ApiKey) -> Decoded<Request> {
        if key == ApiKey::ShareAcknowledge {
            let it = decode!(self, ShareAcknowledgeRequest);
            return Ok(share_session!(it, None));
        }
        if key == ApiKey::ShareGroupHeartbeat {
            let it = decode!(self, ShareGroupHeartbeatRequest);
            let topics = it.subscribed_topic_names;
            let body = ShareRequest::Heartbeat {
                member: it.member_id.into(),
                epoch: it.member_epoch,
                topics: topics.map(|all| all.into_iter().map(Arc::from).collect()),
            };
            return Ok(Request::Share(it.group_id.into(), body));
        }
        let it = decode!(self, ShareFetchRequest);
        let forgotten = it.forgotten_topics_data.iter().flat_map(|topic| {
            let indexes = topic.partitions.iter();
            indexes.map(|index| Partition::new(topic.topic_id.0, *index))
        });
        let fetch = ShareFetch {
            max_wait_ms: it.max_wait_ms,
            min_bytes: it.min_bytes,
            max_bytes: it.max_bytes,
            max_records: it.max_records,
            record_limit: it.share_acquire_mode == 1,
            forgotten: forgotten.collect(),
        };
        Ok(share_session!(it, Some(fetch)))
    }

    /// Names a request's transaction. A new one starts with a new epoch, or after EndTxn.
    fn name(&mut self, producer: Epoch, ends: bool) -> Name {
        let sender = &mut *self.sender;
        if sender.transaction.0 != producer || sender.has_ended && !ends {
            sender.transaction = (producer, sender.requests);
        }
        sender.has_ended = ends;
        (self.client, sender.transaction.1)
    }

    fn of(&mut self, id: &str, producer: Epoch, ends: bool) -> Of {
        Of {
            id: id.into(),
            producer,
            name: self.name(producer, ends),
        }
    }

    fn transaction(&mut self, key: ApiKey) -> Decoded<Request> {
        macro_rules! of {
            ($it:ident) => {{
                let producer = ($it.producer_id, $it.producer_epoch);
                self.of(&$it.transactional_id, producer, key == ApiKey::EndTxn)
            }};
        }
        Ok(Request::Transaction(match key {
            ApiKey::InitProducerId => {
                let it = decode!(self, InitProducerIdRequest);
                let Some(id) = it.transactional_id else {
                    return Ok(Request::InitProducerId);
                };
                TransactionRequest::Init {
                    id: id.into(),
                    known: (0 <= it.producer_id).then_some((it.producer_id, it.producer_epoch)),
                    timeout_ms: it.transaction_timeout_ms,
                }
            }
            ApiKey::AddPartitionsToTxn => {
                let it = decode!(self, AddPartitionsToTxnRequest);
                let producer = (it.v3_and_below_producer_id, it.v3_and_below_producer_epoch);
                let of = self.of(&it.v3_and_below_transactional_id, producer, false);
                let mut parts = Vec::new();
                for topic in &it.v3_and_below_topics {
                    let indexes = topic.partitions.iter();
                    parts.extend(indexes.map(|index| self.by_name(&topic.name, *index)));
                }
                TransactionRequest::AddPartitions { of, parts }
            }
            ApiKey::AddOffsetsToTxn => {
                let it = decode!(self, AddOffsetsToTxnRequest);
                TransactionRequest::AddOffsets {
                    of: of!(it),
                    group: it.group_id.into(),
                }
            }
            ApiKey::TxnOffsetCommit => {
                let it = decode!(self, TxnOffsetCommitRequest);
                let who = who!(it, it.generation_id_or_member_epoch);
                TransactionRequest::Commit {
                    of: of!(it),
                    group: Arc::clone(&who.group),
                    who: Some(who).filter(|who| !who.member.is_empty()),
                    parts: commits!(self, it),
                }
            }
            _ => {
                let it = decode!(self, EndTxnRequest);
                TransactionRequest::End {
                    of: of!(it),
                    commit: it.committed,
                }
            }
        }))
    }

    /// Decodes a request of the operator, which names one topic at a time.
    fn admin(&mut self, key: ApiKey) -> Decoded<Request> {
        let number = |name: &str| Place::topic_number(name).expect("the script has the topic");
        Ok(match key {
            ApiKey::CreateTopics => {
                let topic = &decode!(self, CreateTopicsRequest).topics[0];
                let configs = topic.configs.iter();
                let configs = configs.flat_map(|it| Some((&it.name, it.value.as_deref()?)));
                let settings = configs.map(|(name, value)| (name.to_string(), value.to_owned()));
                Request::CreateTopic {
                    name: Arc::from(&*topic.name),
                    partitions: topic.num_partitions,
                    settings: settings.collect(),
                }
            }
            ApiKey::DeleteTopics => {
                let it = decode!(self, DeleteTopicsRequest);
                let names = it.topics.iter().flat_map(|it| &it.name);
                let name = names.chain(&it.topic_names).next();
                let named = self.by_name(name.expect("the operator deletes by name"), 0);
                Request::DeleteTopic {
                    name: named.topic,
                    id: named.id,
                    by_id: false,
                }
            }
            ApiKey::DeleteRecords => {
                let topic = &decode!(self, DeleteRecordsRequest).topics[0];
                let all = topic.partitions.iter();
                let parts =
                    all.map(|it| (self.by_name(&topic.name, it.partition_index), it.offset));
                Request::DeleteRecords {
                    parts: parts.collect(),
                }
            }
            ApiKey::CreatePartitions => {
                let topic = &decode!(self, CreatePartitionsRequest).topics[0];
                Request::Admin(Operation::CreatePartitions {
                    topic: number(&topic.name),
                    count: topic.count,
                })
            }
            ApiKey::AlterPartitionReassignments => {
                let topic = &decode!(self, AlterPartitionReassignmentsRequest).topics[0];
                let it = &topic.partitions[0];
                Request::Admin(Operation::Reassign {
                    place: Place::new(number(&topic.name), it.partition_index),
                    replicas: it.replicas.clone().unwrap_or_default(),
                })
            }
            ApiKey::ElectLeaders => Request::Admin(Operation::ElectLeaders),
            ApiKey::IncrementalAlterConfigs => {
                let it = &decode!(self, IncrementalAlterConfigsRequest).resources[0].configs[0];
                Request::Admin(Operation::AlterConfig {
                    // The operator configures only the applications' one share group.
                    resource: ConfigResource::ShareGroup(0),
                    name: it.name.to_string(),
                    value: it.value.as_deref().map(str::to_owned),
                })
            }
            _ => panic!("the history cannot describe {key}: decode it in client/recorder"),
        })
    }
}

fn acknowledge(id: &i8) -> Acknowledge {
    use Acknowledge::{Accept, Gap, Reject, Release, Renew};
    [Gap, Accept, Release, Reject, Renew][*id as usize]
}
