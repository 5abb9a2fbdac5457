//! A store whose objects have *locations*: the absolute URLs that Iceberg's metadata contains.
//!
//! Metadata can name any location. This module rejects those outside the store.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ottla_machine::{Precondition, StoreFault, StoreOp, StoreOutput};
use ottla_store::{Entries, Permitted, TableStore};

use crate::concurrency;
use crate::error::{Error, Result};

/// The concurrent requests for small files, whose time is the store's latency.
const SMALL_REQUESTS: usize = 64;
/// The concurrent transfers of data files, which need memory and bandwidth.
const LARGE_REQUESTS: usize = 8;
/// A request has 30 seconds, and another engine's row group can have hundreds of megabytes.
const MAX_REQUEST_BYTES: u64 = 32 << 20;
/// The time for which a denied deletion stands for all others in its directory.
const DENIAL_TIME: Duration = Duration::from_secs(3600);

/// Opens the store again, with new credentials.
pub(crate) type Renewal = dyn Fn() -> Result<Arc<dyn TableStore>> + Send + Sync;

/// The demands of a catalog on the use of a store.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Policy {
    /// The setting that forbids all deletions.
    pub deletion_ban: Option<&'static str>,
    /// The options for encryption with which the store was opened.
    pub encryption: Vec<String>,
}

/// The files below one URL. Clones share the store.
#[derive(Clone)]
pub struct Storage {
    store: Arc<Mutex<Arc<dyn TableStore>>>,
    renewal: Option<Arc<Renewal>>,
    url: String,
    max_requests: usize,
    /// The last denied deletion in each directory.
    denials: Arc<Mutex<HashMap<String, (Instant, Error)>>>,
    pub(crate) policy: Policy,
}

/// Engines spell one place in several ways, such as `s3://` and `s3a://`, or `file:/` and `file:///`.
pub(crate) fn without_scheme(location: &str) -> &str {
    let path = match location.split_once(":/") {
        Some((scheme, path)) if !scheme.contains('/') => path,
        _ => location,
    };
    path.trim_matches('/')
}

/// The rest of a location that is below a directory.
pub(crate) fn below<'a>(dir: &str, location: &'a str) -> Option<&'a str> {
    let dir = without_scheme(dir);
    match without_scheme(location).strip_prefix(dir) {
        Some(rest) if !dir.is_empty() => rest.strip_prefix('/'),
        rest => rest,
    }
}

pub(crate) fn file_name(location: &str) -> &str {
    location.rsplit_once('/').map_or(location, |it| it.1)
}

fn failed(verb: &str, location: &str, fault: StoreFault) -> Error {
    let why = match fault {
        StoreFault::Conflict => "another writer came first".to_owned(),
        StoreFault::Unknown(why) => why,
    };
    Error::Retriable(format!("cannot {verb} {location}: {why}"))
}

/// Whether S3 has accepted the credentials, and denied the request. The fault of a read has only text.
pub(crate) fn is_access_denied(error: &Error) -> bool {
    matches!(error, Error::Retriable(why) if why.contains("HTTP status 403 (AccessDenied)"))
}

fn missing(location: &str) -> Error {
    Error::corrupt(location, "the file is missing")
}

impl Storage {
    /// `url` is the root of `store`, as readers of the tables address it.
    pub fn new(store: Arc<dyn TableStore>, url: &str) -> Storage {
        Storage {
            store: Arc::new(Mutex::new(store)),
            renewal: None,
            url: url.strip_suffix('/').unwrap_or(url).to_owned(),
            max_requests: SMALL_REQUESTS,
            denials: Arc::default(),
            policy: Policy::default(),
        }
    }

    /// Sends one request at a time, which makes their order reproducible.
    pub fn sequential(mut self) -> Storage {
        self.max_requests = 1;
        self
    }

