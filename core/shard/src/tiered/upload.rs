//! The upload of one remote segment. It reads the local log like a consumer, builds the objects in
//! jobs and writes them. The segment has no effect until the manifest lists it.
//!
//! | scan | event | next |
//! |---|---|---|
//! | Idle | few objects are unwritten | Reading |
//! | Reading | the batches | Scanning |
//! | Scanning | the job's objects | Idle, or Done with the index |
//! | Reading, Scanning | an error | (the upload is abandoned) |
//!
//! A failed write is repeated with the same bytes, so a late one changes nothing.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use ottla_log::LogJob;
use ottla_log::remote::{RemoteJob, RemoteProduct, RemoteSegment, Scanner, SegmentIndex};
use ottla_machine::{LeaderEpoch, Offset, Precondition, StoreOp};

use super::requests::{Caller, Completion, Requests};
use crate::partition::query::{PendingQuery, QueryKind, Requester};
use crate::{Isolation, PartitionId, Read, ShardEffects, Source, limits};

#[derive(Clone, Debug)]
enum Scan {
    Idle(Box<Scanner>),
    Reading(u64, Box<Scanner>),
    Scanning(u64),
    Done(Box<Scanner>),
}

/// The reason why an upload cannot continue now.
#[derive(Clone, Debug)]
pub(super) enum UploadFailure {
    /// The write is repeated after a backoff.
    Store(String),
    /// The upload starts again after a backoff.
    Read(String),
    /// Likewise, but only an operator or retention can end this.
    Corrupt(String),
}

#[derive(Clone, Debug)]
pub(super) struct Upload {
    partition: PartitionId,
    /// The segment, as far as it was known at the start.
    pub segment: RemoteSegment,
    dir: String,
    scan: Scan,
    unsent: VecDeque<(String, Bytes)>,
    sending: BTreeMap<u64, (String, Bytes)>,
    pub failure: Option<UploadFailure>,
}

impl Upload {
    /// Starts an upload to the partition's directory `dir`.
    pub fn new(partition: PartitionId, dir: &str, scanner: Scanner) -> Upload {
        Upload {
            partition,
            segment: scanner.segment,
            dir: format!("{dir}/{}", scanner.segment.name()),
            scan: Scan::Idle(Box::new(scanner)),
            unsent: VecDeque::new(),
            sending: BTreeMap::new(),
            failure: None,
        }
    }

    /// The segment and its leader epochs, once all of its objects are durable.
    pub fn finished(&self) -> Option<(RemoteSegment, &[(LeaderEpoch, Offset)])> {
        let is_written = self.unsent.is_empty() && self.sending.is_empty();
        match &self.scan {
            Scan::Done(scanner) if is_written => Some((scanner.segment, &scanner.epochs)),
            _ => None,
        }
    }

    /// Writes the next object, if there is one. Returns its size.
    pub fn send(&mut self, requests: &mut Requests, fx: &mut ShardEffects) -> Option<usize> {
        let (key, object) = self.unsent.pop_front()?;
        let (put, size) = (
            StoreOp::Put(key.clone(), object.clone(), Precondition::None),
            object.len(),
        );
        let number = requests.store(Caller::Upload(self.partition), put, fx);
        self.sending.insert(number, (key, object));
        Some(size)
    }

    /// The next read of the local log, if one is due.
    pub fn read(&mut self, requests: &mut Requests) -> Option<PendingQuery> {
        let has_room = self.unsent.len() + self.sending.len() < limits::CHUNKS_PER_UPLOAD;
        if !has_room || !matches!(self.scan, Scan::Idle(_)) {
            return None;
        }
        let number = requests.begin(Caller::Upload(self.partition)).seq;
        let Scan::Idle(scanner) = std::mem::replace(&mut self.scan, Scan::Scanning(number)) else {
            return None;
        };
        let read = Read {
            partition: self.partition,
            current_leader_epoch: self.segment.epoch,
            from: scanner.next,
            last_fetched_epoch: LeaderEpoch::NONE,
            log_start: Offset(-1),
            max_bytes: scanner.wanted_bytes(),
            at_least_one: true,
            counts_only: false,
            isolation: Isolation::ReadUncommitted,
            source: Source::Leader,
            watch: None,
        };
        self.scan = Scan::Reading(number, scanner);
        Some(PendingQuery::new(
            Requester::Upload(number),
            QueryKind::Read(read),
        ))
    }

    /// Handles a completion, which may belong to an abandoned upload. Returns whether it has made
    /// an object durable.
    pub fn on_done(
        &mut self,
        number: u64,
        completion: Completion,
        requests: &mut Requests,
        fx: &mut ShardEffects,
    ) -> bool {
        if let Some((key, object)) = self.sending.remove(&number) {
            let Completion::Store(Err(why)) = completion else {
                requests.uploaded_bytes += object.len() as u64;
                return true;
            };
            self.unsent.push_back((key, object));
            self.failure.get_or_insert(UploadFailure::Store(why));
            return false;
        }
        if !matches!(self.scan, Scan::Reading(it, _) | Scan::Scanning(it) if it == number) {
            return false;
        }
        match (
            std::mem::replace(&mut self.scan, Scan::Scanning(0)),
            completion,
        ) {
            (Scan::Reading(_, scanner), Completion::Read(Ok(batches))) => {
                let op = requests.begin(Caller::Upload(self.partition));
                fx.work(op, LogJob::Remote(RemoteJob::Scan(scanner, batches)));
                self.scan = Scan::Scanning(op.seq);
            }
            (_, Completion::Job(Ok(RemoteProduct::Scanned(scanner, output)))) => {
                let chunk = output
                    .chunk
                    .map(|(number, it)| (SegmentIndex::chunk_key(&self.dir, number), it));
                let index = output.index.map(|it| (SegmentIndex::key(&self.dir), it));
                self.scan = match index {
                    Some(_) => Scan::Done(scanner),
                    None => Scan::Idle(scanner),
                };
                self.unsent.extend(chunk.into_iter().chain(index));
            }
            (_, Completion::Read(Err(why))) => self.failure = Some(UploadFailure::Read(why)),
            (_, Completion::Job(Err(why))) => self.failure = Some(UploadFailure::Corrupt(why)),
            (scan, completion) => unreachable!("{completion:?} does not complete {scan:?}"),
        }
        false
    }
}
