//! What a cutover checks before it changes either cluster.

use std::collections::BTreeMap;

use ottla_client::Start;
use ottla_client::admin::ListGroups;
use ottla_machine::quoted;

use super::copy::Copier;
use super::group_offsets::Groups;
use super::roles::{self, FENCED};
use crate::mirror::failure::{Failure, Result};
use crate::mirror::groups::GroupStatus;
use crate::shell::quote;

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

/// Fails if the target would reject the offsets of a group.
pub(super) async fn check_unused(copier: &Copier<'_>, groups: &Groups) -> Result {
    let listed = copier.setup.target.run(ListGroups::default()).await?;
    for it in (listed.iter()).filter(|it| groups.positions.contains_key(&it.group)) {
        let (why, remedy) = if !matches!(it.state.as_str(), "Empty" | "Dead") {
            ("has members", "Stop them")
        } else if (it.group_type == "share") != groups.share_groups.contains(&it.group) {
            ("has another type", "Delete it there")
        } else {
            continue;
        };
        return Err(Failure::stop(
            format!("group {} {why} on the target", quoted(&it.group)),
            format!("{remedy} or leave it out with --exclude-groups, and run the cutover again."),
        ));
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
