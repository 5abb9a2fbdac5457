//! Finds the remote segments of a partition that its manifest does not list: expired ones, and
//! those of abandoned uploads. A write of those may arrive late, so listings repeat at growing
//! intervals.
//!
//! The caller must have confirmed that its manifest is the current one, and have no write of it in
//! flight. An unlisted segment of its own or an earlier epoch can then never become listed.

use std::collections::BTreeSet;

use ottla_log::remote::{Manifest, RemoteSegment};
use ottla_machine::Time;

use crate::limits;

#[derive(Clone, Debug, Default)]
pub(super) struct Sweep {
    /// The time of the next listing.
    pub list_at: Option<Time>,
    interval_ms: i64,
    /// The names of the segments to delete.
    pub garbage: Vec<String>,
}

impl Sweep {
    /// Lists now, and again after `interval_ms`.
    pub fn restart(&mut self, now: Time, interval_ms: i64) {
        (self.list_at, self.interval_ms) = (Some(now), interval_ms);
    }

    /// Handles a listing. `uploading` has the ids of the segments that are being written.
    pub fn on_listed(
        &mut self,
        now: Time,
        mut names: Vec<String>,
        manifest: &Manifest,
        uploading: impl IntoIterator<Item = u64>,
    ) {
        let listed = manifest.segments.iter().chain(&manifest.detached);
        let mut live = BTreeSet::new();
        live.extend(listed.map(|it| it.id).chain(uploading));
        names.retain(|name| {
            let parsed = RemoteSegment::parse_name(name);
            parsed.is_some_and(|(epoch, id)| epoch <= manifest.owner && !live.contains(&id))
        });
        self.garbage = names;
        self.list_at = Some(now.after_ms(self.interval_ms));
        self.interval_ms = (self.interval_ms.saturating_mul(4)).min(limits::MAX_SWEEP_INTERVAL_MS);
    }
}

#[cfg(test)]
mod tests {
    use ottla_machine::LeaderEpoch;

    use super::*;

    #[test]
    fn abandoned_uploads_are_garbage_unless_they_may_be_a_successors() {
        let name = |(epoch, id): (i32, u64)| format!("{:020}-{epoch}-{id:016x}", 0);
        let manifest = Manifest {
            owner: LeaderEpoch(5),
            ..Manifest::default()
        };
        let names = [(4, 1), (5, 2), (5, 3), (6, 4)].map(name).to_vec();
        let mut sweep = Sweep::default();
        sweep.on_listed(Time::ZERO, names, &manifest, Some(3));
        assert_eq!(sweep.garbage, [(4, 1), (5, 2)].map(name));
    }
}
