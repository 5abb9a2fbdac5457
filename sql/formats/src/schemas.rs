//! The source of the schemas of `AVRO`, `PROTOBUF` and `JSON_SR`.

use ottla_schema_client::Registry;

/// A Schema Registry, or a replacement for one. Clones share their caches.
#[derive(Clone, Debug, Default)]
pub struct Schemas(#[expect(dead_code)] Option<Registry>);

impl Schemas {
    /// Uses this registry. Without one, the formats that need it return an error.
    pub fn new(registry: Option<Registry>) -> Schemas {
        Schemas(registry)
    }
}
