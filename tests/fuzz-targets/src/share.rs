//! Loads a share partition from arbitrary stored state, and sends it arbitrary acknowledgements.

use ottla_machine::{Offset, Switch, Time};
use ottla_share::{
    AcquireMode, Demand, RecordState, Settings, SharePartition, StateRange, WireBatch, limits,
    parse_batches,
};

use crate::Chooser;

const SETTINGS: Settings = Settings {
    lock_duration_ms: 1_000,
    delivery_limit: 3,
    max_in_flight: 100,
    retry_backoff_ms: 20,
    retry_backoff_max_ms: 60,
    allows_renewal: true,
    defers_last_attempts: false,
    has_dead_letters: true,
};

/// Mostly an offset just above `base`, and sometimes an extreme one.
fn offset(chooser: &mut Chooser<'_>, base: i64) -> i64 {
    let extremes = [i64::MIN, -2, -1, limits::MAX_OFFSET, i64::MAX - 1, i64::MAX];
    match chooser.byte() {
        extreme @ 250.. => extremes[usize::from(extreme - 250)],
        small => base.saturating_add(i64::from(small % 4)),
    }
}

fn load(chooser: &mut Chooser<'_>) -> Option<SharePartition> {
    let start = offset(chooser, 0);
    let ranges = (0..chooser.byte() % 4).map(|_| {
        let first = offset(chooser, start);
        Some(StateRange {
            offsets: Offset(first)..Offset(offset(chooser, first)),
            state: RecordState::from_id((chooser.byte() % 5) as i8)?,
            delivery_count: offset(chooser, 0).clamp(i16::MIN.into(), i16::MAX.into()) as i16,
        })
    });
    let ranges: Vec<StateRange> = ranges.collect::<Option<_>>()?;
    SharePartition::load(
        Time::ZERO,
        Offset(start),
        &ranges,
        &SETTINGS,
        Switch::default(),
    )
}

fn acknowledge(chooser: &mut Chooser<'_>, partition: &mut SharePartition, now: Time) {
    let types = [(); 4].map(|()| (chooser.byte() % 7) as i8 - 1);
    let mut last = partition.start_offset().0;
    let batches = (0..=chooser.byte() % 2).map(|_| {
        let first = offset(chooser, last);
        last = offset(chooser, first);
        (
            first,
            last,
            &types[..[1, 1, 1, 0, 2, 3, 4, 1][chooser.below(8)]],
        )
    });
    let batches: Vec<WireBatch<'_>> = batches.collect();
    if let Ok(acknowledgements) = parse_batches(&batches, true, &mut 6) {
        let _ = partition.acknowledge(now, "m", &acknowledgements, &SETTINGS);
    }
}

/// The input chooses the stored state, and then one acknowledgement request per round.
pub fn share(bytes: &[u8]) {
    let mut chooser = Chooser(bytes);
    let Some(mut partition) = load(&mut chooser) else {
        return;
    };
    let demand = Demand {
        member: "m".into(),
        max_records: 8,
        mode: AcquireMode::RecordLimit,
    };
    let mut now = Time::ZERO;
    while !chooser.0.is_empty() {
        if let Some(read) = partition.next_read(demand.max_records, &SETTINGS) {
            partition.acquire(now, &demand, read, &SETTINGS);
        }
        acknowledge(&mut chooser, &mut partition, now);
        now = now.after_ms(chooser.byte().into());
        partition.on_time(now, &SETTINGS);
        for letter in partition.take_dead_letters() {
            partition.on_dead_lettered(letter.offsets);
        }
        if partition.take_write().is_some() {
            partition.on_committed(now, &SETTINGS);
        }
        partition.check();
    }
}
