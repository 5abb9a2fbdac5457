//! Keeps a registry from assigning ids that copied records already have, for schemas that it lacks.
//! Such a record would be read with the wrong schema. Every call here blocks.

use ottla_schema_client::{Definition, Format, Registry, Result, Version};

use super::catalog::Catalog;
use crate::schemas::{if_served, optional};

pub(super) const IMPORT: &str = "IMPORT";

/// The subject of a schema that exists only for a moment, to reserve an id.
pub(super) const PLACEHOLDER: &str = "_ottla_reserved_id";

/// More ids than a source assigns between a mirror's last pass and a disaster. The mirror in the
/// other direction must still take the next one for an id: see `ID_GAP` in `schema_copy`.
const UNCOPIED_IDS: i32 = 100_000;

/// The highest id that a registry has assigned, as far as it reports that.
pub(super) fn highest_id(registry: &Registry, catalog: &Catalog) -> Result<i32> {
    let Some(listed) = catalog.0.values().map(|it| it.id).max() else {
        return Ok(0);
    };
    let reported = if_served(registry.highest_id(listed))?.flatten();
    Ok(reported.map_or(listed, |it| it.max(listed)))
}

/// Raises the highest id, which the API can do only through an import.
pub(super) fn reserve(registry: &Registry, id: i32) -> Result<()> {
    let text = format!(r#"{{"type":"fixed","name":"Reserved{id}","size":1}}"#);
    registry.import(&Version {
        subject: PLACEHOLDER.into(),
        version: 1,
        id,
        guid: None,
        deleted: false,
        definition: Definition::new(Format::Avro, text),
    })?;
    remove_placeholder(registry)
}

pub(super) fn remove_placeholder(registry: &Registry) -> Result<()> {
    for permanent in [false, true] {
        optional(registry.delete_subject(PLACEHOLDER, permanent))?;
    }
    Ok(())
}

fn mode(registry: &Registry) -> Result<Option<String>> {
    Ok(if_served(registry.mode(None, false))?.flatten())
}

/// Puts a registry into import mode, so that only its successor assigns ids, and so that it skips
/// the uncopied ones after a disaster. Returns whether it has changed the mode.
pub(super) fn demote(registry: &Registry, successor: &Registry) -> Result<bool> {
    let Some(before) = mode(registry)?.filter(|it| it != IMPORT) else {
        return Ok(false);
    };
    let theirs = mode(successor)?;
    // A registry without import mode cannot be the target of a mirror.
    if if_served(registry.set_mode(None, IMPORT, true))?.is_none() {
        return Ok(false);
    }
    // Two URLs may lead to one registry, which both clusters use.
    let is_shared = mode(successor)? != theirs;
    if is_shared {
        registry.set_mode(None, &before, true)?;
    }
    Ok(!is_shared)
}

/// Prepares a registry to leave import mode without a cutover: its source may have assigned ids
/// that were never imported. Returns the next id, or `None` if the registry is in another mode.
pub fn skip_uncopied_ids(registry: &Registry) -> Result<Option<i32>> {
    if mode(registry)?.as_deref() != Some(IMPORT) {
        return Ok(None);
    }
    // An interrupted run may have left it.
    remove_placeholder(registry)?;
    let catalog = Catalog::read(registry, false)?;
    let Some(next) = highest_id(registry, &catalog)?.checked_add(UNCOPIED_IDS + 1) else {
        return Ok(None);
    };
    reserve(registry, next - 1)?;
    Ok(Some(next))
}
