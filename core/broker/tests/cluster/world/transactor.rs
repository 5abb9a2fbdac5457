//! A transactional producer, as Kafka's clients are one: it writes to some partitions, perhaps commits offsets of a group, and ends the transaction. Two of
//! them may have the same transactional id: the one that began last goes on, the other one begins anew when it notices.
//!
//! | step | asks | until |
//! |---|---|---|
//! | Init | InitProducerId | it has a producer id and epoch |
//! | Add (an older client) | AddPartitionsToTxn, AddOffsetsToTxn | they are in the transaction |
//! | Write | Produce, one partition after the other | every batch was taken |
//! | Offsets | TxnOffsetCommit | they were taken |
//! | End | EndTxn | it is answered |
//! | Look, in the end | OffsetFetch | the group's offset is told |

use std::collections::VecDeque;

use ottla_machine::Time;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, EndTxnRequest, EndTxnResponse, InitProducerIdRequest,
    InitProducerIdResponse, ProduceRequest, ProduceResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Records, Uuid};
use ottla_record::{Builder, BuilderSettings};

use super::client::{Ask, Heard, Moment, Next, Search, Work};
use super::clock::WALL_MS;
use super::coordinator::{Coordinator, Of, fetch, fetched};
use super::truth::{LETTERS, value};

/// A transaction that takes longer is aborted by its coordinator.
const TIMEOUT_MS: i32 = 4_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Init,
    AddPartitions,
    AddOffsets,
    Write(i32),
    Offsets,
    End(bool),
    /// It is over: what is committed for its group?
    Look,
}

/// One producer.
pub struct Transactor {
    id: String,
    /// It says first what will be in a transaction (`transaction.version` 1).
    older: bool,
    partitions: i32,
    coordinator: Coordinator,
    /// The coordinator of the group whose offsets it commits.
    group: Coordinator,
    leader: Search,
    producer: (i64, i16),
    /// The next sequence of each partition.
    sequences: Vec<i32>,
    /// The transaction that goes on.
    number: u64,
    steps: VecDeque<Step>,
    /// An older client takes another epoch behind a transaction of which something was lost: what comes late must not end the next one.
    lost: bool,
    looked: bool,
    achieved: u64,
    rests: bool,
}

impl Transactor {
    pub fn new(nth: usize, id: &str, partitions: i32, nodes: i32, older: bool) -> Transactor {
        let coordinator = |of, key: &str| Coordinator::new(of, key.to_owned(), nodes, nth);
        Transactor {
            id: id.to_owned(),
            older,
            partitions,
            coordinator: coordinator(Of::Transaction, id),
            group: coordinator(Of::Group, id),
            leader: Search::new(nodes, nth as i32),
            producer: (-1, -1),
            sequences: Vec::new(),
            number: 0,
            steps: VecDeque::from([Step::Init]),
            lost: false,
            looked: false,
            achieved: 0,
            rests: false,
        }
    }

    /// What the next transaction is made of.
    fn begin(&mut self, at: &mut Moment<'_>) {
        if self.lost && self.older {
            return self.anew(at);
        }
        self.lost = false;
        self.number = at.truth.transactions.begin(&self.id);
        let first = at.rng.below(self.partitions as u64) as i32;
        let many = 1 + at.rng.below(self.partitions as u64) as i32;
        let writes = (first..first + many).map(|it| Step::Write(it % self.partitions));
        let offsets = at.rng.below(2) == 0;
        let added = [Step::AddPartitions, Step::AddOffsets];
        let added = added.into_iter().take(if offsets { 2 } else { 1 });
        self.steps = added.filter(|_| self.older).chain(writes).collect();
        if offsets {
            self.steps.push_back(Step::Offsets);
            at.truth.transactions.of(self.number).offsets = true;
        }
        self.steps.push_back(Step::End(at.rng.below(3) > 0));
    }

    /// It takes its id again.
    fn anew(&mut self, at: &mut Moment<'_>) {
        self.steps = VecDeque::from([Step::Init]);
        self.coordinator.any.again_at = at.now.after_ms(at.rng.below(1_500) as i64);
    }

