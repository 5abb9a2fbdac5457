//! The hard state of the transaction coordinator: the replay of one `__transaction_state`
//! partition.

use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::Arc;

use ottla_machine::Offset;

use super::record::Record;
use super::state::Transaction;

/// The transactions of one partition of `__transaction_state`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    by_id: BTreeMap<Arc<str>, Arc<Transaction>>,
    /// The ids of prepared transactions, by the offset of their record.
    prepared: BTreeMap<Offset, Arc<str>>,
}

impl Transactions {
    /// The transactions of an empty log.
    pub fn new() -> Transactions {
        Transactions::default()
    }

    /// All transactions, by transactional id.
    pub fn all(&self) -> &BTreeMap<Arc<str>, Arc<Transaction>> {
        &self.by_id
    }

    /// The transaction of a transactional id.
    pub fn get(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id).map(|transaction| &**transaction)
    }

    /// The prepared transactions whose records are at `offsets`, in log order.
    pub(super) fn prepared(
        &self,
        offsets: impl RangeBounds<Offset>,
    ) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        let ids = self.prepared.range(offsets);
        ids.filter_map(|(_, id)| Some((id, self.get(id)?)))
    }

    pub(super) fn apply(&mut self, offset: Offset, record: &Record) {
        let Some(id) = &record.id else { return };
        let before = match &record.transaction {
            Some(transaction) => {
                let mut transaction = Transaction::clone(transaction);
                transaction.at = offset;
                if transaction.status.is_prepared() {
                    self.prepared.insert(offset, Arc::clone(id));
                }
                self.by_id.insert(Arc::clone(id), Arc::new(transaction))
            }
            None => self.by_id.remove(id),
        };
        if let Some(before) = before.filter(|it| it.status.is_prepared()) {
            self.prepared.remove(&before.at);
        }
    }
}
