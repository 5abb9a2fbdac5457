//! Records a run as a history for `jepsen/check`, whose checkers are independent of the oracles.
//!
//! The history has what their promises cover: the acknowledged writes of idempotent and
//! transactional producers to topics that keep everything, the outcomes of transactions, what the
//! last client read, and the deaths of nodes.

use std::collections::{BTreeMap, BTreeSet};

use ottla_machine::NodeId;
use serde_json::{Value, json};

use crate::history::ledger::requested;
use crate::history::transactions::{Name, TransactionRequest, TransactionResponse};
use crate::history::{
    Death, Fetched, Named, Produced, RecordId, Reply, Request, Seen, SentRequest,
};
use crate::oracle::read_committed;
use crate::script::{Nanos, Operation, Script};

/// The history so far.
#[derive(Clone, Debug, Default)]
pub struct Export {
    /// The topics that never lose a record.
    lasting: BTreeSet<String>,
    /// Clients with a higher id read everything at the end.
    last_client: u32,
    writes: BTreeMap<RecordId, Value>,
    transactions: BTreeMap<Name, Value>,
    reads: BTreeMap<(String, i64), RecordId>,
    first_sequences: BTreeMap<(i64, i16, String), i32>,
    faults: Vec<Value>,
    down: BTreeMap<NodeId, (Nanos, &'static str)>,
    now: Nanos,
}

impl Export {
    /// An empty history.
    pub fn new(script: &Script) -> Export {
        let shortens = |name: &str| {
            name.contains("retention.") && !name.contains("check")
                || name.contains("cleanup.policy")
                || name.starts_with("unclean")
        };
        let (mut created, mut shortened) = (BTreeSet::new(), BTreeSet::new());
        let mut names = script.settings.keys();
        let brokers_shorten = names.any(|name| name.starts_with("log.ret") && shortens(name));
        for (topic, settings) in script.created_topics() {
            let inherits = settings.iter().all(|(name, _)| name != "retention.ms");
            let mut limits = settings.iter().filter(|(name, _)| shortens(name));
            match inherits && brokers_shorten || limits.any(|(_, value)| value != "-1") {
                true => shortened.insert(topic),
                false => created.insert(topic),
            };
        }
        shortened.extend(script.operations().filter_map(|op| match op {
            Operation::DeleteTopic { topic, .. } => Some(*topic),
            Operation::DeleteRecords { place, .. } => Some(place.topic),
            _ => None,
        }));
        let lasting = created.difference(&shortened);
        Export {
            lasting: lasting.map(|topic| format!("t{topic}")).collect(),
            last_client: script.last_client_id(),
            ..Export::default()
        }
    }

    /// Records an event that concerns this node.
    pub fn see(&mut self, at: Nanos, node: NodeId, seen: &Seen<'_>) {
        self.now = at;
        match seen {
            Seen::Responded(sent, Reply::Produce { parts }) => parts.iter().for_each(|(named, it)| self.on_produced(sent, named, it)),
            Seen::Responded(sent, Reply::Fetch { parts, .. }) if sent.client > self.last_client => {
                parts.iter().for_each(|(named, it)| self.on_fetched(sent, named, it));
            }
            Seen::Responded(sent, Reply::Transaction(TransactionResponse::End { error: 0, .. })) => {
                if let Request::Transaction(TransactionRequest::End { of, commit }) = &sent.body
                    && let Some(transaction) = self.transactions.get_mut(&of.name)
                {
                    transaction["outcome"] = json!(if *commit { "committed" } else { "aborted" });
                    transaction["ended"] = seconds(at);
                }
            }
            Seen::Died { how, .. } => {
                let kind = match how {
                    Death::PowerCut => "power",
                    Death::Stopped { .. } => "restart",
                    _ => "kill",
                };
                self.down.insert(node, (at, kind));
            }
            Seen::Started { .. } => self.faults.extend(self.down.remove(&node).map(|(since, kind)| {
                json!({"op": "fault", "kind": kind, "nodes": [node.0], "began": seconds(since), "ended": seconds(at)})
            })),
            _ => {}
        }
    }

    fn on_produced(&mut self, sent: &SentRequest, named: &Named, produced: &Produced) {
        let Request::Produce { parts, .. } = &sent.body else {
            return;
        };
        let batch = requested(parts, named);
        let batch = batch.filter(|_| produced.error == 0 && self.lasting.contains(&*named.topic));
        let Some((batch, producer)) = batch.and_then(|it| Some((it, it.producer?))) else {
            return;
        };
        let (began, ended) = (seconds(sent.at), seconds(self.now));
        for (offset, (id, _)) in (produced.base_offset..).zip(&batch.records) {
            let (who, transaction) = match batch.transactional {
                true => (format!("client-{}", id.client), i64::from(id.op)),
                false => (format!("producer-{}-{}", producer.id, producer.epoch), -1),
            };
            if batch.transactional {
                let unknown = json!({"op": "transaction", "who": who, "number": transaction, "began": began, "ended": ended, "outcome": "unknown"});
                self.transactions
                    .entry((id.client, id.op))
                    .or_insert(unknown);
            }
            // Sequences start anywhere and wrap around, so count from the producer's first.
            let key = (producer.id, producer.epoch, named.to_string());
            let first = *self.first_sequences.entry(key).or_insert(producer.sequence);
            let number = if batch.transactional {
                transaction
            } else {
                i64::from((producer.sequence.wrapping_sub(first) << 1) >> 1) + (1 << 30)
            };
            self.writes.entry(*id).or_insert_with(|| json!({
                "op": "write", "who": who, "number": number, "partition": named.to_string(), "value": value(*id),
                "began": began, "ended": ended, "offset": offset, "transaction": transaction,
            }));
        }
    }

    fn on_fetched(&mut self, sent: &SentRequest, named: &Named, fetched: &Fetched) {
        let is_committed = matches!(sent.body, Request::Fetch { committed, .. } if committed);
        // `read_committed` returns only transactional batches.
        let plain = fetched.batches.iter().filter(|it| !it.is_transactional());
        let plain = plain.map(|batch| (batch, false));
        for (batch, is_hidden) in read_committed(fetched, &fetched.batches).chain(plain) {
            if !is_hidden && (is_committed || !batch.is_transactional()) {
                for (offset, _, id, _) in &batch.records {
                    self.reads
                        .extend(id.map(|id| ((named.to_string(), *offset), id)));
                }
            }
        }
    }

    /// The history, as lines of JSON.
    pub fn lines(self) -> Vec<String> {
        let reads = self.reads.iter();
        let records: Vec<Value> = reads
            .filter(|(_, id)| self.writes.contains_key(id))
            .map(|((partition, offset), id)| json!([partition, offset, value(*id)]))
            .collect();
        let read = json!({"op": "read", "who": "final", "ended": seconds(self.now), "records": records, "final": true});
        let (writes, transactions) = (self.writes.into_values(), self.transactions.into_values());
        let all = writes.chain(transactions).chain(self.faults).chain([read]);
        all.map(|line| line.to_string()).collect()
    }
}

fn seconds(at: Nanos) -> Value {
    json!(at as f64 / 1e9)
}

fn value(id: RecordId) -> String {
    format!("{}.{}.{}.{}", id.client, id.op, id.batch, id.record)
}
