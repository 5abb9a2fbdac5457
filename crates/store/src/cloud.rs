//! S3 and compatible servers, GCS and Azure, through the `object_store` crate.
//!
//! Some S3 servers ignore the conditions of a write, which would let a deposed leader replace a
//! manifest. Before its first conditional write, a process therefore tests them on a probe object.

use std::error::Error as _;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt, PutMode, RetryConfig, UpdateVersion};
use ottla_machine::{
    ObjectStore, Precondition, StoreFault, StoreOp, StoreOutput, StoreResult, Version,
};

use crate::MovingStore;
use crate::http::Http;

pub(crate) struct CloudStore {
    client: Box<dyn object_store::ObjectStore>,
    prefix: String,
    is_verified: AtomicBool,
}

/// Applies the options to a builder, after the environment.
fn configure<B, K: FromStr>(
    builder: B,
    options: &[(&str, &str)],
    set: impl Fn(B, K, String) -> B,
) -> Result<B, String> {
    (1..)
        .zip(options)
        .try_fold(builder, |builder, (number, (name, value))| {
            // The name may be the rest of a secret that has a comma.
            let unknown = |_| format!("option number {number} has an unknown name");
            Ok(set(
                builder,
                name.trim().parse().map_err(unknown)?,
                value.trim().to_owned(),
            ))
        })
}

/// A message without query strings, which may hold a signature.
fn describe(error: &Error) -> String {
    let cause = error
        .source()
        .filter(|_| !matches!(error, Error::Generic { .. }));
    let text = cause.map_or_else(|| error.to_string(), ToString::to_string);
    let words = text
        .split_whitespace()
        .map(|it| it.split('?').next().unwrap_or(it));
    // The duration would make every message distinct.
    let mut words: Vec<&str> = words.collect();
    if let Some(at) = words
        .windows(3)
        .position(|it| it[0] == "in" && it[2] == "-")
    {
        words.drain(at..at + 2);
    }
    words.join(" ")
}

fn unknown(error: Error) -> StoreFault {
    StoreFault::Unknown(describe(&error))
}

/// S3 and Azure compare the ETag, and GCS the generation.
fn encode(e_tag: Option<String>, version: Option<String>) -> Version {
    let (e_tag, version) = (e_tag.unwrap_or_default(), version.unwrap_or_default());
    Version(format!("{e_tag}\n{version}").into())
}

