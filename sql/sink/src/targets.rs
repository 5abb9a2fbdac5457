//! The places that a worker's sinks may write to. Flags name them, so SQL never has a path or a
//! URL. Credentials come from the environment, and no error repeats them or a URL.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_machine::StoreFault;
use ottla_operations::units::{parse_bytes, parse_duration};
use ottla_sql_iceberg::{Catalog, RestCatalog, Storage};
use ottla_store::MovingStore;

use crate::error::Error;

/// A sink with this many unfinished files is due, which bounds the requests of one commit.
pub(crate) const MAX_FILES: usize = 1_000;

/// The worker's flags for sinks.
#[derive(Clone, clap::Args)]
#[command(about = None, long_about = None, next_help_heading = "Sinks")]
#[group(id = "sinks")]
pub struct Args {
    /// A place for sinks: a directory or s3://bucket/prefix. Repeatable. The variable
    /// OTTLA_STORE_OPTIONS_<NAME> has its options, such as the endpoint and the keys
    #[arg(long = "target", value_name = "NAME=URL")]
    pub targets: Vec<String>,
    /// The REST catalog of a target's Iceberg tables. Repeatable. The variable
    /// OTTLA_CATALOG_OPTIONS_<NAME> has its options, such as the token
    #[arg(long = "iceberg-catalog", value_name = "NAME=URL")]
    pub iceberg_catalogs: Vec<String>,
    /// A sink commits when its unfinished files take this much memory
    #[arg(long, value_name = "SIZE", default_value = "128MiB", value_parser = size)]
    pub sink_roll_size: usize,
    /// A sink commits at most this long after it has received a row
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    pub sink_roll_interval: Duration,
}

/// A file is uploaded in one request.
fn size(text: &str) -> Result<usize, String> {
    match parse_bytes(text)? {
        bytes if (1..=1 << 30).contains(&bytes) => Ok(bytes as usize),
        _ => Err("expected a size from 1 to 1GiB".into()),
    }
}

/// The limits at which a sink commits.
#[derive(Clone, Copy)]
pub(crate) struct Roll {
    bytes: usize,
    interval: Duration,
}

impl Roll {
    pub(crate) fn is_due(&self, since: Instant, now: Instant, bytes: usize, files: usize) -> bool {
        self.interval <= now.saturating_duration_since(since)
            || self.bytes <= bytes
            || MAX_FILES <= files
    }
}

/// A named store.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) name: String,
    /// `None` if a catalog chooses the place of each table.
    pub(crate) store: Option<Arc<dyn MovingStore>>,
    /// The Iceberg tables in the same store.
    pub(crate) catalog: Catalog,
}

impl Target {
    /// `suffix` ends the name of the variable with the options.
    fn open(name: &str, place: &str, suffix: &str) -> Result<Target, String> {
        let variable = format!("OTTLA_STORE_OPTIONS{suffix}");
        let options = options_in(&variable)?;
        let url = match place.contains("://") {
            true => place.to_owned(),
            false => file_url(&std::path::absolute(place).map_err(|why| why.to_string())?)?,
        };
        let store = ottla_store::open_for_tables(&url, &options);
        let store = store.map_err(|why| format!("{why} ({variable} has the options)"))?;
        let storage = Storage::new(store.clone(), &url_for_readers(&url, &options)?);
        Ok(Target {
            name: name.to_ascii_lowercase(),
            store: Some(store),
            catalog: Catalog::Files(storage),
        })
    }

    fn set_catalog(&mut self, url: &str, suffix: &str) -> Result<(), String> {
        let Catalog::Files(lake) = &self.catalog else {
            return Err(format!("target {} already has a catalog", self.name));
        };
        self.catalog = rest_catalog(url, suffix, Some(lake.clone()))?;
        Ok(())
    }

    /// Runs a blocking call of the store. `action` completes "cannot ..." in the error.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        action: String,
        call: impl FnOnce(&dyn MovingStore) -> Result<T, StoreFault> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.store.clone().expect("a worker's target has a place");
        let result = tokio::task::spawn_blocking(move || call(&*store)).await;
        let result = result.unwrap_or_else(|why| Err(StoreFault::Unknown(why.to_string())));
        result
            .map_err(|why| Error::Store(format!("cannot {action} in target {}: {why}", self.name)))
    }
}

/// A worker's targets, and the limits of its sinks. Clones share the stores.
#[derive(Clone)]
pub struct Targets {
    pub(crate) by_name: BTreeMap<String, Target>,
    pub(crate) roll: Roll,
}

impl Targets {
    /// Validates the flags and the targets' environment variables. It contacts no store.
    pub fn open(args: &Args) -> Result<Targets, Error> {
        let mut by_name = BTreeMap::new();
        for (number, flag) in (1..).zip(&args.targets) {
            let invalid = |why: &str| Error::Fatal(format!("--target number {number}: {why}"));
            let target = open_target(flag).map_err(|why| invalid(&why))?;
            if let Some(first) = by_name.insert(target.name.clone(), target) {
                return Err(invalid(&format!("the name {} is taken", first.name)));
            }
        }
        for (number, flag) in (1..).zip(&args.iceberg_catalogs) {
            let invalid =
                |why: &str| Error::Fatal(format!("--iceberg-catalog number {number}: {why}"));
            let (name, url) = flag.split_once('=').unwrap_or_default();
            let target = by_name.get_mut(&name.to_ascii_lowercase());
            let target =
                target.ok_or_else(|| invalid("expected NAME=URL with the NAME of a --target"))?;
            target
                .set_catalog(url, &suffix(name))
                .map_err(|why| invalid(&why))?;
        }
        let roll = Roll {
            bytes: args.sink_roll_size,
            interval: args.sink_roll_interval,
        };
        Ok(Targets { by_name, roll })
    }

