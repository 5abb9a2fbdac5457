//! Share groups: membership, and the lifecycle of their state in a model of the share coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::share::{self, Operation, StateCall};
use ottla_coordinator::{
    ModernRecord, Record, Request, Response, ShareGroup, ShareGroupRequest, ShareGroupResponse,
    ShareHeartbeat, ShareHeartbeatResult, StatePartitions,
};
use ottla_machine::{Offset, Rng};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_replicated::AppendRejection;

use crate::world::{World, consumer, topic_id};

/// A group coordinator with the group `g`, and the share coordinators' state of that group.
struct Cluster {
    world: World,
    /// The state epoch and start offset of each partition.
    states: BTreeMap<(Uuid, i32), (i32, i64)>,
}

impl Cluster {
    fn new(settings: &[(&str, &str)]) -> Cluster {
        let (world, states) = (World::new(settings), BTreeMap::new());
        Cluster { world, states }
    }

    /// A group whose member `a` has all partitions of `t` in epoch 3.
    fn consuming() -> Cluster {
        let mut cluster = Cluster::new(&[]);
        cluster.join("a", &["t"]);
        cluster.settle();
        assert_eq!(count(&cluster.heartbeat("a", 2).unwrap()), Some(4));
        cluster
    }

    /// A group without members that has state of `t`.
    fn empty() -> Cluster {
        let mut cluster = Cluster::consuming();
        cluster.heartbeat("a", -1).unwrap();
        cluster.settle();
        cluster
    }

    fn fail_over(&mut self) {
        let image = Arc::clone(&self.world.view.image);
        self.world = self.world.crash(&[]);
        self.world.view.image = image;
    }

    fn send(&mut self, member: &str, epoch: i32, topics: Option<&[&str]>) -> u32 {
        let heartbeat = ShareHeartbeat {
            group: "g".into(),
            member: member.into(),
            epoch,
            topics: topics.map(|names| names.iter().map(|it| (*it).into()).collect()),
            ..ShareHeartbeat::default()
        };
        self.request(ShareGroupRequest::Heartbeat(Box::new(heartbeat)))
    }

    fn request(&mut self, request: ShareGroupRequest) -> u32 {
        self.world.send(Request::Share(request))
    }

