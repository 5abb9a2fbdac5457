//! The transaction coordinator: fencing, outcomes and recovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::transaction::{
    LAST_EPOCH, Markers, Partitions, Producer, Record, Request, Response, Timer,
    TransactionCoordinatorConfig, TransactionFilter, TransactionStatus, TransactionView,
    Transactions,
};
use ottla_machine::{
    Cause, Entry, LeaderEpoch, Now, NullEmit, Offset, ProducerId, Switch, Ticket, Time, WallMs,
};
use ottla_metadata::ImageBuilder;
use ottla_metadata::config::StaticConfig;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{FeatureLevelRecord, MetadataRecord};
use ottla_replicated::{AppendRejection, CommitOutcome, Runtime, StepOutcome, Tail};

#[derive(Clone, Default)]
struct Log {
    records: Vec<(Bytes, Option<Bytes>)>,
    refuse: Option<AppendRejection>,
}

impl Tail<Record> for Log {
    fn append(
        &mut self,
        records: &[Record],
        _: bool,
        _: Option<Producer>,
    ) -> Result<Offset, AppendRejection> {
        if let Some(refused) = self.refuse {
            return Err(refused);
        }
        let base = Offset(self.records.len() as i64);
        let encoded = records.iter().map(|it| it.encode().expect("it fits"));
        self.records.extend(encoded);
        Ok(base)
    }
}

struct World {
    runtime: Runtime<Transactions>,
    log: Log,
    view: TransactionView,
    now: Now,
    tickets: u32,
    responses: BTreeMap<u32, Response>,
    calls: Vec<Markers>,
}

impl World {
    fn new() -> World {
        World::over(Log::default())
    }

    fn over(log: Log) -> World {
        let now = Now::new(Time::ZERO.after_ms(1_000), WallMs(1_700_000_000_000));
        World::at(log, now)
    }

    /// A coordinator that has loaded "tx" with this producer and status, under this
    /// `transaction.version`.
    fn loaded(producer: Producer, status: TransactionStatus, version: i16) -> World {
        let mut world = World::new();
        world.init(None);
        if status == TransactionStatus::Ongoing {
            world.send_and_commit(add(FIRST));
        }
        let mut transaction = world.runtime.state().get("tx").expect("stored").clone();
        (transaction.producer_id, transaction.epoch) = producer;
        (transaction.status, transaction.version) = (status, version);
        let record = Record {
            id: Some("tx".into()),
            transaction: Some(Arc::new(transaction)),
            version: 1,
        };
        world.log.records.push(record.encode().expect("it fits"));
        World::with_version(world.log, world.now, version)
    }

    fn at(log: Log, now: Now) -> World {
        World::with_version(log, now, 2)
    }

    fn with_version(log: Log, now: Now, feature_level: i16) -> World {
        let mut fold = ImageBuilder::new();
        let level = MetadataRecord::FeatureLevel(FeatureLevelRecord {
            name: "transaction.version".into(),
            feature_level,
        });
        let bytes = level.encode(level.write_version()).expect("a record");
        fold.apply(Offset(0), LeaderEpoch(0), &bytes)
            .expect("it is next");
        let mut runtime = Runtime::new(Transactions::new(), Offset(0));
        for (at, (key, value)) in log.records.iter().enumerate() {
            let record = &Record::decode(key, value.as_deref()).expect("our own");
            let producer = None;
            runtime.load(Offset(at as i64), Entry::Record { producer, record });
        }
        let mut world = World {
            runtime,
            log,
            view: TransactionView {
                image: Arc::new(fold.image().clone()),
                settings: Arc::new(TransactionCoordinatorConfig::new(&StaticConfig::new())),
                epoch: LeaderEpoch(5),
                switch: Switch::default(),
            },
            now,
            tickets: 0,
            responses: BTreeMap::new(),
            calls: Vec::new(),
        };
        let passed = world.runtime.begin(world.now, &world.view);
        world.passed(passed);
        world.commit();
        world
    }