    /// One target, whose options are in `OTTLA_STORE_OPTIONS` and `OTTLA_CATALOG_OPTIONS`. Its sinks
    /// commit at `bytes` of memory, and after `interval`. It needs a place, a catalog, or both.
    pub fn single(
        name: &str,
        place: Option<&str>,
        catalog: Option<&str>,
        bytes: usize,
        interval: Duration,
    ) -> Result<Targets, Error> {
        let invalid = |why| Error::Fatal(format!("--catalog: {why}"));
        let target = match (place, catalog) {
            (Some(place), _) => {
                let mut target = Target::open(name, place, "").map_err(Error::Fatal)?;
                if let Some(url) = catalog {
                    target.set_catalog(url, "").map_err(invalid)?;
                }
                target
            }
            (None, url) => Target {
                name: name.to_owned(),
                store: None,
                catalog: rest_catalog(url.unwrap_or_default(), "", None).map_err(invalid)?,
            },
        };
        let by_name = BTreeMap::from([(target.name.clone(), target)]);
        Ok(Targets {
            by_name,
            roll: Roll { bytes, interval },
        })
    }

    /// The Iceberg tables of a target.
    pub fn catalog(&self, name: &str) -> Result<&Catalog, Error> {
        Ok(&self.find(name)?.catalog)
    }

    /// Names match in any case, like the variables with their options.
    pub(crate) fn find(&self, name: &str) -> Result<&Target, Error> {
        self.by_name.get(&name.to_ascii_lowercase()).ok_or_else(|| {
            let names: Vec<&str> = self.by_name.keys().map(String::as_str).collect();
            let names = match names.is_empty() {
                true => "none".to_owned(),
                false => names.join(", "),
            };
            Error::Fatal(format!(
                "this worker has no target '{name}' (it has {names}): start every worker with \
                 --target NAME=URL, and use that NAME as the sink's TARGET"
            ))
        })
    }
}

fn rest_catalog(url: &str, suffix: &str, lake: Option<Storage>) -> Result<Catalog, String> {
    let variable = format!("OTTLA_CATALOG_OPTIONS{suffix}");
    let store_options = options_in(&format!("OTTLA_STORE_OPTIONS{suffix}"))?;
    let rest = RestCatalog::new(url, &options_in(&variable)?, &store_options, lake.is_some());
    let rest = rest.map_err(|why| format!("{why} ({variable} has the options)"))?;
    Ok(Catalog::Rest(rest.into(), lake))
}

fn open_target(flag: &str) -> Result<Target, String> {
    let is_name = |it: &str| {
        it.bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'_')
    };
    let (name, place) = flag
        .split_once('=')
        .filter(|(name, place)| !name.is_empty() && is_name(name) && !place.is_empty())
        .ok_or("expected NAME=URL with letters, digits and _ in NAME, as in lake=/var/lake")?;
    Target::open(name, place, &suffix(name))
}

fn suffix(name: &str) -> String {
    format!("_{}", name.to_ascii_uppercase())
}

fn options_in(variable: &str) -> Result<String, String> {
    let options = std::env::var_os(variable).unwrap_or_default();
    options
        .into_string()
        .map_err(|_| format!("{variable} is not UTF-8"))
}

fn file_url(path: &Path) -> Result<String, String> {
    let path = path.to_str().ok_or("the directory's path is not UTF-8")?;
    Ok(format!("file://{path}"))
}

/// Iceberg's metadata stores URLs, so they must have one spelling, which other engines understand.
fn url_for_readers(url: &str, options: &str) -> Result<String, String> {
    if let Some(path) = url.strip_prefix("file://") {
        let mut resolved = PathBuf::new();
        for component in Path::new(path).components() {
            resolved.push(component);
            // Other links stay, because a link is the way to move a table.
            if component == Component::ParentDir {
                resolved = resolved.canonicalize().unwrap_or(resolved);
            }
        }
        return file_url(&resolved);
    }
    let Some(rest) = url.strip_prefix("az://") else {
        return Ok(url.to_owned());
    };
    let mut pairs = options
        .split(',')
        .filter_map(|it| it.trim().split_once('='));
    let account = match pairs.find(|it| it.0.ends_with("account_name")) {
        Some((_, account)) => account.to_owned(),
        None => options_in("AZURE_STORAGE_ACCOUNT_NAME")?,
    };
    if account.is_empty() {
        return Ok(url.to_owned());
    }
    let (container, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    Ok(format!(
        "abfss://{container}@{account}.dfs.core.windows.net/{prefix}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(flags: &[&str]) -> Result<Targets, Error> {
        Targets::open(&Args {
            targets: flags.iter().map(|it| (*it).to_owned()).collect(),
            iceberg_catalogs: Vec::new(),
            sink_roll_size: 1,
            sink_roll_interval: Duration::ZERO,
        })
    }

    #[test]
    fn unknown_target_lists_the_known_ones() {
        let targets = open(&["Lake=/a", "b=relative", "c=file:///c"]).unwrap();
        assert_eq!(targets.find("LAKE").unwrap().name, "lake");
        let error = targets.find("/a").err().unwrap().to_string();
        assert!(error.contains("(it has b, c, lake)"), "{error}");
    }

    #[test]
    fn invalid_flags_are_rejected_without_repeating_them() {
        for flag in [
            "s3://id:hunter2@bucket",
            "lake=s3://id:hunter2@bucket",
            "lake=s3://bucket?key=hunter2",
            "lake=ftp://hunter2",
            "=/hunter2",
            "lake=",
            "A=/hunter2",
        ] {
            let error = open(&["a=/a", flag]).err().unwrap().to_string();
            assert!(error.starts_with("--target number 2: "), "{error}");
            assert!(!error.contains("hunter2"), "{error}");
        }
    }
}
