//! Ottla's special values of ListOffsets and DeleteRecords, which list and give up the holes of one
//! replica. No API of Kafka has them. Kafka returns UNSUPPORTED_VERSION and OFFSET_OUT_OF_RANGE.

/// The offset of DeleteRecords that gives up the records which no reachable replica has. Any replica
/// accepts it, and responds before it has finished.
pub const ACCEPT_LOSS: i64 = -1000;

/// The timestamps of ListOffsets below this value are hole queries.
const QUERIES_END: i64 = i64::MIN / 2;

/// A query for the first hole that ends after this offset, sent to any replica with replica ID -2.
///
/// The response has the hole's start as its offset and the hole's end as its timestamp, or -1 for
/// both. Its leader epoch is a [`RepairStatus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoleQuery(pub i64);

impl HoleQuery {
    /// The query with this timestamp.
    pub fn of(timestamp: i64) -> Option<HoleQuery> {
        (timestamp < QUERIES_END).then(|| HoleQuery(timestamp - i64::MIN))
    }

    /// The timestamp of the request.
    pub fn timestamp(self) -> i64 {
        i64::MIN + self.0.clamp(0, -QUERIES_END - 1)
    }
}

/// The state of a replica's repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStatus {
    /// Its attempts to fill the holes have failed. It keeps trying.
    pub has_failed: bool,
    /// It is elected, and does not lead until replicas that may have more records respond.
    pub awaits_replicas: bool,
    /// It may have lost records at its end, which no other replica has confirmed or supplied yet.
    pub has_unconfirmed_end: bool,
    /// It has received [`ACCEPT_LOSS`], and has not finished yet.
    pub accepts_loss: bool,
}

impl RepairStatus {
    /// Decodes the leader epoch of a response.
    pub fn from_bits(bits: i32) -> RepairStatus {
        let has = |bit: u32| bits & (1 << bit) != 0;
        RepairStatus {
            has_failed: has(0),
            awaits_replicas: has(1),
            has_unconfirmed_end: has(2),
            accepts_loss: has(3),
        }
    }

    /// The leader epoch of the response.
    pub fn bits(self) -> i32 {
        i32::from(self.has_failed)
            | i32::from(self.awaits_replicas) << 1
            | i32::from(self.has_unconfirmed_end) << 2
            | i32::from(self.accepts_loss) << 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_and_statuses_round_trip() {
        for query in [0, 7, (1 << 62) - 1].map(HoleQuery) {
            assert_eq!(HoleQuery::of(query.timestamp()), Some(query));
        }
        assert_eq!(HoleQuery::of(-1001), None);
        for bits in 0..16 {
            assert_eq!(RepairStatus::from_bits(bits).bits(), bits);
        }
    }
}