    fn taken(&mut self, outcome: StepOutcome<Transactions>) {
        let response = outcome.replies.into_iter();
        self.responses
            .extend(response.map(|(ticket, said)| (ticket.slot, said)));
        assert!(outcome.refused.is_empty() || self.log.refuse.is_some());
    }

    fn passed(&mut self, passed: CommitOutcome<Transactions>) {
        let response = passed.replies.into_iter();
        self.responses
            .extend(response.map(|(ticket, said)| (ticket.slot, said)));
        self.calls.extend(passed.calls);
    }

    fn send(&mut self, request: Request) -> u32 {
        self.tickets += 1;
        let ticket = Ticket {
            request: 0,
            generation: 0,
            slot: self.tickets,
        };
        let cause = Cause::Request(ticket, request);
        let (now, view) = (self.now, &self.view);
        let outcome = self
            .runtime
            .step(now, view, cause, &mut self.log, &mut NullEmit);
        self.taken(outcome);
        self.tickets
    }

    /// Commits the whole log.
    fn commit(&mut self) {
        let end = self.runtime.end_offset();
        let passed = self.runtime.on_high_watermark(end);
        self.passed(passed);
        self.runtime.check();
    }

    fn pass(&mut self, ms: i64) {
        self.now.mono = self.now.mono.after_ms(ms);
        self.now.wall.0 += ms;
        let (now, view) = (self.now, &self.view);
        let outcome = self
            .runtime
            .on_time(now, view, &mut self.log, &mut NullEmit);
        self.taken(outcome);
        self.commit();
    }

    /// Runs the expiration scan.
    fn expire(&mut self) {
        let cause = Cause::Expired(Timer::Expiry);
        let (now, view) = (self.now, &self.view);
        let outcome = self
            .runtime
            .step(now, view, cause, &mut self.log, &mut NullEmit);
        self.taken(outcome);
        self.commit();
    }

    /// Reports that the markers are written.
    fn mark(&mut self) -> Markers {
        let markers = self.calls.remove(0);
        let cause = Cause::Returned(markers.clone());
        let (now, view) = (self.now, &self.view);
        let outcome = self
            .runtime
            .step(now, view, cause, &mut self.log, &mut NullEmit);
        self.taken(outcome);
        self.commit();
        self.pass(1);
        markers
    }

    fn send_and_commit(&mut self, request: Request) -> Response {
        let ticket = self.send(request);
        self.commit();
        self.responses.remove(&ticket).expect("a response")
    }

    fn init(&mut self, known: Option<Producer>) -> Response {
        let fresh = ProducerId(100 + i64::from(self.tickets));
        self.send_and_commit(init(known, fresh))
    }

    fn status(&self) -> TransactionStatus {
        self.runtime.state().get("tx").expect("it is known").status
    }
}

fn init(known: Option<Producer>, fresh: ProducerId) -> Request {
    Request::InitProducerId {
        id: "tx".into(),
        timeout_ms: 60_000,
        known,
        fresh,
    }
}

fn partitions() -> Partitions {
    [("a".into(), [0, 1].into()), ("b".into(), [3].into())].into()
}

fn add(producer: Producer) -> Request {
    Request::AddPartitions {
        id: "tx".into(),
        producer,
        partitions: partitions(),
        version: 2,
    }
}

fn end(producer: Producer, commit: bool, version: i16) -> Request {
    Request::End {
        id: "tx".into(),
        producer,
        commit,
        version,
        fresh: (producer.1 >= LAST_EPOCH).then_some(ProducerId(900)),
    }
}

const FIRST: Producer = (ProducerId(100), 0);
const SECOND: Producer = (ProducerId(100), 1);

