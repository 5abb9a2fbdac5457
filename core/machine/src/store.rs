//! Operations on an object store, their results and their faults (tiered storage, KIP-405).
//!
//! Keys are relative to the store's configured prefix, and `/` separates their components.
//! `CONTRACT.md` specifies the guarantees.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// Identifies the content of an object. Only the store that returned it can interpret it.
#[derive(Clone, PartialEq, Eq)]
pub struct Version(pub Bytes);

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Version")
    }
}

/// The state in which a `Put` must find its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// Any state.
    None,
    /// The object does not exist.
    Absent,
    /// The object has this version.
    Is(Version),
}

/// An operation on the object store. Each one completes with exactly one `Done` event.
#[derive(Clone, PartialEq, Eq)]
pub enum StoreOp {
    /// Creates or replaces an object atomically. Returns `Written`.
    Put(String, Bytes, Precondition),
    /// Reads an entire object. Returns `Object` or `Absent`.
    Get(String),
    /// Lists the directories directly below a directory. Returns `Listed`.
    List(String),
    /// Deletes all objects below a directory, in any order. Returns `Deleted`.
    Delete(String),
}

impl StoreOp {
    /// The object or directory.
    pub fn key(&self) -> &str {
        let (StoreOp::Put(key, ..) | StoreOp::Get(key) | StoreOp::List(key) | StoreOp::Delete(key)) =
            self;
        key
    }

    /// The verb for error messages.
    pub fn verb(&self) -> &'static str {
        match self {
            StoreOp::Put(..) => "write",
            StoreOp::Get(_) => "read",
            StoreOp::List(_) => "list",
            StoreOp::Delete(_) => "delete",
        }
    }
}

impl fmt::Debug for StoreOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.verb(), self.key())?;
        match self {
            StoreOp::Put(_, bytes, only_if) => write!(f, " ({} bytes, {only_if:?})", bytes.len()),
            _ => Ok(()),
        }
    }
}

/// The result of a successful store operation.
#[derive(Clone, PartialEq, Eq)]
pub enum StoreOutput {
    /// The object is durable and visible.
    Written(Version),
    /// The content of the object.
    Object(Bytes, Version),
    /// The object does not exist.
    Absent,
    /// The last component of each directory.
    Listed(Vec<String>),
    /// The directory is empty.
    Deleted,
}

impl fmt::Debug for StoreOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreOutput::Written(_) => f.write_str("Written"),
            StoreOutput::Object(bytes, _) => write!(f, "Object({} bytes)", bytes.len()),
            StoreOutput::Absent => f.write_str("Absent"),
            StoreOutput::Listed(names) => f.debug_tuple("Listed").field(names).finish(),
            StoreOutput::Deleted => f.write_str("Deleted"),
        }
    }
}

/// The reason a store operation failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// The precondition did not hold, so the operation had no effect.
    Conflict,
    /// The outcome is unknown: the operation may still take effect, even after the process has
    /// ended. The message contains no credentials.
    Unknown(String),
}

impl fmt::Display for StoreFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StoreFault::Conflict => "another broker has changed the object",
            StoreFault::Unknown(why) => why,
        })
    }
}

/// The outcome of a store operation.
pub type StoreResult = Result<StoreOutput, StoreFault>;

/// An object store, as a driver sees it.
pub trait ObjectStore: Send + Sync {
    /// Performs an operation. It blocks for a bounded time.
    fn perform(&self, op: StoreOp) -> StoreResult;
}

/// The model of a store without faults, for the embedded broker and the simulator. As with an
/// S3 ETag, equal contents have equal versions.
#[derive(Clone, Debug, Default)]
pub struct Bucket {
    /// The objects by key.
    pub objects: BTreeMap<String, Bytes>,
}

impl Bucket {
    /// Applies an operation.
    pub fn apply(&mut self, op: StoreOp) -> StoreResult {
        match op {
            StoreOp::Put(key, bytes, only_if) => {
                let holds = match (only_if, self.objects.get(&key)) {
                    (Precondition::None, _) => true,
                    (Precondition::Absent, current) => current.is_none(),
                    (Precondition::Is(version), current) => current == Some(&version.0),
                };
                if !holds {
                    return Err(StoreFault::Conflict);
                }
                self.objects.insert(key, bytes.clone());
                Ok(StoreOutput::Written(Version(bytes)))
            }
            StoreOp::Get(key) => Ok(match self.objects.get(&key) {
                Some(bytes) => StoreOutput::Object(bytes.clone(), Version(bytes.clone())),
                None => StoreOutput::Absent,
            }),
            StoreOp::List(dir) => {
                let mut names = BTreeSet::new();
                names.extend(
                    self.below(&dir)
                        .filter_map(|it| Some(it.split_once('/')?.0)),
                );
                let names = names.into_iter().map(str::to_owned);
                Ok(StoreOutput::Listed(names.collect()))
            }
            StoreOp::Delete(dir) => {
                let keys: Vec<String> = self.below(&dir).map(|it| format!("{dir}/{it}")).collect();
                for key in keys {
                    self.objects.remove(&key);
                }
                Ok(StoreOutput::Deleted)
            }
        }
    }

    /// The keys below a directory, relative to it. The empty string is the root.
    pub fn below(&self, dir: &str) -> impl Iterator<Item = &str> + use<'_> {
        let prefix = match dir {
            "" => String::new(),
            _ => format!("{dir}/"),
        };
        let keys = self.objects.range(prefix.clone()..);
        keys.map_while(move |(key, _)| key.strip_prefix(&prefix))
    }
}
