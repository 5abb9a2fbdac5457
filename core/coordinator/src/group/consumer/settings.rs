//! The broker settings of consumer groups that have no group config.

use ottla_metadata::config::StaticConfig;

use crate::group::view::GroupView;

/// The enabled assignors; the first is the default. Java classes other than Kafka's own two cannot
/// be loaded and are skipped.
pub fn consumer_assignors(statics: &StaticConfig) -> Vec<&'static str> {
    let configured = statics.list("group.consumer.assignors").into_iter();
    let known = configured.filter_map(|name| match name {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
            Some("uniform")
        }
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some("range"),
        _ => None,
    });
    let known: Vec<&str> = known.collect();
    match known.is_empty() {
        true => vec!["uniform"],
        false => known,
    }
}

/// `group.consumer.max.size`.
pub(super) fn max_size(view: &GroupView) -> usize {
    let max = view.settings.statics.integer("group.consumer.max.size");
    usize::try_from(max).unwrap_or(0)
}

/// Whether `group.consumer.migration.policy` allows an `upgrade` or a `downgrade`.
pub(super) fn allows_migration(view: &GroupView, direction: &str) -> bool {
    let policy = view
        .settings
        .statics
        .text("group.consumer.migration.policy");
    let policy = policy.unwrap_or_default();
    policy.eq_ignore_ascii_case("bidirectional") || policy.eq_ignore_ascii_case(direction)
}