    fn response(&mut self, ticket: u32) -> Result<ShareGroupResponse, ErrorCode> {
        self.world.commit();
        match self.world.response(ticket) {
            Response::Share(ShareGroupResponse::Failed((error, _))) => Err(error),
            Response::Refused(error) => Err(error),
            Response::Share(response) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    fn result(&mut self, ticket: u32) -> Result<ShareHeartbeatResult, ErrorCode> {
        self.response(ticket).map(|response| match response {
            ShareGroupResponse::Heartbeat(result) => result,
            other => panic!("{other:?}"),
        })
    }

    fn join(&mut self, member: &str, topics: &[&str]) -> ShareHeartbeatResult {
        let ticket = self.send(member, 0, Some(topics));
        self.result(ticket).unwrap()
    }

    fn heartbeat(&mut self, member: &str, epoch: i32) -> Result<ShareHeartbeatResult, ErrorCode> {
        let ticket = self.send(member, epoch, None);
        self.result(ticket)
    }

    fn alter(&mut self, topic: &str, partition: i32, offset: i64) -> u32 {
        let offsets = [((topic_id(topic), partition), Offset(offset))];
        self.request(ShareGroupRequest::AlterOffsets("g".into(), offsets.into()))
    }

    fn delete_offsets(&mut self, topics: &[&str]) -> u32 {
        let topics = topics.iter().map(|it| topic_id(it)).collect();
        self.request(ShareGroupRequest::DeleteOffsets("g".into(), topics))
    }

    /// Runs the timers that are due within `ms`, commits, and returns the call that leaves.
    fn next_call(&mut self, ms: i64) -> Option<StateCall> {
        self.world.pass(ms);
        self.world.commit();
        assert!(self.world.calls.len() <= 1, "one call at a time");
        self.world.calls.pop()
    }

    fn apply(&mut self, request: &share::Request) -> share::Response {
        let key = (request.key.topic_id, request.key.partition);
        match request.operation {
            Operation::Initialize { state_epoch, .. }
                if self.states.get(&key).is_some_and(|it| it.0 > state_epoch) =>
            {
                return share::Response::Refused(ErrorCode::FencedStateEpoch, None);
            }
            Operation::Initialize {
                state_epoch,
                start_offset,
            } => self.states.insert(key, (state_epoch, start_offset.0)),
            Operation::Delete => self.states.remove(&key),
            _ => panic!("{request:?}"),
        };
        share::Response::Done
    }

    /// Completes a call. The partitions with the index `failing` are unavailable.
    fn serve(&mut self, mut call: StateCall, failing: Option<i32>) {
        let responses = call.requests.iter().map(|request| match failing {
            Some(index) if index == request.key.partition => {
                share::Response::Refused(ErrorCode::CoordinatorNotAvailable, None)
            }
            _ => self.apply(request),
        });
        call.responses = responses.collect();
        self.world.returned(call);
    }

    fn settle(&mut self) {
        while let Some(call) = self.next_call(1) {
            self.serve(call, None);
        }
    }

    fn group(&self) -> Option<&ShareGroup> {
        self.world.runtime.state().group("g")?.share.as_deref()
    }

    fn partitions(&self) -> Arc<StatePartitions> {
        let partitions = self.group().and_then(|it| it.partitions.clone());
        partitions.unwrap_or_default()
    }

    fn starts(&self) -> Vec<i64> {
        self.states.values().map(|it| it.1).collect()
    }
}

fn count(result: &ShareHeartbeatResult) -> Option<usize> {
    Some(
        result
            .assignment
            .as_ref()?
            .values()
            .map(BTreeSet::len)
            .sum(),
    )
}

#[test]
fn partitions_are_assigned_after_their_state_is_initialized() {
    let mut cluster = Cluster::new(&[]);
    let ticket = cluster.send("a", 0, Some(&["t", "missing"]));
    cluster.world.pass(1);
    assert!(cluster.world.waits(ticket) && cluster.world.calls.is_empty());
    let joined = cluster.result(ticket).unwrap();
    assert_eq!(
        (joined.epoch, count(&joined), joined.interval_ms),
        (2, Some(0), 100)
    );
    let call = cluster.next_call(0).unwrap();
    assert_eq!(count(&cluster.heartbeat("a", 2).unwrap()), None);
    cluster.serve(call, None);
    assert!(cluster.states.values().eq(&[(2, -1); 4]));
    let assigned = cluster.heartbeat("a", 2).unwrap();
    assert_eq!(
        (assigned.epoch, count(&assigned), assigned.interval_ms),
        (3, Some(4), 5_000)
    );
    let records = cluster.world.log.records.len();
    cluster.settle();
    assert_eq!(count(&cluster.heartbeat("a", 3).unwrap()), None);
    assert_eq!(cluster.world.log.records.len(), records);
}

#[test]
fn heartbeat_with_the_previous_epoch_repeats_the_assignment() {
    let mut cluster = Cluster::consuming();
    assert_eq!(count(&cluster.heartbeat("a", 2).unwrap()), Some(4));
    for epoch in [1, 4] {
        assert_eq!(
            cluster.heartbeat("a", epoch),
            Err(ErrorCode::FencedMemberEpoch)
        );
    }
    for epoch in [3, -1] {
        assert_eq!(
            cluster.heartbeat("b", epoch),
            Err(ErrorCode::UnknownMemberId)
        );
    }
}

#[test]
fn new_member_waits_for_the_assignment_interval() {
    let mut cluster = Cluster::consuming();
    cluster.world.pass(300);
    let joined = cluster.join("b", &["t"]);
    assert_eq!(
        (joined.epoch, count(&joined), joined.interval_ms),
        (3, Some(0), 700)
    );
    cluster.world.pass(700);
    for member in ["b", "a"] {
        let result = cluster.heartbeat(member, 3).unwrap();
        assert_eq!((result.epoch, count(&result)), (4, Some(2)));
    }
    // An unsubscribed topic is withdrawn even within the interval.
    let ticket = cluster.send("a", 4, Some(&["u"]));
    assert_eq!(count(&cluster.result(ticket).unwrap()), Some(0));
}

#[test]
fn full_group_admits_only_its_members() {
    let mut cluster = Cluster::new(&[("group.share.max.size", "1")]);
    cluster.join("a", &["t"]);
    let ticket = cluster.send("b", 0, Some(&["t"]));
    assert_eq!(cluster.result(ticket), Err(ErrorCode::GroupMaxSizeReached));
    cluster.join("a", &["t"]);
}

#[test]
fn group_id_has_one_type() {
    let mut cluster = Cluster::new(&[]);
    assert_eq!(cluster.heartbeat("a", 1), Err(ErrorCode::GroupIdNotFound));
    cluster.world.new_id();
    for ticket in [cluster.send("a", 0, Some(&["t"])), cluster.alter("t", 0, 0)] {
        assert_eq!(cluster.response(ticket), Err(ErrorCode::GroupIdNotFound));
    }
    let mut cluster = Cluster::empty();
    let ticket = cluster.world.join(consumer(""));
    cluster.world.commit();
    let error = cluster.world.joined(ticket).error;
    assert_eq!(error, Some(ErrorCode::InconsistentGroupProtocol));
}

#[test]
fn silent_member_expires_after_a_failover_and_a_rejected_append() {
    let mut cluster = Cluster::consuming();
    cluster.join("b", &["t"]);
    cluster.fail_over();
    cluster.world.pass(44_000);
    cluster.heartbeat("a", 3).unwrap();
    cluster.world.log.refuse = Some(AppendRejection::Full);
    cluster.world.pass(1_500);
    cluster.world.log.refuse = None;
    assert_eq!(cluster.group().unwrap().membership.members.len(), 2);
    cluster.world.pass(1_000);
    assert_eq!(cluster.heartbeat("b", 3), Err(ErrorCode::UnknownMemberId));
    assert_eq!(count(&cluster.heartbeat("a", 4).unwrap()), Some(4));
}

#[test]
fn added_partitions_start_at_zero_and_deleted_topics_are_forgotten() {
    let mut cluster = Cluster::consuming();
    cluster.world.topics(&[("t", 6)]);
    cluster.heartbeat("a", 3).unwrap();
    cluster.settle();
    assert_eq!(cluster.starts(), [-1, -1, -1, -1, 0, 0]);
    cluster.world.pass(1_000);
    assert_eq!(count(&cluster.heartbeat("a", 3).unwrap()), Some(6));
    cluster.world.topics(&[]);
    cluster.world.view_changed();
    cluster.settle();
    cluster.heartbeat("a", -1).unwrap();
    cluster.settle();
    assert_eq!(cluster.partitions(), Arc::default());
}

#[test]
fn recreated_topic_starts_at_zero_despite_failovers_and_retries() {
    let mut cluster = Cluster::consuming();
    cluster.world.topics(&[]);
    cluster.world.view_changed();
    cluster.settle();
    cluster.states.clear();
    cluster.world.recreate("t", 2);
    cluster.fail_over();
    cluster.heartbeat("a", 3).unwrap();
    let call = cluster.next_call(1).unwrap();
    cluster.serve(call, Some(1));
    cluster.fail_over();
    cluster.world.pass(1_000);
    cluster.settle();
    assert_eq!(cluster.starts(), [0, 0]);
    assert_eq!(cluster.partitions().initialized.len(), 1);
}

#[test]
fn topic_that_is_recreated_under_a_stopped_group_is_new_to_it() {
    let mut cluster = Cluster::empty();
    cluster.world.recreate("t", 2);
    cluster.world.view_changed();
    cluster.settle();
    cluster.states.clear();
    cluster.join("b", &["t"]);
    cluster.settle();
    assert_eq!(cluster.starts(), [-1, -1]);
}

#[test]
fn failed_initialization_is_retried_for_the_whole_topic_with_a_higher_epoch() {
    let mut cluster = Cluster::new(&[]);
    cluster.join("a", &["t", "u"]);
    let call = cluster.next_call(1).unwrap();
    cluster.serve(call, Some(3));
    assert_eq!(count(&cluster.heartbeat("a", 2).unwrap()), Some(2));
    assert_eq!(cluster.next_call(900), None);
    let call = cluster.next_call(100).unwrap();
    cluster.serve(call, None);
    let expected = [[(4, -1); 4].as_slice(), &[(2, -1); 2]].concat();
    assert!(cluster.states.values().eq(&expected));
}

#[test]
fn initialization_overtakes_the_epoch_of_leftover_state() {
    let mut cluster = Cluster::new(&[]);
    cluster.states.insert((topic_id("u"), 0), (700, 5));
    cluster.join("a", &["u"]);
    cluster.settle();
    cluster.world.pass(1_000);
    cluster.settle();
    assert_eq!(cluster.starts(), [-1, -1]);
}

#[test]
fn next_coordinator_resumes_initialization_and_deletion() {
    let mut cluster = Cluster::new(&[]);
    cluster.join("a", &["u"]);
    let lost = cluster.next_call(1).unwrap();
    cluster.fail_over();
    cluster.settle();
    assert_eq!(count(&cluster.heartbeat("a", 2).unwrap()), Some(2));
    assert_eq!(
        cluster.apply(&lost.requests[0]).error(),
        ErrorCode::FencedStateEpoch
    );
    cluster.heartbeat("a", -1).unwrap();
    let ticket = cluster.delete_offsets(&["u"]);
    cluster.next_call(1).unwrap();
    assert_eq!(cluster.world.runtime.waiting().len(), 1, "{ticket} waits");
    cluster.fail_over();
    cluster.settle();
    assert_eq!(
        (cluster.starts(), cluster.partitions()),
        (vec![], Arc::default())
    );
}

#[test]
fn partitions_that_kafka_left_unfinished_are_assigned_and_not_reset() {
    let mut cluster = Cluster::consuming();
    let mut state = StatePartitions::clone(&cluster.partitions());
    // Kafka leaves an altered partition in both states, and assigns only at a heartbeat.
    state.initializing = state.initialized.clone();
    let unassigned = ModernRecord::Target("a".into(), Some(Arc::default()));
    for record in [ModernRecord::Extra(Some(Arc::new(state))), unassigned] {
        let encoded = Record::Share("g".into(), record).encode().unwrap();
        cluster.world.log.records.push(encoded);
    }
    cluster.fail_over();
    assert_eq!(cluster.next_call(1), None);
    assert_eq!(cluster.heartbeat("a", 3).unwrap().epoch, 4);
    assert_eq!(cluster.group().unwrap().membership.targets["a"].len(), 1);
    assert!(cluster.partitions().initializing.is_empty());
}

#[test]
fn offsets_change_only_in_an_empty_group() {
    let mut cluster = Cluster::consuming();
    for ticket in [cluster.alter("t", 0, 7), cluster.delete_offsets(&["t"])] {
        assert_eq!(cluster.response(ticket), Err(ErrorCode::NonEmptyGroup));
    }
    cluster.heartbeat("a", -1).unwrap();
    let (first, second) = (cluster.alter("t", 1, 7), cluster.alter("t", 1, 9));
    let call = cluster.next_call(1).unwrap();
    assert!(cluster.world.waits(first));
    cluster.serve(call, None);
    let altered = Ok(ShareGroupResponse::OffsetsAltered(BTreeMap::new()));
    assert_eq!(cluster.response(first), altered);
    assert_eq!(cluster.states[&(topic_id("t"), 1)], (5, 7));
    cluster.settle();
    assert_eq!(cluster.response(second), altered);
    assert_eq!(cluster.states[&(topic_id("t"), 1)], (6, 9));
    let ticket = cluster.delete_offsets(&["t", "u"]);
    cluster.settle();
    let Ok(ShareGroupResponse::OffsetsDeleted(failed)) = cluster.response(ticket) else {
        panic!("no results");
    };
    assert!(failed.keys().eq([&topic_id("u")]) && cluster.states.is_empty());
}

#[test]
fn altering_creates_a_group_whose_members_keep_the_offset() {
    let mut cluster = Cluster::new(&[]);
    let ticket = cluster.alter("u", 0, 7);
    let call = cluster.next_call(1).unwrap();
    cluster.serve(call, None);
    assert!(
        cluster.world.waits(ticket),
        "a failover could initialize it again"
    );
    cluster.response(ticket).unwrap();
    cluster.join("a", &["u"]);
    cluster.settle();
    assert_eq!(cluster.starts(), [7, -1]);
}

#[test]
fn altering_a_new_topic_fails_as_a_whole() {
    let mut cluster = Cluster::new(&[]);
    let ticket = cluster.alter("u", 0, 7);
    let call = cluster.next_call(1).unwrap();
    cluster.serve(call, Some(1));
    let Ok(ShareGroupResponse::OffsetsAltered(failed)) = cluster.response(ticket) else {
        panic!("no results");
    };
    assert!(failed.contains_key(&(topic_id("u"), 0)));
    cluster.join("a", &["u"]);
    cluster.world.pass(1_000);
    cluster.settle();
    assert_eq!(cluster.starts(), [-1, -1]);
}

#[test]
fn call_is_not_made_if_the_log_rejects_its_intent() {
    let mut cluster = Cluster::empty();
    cluster.world.log.refuse = Some(AppendRejection::Full);
    let ticket = cluster.delete_offsets(&["t"]);
    cluster.world.log.refuse = None;
    cluster.join("a", &["t"]);
    assert_eq!(cluster.next_call(2_000), None);
    assert_eq!(
        cluster.response(ticket),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
}

#[test]
fn waiting_admin_requests_are_bounded_and_expire() {
    let mut cluster = Cluster::empty();
    let tickets: Vec<u32> = (0..18)
        .map(|offset| cluster.alter("t", 0, offset))
        .collect();
    assert_eq!(
        cluster.response(tickets[17]),
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    let call = cluster.next_call(5_000).unwrap();
    cluster.serve(call, None);
    assert_eq!(cluster.next_call(1), None);
    assert_eq!(
        cluster.response(tickets[16]),
        Err(ErrorCode::CoordinatorNotAvailable)
    );
}

#[test]
fn group_is_deleted_only_after_its_state() {
    let mut cluster = Cluster::empty();
    let mut delete = |failing, joins| {
        let ticket = cluster.world.send(Request::Delete("g".into()));
        let call = cluster.next_call(1).unwrap();
        if joins {
            assert_eq!(count(&cluster.join("a", &["t"])), Some(0));
        }
        cluster.serve(call, failing);
        cluster.settle();
        if joins {
            cluster.world.pass(2_000);
            cluster.settle();
            cluster.heartbeat("a", -1).unwrap();
        }
        let response = cluster.world.response(ticket);
        (response, cluster.states.len(), cluster.group().is_some())
    };
    let failed = |error| Response::Deleted(Err(error));
    let unavailable = failed(ErrorCode::CoordinatorNotAvailable);
    assert_eq!(delete(Some(2), false), (unavailable, 1, true));
    assert_eq!(
        delete(None, true),
        (failed(ErrorCode::NonEmptyGroup), 4, true)
    );
    assert_eq!(delete(None, false), (Response::Deleted(Ok(())), 0, false));
}

/// Takes one random step. `sent` is the call in flight.
fn disturb(cluster: &mut Cluster, sent: &mut Option<StateCall>, rng: &mut Rng) {
    let member = ["a", "b"][rng.below(2) as usize];
    let topics: &[&str] = [&["t"][..], &["u"], &["t", "u"]][rng.below(3) as usize];
    cluster.world.log.refuse = (rng.below(8) == 0).then_some(AppendRejection::Full);
    match rng.below(12) {
        0 | 1 => drop(cluster.send(member, 0, Some(topics))),
        2 | 3 => drop(cluster.send(member, -1, None)),
        4 => drop(cluster.alter(topics[0], 1, 7)),
        5 => drop(cluster.delete_offsets(topics)),
        6 => drop(cluster.world.send(Request::Delete("g".into()))),
        7 => {
            // The call takes effect, but its coordinator is gone.
            for request in sent.take().iter().flat_map(|it| &it.requests) {
                cluster.apply(request);
            }
            cluster.fail_over();
        }
        8 => cluster.world.pass(1_000),
        _ => {
            if let Some(call) = sent.take() {
                cluster.serve(call, Some(rng.below(8) as i32));
            }
        }
    }
    if let Some(call) = cluster.next_call(rng.below(2) as i64) {
        assert_eq!(sent.replace(call), None, "one call at a time");
    }
}

#[test]
fn state_follows_the_records_through_random_faults() {
    for seed in 0..12 {
        let (mut cluster, mut sent) = (Cluster::new(&[]), None);
        let mut rng = Rng::new([seed; 32]);
        for _ in 0..50 {
            disturb(&mut cluster, &mut sent, &mut rng);
            for (topic, (_, indexes)) in &cluster.partitions().initialized {
                let exists = |index: &i32| cluster.states.contains_key(&(*topic, *index));
                assert!(indexes.iter().all(exists), "seed {seed}");
            }
        }
        cluster.world.log.refuse = None;
        if let Some(call) = sent {
            cluster.serve(call, None);
        }
        cluster.settle();
        for _ in 0..3 {
            cluster.join("a", &["t", "u"]);
            cluster.world.pass(30_000);
            cluster.settle();
        }
        assert_eq!(
            count(&cluster.join("a", &["t", "u"])),
            Some(6),
            "seed {seed}"
        );
        assert_eq!(
            (cluster.states.len(), cluster.world.runtime.waiting()),
            (6, vec![])
        );
    }
}