    /// For temporary credentials. Stores report their expiry in many ways, and the clocks can
    /// differ, so any failed request is repeated once with new ones.
    pub(crate) fn with_renewal(mut self, renewal: Arc<Renewal>) -> Storage {
        self.renewal = Some(renewal);
        self
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// The default location of a table. Dots separate its directories.
    pub fn location_of(&self, table: &str) -> String {
        format!("{}/{}", self.url, table.replace('.', "/"))
    }

    pub(crate) fn key<'a>(&self, location: &'a str) -> Result<&'a str> {
        below(&self.url, location).ok_or_else(|| {
            Error::Invalid(format!(
                "the table uses {location}, which is outside {}: name a place that contains it",
                self.url
            ))
        })
    }

    fn store(&self) -> MutexGuard<'_, Arc<dyn TableStore>> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call<T>(
        &self,
        verb: &str,
        location: &str,
        request: impl Fn(&dyn TableStore, &str) -> std::result::Result<T, StoreFault>,
    ) -> Result<T> {
        self.call_optional(verb, location, |store, key| request(store, key).map(Ok))
    }

    /// The same for a request that the store may deny.
    fn call_optional<T>(
        &self,
        verb: &str,
        location: &str,
        request: impl Fn(&dyn TableStore, &str) -> std::result::Result<Permitted<T>, StoreFault>,
    ) -> Result<T> {
        let key = self.key(location)?;
        let used = self.store().clone();
        let mut result = request(&*used, key);
        if let (Err(StoreFault::Unknown(_)) | Ok(Err(_)), Some(renew)) = (&result, &self.renewal) {
            let mut current = self.store();
            // Concurrent requests fail together, and share one renewal.
            if Arc::ptr_eq(&*current, &used) {
                *current = renew()?;
            }
            let renewed = current.clone();
            drop(current);
            result = request(&*renewed, key);
        }
        let permitted = result.map_err(|it| failed(verb, location, it))?;
        permitted.map_err(|why| Error::Denied(format!("cannot {verb} {location}: {why}")))
    }

    /// Does some work with small files for each item, concurrently.
    pub fn for_small<I: Sync, T: Send>(
        &self,
        items: &[I],
        work: impl Fn(&I) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        concurrency::map(self.max_requests, items, work)
    }

    /// The same for work that transfers whole data files.
    pub fn for_large<I: Sync, T: Send>(
        &self,
        items: &[I],
        work: impl Fn(&I) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        concurrency::map(self.max_requests.min(LARGE_REQUESTS), items, work)
    }

    pub(crate) fn find(&self, location: &str) -> Result<Option<Bytes>> {
        let get = |store: &dyn TableStore, key: &str| store.perform(StoreOp::Get(key.to_owned()));
        match self.call("read", location, get)? {
            StoreOutput::Object(bytes, _) => Ok(Some(bytes)),
            _ => Ok(None),
        }
    }

    /// Whether a file that cannot be empty exists.
    pub(crate) fn exists(&self, location: &str) -> Result<bool> {
        let found = self.call("read", location, |store, key| store.read_range(key, 0..1))?;
        Ok(found.is_some())
    }

    /// Reads a file that must exist.
    pub fn read(&self, location: &str) -> Result<Bytes> {
        self.find(location)?.ok_or_else(|| missing(location))
    }

    /// Reads a part of a file that must have `size` bytes.
    pub(crate) fn read_range(&self, location: &str, size: u64, range: Range<u64>) -> Result<Bytes> {
        if range.end - range.start <= MAX_REQUEST_BYTES {
            return self.request_range(location, size, range);
        }
        // The range may stem from a corrupt file, so only received bytes take memory.
        let mut bytes = Vec::new();
        for start in range.clone().step_by(MAX_REQUEST_BYTES as usize) {
            let end = range.end.min(start + MAX_REQUEST_BYTES);
            bytes.extend_from_slice(&self.request_range(location, size, start..end)?);
        }
        Ok(bytes.into())
    }

    fn request_range(&self, location: &str, size: u64, range: Range<u64>) -> Result<Bytes> {
        let (bytes, actual) = match range == (0..size) {
            true => self
                .read(location)
                .map(|it| (it.clone(), it.len() as u64))?,
            false => {
                let found = self.call("read", location, |store, key| {
                    store.read_range(key, range.clone())
                });
                found?.ok_or_else(|| missing(location))?
            }
        };
        if actual != size {
            let why = format!("it has {actual} bytes instead of {size}");
            return Err(Error::corrupt(location, why));
        }
        Ok(bytes)
    }

    /// Creates or replaces a file durably.
    pub fn write(&self, location: &str, bytes: Bytes) -> Result {
        self.call("write", location, |store, key| {
            let put = StoreOp::Put(key.to_owned(), bytes.clone(), Precondition::None);
            store.perform(put).map(drop)
        })
    }

    pub(crate) fn create(&self, location: &str, bytes: Bytes) -> Result {
        self.call("create", location, |store, key| {
            store.create_object(key, bytes.clone())
        })
    }

    /// Deletes a file, if it exists.
    pub fn delete(&self, location: &str) -> Result {
        let (dir, _) = location.rsplit_once('/').unwrap_or_default();
        self.check_deletions(dir)?;
        let deleted = self.call_optional("delete", location, |store, key| store.delete_object(key));
        if let Err(denial @ Error::Denied(_)) = &deleted {
            self.denials()
                .insert(dir.to_owned(), (Instant::now(), denial.clone()));
        }
        deleted
    }

    fn denials(&self) -> MutexGuard<'_, HashMap<String, (Instant, Error)>> {
        self.denials.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fails if deletions in a directory are known to be denied. It sends no request.
    pub(crate) fn check_deletions(&self, dir: &str) -> Result {
        if let Some(setting) = self.policy.deletion_ban {
            return Err(Error::Denied(format!("the catalog has set {setting}")));
        }
        match self.denials().get(dir) {
            Some((time, denial)) if time.elapsed() < DENIAL_TIME => Err(denial.clone()),
            _ => Ok(()),
        }
    }

    /// The entries of a directory whose names start with `prefix`.
    pub(crate) fn list(&self, dir: &str, prefix: &str) -> Result<Entries> {
        self.call_optional("list", dir, |store, key| store.list(key, prefix))
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::{ObjectStore, StoreResult};
    use ottla_store::MovingStore;

    use super::*;

    type Outcome<T> = std::result::Result<T, StoreFault>;

    /// Serves the ranges of one file, unless they are too long for a request.
    struct SlowStore(Bytes);

    impl ObjectStore for SlowStore {
        fn perform(&self, _: StoreOp) -> StoreResult {
            Err(StoreFault::Unknown("timed out".into()))
        }
    }

    impl MovingStore for SlowStore {
        fn move_object(&self, _: &str, _: &str) -> Outcome<bool> {
            unreachable!()
        }
    }

    impl TableStore for SlowStore {
        fn list(&self, _: &str, _: &str) -> Outcome<Permitted<Entries>> {
            unreachable!()
        }

        fn create_object(&self, _: &str, _: Bytes) -> Outcome<()> {
            unreachable!()
        }

        fn delete_object(&self, _: &str) -> Outcome<Permitted<()>> {
            unreachable!()
        }

        fn read_range(&self, _: &str, range: Range<u64>) -> Outcome<Option<(Bytes, u64)>> {
            assert!(range.end - range.start <= MAX_REQUEST_BYTES);
            let part = self.0.slice(range.start as usize..range.end as usize);
            Ok(Some((part, self.0.len() as u64)))
        }
    }

    #[test]
    fn long_range_is_read_in_several_requests() {
        let file = Bytes::from(b"abc".repeat(MAX_REQUEST_BYTES as usize / 2));
        let size = file.len() as u64;
        let storage = Storage::new(Arc::new(SlowStore(file.clone())), "s3://b");
        for start in [0, 1] {
            let read = storage.read_range("s3://b/f", size, start..size).unwrap();
            assert!(read == file.slice(start as usize..));
        }
    }
}
