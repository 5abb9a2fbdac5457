//! The first bytes of each value, which a producer writes and a consumer checks.

/// The smallest value that has space for the stamp.
pub const MIN_RECORD_BYTES: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    /// Tells this run's records from any others in the topic.
    pub(crate) run: u64,
    /// The time at which the record was due, on the run's clock.
    pub(crate) due_us: u64,
    pub(crate) producer: u32,
    /// Counts the producer's records in this partition, and wraps around.
    pub(crate) sequence: u32,
}

impl Stamp {
    pub(crate) fn write(self, value: &mut [u8]) {
        value[..8].copy_from_slice(&self.run.to_be_bytes());
        value[8..16].copy_from_slice(&self.due_us.to_be_bytes());
        value[16..20].copy_from_slice(&self.producer.to_be_bytes());
        value[20..24].copy_from_slice(&self.sequence.to_be_bytes());
    }

    /// Returns `None` if the value is too short.
    pub(crate) fn read(value: &[u8]) -> Option<Stamp> {
        let (run, rest) = value.split_first_chunk()?;
        let (due_us, rest) = rest.split_first_chunk()?;
        let (producer, rest) = rest.split_first_chunk()?;
        Some(Stamp {
            run: u64::from_be_bytes(*run),
            due_us: u64::from_be_bytes(*due_us),
            producer: u32::from_be_bytes(*producer),
            sequence: u32::from_be_bytes(*rest.first_chunk()?),
        })
    }
}
