//! What a cutover checks before it changes either cluster.

use std::collections::BTreeMap;

use ottla_client::Start;
use ottla_machine::quoted;

use super::copy::Copier;
use super::group_offsets::Groups;
use super::roles::{self, FENCED};
use crate::mirror::failure::{Failure, Result};
use crate::mirror::groups::GroupStatus;
use crate::shell::quote;

const CLEANUP_POLICY: &str = "cleanup.policy";

/// Fails if the source is the standby of a third cluster, which would stay writable too.
pub(super) async fn check_roles(
    copier: &Copier<'_>,
    reversed: &BTreeMap<String, String>,
) -> Result {
    let names = copier.topic_names();
    for (name, found) in roles::sources(&copier.setup.source, &names).await? {
        let Some(found) = found else {
            continue;
        };
        if reversed.get(&name).map(String::as_str) != Some(found.trim_end_matches(FENCED)) {
            return Err(Failure::stop(
                format!(
                    "topic {name} is a standby of {} on the source",
                    quote(&found)
                ),
                "Cut over from the cluster on which it is writable.",
            ));
        }
    }
    Ok(())
}

/// Fails if the target deletes or compacts records that the source keeps, or the reverse.
pub(super) async fn check_policies(copier: &Copier<'_>) -> Result {
    if copier.setup.options.configs.contains_key(CLEANUP_POLICY) {
        return Ok(()); // the operator has chosen the target's
    }
    let [source, target] = copier.setup.sides();
    let names = copier.topic_names();
    let on_target = roles::configs(target, &names, &[CLEANUP_POLICY]).await?;
    let policy = |configs: &BTreeMap<String, String>| {
        let policy = configs.get(CLEANUP_POLICY).map_or("", String::as_str);
        (policy.contains("compact"), policy.contains("delete"))
    };
    for (name, ours) in roles::configs(source, &names, &[CLEANUP_POLICY]).await? {
        if on_target
            .get(&name)
            .is_some_and(|it| policy(it) != policy(&ours))
        {
            return Err(Failure::stop(
                format!(
                    "topic {name} has another {CLEANUP_POLICY} on the target, and may lack records there"
                ),
                "Delete it on the target, and the mirror copies it again. If it has all that you \
                 need, give it the source's policy.",
            ));
        }
    }
    Ok(())
}

/// Fails if the target's retention has deleted records that a group would still read on the source.
pub(super) async fn check_retention(copier: &Copier<'_>, groups: &Groups) -> Result {
    let [source, target] = copier.setup.sides();
    let ids = copier.partitions();
    let on_target = target.offsets(&ids, Start::Earliest).await?;
    let on_source = source.offsets(&ids, Start::Earliest).await?;
    for (group, positions) in &groups.positions {
        let mut unread = positions
            .iter()
            .map(|(id, (offset, _))| (id, on_source[id].max(*offset)));
        if let Some((id, _)) = unread.find(|(id, first)| *first < on_target[*id]) {
            return Err(Failure::stop(
                format!(
                    "group {} {}, in {id}",
                    quoted(group),
                    GroupStatus::Skips.describe()
                ),
                "Let it catch up on the source, or leave it out with --exclude-groups.",
            ));
        }
    }
    Ok(())
}

/// A mirror deletes no group offsets, so the target may have some that the source has deleted.
pub(super) async fn check_stale_offsets(copier: &Copier<'_>, groups: &Groups) -> Result {
    let mut theirs = copier.read_groups(&copier.setup.target, false).await?;
    let ids = copier.partitions();
    theirs.retain(|id| ids.contains(id));
    let stale = theirs.positions.iter().filter(|(group, positions)| {
        let ours = groups.positions.get(*group);
        ours.is_none_or(|ours| positions.keys().any(|id| !ours.contains_key(id)))
    });
    let stale = Vec::from_iter(stale.map(|(group, _)| quoted(group).to_string()));
    if stale.is_empty() {
        return Ok(());
    }
    Err(Failure::stop(
        format!(
            "some groups have offsets on the target that the source lacks: {}",
            stale.join(", ")
        ),
        "If those are obsolete, delete them on the target. To keep them, leave the groups out with \
         --exclude-groups.",
    ))
}
