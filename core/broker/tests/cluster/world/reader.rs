//! A client that reads every partition from its beginning, one after the other. What it was shown once is there for good.

use std::collections::BTreeSet;

use ottla_machine::Time;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::AbortedTransaction;
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{ApiKey, ErrorCode, Records, Uuid};
use ottla_record::{Batch, Batches};

use super::client::{Ask, Heard, Moment, Next, Search, Work};
use super::truth::records;

/// One client.
pub struct Reader {
    /// Which topic of all, and which partition.
    place: (usize, i32),
    leader: Search,
    /// It is shown committed records only.
    committed: bool,
    /// Which client it is.
    nth: usize,
    /// What it reads, from where.
    from: Option<(Uuid, i64)>,
    achieved: u64,
    rests: bool,
}

impl Reader {
    pub fn new(nth: usize, place: (usize, i32), nodes: i32, committed: bool) -> Reader {
        Reader {
            place,
            leader: Search::new(nodes, nth as i32),
            committed,
            nth,
            from: None,
            achieved: 0,
            rests: false,
        }
    }
}

/// Whose records a reader of committed ones leaves out, as Kafka's clients do it.
struct Aborted {
    /// Aborted transactions that are yet to begin.
    coming: Vec<AbortedTransaction>,
    open: BTreeSet<i64>,
}

impl Aborted {
    fn new(told: Option<&[AbortedTransaction]>) -> Aborted {
        Aborted {
            coming: told.unwrap_or_default().to_vec(),
            open: BTreeSet::new(),
        }
    }

    /// Whether this batch, the next one, is not to be shown.
    fn has(&mut self, batch: &Batch<'_>) -> bool {
        let header = batch.header();
        let begun = |it: &AbortedTransaction| it.first_offset <= header.last_offset();
        let open = &mut self.open;
        self.coming.retain(|it| {
            if begun(it) {
                open.insert(it.producer_id);
            }
            !begun(it)
        });
        if header.is_control() {
            self.open.remove(&header.producer_id);
        }
        header.is_transactional() && self.open.contains(&header.producer_id)
    }
}

impl Work for Reader {
    fn next(&mut self, at: &mut Moment<'_>) -> Next {
        let topic = at.truth.topics[self.place.0].id;
        let Some(topic) = topic.filter(|_| !self.rests && self.leader.again_at <= at.now) else {
            let again = self.leader.again_at.max(at.now.after_ms(20));
            return Next::Wait(if self.rests { Time::NEVER } else { again });
        };
        let (topic, offset) = *self.from.get_or_insert((topic, 0));
        let partition = FetchPartition {
            partition: self.place.1,
            current_leader_epoch: -1,
            fetch_offset: offset,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: 200,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            isolation_level: self.committed.into(),
            topics: vec![FetchTopic {
                topic_id: topic,
                partitions: vec![partition].into(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let ask = Ask::new(self.leader.node, ApiKey::Fetch, 16, |w, v| {
            request.encode(w, v)
        });
        Next::Ask(ask)
    }

    fn hear(&mut self, at: &mut Moment<'_>, heard: Option<&Heard>) -> Result<(), String> {
        let Some(heard) = heard else {
            self.leader.turn(at);
            return Ok(());
        };
        let answer: FetchResponse<'_> = heard.read(FetchResponse::decode)?;
        let (topic, from) = self.from.expect("it has asked");
        let Some(said) = answer.responses.first().map(|it| &it.partitions[0]) else {
            return self.leader.judge(at, answer.error_code).map(drop);
        };
        if said.error_code == ErrorCode::OffsetOutOfRange.code() {
            // It was deleted; or this leader does not know yet that another one has taken over.
            let trimmed = at.truth.trimmed.get(&(topic, self.place.1));
            let (trimmed, _) = trimmed.copied().unwrap_or_default();
            self.from = Some((topic, from.max(trimmed)));
            self.leader.turn(at);
            return Ok(());
        }
        if !self.leader.judge(at, said.error_code)? {
            if at.truth.deleted.contains(&topic) {
                self.from = None;
            }
            return Ok(());
        }
        let mut next = from;
        if let Some(Records::Bytes(bytes)) = &said.records {
            let mut aborted = Aborted::new(said.aborted_transactions.as_deref());
            for batch in Batches::new(bytes).flatten() {
                next = next.max(batch.header().next_offset());
                if aborted.has(&batch) {
                    continue;
                }
                records(batch.bytes(), topic, |_, offset, number| {
                    if offset < from {
                        return Ok(());
                    }
                    if self.committed {
                        let shown = &mut at.truth.transactions.shown;
                        let shown = shown.entry((self.nth, (topic, self.place.1))).or_default();
                        shown.offsets.insert(offset);
                        at.truth.history.read(
                            at.now,
                            Some(self.nth),
                            (topic, self.place.1),
                            (offset, number),
                        );
                    }
                    at.truth.tell((topic, self.place.1), offset, number)
                })?;
            }
        }
        if self.committed {
            let shown = &mut at.truth.transactions.shown;
            shown
                .entry((self.nth, (topic, self.place.1)))
                .or_default()
                .to = next;
        }
        self.achieved += u64::from(next > from);
        self.from = Some((topic, next));
        self.leader.again_at = at.now.after_ms(at.rng.below(300) as i64);
        Ok(())
    }

    fn tell(&self) -> String {
        format!(
            "reader of {:?}, from {:?}, asks {}",
            self.place, self.from, self.leader.node
        )
    }

    fn achieved(&self) -> u64 {
        self.achieved
    }

    fn rest(&mut self) {
        self.rests = true;
    }
}
