//! Concurrent writers on a simulated partition, with late and duplicated produce requests, leader
//! changes, producer expiry, other producers and compaction.
//!
//! The oracle applies a proposal's records when the log commits them at the proposal's position.
//! It never decodes the log, so every replay can be compared with it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_machine::Rng;
use ottla_protocol::Uuid;
use ottla_record::{Batch, Builder, BuilderSettings, Header, stamp};

use super::replica::{Outcome, PRODUCER_ID, Proposal, Replica, Unreadable};
use crate::model::{Content, Key, Record, State};
use crate::rules::select::Selector;
use crate::rules::{Parser, SchemaRequest, delete, register, settings};

const NODES: usize = 3;
const LIMIT: usize = 1 << 20;

fn header(batch: &[u8]) -> Header {
    Header::parse(batch).unwrap()
}

/// The partition, with a broker's rules for idempotent producers.
#[derive(Default)]
struct Log {
    /// Each batch, and the index of the proposal that it is.
    batches: Vec<(Bytes, Option<usize>)>,
    end: i64,
    high_watermark: i64,
    /// The leader has forgotten the producer's batches before this offset.
    expired: i64,
}

impl Log {
    fn append(&mut self, batch: &[u8], proposal: Option<usize>) {
        let new = header(batch);
        let mut known = self.batches.iter().map(|it| header(&it.0));
        let last =
            known.rfind(|it| it.producer_id == PRODUCER_ID && self.expired <= it.base_offset);
        if proposal.is_some() && last.is_some_and(|it| it.last_sequence() + 1 != new.base_sequence)
        {
            return;
        }
        let stamped = Bytes::from([&stamp(&batch[..16], self.end, 0), &batch[16..]].concat());
        self.end = header(&stamped).next_offset();
        self.batches.push((stamped, proposal));
    }

    /// A follower that has only the committed batches becomes the leader.
    fn elect(&mut self) {
        self.end = self.high_watermark;
        self.batches
            .retain(|it| header(&it.0).base_offset < self.end);
    }

    fn fetch(&self, offset: i64, count: usize) -> Vec<u8> {
        let wanted = self.batches.iter().map(|it| &it.0).filter(|it| {
            let next = header(it).next_offset();
            offset < next && next <= self.high_watermark
        });
        wanted
            .take(count)
            .map(|it| &it[..])
            .collect::<Vec<_>>()
            .concat()
    }

    fn replay(&self) -> Replica {
        let mut replica = Replica::new(Uuid::ONE);
        replica.apply(&self.fetch(0, usize::MAX)).unwrap();
        assert_eq!(replica.skipped, None);
        replica.is_loaded = true;
        replica
    }

    /// Keeps the last record of each key in the first `count` batches.
    fn compact(&mut self, count: usize, drops_tombstones: bool) {
        let mut seen = BTreeSet::new();
        for (bytes, _) in self.batches[..count].iter_mut().rev() {
            let batch = Batch::parse(bytes).unwrap();
            let (old, records) = (batch.header(), batch.records(LIMIT).unwrap());
            let mut builder = Builder::new(BuilderSettings {
                base_offset: old.base_offset,
                producer_id: old.producer_id,
                producer_epoch: old.producer_epoch,
                base_sequence: old.base_sequence,
                ..BuilderSettings::default()
            });
            let mut kept: Vec<_> = records.iter().map(Result::unwrap).collect();
            kept.reverse();
            kept.retain(|it| {
                seen.insert(it.key.unwrap().to_vec()) && (it.value.is_some() || !drops_tombstones)
            });
            for it in kept.iter().rev() {
                let headers: Vec<_> = it.headers().collect();
                builder.append_at(old.offset_of(it), 0, it.key, it.value, &headers);
            }
            builder.reach(old.last_offset(), 0);
            *bytes = builder.finish();
        }
        self.batches.retain(|it| 0 < header(&it.0).records_count);
    }
}

struct Sent {
    proposal: Proposal,
    decided_from: Arc<State>,
    records: Vec<Record>,
    took_effect: bool,
    /// Whether its writer has concluded that it never will.
    is_lost: bool,
}

struct Node {
    replica: Replica,
    /// The index of the proposal whose outcome it awaits.
    waiting: Option<usize>,
}

struct Simulation<'a> {
    rng: Rng,
    parser: &'a Parser,
    log: Log,
    nodes: Vec<Node>,
    sent: Vec<Sent>,
    oracle: State,
    /// Every id that has ever been committed.
    ids: BTreeMap<i32, Arc<Content>>,
    /// The situations that have occurred.
    reached: &'a mut BTreeSet<&'static str>,
}

