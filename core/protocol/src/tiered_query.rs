//! Ottla's special timestamps of ListOffsets, which report the state of a tiered partition in the
//! response's offset. No API of Kafka has that state. Kafka returns UNSUPPORTED_VERSION for them.

/// A property of a tiered partition. Its value is -1 if the leader does not know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TieredQuery {
    /// The size of the records in the object store.
    RemoteBytes = -1001,
    /// The size of the records that are not uploaded yet.
    PendingBytes = -1002,
    /// For how many milliseconds an upload has been due without one completing.
    UploadLagMs = -1003,
}

impl TieredQuery {
    /// The query with this timestamp.
    pub fn of(timestamp: i64) -> Option<TieredQuery> {
        let all = [Self::RemoteBytes, Self::PendingBytes, Self::UploadLagMs];
        all.into_iter().find(|it| *it as i64 == timestamp)
    }
}
