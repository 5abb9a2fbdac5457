//! The records of `_schemas`, in Confluent's JSON format.
//!
//! Two kinds are Ottla's own: the highest id, and the digest of each permanently deleted id. They
//! have keys of type `NOOP`, which Confluent's registry skips.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::config::{Config, Mode};
use super::content::{Content, Guid};

const HIGHEST_ID: &str = "ottla.highest.id";
const RETIRED_ID: &str = "ottla.retired.id.";

/// A subject, or `None` for the whole registry.
pub type Scope = Option<String>;

/// What compaction keeps one record of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Schema(String, i32),
    Config(Scope),
    Mode(Scope),
    DeleteSubject(String),
    ClearSubject(Scope),
    HighestId,
    RetiredId(i32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// Sets a version of a subject.
    Schema {
        subject: String,
        version: i32,
        id: i32,
        /// The GUID, unless it is the content's digest.
        guid: Option<Guid>,
        content: Arc<Content>,
        deleted: bool,
    },
    Config(Scope, Box<Config>),
    Mode(Scope, Mode),
    /// Soft-deletes the versions up to this one.
    DeleteSubject(String, i32),
    /// Removes the soft-deleted versions. Only Confluent's registry writes it.
    ClearSubject(Scope),
    HighestId(i32),
    /// The digest of the schema that an id named until it was permanently deleted.
    RetiredId(i32, Guid),
    Tombstone(Key),
}

/// The order of the fields matters, because compaction compares the bytes of keys.
#[derive(Deserialize, Serialize)]
struct StoredKey {
    keytype: String,
    subject: Scope,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: i32,
}

#[derive(Deserialize, Serialize)]
struct StoredSchema<C> {
    #[serde(default)]
    subject: String,
    #[serde(default)]
    version: i32,
    id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5: Option<String>,
    #[serde(flatten)]
    content: C,
    #[serde(default)]
    deleted: bool,
}

#[derive(Serialize)]
struct StoredConfig<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: &'a Scope,
    #[serde(flatten)]
    config: &'a Config,
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the maps in a record have string keys")
}

fn from_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|why| why.to_string())
}

/// One field of a JSON object.
fn field<T: DeserializeOwned>(bytes: &[u8], name: &str) -> Result<T, String> {
    let object: serde_json::Value = from_json(bytes)?;
    T::deserialize(&object[name]).map_err(|why| format!("{name}: {why}"))
}

fn read_md5(text: &str) -> Result<Guid, String> {
    let bytes = BASE64_STANDARD.decode(text).ok();
    let guid = bytes.and_then(|it| it.try_into().ok()).map(Guid);
    guid.ok_or_else(|| "md5 is not 16 bytes in Base64".into())
}

impl Key {
    pub fn encode(&self) -> Vec<u8> {
        let (keytype, subject, version) = match self.clone() {
            Key::Schema(subject, version) => ("SCHEMA", Some(subject), Some(version)),
            Key::Config(scope) => ("CONFIG", scope, None),
            Key::Mode(scope) => ("MODE", scope, None),
            Key::DeleteSubject(subject) => ("DELETE_SUBJECT", Some(subject), None),
            Key::ClearSubject(scope) => ("CLEAR_SUBJECT", scope, None),
            Key::HighestId => ("NOOP", Some(HIGHEST_ID.into()), None),
            Key::RetiredId(id) => ("NOOP", Some(format!("{RETIRED_ID}{id}")), None),
        };
        to_json(&StoredKey {
            keytype: keytype.into(),
            subject,
            version,
            magic: version.is_some().into(),
        })
    }

