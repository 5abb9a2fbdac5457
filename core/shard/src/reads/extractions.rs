//! Reads the contents of selected records for dead letters, which are produced again.
//!
//! | stage | event | next |
//! |---|---|---|
//! | (requested) | | reading |
//! | reading | the batches | decoding, in a job |
//! | any | the job's product, or an error | (done) |
//!
//! Every [`crate::ShardCommand::Extract`] gets exactly one [`ShardReply::Extracted`].

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_log::{Extracted, LogJob, Selection};
use ottla_machine::{Emit, LeaderEpoch, Offset};
use ottla_protocol::ErrorCode;

use crate::partition::Partition;
use crate::partition::query::{PendingQuery, QueryKind, Requester};
use crate::state::operations::OpKind;
use crate::{Answer, Isolation, Read, ShardEffects, ShardReply, Source, limits};

/// The extractions in progress, by the requester's number, which their operations carry too.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extractions {
    /// The selections of those whose job has not started.
    waiting: BTreeMap<u64, Selection>,
}

impl Extractions {
    /// Starts an extraction. Returns a read for the shard to execute, whose result goes to
    /// [`Extractions::on_log_read`].
    pub fn start(
        &mut self,
        number: u64,
        partition: &Partition,
        selection: Selection,
        fx: &mut ShardEffects,
    ) -> Option<PendingQuery> {
        let from = selection.offsets.first().map_or(Offset(0), |it| it.start);
        let log_start = partition.replica().map(|it| it.log().start_offset());
        if let Some(next) = log_start.filter(|start| from < *start) {
            let deleted = Extracted {
                next,
                ..Extracted::default()
            };
            fx.reply(ShardReply::Extracted(number, Ok(deleted)));
            return None;
        }
        self.waiting.insert(number, selection);
        let read = Read {
            partition: partition.id,
            current_leader_epoch: LeaderEpoch::NONE,
            from,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            max_bytes: limits::LOAD_BYTES.of(fx.switch()),
            at_least_one: true,
            counts_only: false,
            isolation: Isolation::ReadUncommitted,
            source: Source::Leader,
            watch: None,
        };
        let requester = Requester::Extraction(number);
        Some(PendingQuery::new(requester, QueryKind::Read(read)))
    }

    /// Handles the log's response to a read.
    pub fn on_log_read(&mut self, number: u64, answer: Answer, fx: &mut ShardEffects) {
        let records = match answer {
            Answer::Read(read) => read.records,
            Answer::Refused(refused) => return self.fail(number, refused.error, fx),
            other => unreachable!("a read returns records or an error, not {other:?}"),
        };
        match records.is_empty() {
            // A new leader's high watermark has not reached the records yet.
            true => self.fail(number, ErrorCode::OffsetNotAvailable, fx),
            false => self.decode(number, records.leading_bytes(), fx),
        }
    }

    fn decode(&mut self, number: u64, batches: Bytes, fx: &mut ShardEffects) {
        if let Some(selection) = self.waiting.remove(&number) {
            let op = OpKind::Extraction.owner().op(number);
            fx.work(op, LogJob::Extract(batches, selection));
        }
    }

    fn fail(&mut self, number: u64, error: ErrorCode, fx: &mut ShardEffects) {
        self.waiting.remove(&number);
        fx.reply(ShardReply::Extracted(number, Err(error)));
    }
}
