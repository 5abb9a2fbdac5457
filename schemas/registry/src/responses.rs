//! A schema in a response. It has no field that Confluent's lacks, because some clients reject those.

use serde::Serialize;

use crate::model::{Content, Entry, Guid, Version};

#[derive(Serialize)]
pub struct SchemaResponse {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    pub guid: Guid,
    #[serde(flatten)]
    pub content: Content,
    #[serde(rename = "maxId", skip_serializing_if = "Option::is_none")]
    pub max_id: Option<i32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

impl SchemaResponse {
    pub fn of(entry: &Entry) -> SchemaResponse {
        SchemaResponse {
            subject: None,
            version: None,
            id: None,
            guid: entry.guid,
            content: Content::clone(&entry.content),
            max_id: None,
            deleted: false,
        }
    }

    /// Adds where the schema is registered.
    pub fn at(self, version: &Version) -> SchemaResponse {
        SchemaResponse {
            subject: Some(version.subject.to_string()),
            version: Some(version.number),
            id: Some(version.entry.id),
            deleted: version.deleted,
            ..self
        }
    }
}