    fn init(&self, node: i32) -> Ask {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.as_str().into()),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        Ask::new(node, ApiKey::InitProducerId, 5, |w, v| request.encode(w, v))
    }

    fn add_partitions(&self, node: i32) -> Ask {
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: self.producer.0,
            v3_and_below_producer_epoch: self.producer.1,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: LETTERS.into(),
                partitions: (0..self.partitions)
                    .filter(|it| self.steps.contains(&Step::Write(*it)))
                    .collect(),
            }],
            ..AddPartitionsToTxnRequest::default()
        };
        Ask::new(node, ApiKey::AddPartitionsToTxn, 3, |w, v| {
            request.encode(w, v)
        })
    }

    fn add_offsets(&self, node: i32) -> Ask {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            group_id: self.id.as_str().into(),
        };
        Ask::new(node, ApiKey::AddOffsetsToTxn, 3, |w, v| {
            request.encode(w, v)
        })
    }

    fn write(&self, partition: i32, topic: Uuid) -> Ask {
        let mut builder = Builder::new(BuilderSettings {
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            base_sequence: self.sequences[partition as usize],
            transactional: true,
            ..BuilderSettings::default()
        });
        builder.append(WALL_MS, None, Some(&value(self.number, topic)), &[]);
        let batch = builder.finish();
        let partition_data = [PartitionProduceData {
            index: partition,
            records: Some(Records::Bytes(&batch)),
        }];
        let request = ProduceRequest {
            transactional_id: Some(self.id.as_str().into()),
            acks: -1,
            timeout_ms: 5_000,
            topic_data: vec![TopicProduceData {
                name: LETTERS.into(),
                topic_id: topic,
                partition_data: partition_data.into(),
            }],
        };
        let version = if self.older { 11 } else { 13 };
        Ask::new(self.leader.node, ApiKey::Produce, version, |w, v| {
            request.encode(w, v)
        })
    }

    fn offsets(&self, node: i32) -> Ask {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: 0,
            committed_offset: self.number as i64,
            committed_leader_epoch: -1,
            committed_metadata: None,
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.as_str().into(),
            group_id: self.id.as_str().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            generation_id_or_member_epoch: -1,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: LETTERS.into(),
                partitions: vec![partition],
                ..TxnOffsetCommitRequestTopic::default()
            }],
            ..TxnOffsetCommitRequest::default()
        };
        let version = if self.older { 4 } else { 5 };
        Ask::new(node, ApiKey::TxnOffsetCommit, version, |w, v| {
            request.encode(w, v)
        })
    }

    fn end(&self, node: i32, committed: bool) -> Ask {
        let request = EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: self.producer.0,
            producer_epoch: self.producer.1,
            committed,
        };
        let version = if self.older { 4 } else { 5 };
        Ask::new(node, ApiKey::EndTxn, version, |w, v| request.encode(w, v))
    }

    /// An answer's code: the step is done, is asked again, or the transaction cannot be committed any more.
    fn judge(&mut self, at: &mut Moment<'_>, step: Step, code: i16) -> Result<(), String> {
        let error = ErrorCode::from_code(code);
        if code == 0 {
            self.steps.pop_front();
            return Ok(());
        }
        match step {
            Step::Write(_) if error.is_some_and(ErrorCode::is_retriable) => self.leader.turn(at),
            Step::Offsets | Step::Look if self.group.again(at, code) => {}
            Step::Write(_) | Step::Offsets => match error {
                Some(ErrorCode::InvalidTxnState | ErrorCode::TransactionAbortable) => {
                    self.steps = VecDeque::from([Step::End(false)])
                }
                // A copy that began behind its deleted batches knows only its markers, as Apache Kafka's: clients take another epoch (KIP-360).
                Some(ErrorCode::OutOfOrderSequenceNumber) if self.older && is_trimmed(at, step) => {
                    self.anew(at)
                }
                _ => return self.fenced(at, step, code),
            },
            _ if self.coordinator.again(at, code) => {}
            _ => return self.fenced(at, step, code),
        }
        Ok(())
    }

    /// Another producer has its id, or its transaction took too long.
    fn fenced(&mut self, at: &mut Moment<'_>, step: Step, code: i16) -> Result<(), String> {
        match ErrorCode::from_code(code) {
            Some(
                ErrorCode::InvalidProducerEpoch
                | ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
                | ErrorCode::InvalidTxnState,
            ) => {
                self.anew(at);
                Ok(())
            }
            error => Err(format!("{step:?} of {}: {error:?} ({code})", self.id)),
        }
    }

    /// Who answers this step, and when it may be asked.
    fn whom(&mut self, step: Step) -> &mut Search {
        match step {
            Step::Write(_) => &mut self.leader,
            Step::Offsets | Step::Look => &mut self.group.any,
            _ => &mut self.coordinator.any,
        }
    }
}

/// Whether this step writes to a partition of which records may have been deleted.
fn is_trimmed(at: &Moment<'_>, step: Step) -> bool {
    let (Step::Write(partition), Some(topic)) = (step, at.truth.topics[0].id) else {
        return false;
    };
    let trimmed = at.truth.trimmed.get(&(topic, partition));
    trimmed.is_some_and(|(to, _)| *to > 0)
}