    /// Returns `None` for a kind of record that does not affect this registry.
    pub fn decode(bytes: &[u8]) -> Result<Option<Key>, String> {
        let key: StoredKey = from_json(bytes)?;
        let is_in_context = key.subject.as_ref().is_some_and(|it| it.starts_with(":."));
        Ok(match (&*key.keytype, key.subject, key.version) {
            // Each context has its own ids, which would collide with those of the default one.
            ("SCHEMA", ..) if is_in_context => return Err("contexts are not supported".into()),
            ("SCHEMA", Some(subject), Some(version @ 1..)) => Some(Key::Schema(subject, version)),
            ("SCHEMA", ..) => return Err("the key has no subject or no valid version".into()),
            ("CONFIG", scope, _) => Some(Key::Config(scope)),
            ("MODE", scope, _) => Some(Key::Mode(scope)),
            ("DELETE_SUBJECT", subject, _) => subject.map(Key::DeleteSubject),
            ("CLEAR_SUBJECT", scope, _) => Some(Key::ClearSubject(scope)),
            ("NOOP", Some(name), _) if name == HIGHEST_ID => Some(Key::HighestId),
            ("NOOP", Some(name), _) => {
                let id = name.strip_prefix(RETIRED_ID);
                id.and_then(|it| it.parse().ok()).map(Key::RetiredId)
            }
            _ => None,
        })
    }
}

impl Record {
    pub fn key(&self) -> Key {
        match self {
            Record::Schema {
                subject, version, ..
            } => Key::Schema(subject.clone(), *version),
            Record::Config(scope, _) => Key::Config(scope.clone()),
            Record::Mode(scope, _) => Key::Mode(scope.clone()),
            Record::DeleteSubject(subject, _) => Key::DeleteSubject(subject.clone()),
            Record::ClearSubject(scope) => Key::ClearSubject(scope.clone()),
            Record::HighestId(_) => Key::HighestId,
            Record::RetiredId(id, _) => Key::RetiredId(*id),
            Record::Tombstone(key) => key.clone(),
        }
    }

    pub fn encode_value(&self) -> Option<Vec<u8>> {
        let md5 = |guid: &Guid| BASE64_STANDARD.encode(guid.0);
        Some(match self {
            Record::Schema {
                subject,
                version,
                id,
                guid,
                content,
                deleted,
            } => to_json(&StoredSchema {
                subject: subject.clone(),
                version: *version,
                id: *id,
                md5: guid.as_ref().map(md5),
                content: &**content,
                deleted: *deleted,
            }),
            Record::Config(subject, config) => to_json(&StoredConfig { subject, config }),
            Record::Mode(subject, mode) => to_json(&json!({"subject": subject, "mode": mode})),
            Record::DeleteSubject(subject, version) => {
                to_json(&json!({"subject": subject, "version": version}))
            }
            Record::ClearSubject(subject) => to_json(&json!({"subject": subject})),
            Record::HighestId(id) => to_json(&json!({"id": id})),
            Record::RetiredId(_, digest) => to_json(&json!({"md5": md5(digest)})),
            Record::Tombstone(_) => return None,
        })
    }

    pub fn decode(key: Key, value: Option<&[u8]>) -> Result<Record, String> {
        let Some(value) = value else {
            return Ok(Record::Tombstone(key));
        };
        Ok(match key {
            Key::Schema(subject, version) => {
                let stored: StoredSchema<Content> = from_json(value)?;
                Record::Schema {
                    subject,
                    version,
                    id: stored.id,
                    guid: stored.md5.as_deref().map(read_md5).transpose()?,
                    content: Arc::new(stored.content),
                    deleted: stored.deleted,
                }
            }
            Key::Config(scope) => Record::Config(scope, from_json(value)?),
            Key::Mode(scope) => Record::Mode(scope, field(value, "mode")?),
            Key::DeleteSubject(subject) => Record::DeleteSubject(subject, field(value, "version")?),
            Key::ClearSubject(scope) => Record::ClearSubject(scope),
            Key::HighestId => Record::HighestId(field(value, "id")?),
            Key::RetiredId(id) => Record::RetiredId(id, read_md5(&field::<String>(value, "md5")?)?),
        })
    }
}
