//! The bytes available to a parked fetch. When a watch fires, the shard counts the bytes of that
//! partition without reading them. An append therefore costs the same however many partitions and
//! batches the fetch has waited for.

use ottla_protocol::ErrorCode;
use ottla_shard::{Answer, Isolation, PartitionId, Read, WatchKey};

use super::interest::Interest;

/// The counts of a fetch since its last round.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// The slots to count next.
    pub stale: Vec<u32>,
    pub in_flight: usize,
    /// The sum of [`Interest::available`].
    pub bytes: usize,
    /// Whether a partition is read from an older segment. As in Kafka, that ends the wait.
    pub is_lagging: bool,
    /// Whether a partition has an error or a redirect, which only a round can report.
    pub needs_round: bool,
}

impl Tally {
    /// Builds the read that counts a partition and rearms its watch, if one is needed.
    pub fn count(
        &mut self,
        interest: &mut Interest,
        id: Result<PartitionId, ErrorCode>,
        isolation: Isolation,
        watch: WatchKey,
    ) -> Option<Read> {
        let id = id
            .ok()
            .filter(|id| interest.watched.is_none_or(|it| it == *id));
        self.needs_round |= id.is_none();
        let id = id.filter(|_| interest.reading.is_none())?;
        self.in_flight += 1;
        Some(Read {
            counts_only: true,
            ..interest.read(id, usize::MAX, true, isolation, Some(watch))
        })
    }

    pub fn on_counted(&mut self, interest: &mut Interest, answer: &Answer) {
        self.in_flight -= 1;
        match answer {
            Answer::Read(read) if read.available == usize::MAX => self.is_lagging = true,
            Answer::Read(read) if read.diverging.is_none() && read.preferred.is_none() => {
                self.bytes = self.bytes - interest.available + read.available;
                interest.available = read.available;
            }
            _ => self.needs_round = true,
        }
    }
}
