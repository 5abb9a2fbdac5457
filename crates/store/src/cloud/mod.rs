//! S3 and compatible servers, GCS and Azure, through the `object_store` crate.
//!
//! | Module | Job |
//! |---|---|
//! | [`probe`] | Tests that the store enforces conditional writes |
//! | [`clients`] | Applies the options, and follows the files of credentials |
//! | [`client`] | Reads, writes, lists and deletes |
//! | [`http`] | Sends a request |
//! | [`response`] | Interprets a response |
//! | [`failure`] | Retries |
//! | [`signer`] | Signs requests to other services of AWS |

mod client;
mod clients;
mod failure;
mod http;
mod probe;
mod response;
mod signer;

use std::ops::Range;

use bytes::Bytes;
use object_store::path::Path;
use ottla_machine::{ObjectStore, Precondition, StoreFault, StoreOp, StoreOutput, StoreResult};

use self::client::{Client, ETagForm, Write};
use self::clients::Clients;
use self::probe::Probe;
pub use self::signer::AwsSigner;
use crate::{ListedObject, MovingStore, TableStore};

pub(crate) struct CloudStore {
    clients: Clients,
    prefix: String,
    probe: Probe,
}

impl CloudStore {
    pub(crate) fn open(
        scheme: &str,
        location: &str,
        options: &[(&str, &str)],
    ) -> Result<CloudStore, String> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        if bucket.is_empty() {
            return Err(format!(
                "the URL has no bucket, as in {scheme}://bucket/prefix"
            ));
        }
        let prefix = Path::parse(prefix).map_err(|why| why.to_string())?;
        Ok(CloudStore {
            clients: Clients::open(scheme, bucket, options)?,
            prefix: prefix.to_string(),
            probe: Probe::new()?,
        })
    }

    fn path(&self, key: &str) -> Result<Path, StoreFault> {
        let path = Path::parse(format!("{}/{key}", self.prefix));
        path.map_err(|why| StoreFault::Unknown(why.to_string()))
    }

    fn put(&self, client: &Client, key: &str, bytes: Bytes, only_if: &Precondition) -> StoreResult {
        let mut form = ETagForm::Verbatim;
        if *only_if != Precondition::None {
            // A cluster's permissions may end at its own directory.
            let (cluster, _) = key.split_once('/').unwrap_or_default();
            form = self.probe.verify(client, &self.path(cluster)?)?;
        }
        match client.put(&self.path(key)?, bytes, only_if, form)? {
            Write::Accepted(version) => Ok(StoreOutput::Written(version)),
            Write::Rejected => Err(StoreFault::Conflict),
            Write::Superseded => Err(StoreFault::Unknown(format!(
                "a write of `{key}` was interrupted, and another broker has changed the object"
            ))),
        }
    }

    fn run(&self, client: &Client, op: StoreOp) -> StoreResult {
        match op {
            StoreOp::Put(key, bytes, only_if) => self.put(client, &key, bytes, &only_if),
            StoreOp::Get(key) => Ok(match client.get(&self.path(&key)?)? {
                Some((bytes, version)) => StoreOutput::Object(bytes, version),
                None => StoreOutput::Absent,
            }),
            StoreOp::List(dir) => {
                let dirs = client.list(&self.path(&dir)?)?.directories;
                let names = dirs.iter().filter_map(Path::filename).map(str::to_owned);
                Ok(StoreOutput::Listed(names.collect()))
            }
            StoreOp::Delete(dir) => {
                client.delete_below(&self.path(&dir)?)?;
                Ok(StoreOutput::Deleted)
            }
        }
    }
}

impl ObjectStore for CloudStore {
    fn perform(&self, op: StoreOp) -> StoreResult {
        self.clients.with(|client| self.run(client, op))
    }
}

impl MovingStore for CloudStore {
    fn move_object(&self, from: &str, to: &str) -> Result<bool, StoreFault> {
        let from = self.path(from)?;
        let to = self.path(to)?;
        self.clients.with(|client| {
            // Servers differ in the error that they return for a copy without a source.
            if !client.exists(&from)? {
                return Ok(client.exists(&to)?);
            }
            client.copy(&from, &to)?;
            client.delete(&from)?;
            Ok(true)
        })
    }
}

impl TableStore for CloudStore {
    fn list_objects(&self, dir: &str) -> Result<Vec<ListedObject>, StoreFault> {
        let dir = self.path(dir)?;
        let listing = self.clients.with(|client| Ok(client.list(&dir)?))?;
        // Some tools mark a directory with an empty object of its name.
        let objects = listing.objects.iter().filter(|it| it.location != dir);
        let objects = objects.map(|it| ListedObject {
            name: it.location.filename().unwrap_or_default().to_owned(),
            modified_ms: it.last_modified.timestamp_millis(),
        });
        Ok(objects.collect())
    }

    fn create_object(&self, key: &str, bytes: Bytes) -> Result<(), StoreFault> {
        let put = StoreOp::Put(key.to_owned(), bytes, Precondition::Absent);
        self.perform(put).map(drop)
    }

    fn delete_object(&self, key: &str) -> Result<(), StoreFault> {
        let path = self.path(key)?;
        self.clients.with(|client| Ok(client.delete(&path)?))
    }

    fn read_range(&self, key: &str, range: Range<u64>) -> Result<Option<(Bytes, u64)>, StoreFault> {
        let path = self.path(key)?;
        self.clients
            .with(|client| Ok(client.get_range(&path, range)?))
    }
}
