//! The native class behind `ottla.Admin`. Arguments and results are JSON.

use ottla::client;
use pyo3::prelude::*;

use super::call::Call;
use super::runtime::Runtime;
use super::values::{self, Settings, Status, raised};

/// An admin client.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct Admin(pub(super) client::Admin);

#[pymethods]
impl Admin {
    #[new]
    fn new(runtime: &Runtime, settings: Settings) -> PyResult<Admin> {
        let builder = runtime.configure(client::Admin::builder(""), &settings);
        builder.build().map(Admin).map_err(raised)
    }

    fn run(&self, name: &str, arguments: &str) -> PyResult<Call> {
        let output = self.0.run_json(name, arguments).map_err(raised)?;
        Ok(Call::new(output))
    }

    fn status(&self) -> PyResult<Status> {
        values::status(self.0.status())
    }

    fn metrics(&self) -> PyResult<String> {
        values::metrics(self.0.metrics())
    }

    fn close(&self) -> Call {
        let admin = self.0.clone();
        Call::new(async move { admin.close().await })
    }
}
