//! The places that a worker's sinks may write to. Flags name them, so SQL never has a path or a
//! URL. Credentials come from the environment, and no error repeats them or a URL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_machine::StoreFault;
use ottla_operations::units::{parse_bytes, parse_duration};
use ottla_store::MovingStore;

use crate::error::Error;

/// The worker's flags for sinks.
#[derive(Clone, clap::Args)]
#[command(about = None, long_about = None, next_help_heading = "Sinks")]
#[group(id = "sinks")]
pub struct Args {
    /// A place for sinks: a directory or s3://bucket/prefix. Repeatable. The variable
    /// OTTLA_STORE_OPTIONS_<NAME> has its options, such as the endpoint and the keys
    #[arg(long = "target", value_name = "NAME=URL")]
    pub targets: Vec<String>,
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

/// A named store.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) store: Arc<dyn MovingStore>,
}

impl Target {
    /// Runs a blocking call of the store. `action` completes "cannot ..." in the error.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        action: String,
        call: impl FnOnce(&dyn MovingStore) -> Result<T, StoreFault> + Send + 'static,
    ) -> Result<T, Error> {
        let store = self.store.clone();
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
    pub(crate) roll_bytes: usize,
    pub(crate) roll_interval: Duration,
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
        Ok(Targets {
            by_name,
            roll_bytes: args.sink_roll_size,
            roll_interval: args.sink_roll_interval,
        })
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

fn open_target(flag: &str) -> Result<Target, String> {
    let is_name = |it: &str| {
        it.bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'_')
    };
    let (name, place) = flag
        .split_once('=')
        .filter(|(name, place)| !name.is_empty() && is_name(name) && !place.is_empty())
        .ok_or("expected NAME=URL with letters, digits and _ in NAME, as in lake=/var/lake")?;
    let url = match place.contains("://") {
        true => place.to_owned(),
        false => {
            let path = std::path::absolute(place).map_err(|why| why.to_string())?;
            let path = path.to_str().ok_or("the working directory is not UTF-8")?;
            format!("file://{path}")
        }
    };
    let variable = format!("OTTLA_STORE_OPTIONS_{}", name.to_ascii_uppercase());
    let options = std::env::var_os(&variable).unwrap_or_default();
    let options = options.to_str().ok_or(format!("{variable} is not UTF-8"))?;
    let store = ottla_store::open_moving(&url, options);
    Ok(Target {
        name: name.to_ascii_lowercase(),
        store: store.map_err(|why| format!("{why} ({variable} has the options)"))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(flags: &[&str]) -> Result<Targets, Error> {
        Targets::open(&Args {
            targets: flags.iter().map(|it| (*it).to_owned()).collect(),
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
