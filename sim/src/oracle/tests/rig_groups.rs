//! Group requests and responses for [`super::rig`]. Members of group `g1` subscribe to topic `t1`.

use std::sync::Arc;

use bytes::Bytes;

use super::rig::topic;
use crate::history::groups::{
    Assignment, Commit, GroupRequest, GroupResponse, MemberDescription, Who,
};
use crate::history::{Named, Reply, Request};
use crate::script::{Assignor, Operation};

/// The assignment of each member.
pub(crate) type Plan = Vec<(Arc<str>, Bytes)>;

/// Joins `g1` with a session timeout of one second and a rebalance timeout of two.
pub(crate) fn joining() -> Operation {
    Operation::JoinGroup {
        group: 1,
        topics: vec![1],
        instance: None,
        session_ms: 1_000,
        rebalance_ms: 2_000,
        assignors: vec![Assignor::Range],
        dawdle: 0,
    }
}

/// A member of `g1` in this generation.
pub(crate) fn who(member: &str, generation: i32) -> Who {
    Who {
        group: Arc::from("g1"),
        generation,
        member: Arc::from(member),
        instance: None,
    }
}

/// The member with a `group.instance.id`.
pub(crate) fn fixed(who: Who, instance: &str) -> Who {
    Who {
        instance: Some(Arc::from(instance)),
        ..who
    }
}

/// Each member gets one partition of `t1`.
pub(crate) fn plan(mark: &str, given: &[(&str, i32)]) -> Plan {
    let given = given.iter().map(|(member, index)| {
        let assignment = Assignment {
            owned: vec![(Arc::from("t1"), *index)],
            mark: Bytes::copy_from_slice(mark.as_bytes()),
        };
        (Arc::from(*member), assignment.bytes())
    });
    given.collect()
}

pub(crate) fn join(who: &Who) -> Request {
    let who = Who {
        generation: -1,
        ..who.clone()
    };
    Request::Group(GroupRequest::Join {
        who,
        session_ms: 1_000,
        rebalance_ms: 2_000,
        topics: vec![Arc::from("t1")],
        protocols: Vec::new(),
    })
}

/// A successful JoinGroup response that lists these members.
pub(crate) fn joined(who: &Who, members: &[&str]) -> Reply {
    let members = members.iter().map(|member| MemberDescription {
        member: Arc::from(*member),
        instance: None,
        bytes: Bytes::new(),
    });
    Reply::Group(GroupResponse::Join {
        error: 0,
        generation: who.generation,
        protocol: Some(Arc::from("range")),
        leader: Arc::from("a"),
        member: Arc::clone(&who.member),
        skip_assignment: false,
        members: members.collect(),
    })
}

/// A MEMBER_ID_REQUIRED response.
pub(crate) fn required(member: &str) -> Reply {
    Reply::Group(GroupResponse::Join {
        error: 79,
        generation: -1,
        protocol: None,
        leader: Arc::from(""),
        member: Arc::from(member),
        skip_assignment: false,
        members: Vec::new(),
    })
}

pub(crate) fn sync(who: &Who, plan: &[(Arc<str>, Bytes)]) -> Request {
    Request::Group(GroupRequest::Sync {
        who: who.clone(),
        assignments: plan.to_vec(),
    })
}

/// A SyncGroup response with this member's part of the plan.
pub(crate) fn synced(plan: &Plan, member: &str) -> Reply {
    let given = plan.iter().find(|(of, _)| **of == *member);
    Reply::Group(GroupResponse::Sync {
        error: 0,
        assignment: given.map(|(_, bytes)| bytes.clone()).unwrap_or_default(),
    })
}

pub(crate) fn heartbeat(who: &Who) -> Request {
    Request::Group(GroupRequest::Heartbeat { who: who.clone() })
}

pub(crate) fn heard(error: i16) -> Reply {
    Reply::Group(GroupResponse::Heartbeat { error })
}

pub(crate) fn leave(who: &Who) -> Request {
    Request::Group(GroupRequest::Leave { who: who.clone() })
}

pub(crate) fn left() -> Reply {
    Reply::Group(GroupResponse::Leave { error: 0 })
}

/// Partition 0 of `t1`.
pub(crate) fn part() -> Named {
    topic("t1", 1)
}

fn written(offset: i64, metadata: &str) -> Commit {
    let metadata = Arc::from(metadata);
    Commit { offset, metadata }
}

/// A commit to [`part`].
pub(crate) fn commit(who: &Who, offset: i64, metadata: &str) -> Request {
    Request::Group(GroupRequest::Commit {
        who: who.clone(),
        parts: vec![(part(), written(offset, metadata))],
    })
}

pub(crate) fn committed(error: i16) -> Reply {
    Reply::Group(GroupResponse::Commit {
        parts: vec![(part(), error)],
    })
}

/// An OffsetFetch request for [`part`], optionally from a member.
pub(crate) fn look(who: Option<&Who>) -> Request {
    Request::Group(GroupRequest::Fetch {
        group: Arc::from("g1"),
        parts: Some(vec![part()]),
        who: who.cloned(),
        stable: false,
    })
}

pub(crate) fn shows(offset: i64, metadata: &str) -> Reply {
    Reply::Group(GroupResponse::Fetch {
        error: 0,
        parts: vec![(part(), written(offset, metadata), 0)],
    })
}
