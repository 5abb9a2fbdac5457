//! Tests the runtime with a toy state machine: a counter that supports additions, reads and a timed
//! reset. Each test feeds in causes and checks the responses.

use ottla_machine::{
    Cause, Deadlines, Decision, Emit, Entry, NoJob, Now, NullEmit, Offset, ProducerId, Release,
    Replicated, Ticket, Time, WallMs,
};

use crate::{AppendRejection, Runtime, Tail, limits};

/// Sums the added values. Its soft state counts the requests in the current leader term.
#[derive(Clone, Debug, Default, PartialEq)]
struct Counter {
    sum: i64,
    last: Option<Offset>,
}

#[derive(Debug)]
enum CounterRequest {
    Add(Vec<i64>),
    Read,
    ReadLatest,
    Peek,
    ResetAt(Time),
}

#[derive(Debug, PartialEq)]
struct CounterReply {
    sum: i64,
    requests: u32,
}

#[derive(Debug, Default)]
struct Asked(u32);

impl Replicated for Counter {
    type Request = CounterRequest;
    type Response = CounterReply;
    type Record = i64;
    type View = ();
    type Soft = Asked;
    type Call = Offset;
    type Timer = &'static str;
    type Job = NoJob;

    fn begin(&self, now: Now, _: &()) -> (Asked, Deadlines<Counter>) {
        (Asked(0), vec![("tick", Some(now.mono.after_ms(1_000)))])
    }

    fn decide(
        &self,
        soft: &mut Asked,
        _: Now,
        _: &(),
        cause: Cause<Counter>,
        _: &mut impl Emit,
    ) -> Decision<Counter> {
        let mut decision = Decision::default();
        match cause {
            Cause::Request(ticket, send) => {
                soft.0 += 1;
                let (added, release) = match &send {
                    CounterRequest::Add(amounts) => (amounts.clone(), Release::WithRecords),
                    CounterRequest::Read => {
                        (Vec::new(), self.last.map_or(Release::Now, Release::After))
                    }
                    CounterRequest::ReadLatest => (Vec::new(), Release::WithRecords),
                    CounterRequest::Peek => (Vec::new(), Release::Now),
                    CounterRequest::ResetAt(at) => {
                        decision.timers.push(("reset", Some(*at)));
                        (vec![1], Release::WithRecords)
                    }
                };
                let sum = self.sum + added.iter().sum::<i64>();
                let requests = soft.0;
                decision
                    .replies
                    .push((ticket, CounterReply { sum, requests }, release));
                decision.records = added;
            }
            Cause::Expired("reset") => decision.records.push(-self.sum),
            Cause::Expired(_) | Cause::Returned(..) | Cause::Computed(_) | Cause::ViewChanged => {}
        }
        decision
    }

    fn replay(&mut self, offset: Offset, entry: Entry<&i64>) {
        if let Entry::Record { record, .. } = entry {
            self.sum += record;
        }
        self.last = Some(offset);
    }

    fn committed(&self, _: &mut Asked, offset: Offset, calls: &mut Vec<Offset>) {
        calls.push(offset);
    }
}

/// An in-memory log that can be set to reject appends.
#[derive(Default)]
struct Log {
    records: Vec<i64>,
    refuse: Option<AppendRejection>,
}

impl Tail<i64> for Log {
    fn append(
        &mut self,
        records: &[i64],
        _: bool,
        _: Option<(ProducerId, i16)>,
    ) -> Result<Offset, AppendRejection> {
        if let Some(refused) = self.refuse {
            return Err(refused);
        }
        let base = Offset(self.records.len() as i64);
        self.records.extend_from_slice(records);
        Ok(base)
    }
}

/// Responses and rejections, by ticket number.
type Responses = (Vec<(u32, CounterReply)>, Vec<(u32, AppendRejection)>);

struct World {
    runtime: Runtime<Counter>,
    log: Log,
    requests: u32,
}

fn at(ms: i64) -> Now {
    Now::new(Time::ZERO.after_ms(ms), WallMs(ms))
}

fn ticket(slot: u32) -> Ticket {
    Ticket {
        request: 0,
        generation: 0,
        slot,
    }
}

