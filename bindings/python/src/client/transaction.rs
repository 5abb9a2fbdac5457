//! The native class behind `ottla.Transaction`.

use std::sync::Mutex;

use ottla::client::{self, Ended, Error};
use pyo3::prelude::*;

use super::call::Call;
use super::values::{locked, raised};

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
        open.ok_or_else(|| raised(Error::invalid("the transaction has already ended")))
    }
}

#[pymethods]
impl Transaction {
    #[getter]
    fn is_open(&self) -> bool {
        locked(&self.0).is_some()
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
