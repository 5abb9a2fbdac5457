//! Protobuf.

use crate::error::{Error, Incompatibility};
use crate::reference::Dependency;
use crate::value::Value;

#[derive(Debug)]
pub struct Protobuf {
    canonical: String,
}

impl Protobuf {
    pub fn parse(_text: &str, _dependencies: &[Dependency]) -> Result<Protobuf, Error> {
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
    pub fn incompatibilities(&self, _writer: &Protobuf) -> Vec<Incompatibility> {
        Vec::new()
    }
    pub fn encode(
        &self,
        _value: &Value,
        _message: Option<&str>,
        _out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        Err(Error::new("not implemented"))
    }
    pub fn decode(&self, _payload: &[u8]) -> Result<Value, Error> {
        Err(Error::new("not implemented"))
    }
    pub fn serialized(&self) -> String {
        String::new()
    }
}
