//! Generates one client's operations: writes, reads, queries, and rare or invalid requests.

use super::Features;
use crate::draw::Stream;
use crate::script::{ClientScript, Operation, Place};
use crate::swarm::topics::{LARGE_BATCH_BYTES, Topic};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Writes,
    Reads,
    Both,
}

/// The generator for one client.
pub(super) struct Writer<'a> {
    pub(super) features: &'a Features,
    pub(super) topics: &'a [Topic],
    pub(super) client: &'a ClientScript,
    pub(super) role: Role,
    /// The partitions that most of its fetches read.
    pub(super) reads: Vec<Place>,
}

impl Writer<'_> {
    pub(super) fn operation(&self, stream: &mut Stream) -> Operation {
        let writes = match self.role {
            Role::Writes => 14,
            Role::Both => 7,
            Role::Reads => 1,
        };
        if self.features.lookups && stream.one_in(3) {
            return self.lookup(stream);
        }
        if self.features.laggards && stream.one_in(4) {
            return self.lag(stream);
        }
        if self.features.trims && stream.one_in(6) {
            return self.trim(stream);
        }
        match stream.below(20) {
            0 => self.query(stream),
            1 => self.special(stream),
            2 if stream.coin() => self.special(stream),
            drawn if drawn < 3 + writes => self.produce(stream),
            _ => self.fetch(stream),
        }
    }

    fn topic(&self, stream: &mut Stream) -> &Topic {
        stream.pick(self.topics)
    }

    fn place(&self, stream: &mut Stream) -> Place {
        let topic = self.topic(stream);
        Place::new(topic.number, stream.below(topic.partitions as u64) as i32)
    }

    /// Chooses a few partitions, or all partitions of a topic.
    fn places(&self, stream: &mut Stream, most: u64) -> Vec<Place> {
        if stream.one_in(100) {
            return Vec::new();
        }
        let topic = self.topic(stream);
        if self.features.wide && stream.one_in(8) {
            return topic.places().collect();
        }
        (0..stream.size(1, most))
            .map(|_| self.place(stream))
            .collect()
    }

    /// Chooses the partitions that a consumer reads.
    pub(super) fn assignment(&self, stream: &mut Stream) -> Vec<Place> {
        let mut places: Vec<Place> = Vec::new();
        for topic in self.topics {
            if stream.one_in(3) {
                continue;
            }
            let all = stream.coin();
            places.extend(topic.places().filter(|_| all || stream.coin()));
        }
        if places.is_empty() {
            places = self.topics[0].places().collect();
        }
        places
    }

    fn produce(&self, stream: &mut Stream) -> Operation {
        let places = self.places(stream, 6);
        let number = places.first().map_or(1, |place| place.topic);
        let topic = &self.topics[number as usize - 1];
        let largest = topic.batch_limit();
        let mut records = stream.size(1, if self.features.lookups { 4 } else { 20 }) as u32;
        let (least, most) = match self.features.laggards && stream.coin() {
            true => LARGE_BATCH_BYTES,
            false => (100, 2_500),
        };
        let mut bytes = stream.size(least, most).min(largest);
        let mut codec = 0;
        let is_at_limit = match topic.own_batch_limit() {
            Some(_) => stream.one_in(6),
            None => self.features.large && stream.one_in(200),
        };
        if is_at_limit {
            // Exactly the size limit, or one byte more.
            bytes = largest + stream.below(2);
            records = records.min(4);
        } else if self.features.compressed && stream.coin() {
            codec = stream.below(5) as u8;
        }
        Operation::Produce {
            places,
            acks: self.acks(stream),
            records,
            bytes: bytes as u32,
            codec,
            skew: self.skew(stream),
        }
    }

    fn acks(&self, stream: &mut Stream) -> i16 {
        match stream.below(6) {
            0 if self.features.acks_0 => 0,
            1 | 2 if self.features.acks_1 => 1,
            _ => -1,
        }
    }

    fn skew(&self, stream: &mut Stream) -> i64 {
        if !self.features.skew || stream.coin() {
            return 0;
        }
        let skew = stream.size(1, 600_000) as i64;
        match stream.below(8) {
            0 => skew,
            // A day ago, which must not expire a producer; or further ahead than the broker allows.
            1 => -86_400_000,
            2 if stream.one_in(4) => 3_700_000,
            _ => -skew,
        }
    }

    pub(super) fn fetch(&self, stream: &mut Stream) -> Operation {
        let places = match stream.below(8) {
            0 => self.places(stream, 8),
            1 => Vec::from_iter(self.reads.iter().copied().filter(|_| stream.coin())),
            _ => self.reads.clone(),
        };
        Operation::Fetch {
            places,
            max_wait_ms: match stream.below(8) {
                0 | 1 => 0,
                2 => stream.size(1, 3_000) as i32,
                3 if self.features.long_polls && stream.one_in(16) => {
                    stream.size(500, 4_000) as i32
                }
                _ => stream.size(1, 200) as i32,
            },
            min_bytes: match stream.below(4) {
                0 => 0,
                1 => stream.size(1, 20_000) as i32,
                _ => 1,
            },
            max_bytes: stream.size(100, 10 << 20) as i32,
            partition_max_bytes: match stream.below(4) {
                0 => stream.size(1, 2_000) as i32,
                _ => stream.size(1_000, 1 << 20) as i32,
            },
        }
    }

    /// Generates a read-only query.
    fn query(&self, stream: &mut Stream) -> Operation {
        match stream.below(8) {
            0 | 1 => Operation::Metadata {
                topics: match stream.below(4) {
                    0 => None,
                    1 if stream.one_in(4) => Some(Vec::new()),
                    _ => Some(vec![self.topic(stream).number]),
                },
            },
            2 if self.features.configs => Operation::DescribeConfigs {
                topic: self.topic(stream).number,
            },
            3 => Operation::EpochEnd {
                place: self.place(stream),
                // Every non-empty log has epoch 0.
                epoch: if stream.coin() {
                    0
                } else {
                    stream.below(16) as i32
                },
            },
            4 | 5 if self.features.times => self.known_timestamp(stream),
            _ => Operation::ListOffsets {
                places: self.places(stream, 6),
                timestamp: self.timestamp(stream),
            },
        }
    }

    /// Generates a lookup of an acknowledged record's timestamp.
    fn known_timestamp(&self, stream: &mut Stream) -> Operation {
        Operation::ListTaken {
            back: stream.below(7) as u32,
            record: stream.below(20) as u32,
            ms: match stream.below(8) {
                0 => -1,
                1 => 1,
                _ => 0,
            },
        }
    }

    /// Generates a lookup of a known timestamp or of the maximum timestamp.
    fn lookup(&self, stream: &mut Stream) -> Operation {
        if !stream.one_in(4) {
            return self.known_timestamp(stream);
        }
        Operation::ListOffsets {
            places: self.places(stream, 6),
            timestamp: -3,
        }
    }

    /// Generates a rewind, or a fetch that gets one batch per partition and waits long for more.
    fn lag(&self, stream: &mut Stream) -> Operation {
        if stream.coin() {
            let (place, to_end) = (*stream.pick(&self.reads), false);
            return Operation::Seek { place, to_end };
        }
        Operation::Fetch {
            places: self.reads.clone(),
            max_wait_ms: stream.size(100, 3_000) as i32,
            min_bytes: stream.size(LARGE_BATCH_BYTES.1, 1 << 20) as i32,
            max_bytes: 10 << 20,
            partition_max_bytes: stream.size(1, LARGE_BATCH_BYTES.1) as i32,
        }
    }

    fn trim(&self, stream: &mut Stream) -> Operation {
        Operation::DeleteRecords {
            place: self.place(stream),
            back: (!stream.one_in(4)).then(|| stream.size(1, 40) as u32),
        }
    }

    fn timestamp(&self, stream: &mut Stream) -> i64 {
        match stream.below(4) {
            0 => -1,
            1 => -2,
            2 if self.features.times => -(stream.within(3, 6) as i64),
            _ if self.features.times => stream.size(1, 30_000) as i64,
            _ => -1 - stream.below(2) as i64,
        }
    }

    /// Generates a rare or invalid operation.
    fn special(&self, stream: &mut Stream) -> Operation {
        let place = self.place(stream);
        match stream.below(12) {
            0 | 1 if self.features.reconnects => Operation::Reconnect,
            2 => Operation::InitProducerId,
            3 | 4 => Operation::Seek {
                place,
                to_end: stream.one_in(4),
            },
            5 | 6 if self.features.invalid => Operation::Resend {
                back: stream.below(7) as u32,
            },
            7 | 8 if self.features.invalid && self.client.idempotent => {
                Operation::SequenceGap { place }
            }
            9 if self.features.invalid => Operation::CorruptBatch { place },
            10 if self.features.deletions => self.trim(stream),
            _ if self.role == Role::Writes => self.produce(stream),
            _ => self.fetch(stream),
        }
    }
}