#[test]
fn transaction_completes_when_all_markers_are_written() {
    let mut world = World::new();
    assert_eq!(world.init(None), Response::Producer(FIRST));
    assert_eq!(world.send_and_commit(add(FIRST)), Response::Added);
    let ticket = world.send(end(FIRST, true, 2));
    assert!(
        world.calls.is_empty() && !world.responses.contains_key(&ticket),
        "not durable yet"
    );
    world.commit();
    assert_eq!(world.responses[&ticket], Response::Producer(SECOND));
    // The next transaction waits only for the markers.
    let next = world.send(add(SECOND));
    world.commit();
    assert!(!world.responses.contains_key(&next));
    let markers = world.mark();
    assert_eq!((markers.producer, markers.commit), (SECOND, true));
    assert_eq!(
        (markers.partitions, markers.coordinator_epoch),
        (partitions(), 5)
    );
    assert_eq!(
        (&world.responses[&next], world.status()),
        (&Response::Added, TransactionStatus::Ongoing)
    );
    assert_eq!(
        world.send_and_commit(end(FIRST, true, 2)),
        Response::Refused(ErrorCode::ProducerFenced)
    );
}

#[test]
fn retried_request_gets_the_same_response() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    for _ in 0..2 {
        assert_eq!(
            world.send_and_commit(end(FIRST, false, 2)),
            Response::Producer(SECOND)
        );
    }
    let refused = Response::Refused(ErrorCode::InvalidTxnState);
    assert_eq!(
        world.send_and_commit(end(FIRST, true, 2)),
        refused,
        "it was aborted"
    );
    world.mark();
    assert_eq!(
        world.send_and_commit(end(FIRST, false, 2)),
        Response::Producer(SECOND)
    );
    assert_eq!(
        world.send_and_commit(end(SECOND, true, 2)),
        refused,
        "nothing was written"
    );
    let third = (ProducerId(100), 2);
    assert_eq!(
        world.send_and_commit(end(SECOND, false, 2)),
        Response::Producer(third)
    );
    assert!(world.calls.is_empty(), "no marker is needed");
    // An older client keeps its epoch.
    world.send_and_commit(add(third));
    let commit = || end(third, true, 0);
    assert_eq!(world.send_and_commit(commit()), Response::Producer(third));
    let busy = Response::Refused(ErrorCode::ConcurrentTransactions);
    assert_eq!(world.send_and_commit(commit()), busy);
    world.mark();
    assert_eq!(world.send_and_commit(commit()), Response::Producer(third));
}

/// A replaced coordinator cannot commit a record. Its state may be that of an earlier transaction.
#[test]
fn repeated_request_of_an_older_client_succeeds_only_with_a_commit() {
    for (status, request) in [
        (TransactionStatus::Ongoing, add(FIRST)),
        (TransactionStatus::CompleteCommit, end(FIRST, true, 1)),
        (TransactionStatus::CompleteAbort, end(FIRST, false, 1)),
    ] {
        let mut world = World::loaded(FIRST, status, 1);
        let request = match request {
            Request::AddPartitions {
                id,
                producer,
                partitions,
                ..
            } => Request::AddPartitions {
                id,
                producer,
                partitions,
                version: 1,
            },
            other => other,
        };
        let ticket = world.send(request);
        assert_eq!(world.responses.get(&ticket), None, "{status:?}");
        world.commit();
        let response = &world.responses[&ticket];
        assert!(!matches!(response, Response::Refused(_)), "{response:?}");
        assert_eq!(world.runtime.state().get("tx").unwrap().status, status);
    }
}

#[test]
fn new_producer_fences_the_old_one_and_aborts_its_transaction() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    let ticket = world.send(init(None, ProducerId(7)));
    world.commit();
    assert!(
        !world.responses.contains_key(&ticket),
        "it is being aborted"
    );
    let fenced = Response::Refused(ErrorCode::ProducerFenced);
    assert_eq!(world.send_and_commit(add(FIRST)), fenced);
    assert!(!world.mark().commit);
    assert_eq!(
        world.responses[&ticket],
        Response::Producer((ProducerId(100), 2))
    );
    // KIP-360: a fenced producer is rejected, but a producer that missed the response may retry.
    assert_eq!(world.init(Some(FIRST)), fenced);
    let third = (ProducerId(100), 2);
    for _ in 0..2 {
        assert_eq!(
            world.init(Some(third)),
            Response::Producer((ProducerId(100), 3))
        );
    }
    assert_eq!(world.init(Some((ProducerId(5), 2))), fenced);
}

