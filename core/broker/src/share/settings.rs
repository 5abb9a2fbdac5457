//! The configs of a share group that its share partitions use, in parsed form.

use ottla_metadata::Image;
use ottla_metadata::config::{GroupConfig, StaticConfig, dead_letters};
use ottla_share::Settings;

/// `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetReset {
    Latest,
    Earliest,
    /// The first record that is at most this many milliseconds old.
    ByDuration(i64),
}

/// The settings of one share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct GroupSettings {
    pub partition: Settings,
    pub reset: OffsetReset,
    pub is_read_committed: bool,
}

impl GroupSettings {
    pub fn of(statics: &StaticConfig, image: &Image, group: &str) -> GroupSettings {
        let config = image.group_config(group, statics);
        let text = |name| config.text(name).unwrap_or_default();
        let delivery_limit = config.integer("share.delivery.count.limit");
        let max_in_flight = config.integer("share.partition.max.record.locks");
        let reset = text("share.auto.offset.reset");
        GroupSettings {
            partition: Settings {
                lock_duration_ms: lock_duration_ms(config),
                delivery_limit: delivery_limit.try_into().unwrap_or(i16::MAX),
                max_in_flight: max_in_flight.try_into().unwrap_or(u32::MAX),
                retry_backoff_ms: config.integer("share.retry.backoff.ms"),
                retry_backoff_max_ms: config.integer("share.retry.backoff.max.ms"),
                allows_renewal: config.is("share.renew.acknowledge.enable"),
                defers_last_attempts: false,
                has_dead_letters: config.text(dead_letters::TOPIC_NAME) != Some(""),
            },
            reset: match reset.strip_prefix("by_duration:") {
                Some(duration) => OffsetReset::ByDuration(duration_ms(duration)),
                None if reset.eq_ignore_ascii_case("earliest") => OffsetReset::Earliest,
                None => OffsetReset::Latest,
            },
            is_read_committed: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
        }
    }
}

pub(super) fn lock_duration_ms(config: GroupConfig<'_>) -> i32 {
    let duration_ms = config.integer("share.record.lock.duration.ms");
    duration_ms.try_into().unwrap_or(i32::MAX)
}

/// The length of an ISO 8601 duration that the controller has validated, such as `P1DT0.5S`.
fn duration_ms(text: &str) -> i64 {
    let terms = text.split_inclusive(|c: char| c.is_ascii_alphabetic());
    let seconds = terms.filter_map(|term| {
        let (number, unit) = term.split_at_checked(term.len() - 1)?;
        let unit = match unit {
            "D" | "d" => 86_400.0,
            "H" | "h" => 3_600.0,
            "M" | "m" => 60.0,
            _ => 1.0,
        };
        Some(number.parse::<f64>().ok()? * unit)
    });
    (seconds.sum::<f64>() * 1000.0).round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_skip_no_record_and_deliver_only_committed_ones() {
        let image = ottla_metadata::ImageBuilder::new().image().clone();
        let settings = GroupSettings::of(&StaticConfig::new(), &image, "g");
        assert_eq!(settings.reset, OffsetReset::Earliest);
        assert!(settings.is_read_committed && settings.partition.has_dead_letters);
        assert_eq!(settings.partition.retry_backoff_ms, 1_000);
    }

    #[test]
    fn durations_are_converted_to_milliseconds() {
        assert_eq!(duration_ms("PT0S"), 0);
        assert_eq!(duration_ms("PT1.5S"), 1_500);
        assert_eq!(duration_ms("P2DT3H4M5S"), 183_845_000);
        assert_eq!(duration_ms("P99999999999999999999D"), i64::MAX);
    }
}
