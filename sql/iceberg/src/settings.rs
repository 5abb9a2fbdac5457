//! The table properties that control writes and maintenance. `docs/iceberg.md` describes them.

use std::str::FromStr;

use parquet::basic::{Compression, GzipLevel, ZstdLevel};

use crate::error::{Error, Result};
use crate::format::Properties;
use crate::rows::MetricsMode;

const DAY_MS: u64 = 86_400_000;
pub(crate) const MAINTENANCE: &str = "ottla.maintenance";
const MAX_SNAPSHOTS: &str = "ottla.max-snapshots";
const ORPHAN_AGE: &str = "ottla.orphan-age-ms";
const SNAPSHOT_AGE: &str = "history.expire.max-snapshot-age-ms";
const PREVIOUS_VERSIONS: &str = "write.metadata.previous-versions-max";
const CODEC: &str = "write.parquet.compression-codec";
const LEVEL: &str = "write.parquet.compression-level";
const DEFAULT_METRICS: &str = "write.metadata.metrics.default";
const COLUMN_METRICS: &str = "write.metadata.metrics.column.";

pub(crate) struct Settings {
    pub is_maintained: bool,
    /// Whether snapshots may expire, and files may be deleted.
    pub collects_garbage: bool,
    pub max_snapshots: usize,
    pub min_snapshots: usize,
    pub snapshot_age_ms: u64,
    pub ref_age_ms: u64,
    pub orphan_age_ms: u64,
    pub file_bytes: i64,
    pub previous_versions: usize,
}

fn get<T: FromStr + ToString>(properties: &Properties, name: &str, default: T) -> Result<T> {
    let Some(text) = properties.get(name) else {
        return Ok(default);
    };
    text.to_ascii_lowercase().parse().map_err(|_| {
        Error::Invalid(format!(
            "the table property {name} is '{text}': set it to a value such as {}",
            default.to_string()
        ))
    })
}

/// The compression of the table's Parquet files.
pub(crate) fn compression(properties: &Properties) -> Result<Compression> {
    let codec = get(properties, CODEC, "zstd".to_owned())?;
    let invalid = |why| Error::Invalid(format!("the table property {LEVEL} is invalid: {why}"));
    match codec.as_str() {
        "zstd" => ZstdLevel::try_new(get(properties, LEVEL, 1)?)
            .map(Compression::ZSTD)
            .map_err(invalid),
        "gzip" => GzipLevel::try_new(get(properties, LEVEL, 6)?)
            .map(Compression::GZIP)
            .map_err(invalid),
        "snappy" => Ok(Compression::SNAPPY),
        "uncompressed" => Ok(Compression::UNCOMPRESSED),
        _ => Err(Error::Invalid(format!(
            "the table property {CODEC} is '{codec}': set it to zstd, gzip, snappy or uncompressed"
        ))),
    }
}

/// The metrics of the column with a dotted name. [`check_writes`] rejects an invalid mode.
pub(crate) fn metrics_mode(properties: &Properties, column: &str) -> MetricsMode {
    let own = properties.get(&format!("{COLUMN_METRICS}{column}"));
    match own.or(properties.get(DEFAULT_METRICS)) {
        Some(text) => MetricsMode::parse(text).unwrap_or(MetricsMode::None),
        None => MetricsMode::FULL,
    }
}

/// Fails if the properties demand files that this crate does not write.
pub(crate) fn check_writes(properties: &Properties) -> Result {
    for (name, value) in properties {
        let is_mode = name == DEFAULT_METRICS || name.starts_with(COLUMN_METRICS);
        let remedy = match name.as_str() {
            "write.format.default" if !value.eq_ignore_ascii_case("parquet") => "set it to parquet",
            "encryption.key-id" => "use a table without encryption",
            _ if is_mode && MetricsMode::parse(value).is_none() => {
                "set it to none, counts, truncate(N) or full"
            }
            _ => continue,
        };
        return Err(Error::Invalid(format!(
            "the table property {name} is '{value}': {remedy}"
        )));
    }
    compression(properties).map(drop)
}

impl Settings {
    /// The properties of a new table. They make a REST catalog delete its old metadata files.
    pub const INITIAL: [(&str, &str); 2] = [
        ("write.metadata.delete-after-commit.enabled", "true"),
        (PREVIOUS_VERSIONS, "20"),
    ];

    pub fn of(properties: &Properties) -> Result<Settings> {
        // Each commit rewrites the list of snapshots, so only an explicit age lets that grow.
        let mut max_snapshots = get(properties, MAX_SNAPSHOTS, 100)?;
        if properties.contains_key(SNAPSHOT_AGE) && !properties.contains_key(MAX_SNAPSHOTS) {
            max_snapshots = usize::MAX;
        }
        Ok(Settings {
            is_maintained: get(properties, MAINTENANCE, true)?,
            collects_garbage: get(properties, "gc.enabled", true)?,
            max_snapshots,
            min_snapshots: get(properties, "history.expire.min-snapshots-to-keep", 1)?,
            snapshot_age_ms: get(properties, SNAPSHOT_AGE, DAY_MS)?,
            ref_age_ms: get(properties, "history.expire.max-ref-age-ms", u64::MAX)?,
            orphan_age_ms: get(properties, ORPHAN_AGE, 3 * DAY_MS)?,
            file_bytes: get(properties, "write.target-file-size-bytes", 64_u64 << 20)?.min(1 << 30)
                as i64,
            previous_versions: get(properties, PREVIOUS_VERSIONS, 100)?.max(1),
        })
    }

    /// Validates the properties that a user sets.
    pub fn check(properties: &Properties) -> Result {
        let own = [MAINTENANCE, MAX_SNAPSHOTS, ORPHAN_AGE];
        for name in properties.keys() {
            if name == "format-version"
                || name.starts_with("ottla.") && !own.contains(&name.as_str())
            {
                return Err(Error::Invalid(format!(
                    "cannot set the table property {name}: Ottla's own are {}",
                    own.join(", ")
                )));
            }
        }
        check_writes(properties)?;
        Settings::of(properties).map(drop)
    }
}