#[test]
fn a_fenced_producer_is_not_given_the_epoch_of_an_older_client() {
    let mut world = World::new();
    world.init(None);
    world.init(None);
    world.send_and_commit(add(SECOND));
    // It keeps its epoch, which equals the next epoch of the fenced producer.
    assert_eq!(
        world.send_and_commit(end(SECOND, false, 1)),
        Response::Producer(SECOND)
    );
    world.mark();
    assert_eq!(
        world.send_and_commit(end(FIRST, false, 2)),
        Response::Refused(ErrorCode::ProducerFenced)
    );
}

#[test]
fn transaction_is_aborted_after_its_timeout() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.pass(59_999);
    assert!(world.calls.is_empty());
    // The disk is full when the timeout fires.
    world.log.refuse = Some(AppendRejection::Full);
    world.pass(1);
    assert_eq!(world.status(), TransactionStatus::Ongoing);
    world.log.refuse = None;
    world.pass(1_000);
    assert_eq!(world.status(), TransactionStatus::PrepareAbort);
    world.mark();
    assert_eq!(world.status(), TransactionStatus::CompleteAbort);
    assert_eq!(
        world.send_and_commit(add(FIRST)),
        Response::Refused(ErrorCode::ProducerFenced)
    );
}

#[test]
fn expiration_scan_aborts_a_transaction_after_a_wall_clock_jump() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.now.wall.0 += 59_000;
    world.expire();
    assert_eq!(world.status(), TransactionStatus::Ongoing);
    world.now.wall.0 += 1_000;
    world.expire();
    assert!(!world.mark().commit);
    assert_eq!(world.status(), TransactionStatus::CompleteAbort);
}

#[test]
fn setting_the_wall_clock_back_does_not_extend_a_transaction() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.now.wall.0 -= 5_000_000;
    world.pass(61_000);
    assert_eq!(world.status(), TransactionStatus::PrepareAbort);
}

#[test]
fn new_term_aborts_an_overdue_transaction_after_a_delay() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.now.wall.0 += 70_000;
    // On a full disk each failed write starts a new leader term, so none may retry immediately.
    let mut world = World::at(world.log.clone(), world.now);
    world.pass(999);
    assert_eq!(world.status(), TransactionStatus::Ongoing);
    world.pass(1);
    assert_eq!(world.status(), TransactionStatus::PrepareAbort);
}

#[test]
fn prepared_transaction_completes_after_a_crash() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.send_and_commit(end(FIRST, true, 2));
    let mut world = World::over(world.log.clone());
    assert_eq!(
        (world.calls.len(), world.status()),
        (1, TransactionStatus::PrepareCommit)
    );
    assert!(world.mark().commit);
    assert_eq!(world.status(), TransactionStatus::CompleteCommit);
    world.send_and_commit(add(SECOND));
    let mut world = World::over(world.log.clone());
    assert!(world.calls.is_empty());
    world.pass(61_000);
    assert!(!world.mark().commit, "the producer did not commit");
}

#[test]
fn empty_abort_keeps_the_previous_markers_pending() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.send_and_commit(end(FIRST, true, 2));
    let ticket = world.send(end(SECOND, false, 2));
    world.commit();
    assert_eq!(world.status(), TransactionStatus::PrepareCommit);
    assert!(!world.responses.contains_key(&ticket));
    assert!(world.mark().commit);
    let third = (SECOND.0, SECOND.1 + 1);
    assert_eq!(world.responses[&ticket], Response::Producer(third));
    assert_eq!(world.status(), TransactionStatus::CompleteAbort);
}

