//! JSON Schema, from draft 4 to 2020-12.
//!
//! A schema and its dependencies compile to one [`Graph`], on which validation and compatibility
//! checks run. Both count their steps, because references let a short schema describe exponential
//! work. The validator crates have no such bound, which is why this module does not use one.

mod compatibility;
mod compile;
mod documents;
mod graph;
mod number;
mod pattern;
#[cfg(test)]
mod tests;
mod validate;

use self::documents::Documents;
use self::graph::Graph;
use crate::error::{Error, Incompatibility};
use crate::reference::Dependency;
use crate::value::Value;

/// A valid JSON schema.
#[derive(Debug)]
pub struct JsonSchema {
    canonical: String,
    title: Option<String>,
    graph: Graph,
}

impl JsonSchema {
    /// Parses a schema. A `$ref` can only point into `text` or `dependencies`.
    pub fn parse(text: &str, dependencies: &[Dependency]) -> Result<JsonSchema, Error> {
        let root = Value::from_json(text.as_bytes())?;
        let canonical = root.clone().into_exact_json(text, |_| ());
        let title = root.get("title").and_then(Value::to_text).map(String::from);
        let mut sources = vec![("", documents::comparable(root))];
        for Dependency { name, text } in dependencies {
            let value = Value::from_json(text.as_bytes())
                .map_err(|error| Error::new(format!("the reference {name:?}: {error}")))?;
            sources.push((name, documents::comparable(value)));
        }
        Ok(JsonSchema {
            canonical,
            title,
            graph: compile::compile(&Documents::index(&sources)?)?,
        })
    }

    /// Compact JSON, with the members in their original order.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Compact JSON, with the members of every object sorted by name.
    pub fn normalized(&self) -> String {
        let root = Value::from_json(self.canonical.as_bytes()).expect("it was parsed before");
        root.into_exact_json(&self.canonical, documents::sort)
    }

    /// The schema's title.
    pub fn record_name(&self) -> Option<String> {
        self.title.clone()
    }

    /// Why this schema may reject a value that `writer` allows.
    pub fn incompatibilities(&self, writer: &JsonSchema) -> Vec<Incompatibility> {
        compatibility::check(&self.graph, &writer.graph, self.name())
    }

    /// Validates the value's JSON form, and appends it.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), Error> {
        // Consumers see the text, in which dates and bytes are strings.
        let text = value.to_json();
        let plain = documents::comparable(Value::from_json(text.as_bytes())?);
        validate::validate(&self.graph, &plain, text.len(), self.name())?;
        out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Parses a record without validating it, so that an invalid record does not stop a consumer.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        Value::from_json(payload)
    }

    /// The first element of paths. A title that is prose would obscure them.
    fn name(&self) -> &str {
        let title = self.title.as_deref();
        let name = title.filter(|it| it.len() <= 100 && !it.contains(' '));
        name.unwrap_or("")
    }
}
