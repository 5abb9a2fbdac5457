//! The external inputs of group decisions (metadata and node settings), and their timer keys.

use std::sync::Arc;

use ottla_machine::{Offset, Rng, Switch, Ticket};
use ottla_metadata::Image;
use ottla_metadata::config::{GroupConfig, StaticConfig};

/// The external inputs of group decisions.
#[derive(Clone, Debug)]
pub struct GroupView {
    /// The committed metadata.
    pub image: Arc<Image>,
    /// The node's settings.
    pub settings: Arc<GroupCoordinatorConfig>,
    /// Generates member ids. Each incarnation and partition has its own stream.
    pub rng: Rng,
    /// The simulator's planted bug and limits.
    pub switch: Switch,
}

impl GroupView {
    /// The effective configs of a group.
    pub fn config(&self, group: &str) -> GroupConfig<'_> {
        self.image.group_config(group, &self.settings.statics)
    }

    /// Whether a group reads an added partition or a recreated topic from offset 0.
    pub(super) fn reads_new_partitions(&self, group: &str) -> bool {
        self.config(group).is("new.partitions.from.start")
    }

    /// Whether a static member that returns with another subscription gets another assignment.
    pub(super) fn rebalances_static_members(&self) -> bool {
        let statics = &self.settings.statics;
        statics.is("group.static.rejoin.rebalance.enable")
    }
}

/// The node's group coordinator settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCoordinatorConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout_ms: i32,
    /// All settings, for the defaults and bounds of group configs.
    pub statics: StaticConfig,
    /// Whether `group.max.size` allows `member` to join.
    pub max_size: usize,
    /// `group.initial.rebalance.delay.ms`.
    pub initial_rebalance_delay_ms: i64,
    /// `offset.metadata.max.bytes`.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.absent.groups`.
    pub offsets_retention_absent_groups: usize,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval_ms: i64,
}

impl GroupCoordinatorConfig {
    /// Reads the settings from the static configuration.
    pub fn new(statics: &StaticConfig) -> GroupCoordinatorConfig {
        let int = |name: &str| i32::try_from(statics.integer(name)).unwrap_or(i32::MAX);
        let size = |name: &str| usize::try_from(statics.integer(name)).unwrap_or(0);
        GroupCoordinatorConfig {
            min_session_timeout_ms: int("group.min.session.timeout.ms"),
            max_session_timeout_ms: int("group.max.session.timeout.ms"),
            statics: statics.clone(),
            max_size: size("group.max.size"),
            initial_rebalance_delay_ms: statics.integer("group.initial.rebalance.delay.ms").max(0),
            offset_metadata_max_bytes: size("offset.metadata.max.bytes"),
            offsets_retention_ms: statics
                .integer("offsets.retention.minutes")
                .saturating_mul(60_000),
            offsets_retention_absent_groups: size("offsets.retention.absent.groups"),
            offsets_retention_check_interval_ms: statics
                .integer("offsets.retention.check.interval.ms"),
        }
    }
}

/// The keys of group deadlines.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The session timeout of a member, or of a pending member id.
    Member(Arc<str>, Arc<str>),
    /// The end of a group's wait for JoinGroup requests, or the retry of an empty group's record.
    Join(Arc<str>),
    /// The end of a group's wait for SyncGroup requests.
    Sync(Arc<str>),
    /// Checks whether a group's assignment is committed. It is at or below this offset, once known.
    Assignment(Arc<str>, Option<Offset>),
    /// Follows a change of a group's protocol with a decision, which settles its soft state.
    Conversion,
    /// The next expiration check.
    Expiry,
    /// A test has advanced the clock to see offsets expire, so absent groups keep none. Never scheduled.
    ForcedExpiry,
    /// Continues the scan for offsets of deleted topics.
    Deletion,
    /// Restores the next groups from the log.
    Restore,
    /// A deadline of a consumer group.
    Consumer(ConsumerTimer),
    /// A deadline of a share group.
    Share(ShareTimer),
    /// A deadline of a streams group.
    Streams(StreamsTimer),
    /// Continues a long listing.
    List(Ticket),
}

/// The deadlines of consumer groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConsumerTimer {
    /// A timeout of a member, by group and member id.
    Member(Arc<str>, Arc<str>, MemberTimeout),
    /// The next slice or the refresh of a search, by group and regular expression.
    Search(Arc<str>, Arc<str>),
    /// The end of a group's pause after a rejected assignment or downgrade.
    Backoff(Arc<str>),
}

/// The timeouts that remove a member from a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberTimeout {
    /// It sent no heartbeat.
    Session,
    /// It did not acknowledge a revocation.
    Revocation,
    /// A classic member did not send JoinGroup after it was told to.
    Join,
    /// A classic member did not send SyncGroup after it joined.
    Sync,
}

/// The deadlines of share groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShareTimer {
    /// The session timeout of a member.
    Session(Arc<str>, Arc<str>),
    /// Continues a group's work with the share coordinators.
    State(Arc<str>),
    /// Continues the scan for groups with state of deleted topics.
    DeletedTopics,
}

/// The deadlines of streams groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamsTimer {
    /// The session timeout of a group's member.
    Session(Arc<str>, Arc<str>),
    /// The rebalance timeout of a group's member that must revoke tasks.
    Revocation(Arc<str>, Arc<str>),
}