#[test]
fn waiting_for_markers_times_out() {
    let mut world = World::new();
    world.init(None);
    world.send_and_commit(add(FIRST));
    world.send_and_commit(end(FIRST, true, 2));
    let ticket = world.send(add(SECOND));
    world.pass(ottla_coordinator::transaction::limits::MARKER_WAIT_MS);
    let later = Response::Refused(ErrorCode::ConcurrentTransactions);
    assert_eq!(world.responses[&ticket], later);
}

#[test]
fn exhausted_epoch_rotates_the_producer_id() {
    let mut world = World::new();
    world.init(None);
    let mut last = FIRST;
    while last.1 < LAST_EPOCH {
        last = match world.send_and_commit(end(last, false, 2)) {
            Response::Producer(next) => next,
            other => panic!("{other:?}"),
        };
    }
    world.send_and_commit(add(last));
    let next = Response::Producer((ProducerId(900), 0));
    assert_eq!(world.send_and_commit(end(last, true, 2)), next);
    assert_eq!(world.mark().producer, (ProducerId(100), i16::MAX));
    assert_eq!(
        world.send_and_commit(end(last, true, 2)),
        next,
        "asked for again"
    );
    assert_eq!(
        world.send_and_commit(add((ProducerId(900), 0))),
        Response::Added
    );
}

#[test]
fn unused_transactional_ids_expire_and_others_are_listed() {
    let mut world = World::new();
    world.init(None);
    let list = |states: &[&str]| {
        Request::List(TransactionFilter {
            states: states.iter().map(|it| it.to_string()).collect(),
            producers: Vec::new(),
            duration_ms: -1,
        })
    };
    let count = |said: Response| match said {
        Response::Listed(all) => all.len(),
        other => panic!("{other:?}"),
    };
    assert_eq!(count(world.send_and_commit(list(&[]))), 1);
    assert_eq!(count(world.send_and_commit(list(&["Ongoing"]))), 0);
    world.pass(7 * 24 * 3_600_000);
    assert_eq!(world.runtime.state().all().len(), 0);
    let gone = Response::Refused(ErrorCode::TransactionalIdNotFound);
    assert_eq!(world.send_and_commit(Request::Describe("tx".into())), gone);
}

const LAST: Producer = (ProducerId(100), LAST_EPOCH);
const ROTATED: Producer = (ProducerId(900), 0);
const FENCED: Response = Response::Refused(ErrorCode::ProducerFenced);

#[test]
fn requests_with_the_next_producer_id_wait_for_the_markers() {
    let verify = Request::Verify {
        id: "tx".into(),
        producer: ROTATED,
        partitions: Partitions::new(),
    };
    let bumped = Response::Producer((ROTATED.0, 1));
    for (request, expected) in [
        (add(ROTATED), Response::Added),
        (verify, Response::Verified(Vec::new())),
        (end(ROTATED, false, 2), bumped.clone()),
        (init(Some(ROTATED), ProducerId(7)), bumped),
    ] {
        for commit in [true, false] {
            let mut world = World::loaded(LAST, TransactionStatus::Ongoing, 2);
            assert_eq!(
                world.send_and_commit(end(LAST, commit, 2)),
                Response::Producer(ROTATED)
            );
            let mut world = World::over(world.log);
            let ticket = world.send(request.clone());
            world.commit();
            assert_eq!(world.responses.get(&ticket), None, "{request:?}");
            world.mark();
            assert_eq!(world.responses[&ticket], expected, "{request:?}");
        }
    }
}

