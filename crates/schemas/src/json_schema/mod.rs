//! JSON Schema, from draft 4 to 2020-12.
//!
//! A schema and its dependencies compile to one [`Graph`], on which validation and compatibility
//! checks run. Both count their steps, because references let a short schema describe exponential
//! work. The validator crates have no such bound, which is why this module does not use one.

mod backtracking;
mod compatibility;
mod compile;
mod documents;
mod fields;
mod graph;
mod number;
mod pattern;
mod sample;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::BTreeSet;

use self::documents::Documents;
use self::graph::Graph;
use crate::defects::Defects;
use crate::error::{Error, Incompatibility};
use crate::field::Field;
use crate::options::Policy;
use crate::path::Path;
use crate::reference::Dependency;
use crate::value::Value;

/// A JSON schema.
#[derive(Debug)]
pub struct JsonSchema {
    canonical: String,
    title: Option<String>,
    /// The properties that the root schema declares.
    fields: BTreeSet<String>,
    /// Decoding needs no graph, so records stay readable if their schema does not compile.
    graph: Result<Graph, Error>,
    pub defects: Defects,
}

impl JsonSchema {
    /// Parses a schema. A `$ref` can only point into `text` or `dependencies`.
    pub fn parse(text: &str, dependencies: &[Dependency]) -> Result<JsonSchema, Error> {
        let root = Value::from_stored_json(text.as_bytes())?;
        let canonical = root.to_json();
        let title = root.get("title").and_then(Value::to_text).map(String::from);
        let mut fields = BTreeSet::new();
        if let Some(Value::Object(members)) = root.get("properties") {
            for (name, _) in members {
                fields.insert(name.clone());
            }
        }
        let mut texts = vec![("", canonical.clone())];
        for Dependency { name, text } in dependencies {
            let value = Value::from_stored_json(text.as_bytes())
                .map_err(|error| Error::new(format!("the reference {name:?}: {error}")))?;
            texts.push((name, value.to_json()));
        }
        let graph = compile_texts(&texts);
        let defects = Defects {
            serious: graph.as_ref().err().cloned(),
            minor: None,
        };
        Ok(JsonSchema {
            canonical,
            title,
            fields,
            graph,
            defects,
        })
    }

    /// Compact JSON, with the members in their original order.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// Compact JSON, with the members of every object sorted by name.
    pub fn normalized(&self) -> String {
        let root = Value::from_stored_json(self.canonical.as_bytes());
        let mut root = root.expect("it was parsed before");
        documents::sort(&mut root);
        root.to_json()
    }

    /// Whether the root schema declares this property.
    pub fn has_field(&self, name: &str) -> bool {
        self.fields.contains(name)
    }

    /// The properties of the root schema, including those behind a `$ref` or an `allOf`.
    pub fn fields(&self) -> Result<Vec<Field>, Error> {
        self.graph.as_ref().map(fields::of).map_err(Error::clone)
    }

    /// A value with the schema's types.
    pub fn sample(&self) -> Result<Value, Error> {
        let graph = self.graph.as_ref().map_err(Error::clone)?;
        Ok(sample::of(graph, graph.root, &mut Default::default()))
    }

    /// The schema's title.
    pub fn record_name(&self) -> Option<String> {
        self.title.clone()
    }

    /// Why this schema may reject a value that `writer` allows.
    pub fn incompatibilities(&self, writer: &JsonSchema, policy: Policy) -> Vec<Incompatibility> {
        match (&self.graph, &writer.graph) {
            (Ok(reader), Ok(writer)) => compatibility::check(reader, writer, self.name(), policy),
            (Err(error), _) | (_, Err(error)) => vec![Incompatibility {
                kind: "SCHEMA_INVALID",
                path: Path::root(self.name()).to_string(),
                reason: format!(
                    "one of the schemas is invalid ({error}): set the compatibility level to NONE"
                ),
            }],
        }
    }

    /// Validates the value's JSON form, and appends it.
    pub fn encode(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), Error> {
        // Consumers see the text, in which dates and bytes are strings.
        let text = value.to_json();
        let plain = documents::comparable(Value::from_json(text.as_bytes())?);
        let invalid = |error| Error::new(format!("the schema is invalid: {error}"));
        let graph = self.graph.as_ref().map_err(invalid)?;
        validate::validate(graph, &plain, text.len(), self.name())?;
        out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// Parses a record without validating it, so that an invalid record does not stop a consumer.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, Error> {
        Value::from_stored_json(payload)
    }

    /// The first element of paths. A title that is prose would obscure them.
    fn name(&self) -> &str {
        let title = self.title.as_deref();
        let name = title.filter(|it| it.len() <= 100 && !it.contains(' '));
        name.unwrap_or("")
    }
}

/// Compiles canonical texts, in which `NaN` is a string, so that a schema behaves the same before
/// and after it is stored.
fn compile_texts(texts: &[(&str, String)]) -> Result<Graph, Error> {
    let mut sources = Vec::new();
    for (name, text) in texts {
        let value = Value::from_json(text.as_bytes())?;
        sources.push((*name, documents::comparable(value)));
    }
    compile::compile(&Documents::index(&sources)?)
}
