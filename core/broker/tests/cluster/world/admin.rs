//! The client that makes a topic, and perhaps deletes it again and makes another one of the same name, all the time.
//!
//! | the topic | it asks | becomes |
//! |---|---|---|
//! | absent | CreateTopics | there, or unknown when it was made by a request whose answer was lost |
//! | unknown | Metadata | there |
//! | there, for long enough | DeleteTopics, by its id | absent |

use ottla_machine::Time;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    MetadataRequest, MetadataResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Uuid};

use super::client::{Ask, Heard, Moment, Next, Search, Work};
use super::shape::Shape;
use super::truth::Keeps;

enum State {
    Absent,
    Unknown,
    There { until: Time },
    Leaving(Uuid),
}

/// One client.
pub struct Admin {
    /// Which topic of all.
    topic: usize,
    replicas: i16,
    min_isr: i64,
    segment_bytes: i64,
    /// A topic is deleted again after so long at most.
    lasts_ms: Option<u64>,
    state: State,
    controller: Search,
    achieved: u64,
    rests: bool,
}

impl Admin {
    pub fn new(topic: usize, shape: &Shape, lasts_ms: Option<u64>) -> Admin {
        Admin {
            topic,
            replicas: shape.replicas,
            min_isr: shape.min_isr,
            segment_bytes: shape.segment_bytes,
            lasts_ms,
            state: State::Absent,
            controller: Search::new(shape.nodes, topic as i32),
            achieved: 0,
            rests: false,
        }
    }

    fn create(&self, at: &Moment<'_>) -> Ask {
        let topic = &at.truth.topics[self.topic];
        let min_isr = self.min_isr.to_string();
        let segment_bytes = self.segment_bytes.to_string();
        let mut configs = vec![("internal.segment.bytes", &*segment_bytes)];
        configs.extend(match topic.keeps {
            Keeps::All => vec![("min.insync.replicas", &*min_isr)],
            Keeps::Newest => vec![
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "0.2"),
            ],
            Keeps::Some => vec![
                ("unclean.leader.election.enable", "true"),
                ("min.insync.replicas", "1"),
                ("retention.bytes", "10000"),
            ],
        });
        let configs = configs
            .into_iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(value.into()),
            });
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: topic.name.into(),
                num_partitions: topic.partitions,
                replication_factor: self.replicas,
                configs: configs.collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: 5_000,
            ..CreateTopicsRequest::default()
        };
        Ask::new(self.controller.node, ApiKey::CreateTopics, 7, |w, v| {
            request.encode(w, v)
        })
    }

    fn look(&self, at: &Moment<'_>) -> Ask {
        let topic = MetadataRequestTopic {
            name: Some(at.truth.topics[self.topic].name.into()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            ..MetadataRequest::default()
        };
        Ask::new(self.controller.node, ApiKey::Metadata, 12, |w, v| {
            request.encode(w, v)
        })
    }

    fn delete(&self, id: Uuid) -> Ask {
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: None,
                topic_id: id,
            }],
            timeout_ms: 5_000,
            ..DeleteTopicsRequest::default()
        };
        Ask::new(self.controller.node, ApiKey::DeleteTopics, 6, |w, v| {
            request.encode(w, v)
        })
    }

    fn is_there(&mut self, at: &mut Moment<'_>, id: Uuid) {
        at.truth.topics[self.topic].id = Some(id);
        let lasts = self
            .lasts_ms
            .map(|ms| at.now.after_ms(at.rng.below(ms) as i64));
        let until = lasts.unwrap_or(Time::NEVER);
        self.state = State::There { until };
        self.achieved += 1;
    }
}

impl Work for Admin {
    fn next(&mut self, at: &mut Moment<'_>) -> Next {
        if self.controller.again_at > at.now {
            return Next::Wait(self.controller.again_at);
        }
        match self.state {
            State::Absent => Next::Ask(self.create(at)),
            State::Unknown => Next::Ask(self.look(at)),
            State::There { until } if self.rests || until == Time::NEVER => Next::Wait(Time::NEVER),
            State::There { until } if until > at.now => Next::Wait(until.min(at.now.after_ms(500))),
            State::There { .. } => {
                let id = at.truth.topics[self.topic].id.take().expect("it is there");
                at.truth.deleted.insert(id);
                self.state = State::Leaving(id);
                Next::Ask(self.delete(id))
            }
            State::Leaving(id) => Next::Ask(self.delete(id)),
        }
    }

    fn hear(&mut self, at: &mut Moment<'_>, heard: Option<&Heard>) -> Result<(), String> {
        let Some(heard) = heard else {
            self.controller.turn(at);
            return Ok(());
        };
        match self.state {
            State::Absent => {
                let answer = heard.read(CreateTopicsResponse::decode)?;
                let said = &answer.topics[0];
                if said.error_code == ErrorCode::TopicAlreadyExists.code() {
                    self.state = State::Unknown;
                } else if said.error_code == ErrorCode::InvalidReplicationFactor.code() {
                    self.controller.turn(at); // not enough nodes have registered yet
                } else if self.controller.judge(at, said.error_code)? {
                    self.is_there(at, said.topic_id);
                }
            }
            State::Unknown => {
                let answer = heard.read(MetadataResponse::decode)?;
                let said = &answer.topics[0];
                if at.truth.deleted.contains(&said.topic_id) {
                    self.controller.turn(at); // it has not heard of the deletion
                } else if self.controller.judge(at, said.error_code)? {
                    self.is_there(at, said.topic_id);
                }
            }
            State::There { .. } => return Err("an answer to nothing".to_owned()),
            State::Leaving(_) => {
                let answer = heard.read(DeleteTopicsResponse::decode)?;
                let code = answer.responses[0].error_code;
                // Of an earlier request nothing was heard.
                let gone = code == ErrorCode::UnknownTopicId.code();
                if gone || self.controller.judge(at, code)? {
                    self.state = State::Absent;
                    self.achieved += 1;
                }
            }
        }
        Ok(())
    }

    fn tell(&self) -> String {
        format!("admin of {}, asks {}", self.topic, self.controller.node)
    }

    fn achieved(&self) -> u64 {
        self.achieved
    }

    fn rest(&mut self) {
        self.rests = true;
    }
}