fn reply(sum: i64, requests: u32) -> CounterReply {
    CounterReply { sum, requests }
}

impl World {
    fn leading() -> World {
        let mut runtime = Runtime::new(Counter::default(), Offset(0));
        assert!(runtime.begin(at(0), &()).calls.is_empty());
        World {
            runtime,
            log: Log::default(),
            requests: 0,
        }
    }

    /// Sends a request and returns the immediate results.
    fn send(&mut self, send: CounterRequest) -> Responses {
        self.requests += 1;
        let cause = Cause::Request(ticket(self.requests), send);
        let outcome = self
            .runtime
            .step(at(0), &(), cause, &mut self.log, &mut NullEmit);
        self.check();
        (by_slot(outcome.replies), by_slot(outcome.refused))
    }

    fn commit(&mut self, to: i64) -> Vec<(u32, CounterReply)> {
        let outcome = self.runtime.on_high_watermark(Offset(to));
        self.check();
        by_slot(outcome.replies)
    }

    /// Checks that hard state equals the replay of the log.
    fn check(&self) {
        self.runtime.check();
        let mut again = Counter::default();
        for (index, record) in self.log.records.iter().enumerate() {
            let producer = None;
            again.replay(Offset(index as i64), Entry::Record { producer, record });
        }
        assert_eq!(self.runtime.state(), &again);
    }
}

fn by_slot<T>(list: Vec<(Ticket, T)>) -> Vec<(u32, T)> {
    list.into_iter()
        .map(|(t, release_or_park)| (t.slot, release_or_park))
        .collect()
}

#[test]
fn responses_wait_for_their_records_and_are_released_in_order() {
    let mut world = World::leading();
    assert_eq!(
        world.send(CounterRequest::Add(vec![1, 2])),
        (vec![], vec![])
    );
    assert_eq!(world.send(CounterRequest::Add(vec![4])), (vec![], vec![]));
    assert_eq!(world.runtime.state().sum, 7);
    assert_eq!(world.commit(1), vec![], "half of a decision is not enough");
    assert_eq!(world.commit(2), vec![(1, reply(3, 1))]);
    assert_eq!(world.commit(2), vec![], "no response is released twice");
    assert_eq!(world.commit(3), vec![(2, reply(7, 2))]);
}

#[test]
fn a_read_waits_for_the_last_write_of_its_key_only() {
    let mut world = World::leading();
    assert_eq!(world.send(CounterRequest::Read).0, vec![(1, reply(0, 1))]);
    world.send(CounterRequest::Add(vec![5]));
    assert_eq!(world.send(CounterRequest::Read), (vec![], vec![]));
    assert_eq!(world.send(CounterRequest::Peek).0, vec![(4, reply(5, 4))]);
    let both = vec![(2, reply(5, 2)), (3, reply(5, 3))];
    assert_eq!(world.commit(1), both);
    // A response that waits for an already committed offset is released immediately.
    assert_eq!(world.send(CounterRequest::Read).0, vec![(5, reply(5, 5))]);
}

#[test]
fn response_without_records_waits_for_the_log_end() {
    let mut world = World::leading();
    assert_eq!(
        world.send(CounterRequest::ReadLatest).0,
        vec![(1, reply(0, 1))]
    );
    world.send(CounterRequest::Add(vec![5]));
    assert_eq!(world.send(CounterRequest::ReadLatest), (vec![], vec![]));
    assert_eq!(world.commit(1).len(), 2);
}

#[test]
fn rejected_append_changes_nothing() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![5]));
    for refused in [
        AppendRejection::Full,
        AppendRejection::TooLarge,
        AppendRejection::NotLeader,
    ] {
        world.log.refuse = Some(refused);
        let mine = world.requests + 1;
        let requests = world.send(CounterRequest::ResetAt(Time::ZERO));
        assert_eq!(requests, (vec![], vec![(mine, refused)]));
        assert_eq!(world.runtime.state().sum, 5);
        let peek = world.send(CounterRequest::Peek).0;
        assert_eq!(peek[0].1.sum, 5, "requests without records still succeed");
    }
    let reset = Some(Time::ZERO);
    assert_eq!(world.runtime.deadline(), reset, "deadlines are soft, too");
    world.log.refuse = None;
    assert_eq!(world.commit(1).len(), 1);
}

