//! A client that writes numbers with `acks=all`, one batch at a time, and asks the next node when one does not answer or does not lead. An idempotent one
//! sends the same batch until it is acknowledged.

use std::borrow::Cow;

use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Records, Uuid};
use ottla_record::{Builder, BuilderSettings};

use super::client::{Ask, Heard, Moment, Next, Search, Work};
use super::clock::WALL_MS;
use super::truth::{Keeps, key, value};

/// One client.
pub struct Writer {
    /// Which topic of all.
    topic: usize,
    partition: i32,
    leader: Search,
    /// The topic's id when the last batch was made.
    id: Option<Uuid>,
    /// The producer id and epoch of an idempotent one; `Some(None)` until it has them.
    producer: Option<Option<(i64, i16)>>,
    /// The first record's sequence.
    sequence: i32,
    next: u64,
    /// Records in the batch that is under way.
    count: u64,
    /// It was sent and is not acknowledged yet.
    unanswered: bool,
    pause_ms: u64,
    achieved: u64,
    rests: bool,
}

impl Writer {
    pub fn new(
        nth: usize,
        (topic, partition): (usize, i32),
        nodes: i32,
        idempotent: bool,
    ) -> Writer {
        Writer {
            topic,
            partition,
            leader: Search::new(nodes, nth as i32),
            id: None,
            producer: idempotent.then_some(None),
            sequence: 0,
            next: (nth as u64) << 32,
            count: 1,
            unanswered: false,
            pause_ms: 1 + 20 * (nth as u64 % 3),
            achieved: 0,
            rests: false,
        }
    }

    fn batch(&self, topic: Uuid, keeps: Keeps) -> Vec<u8> {
        let mut settings = BuilderSettings::default();
        if let Some(Some((id, epoch))) = self.producer {
            (settings.producer_id, settings.producer_epoch) = (id, epoch);
            settings.base_sequence = self.sequence;
        }
        let mut builder = Builder::new(settings);
        for number in self.next..self.next + self.count {
            let key = key(number).to_be_bytes();
            let key = (keeps == Keeps::Newest).then_some(&key[..]);
            builder.append(WALL_MS, key, Some(&value(number, topic)), &[]);
        }
        builder.finish().to_vec()
    }
}

impl Work for Writer {
    fn next(&mut self, at: &mut Moment<'_>) -> Next {
        let topic = at.truth.topics[self.topic].id;
        let rests = self.rests && !self.unanswered;
        let Some(topic) = topic.filter(|_| !rests && self.leader.again_at <= at.now) else {
            let again = self.leader.again_at.max(at.now.after_ms(20));
            return Next::Wait(if rests {
                ottla_machine::Time::NEVER
            } else {
                again
            });
        };
        let node = self.leader.node;
        if self.producer == Some(None) {
            let request = InitProducerIdRequest {
                transactional_id: None,
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdRequest::default()
            };
            return Next::Ask(Ask::new(node, ApiKey::InitProducerId, 4, |w, v| {
                request.encode(w, v)
            }));
        }
        if self.id != Some(topic) {
            (self.id, self.sequence) = (Some(topic), 0);
        }
        let keeps = at.truth.topics[self.topic].keeps;
        let batch = self.batch(topic, keeps);
        self.unanswered = true;
        for number in (self.next..self.next + self.count).filter(|_| self.producer.is_some()) {
            at.truth
                .history
                .sent(at.now, (topic, self.partition), number);
        }
        let partition_data = [PartitionProduceData {
            index: self.partition,
            records: Some(Records::Bytes(&batch)),
        }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: if keeps == Keeps::Some { 1 } else { -1 },
            timeout_ms: 5_000,
            topic_data: vec![TopicProduceData {
                name: Cow::Borrowed(""),
                topic_id: topic,
                partition_data: partition_data.into(),
            }],
        };
        Next::Ask(Ask::new(node, ApiKey::Produce, 13, |w, v| {
            request.encode(w, v)
        }))
    }

    fn hear(&mut self, at: &mut Moment<'_>, heard: Option<&Heard>) -> Result<(), String> {
        let Some(heard) = heard else {
            self.leader.turn(at);
            return Ok(());
        };
        if self.producer == Some(None) {
            let answer: InitProducerIdResponse = heard.read(InitProducerIdResponse::decode)?;
            if self.leader.judge(at, answer.error_code)? {
                self.producer = Some(Some((answer.producer_id, answer.producer_epoch)));
            }
            return Ok(());
        }
        let answer = heard.read(ProduceResponse::decode)?;
        let said = &answer.responses[0].partition_responses[0];
        let topic = self.id.expect("a batch was made for it");
        if said.error_code == ErrorCode::OutOfOrderSequenceNumber.code() {
            self.leader.turn(at); // it does not know yet that another node has led since
            return Ok(());
        }
        if !self.leader.judge(at, said.error_code)? {
            return Ok(());
        }
        for (number, offset) in (self.next..self.next + self.count).zip(said.base_offset..) {
            at.truth
                .history
                .acknowledged(at.now, (topic, self.partition), number, offset);
            at.truth.tell((topic, self.partition), offset, number)?;
        }
        self.unanswered = false;
        self.next += self.count;
        self.sequence += self.count as i32;
        self.count = 1 + at.rng.below(3);
        self.achieved += 1;
        self.leader.again_at = at.now.after_ms(at.rng.below(2 * self.pause_ms) as i64);
        Ok(())
    }

    fn tell(&self) -> String {
        format!(
            "writer of {}-{}, asks {}",
            self.topic, self.partition, self.leader.node
        )
    }

    fn achieved(&self) -> u64 {
        self.achieved
    }

    fn rest(&mut self) {
        self.rests = true;
    }
}
