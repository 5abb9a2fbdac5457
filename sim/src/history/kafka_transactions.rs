//! The transactions that Apache Kafka left in a log ([`crate::faults::kafka_writes`]), and their
//! outcomes.

use std::sync::Arc;

use crate::history::{Appended, Batch, What};

/// The first of Kafka's producer ids. No node allocates these.
pub const KAFKA_PRODUCERS: i64 = 1 << 40;

/// One transaction.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// The producer id.
    pub producer: i64,
    /// Its batches by their base offsets.
    pub batches: Vec<(i64, Arc<Batch>)>,
    /// The marker's offset and whether it commits, or `None` while the transaction is open.
    pub end: Option<(i64, bool)>,
}

/// The transactions of one partition, in the order in which they started.
#[derive(Clone, Debug, Default)]
pub struct Transactions(Vec<Transaction>);

impl Transactions {
    /// Records an appended batch or marker, and returns its transaction.
    pub fn take(&mut self, appended: &Appended) -> &Transaction {
        let producer = appended.producer;
        let is_its = |of: &Transaction| of.producer == producer && of.end.is_none();
        let place = self.0.iter().position(is_its).unwrap_or_else(|| {
            self.0.push(Transaction {
                producer,
                batches: Vec::new(),
                end: None,
            });
            self.0.len() - 1
        });
        let transaction = &mut self.0[place];
        match &appended.what {
            What::Batch(batch) => {
                let batch = (appended.base, Arc::clone(batch));
                transaction.batches.push(batch);
            }
            What::End { committed } => transaction.end = Some((appended.base, *committed)),
        }
        transaction
    }

    /// The transaction of the batch or marker at this offset.
    pub fn with(&self, base: i64) -> Option<&Transaction> {
        self.0.iter().find(|of| {
            let mut bases = of.batches.iter().map(|(base, _)| *base);
            bases.any(|of| of == base) || of.end.is_some_and(|(at, _)| at == base)
        })
    }

    /// The open transactions.
    pub fn open(&self) -> impl Iterator<Item = &Transaction> {
        self.0.iter().filter(|of| of.end.is_none())
    }
}
