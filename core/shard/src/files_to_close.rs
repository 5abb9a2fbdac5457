//! Defers closing files that a log has released because of retention, the open file limit, topic
//! deletion or truncation.
//!
//! A multi-partition fetch holds file ranges while it waits for its other partitions, before they
//! are in any output buffer. So a file stays open until the owner reports that all pending reads
//! started after its release ([`ShardCommand::ReadsSince`]).
//!
//! [`ShardCommand::ReadsSince`]: crate::ShardCommand::ReadsSince

use std::collections::VecDeque;

use ottla_machine::{DiskOp, Effects, File, Time, plant, sometimes};

use crate::Shard;
use crate::operations::OpKind;

/// Files to be closed, by when they were let go.
#[derive(Clone, Debug, Default)]
pub(crate) struct FilesToClose(VecDeque<(Time, File)>);

impl FilesToClose {
    pub(crate) fn add(&mut self, at: Time, file: File) {
        self.0.push_back((at, file));
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether any that was let go by then is still open.
    pub(crate) fn holds(&self, by: Time) -> bool {
        self.0.front().is_some_and(|(at, _)| *at <= by)
    }

    /// The next file that was let go before `oldest`: no read that began then or later has seen it.
    fn unread(&mut self, oldest: Time) -> Option<File> {
        let (_, file) = self.0.pop_front_if(|(at, _)| *at < oldest)?;
        Some(file)
    }
}

impl Shard {
    /// Whether [`ShardCommand::ReadsSince`](crate::ShardCommand::ReadsSince) is of any use.
    pub fn holds_files(&self) -> bool {
        self.files_to_close.len() > 0
    }

    /// Closes what nobody can name any more (H6).
    pub(crate) fn close_files(&mut self, oldest: Time, fx: &mut Effects<Shard>) {
        plant!(fx, "file-closed-under-pending-response" => let oldest = Time::NEVER);
        while let Some(file) = self.files_to_close.unread(oldest) {
            let number = self.number();
            self.disk(OpKind::Close, number, DiskOp::Close(file), fx);
        }
        self.open_truncated();
        sometimes!(fx, "a file was kept open for an answer in work", if self.holds_files());
    }
}
