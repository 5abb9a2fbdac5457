//! The limit that the writers of a topic set on the watermark, for one of its partitions.
//!
//! A promise covers only the records that follow it. So its watermark applies once the query has
//! reached an end offset that was requested after the promise. Until then, the limit is the greatest
//! time that the query has read, less the disorder of the existing records.

use crate::promise::Promise;

/// No record from `offset` on is older than `watermark_ms`.
#[derive(Clone, Copy)]
struct Mark {
    watermark_ms: i64,
    offset: i64,
}

pub(super) struct Hold {
    pub(super) promise: Promise,
    /// The greatest disorder of any promise.
    disorder_ms: i64,
    /// The watermark of the last mark that the query has reached.
    reached_ms: i64,
    /// The oldest and the newest mark ahead. A query that always lags still reaches the oldest.
    marks: [Option<Mark>; 2],
}

impl Hold {
    pub(super) fn new() -> Hold {
        Hold {
            promise: Promise::NO_WRITER,
            disorder_ms: 0,
            reached_ms: i64::MAX,
            marks: [None; 2],
        }
    }

    pub(super) fn set_promise(&mut self, promise: Promise) {
        if promise.withdraws(&self.promise) {
            self.reached_ms = i64::MIN;
            self.marks = [None; 2];
        }
        self.promise = promise;
        // The records of a dropped writer stay in the topic.
        self.disorder_ms = self.disorder_ms.max(promise.disorder_ms);
    }

    pub(super) fn add_mark(&mut self, watermark_ms: i64, offset: i64) {
        let index = usize::from(self.marks[0].is_some());
        self.marks[index] = Some(Mark {
            watermark_ms,
            offset,
        });
    }

    /// The limit for a partition that is processed up to `offset`, and has reached `time_ms`.
    pub(super) fn limit(&mut self, offset: Option<i64>, time_ms: i64) -> i64 {
        while let Some(mark) = self.marks[0].take_if(|it| Some(it.offset) <= offset) {
            self.reached_ms = self.reached_ms.max(mark.watermark_ms);
            self.marks.swap(0, 1);
        }
        let unread_ms = match self.disorder_ms {
            i64::MAX => i64::MIN,
            disorder_ms => time_ms.saturating_sub(disorder_ms),
        };
        let existing_ms = self.reached_ms.max(unread_ms);
        existing_ms.min(self.promise.watermark_ms)
    }
}