impl Work for Transactor {
    fn next(&mut self, at: &mut Moment<'_>) -> Next {
        let Some(topic) = at.truth.topics[0].id else {
            return Next::Wait(at.now.after_ms(50));
        };
        let between = self.steps.is_empty() || self.steps[0] == Step::Init;
        if self.rests && between {
            if self.looked {
                return Next::Wait(Time::NEVER);
            }
            self.steps = VecDeque::from([Step::Look]);
        } else if self.steps.is_empty() {
            self.begin(at);
        }
        let step = self.steps[0];
        let again_at = self.whom(step).again_at;
        if again_at > at.now {
            return Next::Wait(again_at);
        }
        let coordinator = match step {
            Step::Write(partition) => return Next::Ask(self.write(partition, topic)),
            Step::Offsets | Step::Look => &self.group,
            _ => &self.coordinator,
        };
        let Some(node) = coordinator.node else {
            return Next::Ask(coordinator.ask());
        };
        Next::Ask(match step {
            Step::Init => self.init(node),
            Step::AddPartitions => self.add_partitions(node),
            Step::AddOffsets => self.add_offsets(node),
            Step::Offsets => self.offsets(node),
            Step::Look => fetch(node, &self.id, 0),
            Step::Write(_) => unreachable!("it was asked of the leader"),
            Step::End(commits) => {
                at.truth.transactions.of(self.number).asked |= commits;
                self.end(node, commits)
            }
        })
    }

    fn hear(&mut self, at: &mut Moment<'_>, heard: Option<&Heard>) -> Result<(), String> {
        let step = self.steps[0];
        let coordinator = match step {
            Step::Write(_) => None,
            Step::Offsets | Step::Look => Some(&mut self.group),
            _ => Some(&mut self.coordinator),
        };
        let Some(heard) = heard else {
            self.lost = true;
            match coordinator {
                Some(coordinator) => coordinator.lose(at),
                None => self.leader.turn(at),
            }
            return Ok(());
        };
        if let Some(coordinator) = coordinator.filter(|it| it.node.is_none()) {
            return coordinator.hear(at, heard);
        }
        let code = match step {
            Step::Init => {
                let answer = heard.read(InitProducerIdResponse::decode)?;
                if answer.error_code == 0 {
                    self.producer = (answer.producer_id, answer.producer_epoch);
                    self.sequences = vec![0; self.partitions as usize];
                    self.lost = false;
                    at.truth.transactions.given(&self.id, self.producer)?;
                }
                answer.error_code
            }
            Step::AddPartitions => {
                let answer = heard.read(AddPartitionsToTxnResponse::decode)?;
                let topic = &answer.results_by_topic_v3_and_below[0];
                let codes = topic
                    .results_by_partition
                    .iter()
                    .map(|it| it.partition_error_code);
                codes.max().unwrap_or_default()
            }
            Step::AddOffsets => heard.read(AddOffsetsToTxnResponse::decode)?.error_code,
            Step::Write(partition) => {
                let answer = heard.read(ProduceResponse::decode)?;
                let said = &answer.responses[0].partition_responses[0];
                if said.error_code == 0 {
                    self.sequences[partition as usize] += 1;
                    let topic = at.truth.topics[0].id.expect("it was written to");
                    let (place, history) = ((topic, partition), &mut at.truth.history);
                    history.sent(at.now, place, self.number);
                    history.acknowledged(at.now, place, self.number, said.base_offset);
                    at.truth.tell(place, said.base_offset, self.number)?;
                    at.truth
                        .transactions
                        .of(self.number)
                        .written
                        .insert(partition);
                }
                said.error_code
            }
            Step::Offsets => {
                let answer = heard.read(TxnOffsetCommitResponse::decode)?;
                answer.topics[0].partitions[0].error_code
            }
            Step::Look => {
                let (code, offset) = fetched(heard)?;
                if code == 0 {
                    at.truth
                        .transactions
                        .offsets
                        .insert(self.id.clone(), offset);
                    self.looked = true;
                }
                code
            }
            Step::End(commits) => {
                let answer: EndTxnResponse = heard.read(EndTxnResponse::decode)?;
                if answer.error_code == 0 {
                    at.truth.transactions.of(self.number).ended = Some(commits);
                    self.achieved += 1;
                    if !self.older && self.producer != (answer.producer_id, answer.producer_epoch) {
                        self.producer = (answer.producer_id, answer.producer_epoch);
                        self.sequences.fill(0);
                    }
                    self.coordinator.any.again_at = at.now.after_ms(at.rng.below(200) as i64);
                }
                answer.error_code
            }
        };
        self.judge(at, step, code)
    }

    fn tell(&self) -> String {
        format!(
            "transactor {}: {:?} of {:x}",
            self.id, self.steps, self.number
        )
    }

    fn achieved(&self) -> u64 {
        self.achieved
    }

    fn rest(&mut self) {
        self.rests = true;
    }
}
