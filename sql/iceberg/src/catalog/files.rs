//! Tables without a server, in the layout of Iceberg's Hadoop tables, which all engines open by path.
//!
//! A commit creates `metadata/vN.metadata.json` if that does not exist. The highest N is current.
//! `version-hint.text` repeats N for readers that do not list the directory.
//!
//! Old versions are deleted, so a frozen writer can create one again. It then finds a higher one,
//! and does not take its commit for a success. Where the store denies listings or deletions, no
//! version is deleted, so it is enough to follow the numbers from the hint.
//!
//! AWS denies the read of a missing file to a client that may not list. So such a file counts as
//! missing. That loses nothing if it exists, because only a conditional write creates it.

use super::Version;
use crate::error::{Error, Result};
use crate::format::{Metadata, MetadataLogEntry, Update};
use crate::settings::Settings;
use crate::storage::{Storage, file_name, is_access_denied, without_scheme};

const HINT: &str = "version-hint.text";
/// Hadoop's checksum of a hint that Spark has written.
const HINT_CHECKSUM: &str = ".version-hint.text.crc";

/// The number and the location of metadata files, in ascending order. The last one is current.
struct Listing {
    versions: Vec<(u64, String)>,
    is_complete: bool,
    /// Whether the store has denied the read of the hint, which may therefore exist.
    hides_hint: bool,
}

impl Listing {
    fn of(storage: &Storage, table: &str) -> Result<Listing> {
        let dir = format!("{table}/metadata");
        // The prefix skips a day's manifests. Without deletions, even the versions are too many.
        let listed = storage
            .check_deletions(&dir)
            .and_then(|()| storage.list(&dir, "v"));
        let files = match listed {
            Err(Error::Denied(_)) => return Listing::from_hint(storage, table),
            listed => listed?.objects,
        };
        let versions = files
            .iter()
            .filter_map(|it| Some((number(&it.name)?, path(table, &it.name))));
        let mut versions: Vec<_> = versions.collect();
        versions.sort();
        Ok(Listing {
            versions,
            is_complete: true,
            hides_hint: false,
        })
    }

    fn from_hint(storage: &Storage, table: &str) -> Result<Listing> {
        let mut versions = Vec::new();
        let hint = hint(storage, table);
        let hides_hint = hint.as_ref().is_err_and(is_access_denied);
        'numbers: for number in or_missing(hint)?.unwrap_or(0).max(1)..=u64::MAX {
            for codec in ["", ".gz"] {
                let location = path(table, &format!("v{number}{codec}.metadata.json"));
                if or_missing(storage.exists(&location))? {
                    versions.push((number, location));
                    continue 'numbers;
                }
            }
            break;
        }
        Ok(Listing {
            versions,
            is_complete: false,
            hides_hint,
        })
    }

    fn latest(&self) -> u64 {
        self.versions.last().map_or(0, |it| it.0)
    }
}

fn path(table: &str, name: &str) -> String {
    format!("{table}/metadata/{name}")
}

fn number(location: &str) -> Option<u64> {
    let stem = file_name(location)
        .strip_prefix('v')?
        .strip_suffix(".metadata.json")?;
    stem.trim_end_matches(".gz").parse().ok()
}

fn or_missing<T: Default>(read: Result<T>) -> Result<T> {
    match read {
        Err(error) if is_access_denied(&error) => Ok(T::default()),
        read => read,
    }
}

/// A writer replaces an invalid hint like a missing one.
fn hint(storage: &Storage, table: &str) -> Result<Option<u64>> {
    let bytes = storage.find(&path(table, HINT))?;
    Ok(bytes.and_then(|it| str::from_utf8(&it).ok()?.trim().parse().ok()))
}

