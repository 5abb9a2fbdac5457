//! Tests of a share partition, with a fake owner.

mod deliveries;
mod model;

use std::ops::Range;

use ottla_machine::Offset;
use ottla_share::Settings;

const SETTINGS: Settings = Settings {
    lock_duration_ms: 1_000,
    delivery_limit: 5,
    max_in_flight: 100,
    retry_backoff_ms: 0,
    retry_backoff_max_ms: 60_000,
    allows_renewal: true,
    defers_last_attempts: false,
    has_dead_letters: false,
};

fn offsets(range: Range<i64>) -> Range<Offset> {
    Offset(range.start)..Offset(range.end)
}