fn decode(version: &Version) -> UpdateVersion {
    let text = String::from_utf8_lossy(&version.0);
    let mut fields = text
        .split('\n')
        .map(|it| (!it.is_empty()).then(|| it.to_owned()));
    UpdateVersion {
        e_tag: fields.next().flatten(),
        version: fields.next().flatten(),
    }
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
        let prefix = Path::parse(prefix)
            .map_err(|why| why.to_string())?
            .to_string();
        let retry = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        macro_rules! build {
            ($builder:ident, $bucket:ident) => {{
                let builder = configure($builder::from_env(), options, $builder::with_config)?;
                let builder = builder.$bucket(bucket).with_retry(retry);
                let client = builder.with_http_connector(Http::new()).build();
                Box::new(client.map_err(|it| describe(&it))?)
            }};
        }
        let client: Box<dyn object_store::ObjectStore> = match scheme {
            "gs" => build!(GoogleCloudStorageBuilder, with_bucket_name),
            "az" => build!(MicrosoftAzureBuilder, with_container_name),
            _ => build!(AmazonS3Builder, with_bucket_name),
        };
        Ok(CloudStore {
            client,
            prefix,
            is_verified: AtomicBool::new(false),
        })
    }

    fn path(&self, key: &str) -> Result<Path, StoreFault> {
        let path = Path::parse(format!("{}/{key}", self.prefix));
        path.map_err(|why| StoreFault::Unknown(why.to_string()))
    }

    async fn put(
        &self,
        path: &Path,
        bytes: Bytes,
        only_if: &Precondition,
    ) -> Result<Version, StoreFault> {
        let mode = match only_if {
            Precondition::None => PutMode::Overwrite,
            Precondition::Absent => PutMode::Create,
            Precondition::Is(version) => PutMode::Update(decode(version)),
        };
        match self.client.put_opts(path, bytes.into(), mode.into()).await {
            Ok(written) => Ok(encode(written.e_tag, written.version)),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                Err(StoreFault::Conflict)
            }
            Err(error) => Err(unknown(error)),
        }
    }

    /// Checks that the store accepts a write whose condition holds, and rejects the others.
    async fn verify(&self) -> Result<(), StoreFault> {
        let id = getrandom::u64().map_err(|why| StoreFault::Unknown(why.to_string()))?;
        let path = self.path(&format!("probe-{id:016x}"))?;
        let first = Precondition::Is(self.put(&path, "1".into(), &Precondition::Absent).await?);
        let outcomes = [
            self.put(&path, "2".into(), &first).await,
            self.put(&path, "3".into(), &first).await,
            self.put(&path, "4".into(), &Precondition::Absent).await,
        ];
        self.client.delete(&path).await.map_err(unknown)?;
        if let [Ok(_), Err(StoreFault::Conflict), Err(StoreFault::Conflict)] = outcomes {
            self.is_verified.store(true, Ordering::Release);
            return Ok(());
        }
        let mut faults = outcomes.into_iter().filter_map(Result::err);
        let why = "the store does not enforce conditional writes (If-Match and If-None-Match), \
                   which tiered storage needs: upgrade it, or use another one";
        let failure = faults.find(|it| *it != StoreFault::Conflict);
        Err(failure.unwrap_or_else(|| StoreFault::Unknown(why.to_owned())))
    }

    async fn run(&self, op: StoreOp) -> StoreResult {
        let path = self.path(op.key())?;
        match op {
            StoreOp::Put(_, bytes, only_if) => {
                if only_if != Precondition::None && !self.is_verified.load(Ordering::Acquire) {
                    self.verify().await?;
                }
                self.put(&path, bytes, &only_if)
                    .await
                    .map(StoreOutput::Written)
            }
            StoreOp::Get(_) => match self.client.get(&path).await {
                Ok(object) => {
                    let version = encode(object.meta.e_tag.clone(), object.meta.version.clone());
                    Ok(StoreOutput::Object(
                        object.bytes().await.map_err(unknown)?,
                        version,
                    ))
                }
                Err(Error::NotFound { .. }) => Ok(StoreOutput::Absent),
                Err(error) => Err(unknown(error)),
            },
            StoreOp::List(_) => {
                let listed = self.client.list_with_delimiter(Some(&path)).await;
                let dirs = listed.map_err(unknown)?.common_prefixes;
                let names = dirs.iter().filter_map(Path::filename).map(str::to_owned);
                Ok(StoreOutput::Listed(names.collect()))
            }
            StoreOp::Delete(_) => {
                let objects = self.client.list(Some(&path)).map_ok(|it| it.location);
                let mut deletions = self.client.delete_stream(objects.boxed());
                while let Some(deleted) = deletions.next().await {
                    if !matches!(deleted, Err(Error::NotFound { .. })) {
                        deleted.map_err(unknown)?;
                    }
                }
                Ok(StoreOutput::Deleted)
            }
        }
    }
}

fn block_on<T>(work: impl Future<Output = Result<T, StoreFault>>) -> Result<T, StoreFault> {
    // Without an I/O driver, a runtime costs a few allocations.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(|why| StoreFault::Unknown(why.to_string()))?;
    runtime.block_on(work)
}

impl ObjectStore for CloudStore {
    fn perform(&self, op: StoreOp) -> StoreResult {
        block_on(self.run(op))
    }
}

impl MovingStore for CloudStore {
    fn move_object(&self, from: &str, to: &str) -> Result<bool, StoreFault> {
        let (from, to) = (self.path(from)?, self.path(to)?);
        let exists = async |path| match self.client.head(path).await {
            Err(Error::NotFound { .. }) => Ok(false),
            other => other.map(|_| true).map_err(unknown),
        };
        block_on(async {
            // Servers differ in the error that they return for a copy without a source.
            if !exists(&from).await? {
                return exists(&to).await;
            }
            self.client.rename(&from, &to).await.map_err(unknown)?;
            Ok(true)
        })
    }
}
