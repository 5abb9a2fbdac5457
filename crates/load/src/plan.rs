//! The load to generate, and when and where each record is due.

use std::time::Duration;

/// A producer without keys sends this many bytes to a partition before it moves on (KIP-794).
const STICKY_BYTES: usize = 16 << 10;

/// The load to generate. All counts are positive, except that there may be no consumers.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The topic, which must exist.
    pub topic: String,
    /// The topic's partition count.
    pub partitions: usize,
    /// The number of producers. Each writes to all partitions.
    pub producers: usize,
    /// The number of consumers that share the partitions, at most one per partition.
    pub consumers: usize,
    /// The number of such sets of consumers. Each set reads every record.
    pub fan_out: usize,
    /// The size of a value, at least [`MIN_RECORD_BYTES`](crate::MIN_RECORD_BYTES).
    pub record_bytes: usize,
    /// Records per second of all producers together, or `None` for full speed.
    pub rate: Option<u64>,
    /// Whether a producer stays on a partition for 16 KiB, instead of for one record.
    pub is_sticky: bool,
    /// The time before the measured time.
    pub warm_up: Duration,
    /// The measured time.
    pub duration: Duration,
    /// After the measured time, the run ends if no outstanding record arrives for this long.
    pub stall_timeout: Duration,
}

impl Plan {
    /// The partition of a producer's record number `sent`. The producers start evenly apart.
    pub(crate) fn partition(&self, producer: usize, sent: u64) -> usize {
        let streak = match self.is_sticky {
            true => STICKY_BYTES.div_ceil(self.record_bytes),
            false => 1,
        };
        let first = producer * self.partitions / self.producers;
        ((first as u64 + sent / streak as u64) % self.partitions as u64) as usize
    }

    /// The schedule of one producer, if the rate is fixed.
    pub(crate) fn schedule(&self, producer: usize) -> Option<Schedule> {
        self.rate.map(|rate| Schedule {
            rate,
            producer: producer as u64,
            producers: self.producers as u64,
        })
    }
}

/// The producers take turns at the records of one even schedule. Records are due on whole
/// milliseconds, because waking a thread for each would cost more than sending it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    rate: u64,
    producer: u64,
    producers: u64,
}

impl Schedule {
    /// The time at which this producer's record number `sent` is due.
    pub(crate) fn due_us(self, sent: u64) -> u64 {
        (sent * self.producers + self.producer) * 1000 / self.rate * 1000
    }

    /// The number of this producer's records that are due before a time.
    pub(crate) fn due_before(self, time_us: u64) -> u64 {
        let of_all = (time_us.div_ceil(1000) * self.rate).div_ceil(1000);
        (of_all.saturating_sub(self.producer)).div_ceil(self.producers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedules(rate: u64, producers: u64) -> impl Iterator<Item = Schedule> {
        (0..producers).map(move |producer| Schedule {
            rate,
            producer,
            producers,
        })
    }

    #[test]
    fn producers_together_send_exactly_the_rate() {
        for (rate, producers) in [(1, 8), (7, 3), (10_000, 1), (1_234_567, 8)] {
            let due = schedules(rate, producers).map(|it| it.due_before(3_000_000));
            assert_eq!(due.sum::<u64>(), 3 * rate);
        }
    }

    #[test]
    fn count_of_due_records_agrees_with_their_times() {
        for schedule in [1, 7, 999, 2500]
            .map(|it| schedules(it, 3))
            .into_iter()
            .flatten()
        {
            for time_us in [0, 1, 999, 1000, 1001, 142_000, 2_500_500] {
                let due = (0..).take_while(|sent| schedule.due_us(*sent) < time_us);
                assert_eq!(schedule.due_before(time_us), due.count() as u64);
            }
        }
    }
}