pub(super) fn load(storage: &Storage, name: &str) -> Result<Option<Version>> {
    let table = storage.location_of(name);
    let hint = or_missing(hint(storage, &table))?.unwrap_or(0);
    let mut listing = Listing::of(storage, &table)?;
    if listing.latest() < hint {
        let location = path(&table, &format!("v{hint}.metadata.json"));
        return Err(Error::corrupt(
            &location,
            format!("{HINT} names this file, which is missing"),
        ));
    }
    let Some((_, location)) = listing.versions.pop() else {
        return Ok(None);
    };
    let Some(json) = storage.find(&location)? else {
        return Err(Error::Retriable(format!(
            "later commits have replaced {location}"
        )));
    };
    let metadata = Metadata::decode(&json, &location)?;
    if without_scheme(&metadata.location) != without_scheme(&table) {
        return Err(Error::Invalid(format!(
            "the table in {table} was moved or copied from {}: Iceberg's paths are absolute, so \
             use it there",
            metadata.location
        )));
    }
    Ok(Some(Version::new(location, metadata)))
}

pub(super) fn create(storage: &Storage, metadata: Metadata) -> Result<Version> {
    let first = path(&metadata.location, "v1.metadata.json");
    // A client that may not read finds no table, and must learn that cause.
    write(storage, 1, metadata).or_else(|error| storage.exists(&first).and(Err(error)))
}

pub(super) fn commit(
    storage: &Storage,
    base: &Version,
    updates: Vec<Update>,
    now_ms: i64,
) -> Result<Version> {
    // The directory may have been deleted, or may have another table now.
    if !storage.exists(&base.location)? {
        return Err(Error::Retriable(format!(
            "{} is no longer current",
            base.location
        )));
    }
    let mut metadata = base.metadata.clone();
    metadata.metadata_log.push(MetadataLogEntry {
        metadata_file: base.location.clone(),
        timestamp_ms: metadata.last_updated_ms,
    });
    metadata.last_updated_ms = metadata.last_updated_ms.max(now_ms);
    for update in updates {
        update.apply(&mut metadata);
    }
    let schema_ids = metadata.unused_schemas();
    Update::RemoveSchemas { schema_ids }.apply(&mut metadata);
    let retained = Settings::of(&metadata.properties)?.previous_versions;
    let excess = metadata.metadata_log.len().saturating_sub(retained);
    metadata.metadata_log.drain(..excess);
    let previous = number(&base.location).expect("the listing has only such names");
    write(storage, previous + 1, metadata)
}

fn write(storage: &Storage, number: u64, metadata: Metadata) -> Result<Version> {
    let location = path(&metadata.location, &format!("v{number}.metadata.json"));
    let json = serde_json::to_vec(&metadata).expect("all maps have string keys");
    storage.create(&location, json.into())?;
    if update_hint(storage, &metadata)? != number {
        return Err(Error::Retriable(format!(
            "another writer has committed after {location}"
        )));
    }
    Ok(Version::new(location, metadata))
}

pub(super) fn is_visible(storage: &Storage, version: &Version) -> Result<bool> {
    let hint = or_missing(hint(storage, &version.metadata.location))?;
    Ok(number(&version.location) <= hint)
}

/// Points the hint at the latest version, deletes old ones, and returns its number.
pub(super) fn update_hint(storage: &Storage, metadata: &Metadata) -> Result<u64> {
    let table = &metadata.location;
    let mut written = 0;
    // A slow writer can overwrite a later hint, so each one lists again after its write.
    let listing = loop {
        let listing = Listing::of(storage, table)?;
        if listing.latest() <= written {
            break listing;
        }
        let checksum = path(table, HINT_CHECKSUM);
        if or_missing(storage.exists(&checksum))? {
            match storage.delete(&checksum) {
                // Hadoop lists the directory if the hint is unreadable.
                Err(Error::Denied(_)) => {}
                deleted => deleted?,
            }
        }
        written = listing.latest();
        match listing.hides_hint {
            true => storage.create(&path(table, HINT), written.to_string().into())?,
            false => storage.write(&path(table, HINT), written.to_string().into())?,
        }
    };
    let retained = Settings::of(&metadata.properties)?.previous_versions as u64;
    if listing.is_complete {
        let oldest = written.saturating_sub(retained);
        let mut old = listing
            .versions
            .iter()
            .filter(|(number, _)| *number < oldest);
        // The commit has succeeded, and a later one deletes what is left.
        let _ = old.try_for_each(|(_, location)| storage.delete(location));
    }
    Ok(written)
}