#[test]
fn timers_fire_and_can_be_cancelled() {
    let mut world = World::leading();
    world.send(CounterRequest::ResetAt(at(50).mono));
    assert_eq!(world.runtime.deadline(), Some(at(50).mono));
    let early = world
        .runtime
        .on_time(at(49), &(), &mut world.log, &mut NullEmit);
    assert!(early.replies.is_empty());
    assert_eq!(world.runtime.state().sum, 1);
    let due = world
        .runtime
        .on_time(at(50), &(), &mut world.log, &mut NullEmit);
    assert!(due.replies.is_empty() && due.refused.is_empty() && due.jobs.is_empty());
    assert_eq!(world.log.records, [1, -1]);
    assert_eq!(world.runtime.deadline(), Some(at(1_000).mono));
    world.check();
}

#[test]
fn ending_a_term_returns_parked_tickets_and_drops_soft_state() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1]));
    world.send(CounterRequest::Add(vec![2]));
    world.send(CounterRequest::Read);
    world.commit(1);
    assert_eq!(world.runtime.parked(), 2);
    assert_eq!(world.runtime.end(), [ticket(2), ticket(3)]);
    assert_eq!(world.runtime.end(), [], "tickets are returned once");
    assert_eq!(world.runtime.deadline(), None);
    assert!(world.runtime.is_stale(), "offset 1 may never be committed");

    // The next leader truncated offset 1, so the committed prefix is reloaded.
    world.log.records.truncate(1);
    world.runtime.restart(Counter::default(), Offset(0));
    let entry = Entry::Record {
        producer: None,
        record: &world.log.records[0],
    };
    world.runtime.load(Offset(0), entry);
    assert!(
        world
            .runtime
            .on_high_watermark(Offset(1))
            .replies
            .is_empty()
    );
    assert_eq!(world.runtime.begin(at(9), &()).calls, [Offset(0)]);
    world.requests = 9;
    assert_eq!(world.send(CounterRequest::Peek).0, vec![(10, reply(1, 1))]);
}

#[test]
fn fully_committed_term_ends_without_stale_state() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1]));
    world.commit(1);
    assert_eq!(world.runtime.end(), []);
    assert!(!world.runtime.is_stale());
    let entry = Entry::Record {
        producer: None,
        record: &6,
    };
    world.runtime.load(Offset(4), entry);
    world.runtime.skip(Offset(9));
    assert_eq!(world.runtime.end_offset(), Offset(9));
    assert_eq!(world.runtime.state().sum, 7);
}

#[test]
fn commit_is_reported_once_per_advance() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1, 2, 3]));
    assert_eq!(
        world.runtime.on_high_watermark(Offset(2)).calls,
        [Offset(1)]
    );
    assert_eq!(world.runtime.on_high_watermark(Offset(1)).calls, []);
    assert_eq!(
        world.runtime.on_high_watermark(Offset(3)).calls,
        [Offset(2)]
    );
}

#[test]
fn request_is_rejected_when_too_many_responses_are_parked() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1]));
    for slot in 0..limits::PARKED as u32 {
        let cause = Cause::Request(ticket(slot), CounterRequest::Read);
        let outcome = world
            .runtime
            .step(at(0), &(), cause, &mut world.log, &mut NullEmit);
        assert!(outcome.replies.is_empty());
    }
    assert_eq!(
        world.send(CounterRequest::Peek).1,
        vec![(2, AppendRejection::Full)]
    );
    assert_eq!(world.commit(1).len(), limits::PARKED);
    assert_eq!(world.send(CounterRequest::Peek).0.len(), 1);
}

#[test]
#[should_panic(expected = "beyond the log end offset")]
fn a_high_watermark_beyond_the_end_is_a_bug() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1]));
    world.commit(2);
}

#[test]
#[should_panic(expected = "stale hard state")]
fn a_stale_state_is_not_used_again() {
    let mut world = World::leading();
    world.send(CounterRequest::Add(vec![1]));
    world.runtime.end();
    let outcome = world.runtime.begin(at(0), &());
    assert!(outcome.calls.is_empty());
}
