//! Group requests and responses for [`super::rig`]. Members of group `g1` subscribe to topic `t1`.

use std::sync::Arc;

use bytes::Bytes;

use super::rig::{Rig, passes, topic};
use crate::history::groups::{
    Assignment, Commit, GroupRequest, GroupResponse, MemberDescription, Who,
};
use crate::history::{Named, Reply, Request};
use crate::oracle::{Oracle, Verdict};
use crate::script::{Assignor, Operation};

/// The assignment of each member.
pub(crate) type Plan = Vec<(Arc<str>, Bytes)>;

impl<O: Oracle + Default> Rig<O> {
    /// Joins the member's generation. The response lists these members.
    pub fn join(&mut self, who: &Who, members: &[&str]) -> Verdict {
        self.exchange(join(who), &joined(who, members))
    }

    /// Sends a plan, and receives the member's own part of it.
    pub fn sync(&mut self, who: &Who, plan: &Plan) -> Verdict {
        self.exchange(sync(who, plan), &synced(plan, &who.member))
    }

    /// Sends SyncGroup without a plan, and receives this error and no assignment.
    pub fn fail_sync(&mut self, who: &Who, error: i16) -> Verdict {
        let assignment = Bytes::new();
        let reply = GroupResponse::Sync { error, assignment };
        self.exchange(sync(who, &[]), &Reply::Group(reply))
    }

    /// Joins and syncs as the only member.
    pub fn form(&mut self, who: &Who) -> Verdict {
        passes(self.join(who, &[&who.member]));
        self.sync(who, &plan("1", &[(&who.member, 0)]))
    }

    pub fn heartbeat(&mut self, who: &Who, error: i16) -> Verdict {
        let body = Request::Group(GroupRequest::Heartbeat { who: who.clone() });
        self.exchange(body, &Reply::Group(GroupResponse::Heartbeat { error }))
    }

    pub fn leave(&mut self, who: &Who) -> Verdict {
        self.exchange(leave(who), &Reply::Group(GroupResponse::Leave { error: 0 }))
    }

    pub fn commit(&mut self, who: &Who, offset: i64, metadata: &str, error: i16) -> Verdict {
        self.exchange(commit(who, offset, metadata), &committed(error))
    }

    /// Sends OffsetFetch for [`part`], optionally as a member, and receives this offset.
    pub fn fetch_offset(&mut self, who: Option<&Who>, offset: i64, metadata: &str) -> Verdict {
        let body = GroupRequest::Fetch {
            group: Arc::from("g1"),
            parts: Some(vec![part()]),
            who: who.cloned(),
            stable: false,
        };
        let parts = vec![(part(), committed_offset(offset, metadata), 0)];
        let reply = GroupResponse::Fetch { error: 0, parts };
        self.exchange(Request::Group(body), &Reply::Group(reply))
    }
}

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
pub(crate) fn static_member(who: Who, instance: &str) -> Who {
    Who {
        instance: Some(Arc::from(instance)),
        ..who
    }
}

/// Each member gets one partition of `t1`.
pub(crate) fn plan(mark: &str, parts: &[(&str, i32)]) -> Plan {
    let parts = parts.iter().map(|(member, index)| {
        let assignment = Assignment {
            owned: vec![(Arc::from("t1"), *index)],
            mark: Bytes::copy_from_slice(mark.as_bytes()),
        };
        (Arc::from(*member), assignment.bytes())
    });
    parts.collect()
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
    let parts = plan.iter().find(|(of, _)| **of == *member);
    Reply::Group(GroupResponse::Sync {
        error: 0,
        assignment: parts.map(|(_, bytes)| bytes.clone()).unwrap_or_default(),
    })
}

pub(crate) fn leave(who: &Who) -> Request {
    Request::Group(GroupRequest::Leave { who: who.clone() })
}

/// Partition 0 of `t1`.
pub(crate) fn part() -> Named {
    topic("t1", 1)
}

pub(crate) fn committed_offset(offset: i64, metadata: &str) -> Commit {
    let metadata = Arc::from(metadata);
    Commit { offset, metadata }
}

/// A commit to [`part`].
pub(crate) fn commit(who: &Who, offset: i64, metadata: &str) -> Request {
    Request::Group(GroupRequest::Commit {
        who: who.clone(),
        parts: vec![(part(), committed_offset(offset, metadata))],
    })
}

pub(crate) fn committed(error: i16) -> Reply {
    Reply::Group(GroupResponse::Commit {
        parts: vec![(part(), error)],
    })
}
