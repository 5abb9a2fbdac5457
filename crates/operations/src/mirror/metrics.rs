//! The metrics of a running mirror. The mirror updates them, and any thread can report them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_machine::Inspect;

use crate::units;

/// A handle to the metrics of one mirror.
#[derive(Clone, Debug, Default)]
pub struct Metrics(Arc<Mutex<Values>>);

#[derive(Debug, Default)]
pub(super) struct Values {
    pub(super) records: u64,
    pub(super) bytes: u64,
    /// Unknown until the first copy.
    pub(super) lag: Option<u64>,
    pub(super) errors: u64,
    pub(super) stopped_partitions: usize,
    /// When both clusters last listed their topics.
    pub(super) contact_ms: i64,
    pub(super) is_copying: bool,
    /// With standby topics, the time up to which the target has all records.
    pub(super) synced_ms: Option<i64>,
    /// With standby topics, when the source had the group offsets that the target has.
    pub(super) groups_ms: Option<i64>,
}

impl Metrics {
    pub(super) fn values(&self) -> MutexGuard<'_, Values> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// False while the mirror starts, or starts again after an error.
    pub fn is_copying(&self) -> bool {
        self.values().is_copying
    }

    /// Reports the metrics that `docs/metrics.md` describes.
    pub fn inspect(&self, out: &mut dyn Inspect) {
        let it = self.values();
        out.counter("ottla_mirror_records_total", &[], it.records);
        out.counter("ottla_mirror_bytes_total", &[], it.bytes);
        out.counter("ottla_mirror_errors_total", &[], it.errors);
        if let Some(lag) = it.lag {
            out.gauge("ottla_mirror_lag", &[], lag as i64);
        }
        // The ages must grow while a cluster is unreachable, so they are not stored.
        let age = |ms: i64| (units::now_ms() - ms).max(0) / 1000;
        if let Some(ms) = it.synced_ms {
            out.gauge("ottla_mirror_lag_seconds", &[], age(ms));
        }
        if let Some(ms) = it.groups_ms {
            out.gauge("ottla_mirror_group_offsets_age_seconds", &[], age(ms));
        }
        let (stopped, contact) = (it.stopped_partitions as i64, it.contact_ms / 1000);
        out.gauge("ottla_mirror_stopped_partitions", &[], stopped);
        out.gauge("ottla_mirror_contact_timestamp_seconds", &[], contact);
    }
}
