//! The native class behind `ottla.Transaction`.

use std::sync::Mutex;

use ottla::client::{self, Ended, Error};
use pyo3::prelude::*;

use super::call::Call;
use super::values::{self, Commit, locked, raised};

/// An open transaction. Dropping it, or a call that ends it, starts an abort.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct Transaction(Mutex<Option<client::Transaction>>);

impl From<client::Transaction> for Transaction {
    fn from(open: client::Transaction) -> Transaction {
        Transaction(Mutex::new(Some(open)))
    }
}

impl Transaction {
    fn take(&self) -> PyResult<client::Transaction> {
        let open = locked(&self.0).take();
        open.ok_or_else(|| raised(ended()))
    }
}

fn ended() -> Error {
    Error::invalid("the transaction has already ended")
}

#[pymethods]
impl Transaction {
    #[getter]
    fn is_open(&self) -> bool {
        locked(&self.0).is_some()
    }

    fn send_offsets(&self, offsets: Vec<Commit>, group: Option<&str>) -> PyResult<()> {
        let offsets = values::commits(offsets);
        let sent = match (locked(&self.0).as_mut(), group) {
            (Some(open), Some(group)) => open.send_group_offsets(group, &offsets),
            (Some(open), None) => open.send_offsets(offsets),
            (None, _) => Err(ended()),
        };
        sent.map_err(raised)
    }

    fn commit(&self) -> PyResult<Call> {
        let open = self.take()?;
        Ok(Call::new(async {
            Ok(open.commit().await? == Ended::Committed)
        }))
    }

    fn abort(&self) -> PyResult<Call> {
        Ok(Call::new(self.take()?.abort()))
    }
}