#[test]
fn abort_after_a_timeout_at_the_last_epoch_rotates_the_producer_id() {
    for restart in [false, true] {
        let mut world = World::loaded(LAST, TransactionStatus::Ongoing, 2);
        world.pass(61_000);
        if restart {
            world = World::over(world.log);
        }
        let too_late = Response::Refused(ErrorCode::InvalidTxnState);
        assert_eq!(world.send_and_commit(end(LAST, true, 2)), too_late);
        let ticket = world.send(end(LAST, false, 2));
        assert_eq!(world.mark().producer, (LAST.0, i16::MAX));
        assert_eq!(world.responses[&ticket], Response::Producer(ROTATED));
        let mut world = World::over(world.log);
        assert_eq!(
            world.send_and_commit(end(LAST, false, 2)),
            Response::Producer(ROTATED)
        );
        assert_eq!(world.send_and_commit(add(ROTATED)), Response::Added);
        world.send_and_commit(end(ROTATED, true, 2));
        assert_eq!(world.mark().producer, (ROTATED.0, 1));
    }
}

#[test]
fn init_during_a_transaction_at_the_last_epoch_rotates_the_producer_id() {
    for (version, known) in [(1, None), (1, Some(LAST)), (2, None), (2, Some(LAST))] {
        let mut world = World::loaded(LAST, TransactionStatus::Ongoing, version);
        let ticket = world.send(init(known, ROTATED.0));
        world.commit();
        assert_eq!(world.mark().producer, (LAST.0, i16::MAX));
        assert_eq!(world.responses[&ticket], Response::Producer(ROTATED));
        let retried = known.map_or(FENCED, |_| Response::Producer(ROTATED));
        assert_eq!(world.init(Some(LAST)), retried);
        assert_eq!(world.send_and_commit(end(LAST, false, 2)), FENCED);
    }
}

#[test]
fn older_client_keeps_the_last_epoch_until_it_initializes() {
    let mut world = World::loaded(LAST, TransactionStatus::Ongoing, 1);
    assert_eq!(
        world.send_and_commit(end(LAST, true, 1)),
        Response::Producer(LAST)
    );
    assert_eq!(world.mark().producer, LAST);
    for _ in 0..2 {
        let response = world.send_and_commit(init(Some(LAST), ROTATED.0));
        assert_eq!(response, Response::Producer(ROTATED));
    }
}

#[test]
fn stored_epoch_beyond_the_last_one_recovers() {
    let beyond = (LAST.0, i16::MAX);
    let mut world = World::loaded(beyond, TransactionStatus::Ongoing, 2);
    assert_eq!(
        world.send_and_commit(end(beyond, true, 2)),
        Response::Producer(ROTATED)
    );
    assert_eq!(world.mark().producer, beyond);
    assert_eq!(
        world.send_and_commit(end(beyond, true, 2)),
        Response::Producer(ROTATED)
    );

    let mut world = World::loaded(beyond, TransactionStatus::Ongoing, 2);
    world.pass(61_000);
    assert_eq!(world.mark().producer, beyond);
    assert_eq!(world.send_and_commit(add(beyond)), FENCED);

    let mut world = World::loaded((LAST.0, i16::MIN), TransactionStatus::CompleteAbort, 2);
    let response = world.send_and_commit(init(None, ROTATED.0));
    assert_eq!(response, Response::Producer(ROTATED));
}

#[test]
fn timed_out_producer_resumes_with_init_from_version_2() {
    for (version, producer, expected) in [
        (2, FIRST, Response::Producer(SECOND)),
        (2, LAST, Response::Producer(ROTATED)),
        (1, FIRST, FENCED),
        (1, LAST, FENCED),
    ] {
        let mut world = World::loaded(producer, TransactionStatus::Ongoing, version);
        world.pass(61_000);
        world.mark();
        for _ in 0..2 {
            assert_eq!(
                world.send_and_commit(init(Some(producer), ROTATED.0)),
                expected
            );
        }
        world.init(None);
        assert_eq!(
            world.init(Some(producer)),
            FENCED,
            "the leader has a successor"
        );
    }
}

#[test]
fn init_retried_after_a_failed_append_bumps_the_epoch() {
    let mut world = World::new();
    world.init(None);
    world.log.refuse = Some(AppendRejection::Full);
    world.send(init(Some(FIRST), ProducerId(7)));
    world.log.refuse = None;
    assert_eq!(world.init(Some(FIRST)), Response::Producer(SECOND));
}
