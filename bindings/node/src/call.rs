//! Runs broker calls on the libuv pool and converts their errors.

use napi::bindgen_prelude::{AsyncTask, ToNapiValue, TypeName};
use napi::{Env, Error, Result, Task};
use serde_json::json;

type Work<T> = Box<dyn FnOnce() -> std::result::Result<T, ottla::Error> + Send>;

/// A call that runs off the event loop.
pub struct Call<T> {
    work: Option<Work<T>>,
}

impl<T: ToNapiValue + TypeName + Send + 'static> Task for Call<T> {
    type Output = T;
    type JsValue = T;

    fn compute(&mut self) -> Result<T> {
        let work = self.work.take().expect("napi runs a task only once");
        work().map_err(|error| to_js_error(&error))
    }

    fn resolve(&mut self, _: Env, output: T) -> Result<T> {
        Ok(output)
    }
}

/// A promise of the result of `work`.
pub fn promise<T>(
    work: impl FnOnce() -> std::result::Result<T, ottla::Error> + Send + 'static,
) -> AsyncTask<Call<T>>
where
    T: ToNapiValue + TypeName + Send + 'static,
{
    AsyncTask::new(Call {
        work: Some(Box::new(work)),
    })
}

/// Encodes an error for `node/errors.js`, which turns it into a `KafkaError`.
pub fn to_js_error(error: &ottla::Error) -> Error {
    Error::from_reason(error_json(error))
}

/// The fields of a `KafkaError`, as JSON.
pub fn error_json(error: &ottla::Error) -> String {
    let mut fields = json!({
        "kind": error.kind().name(),
        "code": error.code(),
        "message": error.to_string(),
        "recovery": error.recovery().name(),
        "outcome": error.outcome().name(),
    });
    if let Some((topic, partition)) = error.partition() {
        fields["partition"] = json!({ "topic": topic, "partition": partition });
    }
    fields.to_string()
}
