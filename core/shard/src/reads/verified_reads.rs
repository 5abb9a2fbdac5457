//! Reads and verifies the batches that a query needs from a file. The query is then executed again,
//! and returns those bytes.
//!
//! | a verification | event | next |
//! |---|---|---|
//! | waiting | fewer than [`limits::VERIFIED_READS`] run in its log directory | reading |
//! | reading | a chunk | verifying, in a job unless it is small |
//! | reading, verifying | the range is incomplete and no corruption is found | reading |
//! | reading, verifying | otherwise | (the query is executed again) |

use std::collections::{BTreeMap, VecDeque};

use ottla_log::{LogJob, Verification};
use ottla_machine::{DiskOp, DiskOutput, Emit, Fault, File, Spend};

use crate::partition::Partitions;
use crate::partition::query::PendingQuery;
use crate::state::operations::{OpKind, Operations};
use crate::{ShardEffects, limits};

/// A query that waits for the verification of a file range.
#[derive(Clone, Debug)]
pub(crate) struct UnverifiedRead {
    pub slot: u32,
    pub dir: usize,
    pub query: PendingQuery,
    pub file: File,
}

/// A query and its verification, which is missing if the log has closed the file.
pub(crate) type VerifiedRead = (UnverifiedRead, Option<Box<Verification>>);

/// The verifications in progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct VerifiedReads {
    /// By log directory, so that a slow disk delays only its own readers.
    waiting: BTreeMap<usize, VecDeque<(UnverifiedRead, Box<Verification>)>>,
    /// By the number of the operation. A job owns its verification.
    running: BTreeMap<u64, VerifiedRead>,
}

impl VerifiedReads {
    /// Queues a read. Producers wait for an `urgent` one, so it passes the others.
    pub fn add(&mut self, read: UnverifiedRead, verification: Box<Verification>, urgent: bool) {
        let waiting = self.waiting.entry(read.dir).or_default();
        match urgent {
            true => waiting.push_front((read, verification)),
            false => waiting.push_back((read, verification)),
        }
    }

    /// Starts reads in a log directory until a verification ends or no more may start.
    pub fn advance(
        &mut self,
        dir: usize,
        is_usable: bool,
        partitions: &Partitions,
        operations: &mut Operations,
        fx: &mut ShardEffects,
    ) -> Option<VerifiedRead> {
        while self.running.values().filter(|it| it.0.dir == dir).count() < limits::VERIFIED_READS {
            let Some((read, verification)) = self.waiting.get_mut(&dir)?.pop_front() else {
                self.waiting.remove(&dir);
                break;
            };
            let file = read.file;
            let log = partitions.get(read.slot).and_then(|it| it.open_log());
            if !is_usable || log.is_none_or(|it| it.segment_of(file).is_none()) {
                return Some((read, None));
            }
            let Some((at, len)) = verification.verifier.next_read() else {
                return Some((read, Some(verification)));
            };
            let op = DiskOp::Read { file, at, len };
            let number = operations.disk(OpKind::VerifiedRead(dir), op, fx);
            self.running.insert(number, (read, Some(verification)));
        }
        None
    }

    /// Handles a completed read. Returns the query if it has to start again.
    pub fn on_read(
        &mut self,
        number: u64,
        result: Result<DiskOutput, Fault>,
        fx: &mut ShardEffects,
    ) -> Option<VerifiedRead> {
        let running = self.running.remove(&number);
        let (read, verification) = running.expect("an operation completes once");
        let mut verification = verification.expect("no job owns the verification during a read");
        match result {
            Ok(DiskOutput::Read(bytes))
                if bytes.len() < limits::VERIFY_JOB_BYTES.of(fx.switch()) =>
            {
                fx.spend(Spend::Bytes, bytes.len());
                verification.on_read(&bytes);
                self.resume(read, verification);
            }
            Ok(DiskOutput::Read(bytes)) => {
                let op = OpKind::VerifiedRead(read.dir).owner().op(number);
                fx.work(op, LogJob::Verify(verification, bytes));
                self.running.insert(number, (read, None));
            }
            // The driver reopens a file by its name, which may be missing by now.
            Err(Fault::Broken | Fault::Gone) => {
                verification.verifier.on_unreadable();
                self.resume(read, verification);
            }
            _ => return Some((read, None)),
        }
        None
    }

    /// Handles a verified chunk.
    pub fn on_product(&mut self, number: u64, verification: Box<Verification>) {
        let (read, _) = self.running.remove(&number).expect("a job completes once");
        self.resume(read, verification);
    }

    fn resume(&mut self, read: UnverifiedRead, verification: Box<Verification>) {
        let waiting = self.waiting.entry(read.dir).or_default();
        waiting.push_front((read, verification));
    }
}
