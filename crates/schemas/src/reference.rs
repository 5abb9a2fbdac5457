//! A schema that another schema references.

/// A schema that another one references, directly or indirectly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The reference's name: an Avro type name, a Protobuf import path or a JSON Schema URI.
    pub name: String,
    /// The schema's text.
    pub text: String,
}
