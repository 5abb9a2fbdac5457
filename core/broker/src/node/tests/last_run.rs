//! A node learns from its directory how long it has been down.

use super::*;
use crate::log_dirs::boot::last_run;

const HOUR: i64 = 3_600_000;

/// Runs a node `hours` after the first start. Returns whether it held back deletions, and its disk
/// after a power loss.
fn run_at(media: Media, hours: i64) -> (bool, Media) {
    let mut world = World::unstarted(media, 1);
    world.now.wall.0 += hours * HOUR;
    world.start(starting(&[], hours as u64 % 90));
    let mut world = world.up();
    world.rest();
    let is_warning = |(level, text): &(Level, String)| {
        *level == Level::Warn && text.starts_with("holding back deletions by age")
    };
    let is_holding = world.broker.clock.downtime.is_holding();
    assert_eq!(world.notes.iter().any(is_warning), is_holding);
    (is_holding, world.disk.media.durable_image())
}

#[test]
fn hold_starts_after_a_long_gap_and_outlasts_crashes() {
    let mut media = empty();
    for (hours, holds) in [
        (0, false),
        (20, false),
        (40, false),
        (200, true),
        (210, true),
        (225, false),
    ] {
        let is_holding;
        (is_holding, media) = run_at(media, hours);
        assert_eq!(is_holding, holds, "after {hours} hours");
    }
}

#[test]
fn modification_times_replace_a_missing_or_corrupt_file() {
    for contents in [None, Some("17000"), Some("1700000000000 -5 0\n")] {
        for (hours, holds) in [(20, false), (200, true)] {
            let mut disk = Disk::over(lived());
            disk.media.unlink(last_run::FILE).expect("it was written");
            if let Some(contents) = contents {
                disk.put("", last_run::FILE, contents.as_bytes());
            }
            assert_eq!(run_at(disk.media, hours).0, holds, "{contents:?}");
        }
    }
}
