//! The connections and caches that serializers and deserializers share, and their arguments.

use napi_derive::napi;
use ottla::schemas::{Definition, Error, ErrorKind, Reference, Registry, Settings};

use super::request::js;
use crate::values::Pair;

/// A client for a Schema Registry.
#[napi]
pub struct SchemaRegistry {
    pub(super) registry: Registry,
}

#[napi]
impl SchemaRegistry {
    /// Validates the settings. It does not connect.
    #[napi(constructor)]
    pub fn new(pairs: Vec<Pair>) -> napi::Result<SchemaRegistry> {
        let mut settings = Settings::default();
        for Pair { name, value } in pairs {
            settings.set(&name, &value).map_err(js)?;
        }
        let registry = Registry::new(settings).map_err(js)?;
        Ok(SchemaRegistry { registry })
    }

    /// The servers' URLs, without credentials.
    #[napi]
    pub fn urls(&self) -> Vec<String> {
        self.registry.urls()
    }
}

/// A schema's use of another one.
#[napi(object, object_to_js = false)]
pub struct SchemaReference {
    /// The name within the schema.
    pub name: String,
    /// The other schema's subject.
    pub subject: String,
    /// Its version, or -1.
    pub version: i32,
}

/// One schema of a list in which each follows those that it references by value.
#[napi(object, object_to_js = false)]
pub struct SchemaFields {
    /// The subject. The last schema is the root, and has an empty one.
    pub subject: String,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    pub format: String,
    /// The schema itself.
    pub text: String,
    /// The schemas that it uses directly.
    pub references: Vec<SchemaReference>,
}

type Referenced = Vec<(String, Definition)>;

/// The root, unless the list is empty, and the schemas before it.
pub(super) fn definitions(
    list: Vec<SchemaFields>,
) -> napi::Result<(Option<Definition>, Referenced)> {
    let mut all = Vec::new();
    for fields in list {
        let format = fields.format.parse();
        let format = format.map_err(|error| js(Error::new(ErrorKind::Settings, error)))?;
        let mut definition = Definition::new(format, fields.text);
        for SchemaReference {
            name,
            subject,
            version,
        } in fields.references
        {
            definition.references.push(Reference {
                name,
                subject,
                version,
            });
        }
        all.push((fields.subject, definition));
    }
    Ok((all.pop().map(|it| it.1), all))
}
