//! When each follower last fetched, which counts for all partitions of its session.

use ottla_machine::{IdMap, Time};

/// The time of the last fetch in each follower's session, by the session's generation.
#[derive(Clone, Debug, Default)]
pub(crate) struct FetchTimes(IdMap<u32, Time>);

impl FetchTimes {
    /// Records a fetch. A new session drops those that have not fetched since `forgotten`.
    pub fn record(&mut self, session: u32, now: Time, forgotten: Time) {
        if self.0.insert(session, now).is_none() {
            self.0.retain(|time| forgotten <= *time);
        }
    }

    /// The time of a session's last fetch.
    pub fn last(&self, session: u32) -> Option<Time> {
        self.0.get(&session).copied()
    }
}
