//! Audits the requests that change the registry or are denied. Registering an existing schema, as
//! producers do at every start, is no change.

use std::cell::Cell;

use hyper::StatusCode;
use ottla_web::{ApiError, Audit, RegistryOutcome, Request, Response};

tokio::task_local! {
    /// Whether the current request has started to append records.
    static WRITES: Cell<bool>;
}

/// Marks the current request as a change. The store calls this, so no route can forget it.
pub fn note_write() {
    let _outside_a_request = WRITES.try_with(|it| it.set(true));
}

/// Awaits the response to a request, and audits it.
pub async fn observe(
    audit: Option<&Audit>,
    request: &Request,
    respond: impl Future<Output = Result<Response, ApiError>>,
) -> Result<Response, ApiError> {
    let observed = async { (respond.await, WRITES.with(Cell::get)) };
    let (result, has_written) = WRITES.scope(Cell::new(false), observed).await;
    let outcome = match &result {
        Ok(_) => has_written.then_some(RegistryOutcome::Changed),
        Err(error) if error.status() == StatusCode::FORBIDDEN => {
            Some(RegistryOutcome::Denied(error.message.clone()))
        }
        Err(error) => {
            (has_written && error.status().is_server_error()).then_some(RegistryOutcome::Unknown)
        }
    };
    if let Some((audit, outcome)) = audit.zip(outcome) {
        audit.log(request, outcome);
    }
    result
}