impl Simulation<'_> {
    fn below(&mut self, limit: usize) -> usize {
        self.rng.below(limit as u64) as usize
    }

    /// Only the first `reachable` nodes act, so the others fall behind compaction.
    fn step(&mut self, reachable: usize) {
        let node = self.below(reachable);
        match self.below(100) {
            0..25 => self.write(node),
            25..50 => self.commit(),
            50..80 => self.read(node),
            // A request that timed out long ago arrives.
            80..87 if !self.sent.is_empty() => {
                let index = self.below(self.sent.len());
                self.log
                    .append(&self.sent[index].proposal.batch, Some(index));
            }
            87..90 => self.log.elect(),
            90..92 => self.log.expired = self.log.high_watermark,
            92..94 => {
                self.nodes[node] = Node {
                    replica: self.log.replay(),
                    waiting: None,
                }
            }
            94 => {
                let mut builder = Builder::new(BuilderSettings::default());
                builder.append(0, Some(br#"{"keytype":"NOOP","magic":0}"#), Some(b""), &[]);
                self.log.append(&builder.finish(), None);
            }
            // The topic's minimum compaction lag gives writers the time to replace void records.
            95.. if self.log.end == self.log.high_watermark
                && self.log.replay().repair().is_none() =>
            {
                let spared = 1 + self.below(4);
                let count = self.log.batches.len().saturating_sub(spared);
                let drops_tombstones = self.below(2) == 0;
                self.log.compact(count, drops_tombstones);
                assert_eq!(
                    *self.log.replay().state,
                    self.oracle,
                    "compaction changed the state"
                );
            }
            _ => {}
        }
    }

    /// The records for a random request, or `None` if the rules reject it.
    fn decide(&mut self, state: &State) -> Option<Vec<Record>> {
        let subject = ["a", "b"][self.below(2)];
        let (scope, permanent) = (Some(subject.to_owned()), self.below(2) == 0);
        let number = 1 + self.below(4) as i32;
        let doc = self.below(6);
        let mut request = SchemaRequest {
            schema: Some(format!(
                r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#
            )),
            ..SchemaRequest::default()
        };
        Some(match self.below(12) {
            0..2 => {
                delete::version(state, subject, Selector::Number(number), permanent)
                    .ok()?
                    .records
            }
            2..4 => delete::subject(state, subject, permanent).ok()?.records,
            4 => {
                let mode = ["IMPORT", "READWRITE", "READWRITE"][self.below(3)];
                settings::set_mode(state, &scope, mode, true).ok()?.records
            }
            kind => {
                if kind < 8 {
                    (request.id, request.version) = (
                        Some(self.below(2 + state.highest_id() as usize) as i32),
                        Some(number),
                    );
                }
                register::register(state, self.parser, subject, &request)
                    .ok()?
                    .records
            }
        })
    }

    /// Sends a node's proposal again, or makes a new one.
    fn write(&mut self, node: usize) {
        if self.nodes[node].waiting.is_none() {
            let replica = &self.nodes[node].replica;
            let (state, position, repair) =
                (replica.state.clone(), replica.position, replica.repair());
            let records = repair.or_else(|| self.decide(&state));
            let Some(records) = records.filter(|it| !it.is_empty()) else {
                return;
            };
            let proposal = Proposal::new(&state, position, &records, self.rng.next_u64(), 0);
            self.nodes[node].waiting = Some(self.sent.len());
            self.sent.push(Sent {
                proposal,
                decided_from: state,
                records,
                took_effect: false,
                is_lost: false,
            });
        }
        let index = self.nodes[node].waiting.unwrap();
        if 0 < self.below(5) {
            self.log
                .append(&self.sent[index].proposal.batch, Some(index));
        }
    }

    /// Advances the high watermark by one batch.
    fn commit(&mut self) {
        let mut batches = self.log.batches.iter().map(|it| (header(&it.0), it.1));
        let Some((batch, index)) = batches.find(|it| it.0.base_offset == self.log.high_watermark)
        else {
            return;
        };
        self.log.high_watermark = batch.next_offset();
        let Some(sent) = index.map(|it| &mut self.sent[it]) else {
            return;
        };
        if sent.proposal.position.offset != batch.base_offset {
            self.reached.insert("void batch");
            return;
        }
        assert!(!sent.is_lost, "a lost proposal took effect");
        assert_eq!(
            *sent.decided_from, self.oracle,
            "a decision used a stale state"
        );
        sent.took_effect = true;
        for record in &sent.records {
            if let Record::Schema { id, content, .. } = record {
                let first = self.ids.entry(*id).or_insert_with(|| content.clone());
                assert_eq!(first, content, "id {id} names two schemas");
            } else if let Record::RetiredId(..) = record {
                self.reached.insert("retired id");
            }
            self.oracle.apply(record.clone()).unwrap();
        }
    }

    fn read(&mut self, node: usize) {
        let count = 1 + self.below(6);
        let Node { replica, waiting } = &mut self.nodes[node];
        match replica.apply(&self.log.fetch(replica.position.offset, count)) {
            Err(Unreadable::Gap) => {
                self.reached.insert("gap");
                *replica = self.log.replay();
            }
            result => result.unwrap(),
        }
        if replica.position.offset == self.log.high_watermark {
            assert_eq!(
                *replica.state, self.oracle,
                "a replica differs from the oracle"
            );
        }
        let Some(sent) = waiting.map(|it| &mut self.sent[it]) else {
            return;
        };
        self.reached.insert(match replica.outcome(&sent.proposal) {
            Outcome::Pending => return,
            Outcome::Won => {
                assert!(sent.took_effect, "an acknowledged change is not in the log");
                "won"
            }
            Outcome::Lost => {
                assert!(!sent.took_effect, "a change would be made twice");
                sent.is_lost = true;
                "lost"
            }
            Outcome::Unknown => "unknown",
        });
        *waiting = None;
    }
}

#[test]
fn concurrent_writers_never_lose_a_change_or_reuse_an_id() {
    let seeds = std::env::var("OTTLA_REGISTRY_SEEDS").map_or(20u64, |it| it.parse().unwrap());
    let (parser, mut reached) = (Parser::default(), BTreeSet::new());
    for seed in 0..seeds {
        println!("seed {seed}");
        let log = Log::default();
        let node = |_| Node {
            replica: log.replay(),
            waiting: None,
        };
        let mut simulation = Simulation {
            rng: Rng::new([0; 32]).child(seed),
            parser: &parser,
            nodes: (0..NODES).map(node).collect(),
            log,
            sent: Vec::new(),
            oracle: State::default(),
            ids: BTreeMap::new(),
            reached: &mut reached,
        };
        (0..1200).for_each(|it| simulation.step(NODES - it / 200 % 2));
        assert_eq!(*simulation.log.replay().state, simulation.oracle);
    }
    let all = ["gap", "lost", "retired id", "unknown", "void batch", "won"];
    assert_eq!(reached, all.into());
}

#[test]
fn version_that_confluent_has_cleared_does_not_return_after_compaction() {
    let schema = |subject: &str, version, id| Record::Schema {
        subject: subject.into(),
        version,
        id,
        guid: None,
        content: Arc::new(Content {
            text: format!("{subject}{id}"),
            ..Content::default()
        }),
        deleted: false,
    };
    let mut log = Log::default();
    for record in [
        schema("old", 1, 1),
        schema("old", 2, 2),
        Record::DeleteSubject("old".into(), 2),
        Record::ClearSubject(None),
        schema("imported", 1, 2),
        schema("old", 1, 3),
        Record::DeleteSubject("old".into(), 1),
    ] {
        let mut records = log.replay().repair().unwrap_or_default();
        records.push(record);
        for it in records {
            let mut builder = Builder::new(BuilderSettings::default());
            builder.append(
                0,
                Some(&it.key().encode()),
                it.encode_value().as_deref(),
                &[],
            );
            log.append(&builder.finish(), None);
        }
        log.high_watermark = log.end;
    }
    let before = log.replay().state;
    log.compact(log.batches.len(), true);
    assert_eq!(log.replay().state, before);
}

#[test]
fn deleted_key_that_confluent_encodes_differently_does_not_return_after_compaction() {
    let keys = [
        r#"{"keytype":"MODE","magic":0}"#,
        r#"{"subject":null,"magic":0,"keytype":"MODE"}"#,
    ];
    // An earlier release wrote its tombstone only for its own encoding.
    for was_deleted_earlier in [false, true] {
        let mut builder = Builder::new(BuilderSettings::default());
        for key in keys {
            builder.append(
                0,
                Some(key.as_bytes()),
                Some(br#"{"mode":"READONLY"}"#),
                &[],
            );
        }
        if was_deleted_earlier {
            builder.append(0, Some(&Key::Mode(None).encode()), None, &[]);
        }
        let mut log = Log::default();
        log.append(&builder.finish(), None);
        log.high_watermark = log.end;
        let replica = log.replay();
        let records = match was_deleted_earlier {
            true => replica.repair().unwrap(),
            false => {
                settings::delete_mode(&replica.state, &None, false)
                    .unwrap()
                    .records
            }
        };
        log.append(
            &Proposal::new(&replica.state, replica.position, &records, 1, 0).batch,
            None,
        );
        log.high_watermark = log.end;
        assert_eq!(log.replay().repair(), None);
        log.compact(log.batches.len(), true);
        assert_eq!(log.replay().state.mode(&None), None);
    }
}
