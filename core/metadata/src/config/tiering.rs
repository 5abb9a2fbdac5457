//! The configs of a topic for tiered storage (KIP-405, KIP-950), and the rules between them.

use std::collections::BTreeMap;
use std::fmt;

use ottla_formats::manifest::{MIN_LEADER_EPOCH, RESTORE_COPY, RESTORE_SOURCE};
use ottla_formats::properties::entries;
use ottla_machine::LeaderEpoch;
use ottla_protocol::Uuid;

use super::Layers;

/// The value of a local retention limit that stands for the total limit.
const AS_TOTAL: i64 = -2;

/// The cluster's config that identifies its object store.
pub const STORE_ID: &str = "remote.log.storage.id";

/// The value of [`STORE_ID`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreId {
    /// It is not set. A store may exist: that of an earlier release, or the source of a restore.
    Unrecorded,
    /// `new`: the cluster has no store yet, so a broker may create one.
    New,
    /// The cluster's store has this id.
    Known(Uuid),
}

impl StoreId {
    /// Parses the config's value. Returns `None` if it is invalid.
    pub fn parse(value: Option<&str>) -> Option<StoreId> {
        match value.map(str::trim) {
            None => Some(StoreId::Unrecorded),
            Some("new") => Some(StoreId::New),
            Some(id) => id.parse().ok().map(StoreId::Known),
        }
    }
}

/// The topic whose remote records a restored topic continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreSource {
    /// The id of its cluster.
    pub cluster: String,
    /// Its id.
    pub topic: Uuid,
    /// The first leader epoch of the restored topic, which exceeds those of the source.
    pub epoch: LeaderEpoch,
}

impl RestoreSource {
    /// The source in a topic's own configs, if it was restored.
    pub fn of(configs: &BTreeMap<String, String>) -> Option<RestoreSource> {
        RestoreSource::parse(configs.get(RESTORE_SOURCE)?)
    }

    fn parse(text: &str) -> Option<RestoreSource> {
        let (cluster, rest) = text.split_once('/')?;
        let (topic, epoch) = rest.split_once('/')?;
        let is_name = !matches!(cluster, "" | "." | "..");
        Some(RestoreSource {
            cluster: is_name.then(|| cluster.to_owned())?,
            topic: topic.parse().ok()?,
            epoch: LeaderEpoch(epoch.parse().ok().filter(|it| (1..1 << 30).contains(it))?),
        })
    }
}

impl fmt::Display for RestoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.cluster, self.topic, self.epoch)
    }
}

/// The effective tiering configs of one topic. A negative limit means none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is the effective value of a topic config"
)]
pub struct TieringConfig {
    /// `remote.storage.enable`.
    pub is_enabled: bool,
    /// Whether tiering is enabled and `remote.log.copy.disable` is not set.
    pub uploads: bool,
    /// `remote.log.delete.on.disable`.
    pub deletes_on_disable: bool,
    /// `retention.ms`, if `cleanup.policy` includes `delete`.
    pub retention_ms: i64,
    /// `retention.bytes`, if `cleanup.policy` includes `delete`.
    pub retention_bytes: i64,
    /// `local.retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.log.upload.max.wait.ms`.
    pub max_wait_ms: i64,
    /// [`RESTORE_SOURCE`].
    pub source: Option<RestoreSource>,
    /// [`RESTORE_COPY`].
    pub copies_source: bool,
    /// [`MIN_LEADER_EPOCH`].
    pub min_leader_epoch: Option<LeaderEpoch>,
    /// The effective values of the configs that decide which records the topic keeps. A restore
    /// needs them, because its cluster may have other defaults.
    pub retention_configs: Vec<(String, String)>,
}

fn has_policy(layers: &Layers<'_>, policy: &str) -> bool {
    entries(&layers.text("cleanup.policy").unwrap_or_default()).any(|it| it == policy)
}

fn retention_configs(layers: &Layers<'_>) -> Vec<(String, String)> {
    let mut configs = Vec::new();
    for name in ["retention.ms", "retention.bytes"] {
        configs.push((name.to_owned(), layers.integer(name).to_string()));
    }
    for name in ["local.retention.ms", "local.retention.bytes"] {
        if layers.integer(name) != AS_TOTAL {
            configs.push((name.to_owned(), layers.integer(name).to_string()));
        }
    }
    if !has_policy(layers, "delete") {
        configs.push(("cleanup.policy".to_owned(), String::new()));
    }
    configs
}

impl TieringConfig {
    /// Resolves each config through the layers.
    pub fn resolve(layers: &Layers<'_>) -> TieringConfig {
        let is_enabled = layers.is("remote.storage.enable");
        let uploads = is_enabled && !layers.is("remote.log.copy.disable");
        let deletes = has_policy(layers, "delete");
        let total = |name| if deletes { layers.integer(name) } else { -1 };
        let (retention_ms, retention_bytes) = (total("retention.ms"), total("retention.bytes"));
        // Without uploads, a lower local limit would delete the only copy.
        let local = |name, total| match layers.integer(name) {
            limit if uploads && limit != AS_TOTAL => limit,
            _ => total,
        };
        let min_leader_epoch = layers.text(MIN_LEADER_EPOCH).and_then(|it| it.parse().ok());
        TieringConfig {
            is_enabled,
            uploads,
            deletes_on_disable: layers.is("remote.log.delete.on.disable"),
            retention_ms,
            retention_bytes,
            local_retention_ms: local("local.retention.ms", retention_ms),
            local_retention_bytes: local("local.retention.bytes", retention_bytes),
            max_wait_ms: layers.integer("remote.log.upload.max.wait.ms"),
            source: (layers.text(RESTORE_SOURCE)).and_then(|it| RestoreSource::parse(&it)),
            copies_source: layers.is(RESTORE_COPY),
            min_leader_epoch: min_leader_epoch.map(LeaderEpoch),
            retention_configs: retention_configs(layers),
        }
    }

    /// Whether these configs allow for records in the object store. An [`crate::Untiered`] topic
    /// may have some in any case.
    pub fn may_have_objects(&self) -> bool {
        self.is_enabled || self.deletes_on_disable
    }

    /// Checks that the configs do not contradict each other.
    pub(super) fn check(&self, layers: &Layers<'_>) -> Result<(), String> {
        if self.source.is_none() && layers.text(RESTORE_SOURCE).is_some() {
            return Err(format!(
                "{RESTORE_SOURCE} must have the form CLUSTER_ID/TOPIC_ID/LEADER_EPOCH. Use `ottla \
                 topic restore`, which sets it."
            ));
        }
        if !self.is_enabled {
            return Ok(());
        }
        if has_policy(layers, "compact") {
            return Err(
                "Tiered storage does not support compacted topics: remove `compact` from \
                        cleanup.policy, or leave remote.storage.enable off."
                    .to_owned(),
            );
        }
        for (local_name, name) in [
            ("local.retention.ms", "retention.ms"),
            ("local.retention.bytes", "retention.bytes"),
        ] {
            let (local, total) = (layers.integer(local_name), layers.integer(name));
            if local == AS_TOTAL || local == total {
                continue;
            }
            if 0 <= total && !(0..=total).contains(&local) {
                return Err(format!(
                    "{local_name} ({local}) must not exceed {name} ({total}); -1 means no limit."
                ));
            }
            if !self.uploads {
                return Err(format!(
                    "With remote.log.copy.disable=true, new records stay on the brokers' disks. \
                     Set {local_name} to -2 or to the value of {name}."
                ));
            }
        }
        Ok(())
    }
}
