//! One consumer's thread: times the run's records, and checks that each producer's records arrive
//! once and in order. It has assigned partitions, so it leaves no group or offsets behind.

use ottla_client::{Blocking, Consumer, Error, Start, TopicPartition};

use crate::plan::Plan;
use crate::shared::Shared;
use crate::stamp::Stamp;
use crate::tally::Arrivals;

/// The next sequence number of each producer in each of a consumer's partitions.
#[derive(Debug, Default)]
struct Sequences {
    next: Vec<u32>,
    reached: u64,
    out_of_sequence: u64,
}

impl Sequences {
    fn on_record(&mut self, slot: usize, sequence: u32) {
        let ahead = sequence.wrapping_sub(self.next[slot]).cast_signed();
        self.out_of_sequence += u64::from(ahead != 0);
        if let Ok(skipped) = u64::try_from(ahead) {
            self.reached += skipped + 1;
            self.next[slot] = sequence.wrapping_add(1);
        }
    }
}

pub(crate) struct Receiver {
    pub(crate) consumer: Consumer,
    run: u64,
    sequences: Sequences,
}

impl Receiver {
    /// Assigns the partitions of the consumer with this index in its set, at their ends.
    pub(crate) fn new(
        consumer: Consumer,
        index: usize,
        run: u64,
        plan: &Plan,
    ) -> Result<Receiver, Error> {
        let partitions = (index..plan.partitions).step_by(plan.consumers);
        let sequences = Sequences {
            next: vec![0; partitions.len() * plan.producers],
            ..Sequences::default()
        };
        let partitions = partitions.map(|it| TopicPartition::new(&*plan.topic, it as i32));
        consumer.assign(partitions.map(|it| (it, Start::Latest)))?;
        Ok(Receiver {
            consumer,
            run,
            sequences,
        })
    }

    /// Returns once the consumer is stopped.
    pub(crate) fn run(&mut self, shared: &Shared<'_>) -> Result<(), Error> {
        let (plan, mut arrivals) = (shared.plan, Arrivals::default());
        while let Some(batch) = self.consumer.next().wait()? {
            let now_us = shared.now_us();
            for slice in batch.slices() {
                let chunk = slice.chunk();
                let first = chunk.partition().partition as usize / plan.consumers * plan.producers;
                for entry in slice.entries() {
                    if let Some(stamp) = chunk.bytes(entry.value).and_then(Stamp::read)
                        && stamp.run == self.run
                        && (stamp.producer as usize) < plan.producers
                    {
                        let slot = first + stamp.producer as usize;
                        self.sequences.on_record(slot, stamp.sequence);
                        arrivals.push(stamp.due_us);
                    }
                }
            }
            let mut totals = shared.totals();
            totals.consumed.add(&mut arrivals, now_us, &shared.window());
            totals.reached += std::mem::take(&mut self.sequences.reached);
            totals.out_of_sequence += std::mem::take(&mut self.sequences.out_of_sequence);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_duplicates_are_out_of_sequence_and_wrapping_is_not() {
        for (first, received, reached, out_of_sequence) in [
            (0, [0, 1, 2], 3, 0),
            (0, [0, 3, 4], 5, 1),
            (0, [0, 0, 1], 2, 1),
            (0, [1, 0, 2], 3, 2),
            (u32::MAX, [u32::MAX, 0, 1], 3, 0),
        ] {
            let mut it = Sequences {
                next: vec![first],
                ..Sequences::default()
            };
            for sequence in received {
                it.on_record(0, sequence);
            }
            assert_eq!((it.reached, it.out_of_sequence), (reached, out_of_sequence));
        }
    }
}
