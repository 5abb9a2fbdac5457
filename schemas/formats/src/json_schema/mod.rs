//! JsonSchema.

use crate::error::{Error, Incompatibility};
use crate::reference::Dependency;
use crate::value::Value;

#[derive(Debug)]
pub struct JsonSchema {
    canonical: String,
}

impl JsonSchema {
    pub fn parse(_text: &str, _dependencies: &[Dependency]) -> Result<JsonSchema, Error> {
        Err(Error::new("not implemented"))
    }
    pub fn canonical(&self) -> &str {
        &self.canonical
    }
    pub fn normalized(&self) -> String {
        String::new()
    }
    pub fn record_name(&self) -> Option<String> {
        None
    }
    pub fn incompatibilities(&self, _writer: &JsonSchema) -> Vec<Incompatibility> {
        Vec::new()
    }
    pub fn encode(&self, _value: &Value, _out: &mut Vec<u8>) -> Result<(), Error> {
        Err(Error::new("not implemented"))
    }
    pub fn decode(&self, _payload: &[u8]) -> Result<Value, Error> {
        Err(Error::new("not implemented"))
    }
}
