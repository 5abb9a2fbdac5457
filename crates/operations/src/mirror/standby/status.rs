//! What a mirror last knew about each standby partition. It is stored on the target, because a
//! promotion and `doctor` need it when the source and the mirror are gone.
//!
//! The status is an offset of the group [`STATUS_GROUP`]: the source's end, with the rest as JSON in
//! its metadata string. It is deleted with its topic, and no safety depends on it.

use std::collections::BTreeMap;

use ottla_client::{Admin, Error, TopicPartition};
use ottla_machine::CollectBTree;
use serde::{Deserialize, Serialize};

use super::group_offsets::{self, FetchPositions};
use crate::mirror::clusters::Side;
use crate::mirror::failure::{Failure, Result};

/// The group whose offsets hold the status.
pub const STATUS_GROUP: &str = "__ottla_standby";

/// The status of one partition. All times are in milliseconds since the epoch, on the mirror's clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The high watermark on the source.
    #[serde(skip)]
    pub source_end: i64,
    /// The target has every record that the source had committed at this time.
    pub synced_ms: Option<i64>,
    /// The source had the target's group offsets at this time.
    pub groups_ms: Option<i64>,
    /// No tombstone or marker from before this time was missed.
    pub checked_ms: Option<i64>,
}

/// The status of each partition that has one.
pub async fn read_status(
    admin: &Admin,
) -> std::result::Result<BTreeMap<TopicPartition, Status>, Error> {
    let call = FetchPositions {
        group: STATUS_GROUP.to_owned(),
        require_stable: false,
    };
    let positions = admin.run(call).await?.into_iter();
    // An operator who resets all groups removes the metadata. The status is then unknown.
    let statuses = positions.filter_map(|(id, (source_end, metadata))| {
        let status: Status = serde_json::from_str(&metadata).ok()?;
        Some((
            id,
            Status {
                source_end,
                ..status
            },
        ))
    });
    Ok(statuses.collect_btree())
}

pub(super) async fn write(side: &Side, statuses: &BTreeMap<TopicPartition, Status>) -> Result {
    let positions = statuses.iter().map(|(id, status)| {
        let metadata = serde_json::to_string(status).expect("a status has only numbers");
        (id.clone(), (status.source_end, metadata))
    });
    let groups = BTreeMap::from([(STATUS_GROUP.to_owned(), positions.collect_btree())]);
    match group_offsets::commit(side, &groups)
        .await
        .remove(STATUS_GROUP)
    {
        Some(why) => Err(Failure::retry(why)),
        None => Ok(()),
    }
}
