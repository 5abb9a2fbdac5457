//! A member of a consumer group of the classic protocol: it joins, commits for the partitions that it is given, leaves, and comes back.
//!
//! | state | asks | becomes |
//! |---|---|---|
//! | out | JoinGroup, twice when it has no id yet | joined |
//! | joined | SyncGroup; the leader gives each member its partitions | in |
//! | in | OffsetCommit, OffsetFetch, Heartbeat, in turns | out, when there is a new generation or it leaves |

use ottla_machine::Time;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, OffsetCommitRequest, OffsetCommitResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

use super::client::{Ask, Heard, Moment, Next, Work};
use super::commits::Mark;
use super::coordinator::{Coordinator, Of, fetch, fetched};
use super::truth::LETTERS;

pub const GROUP: &str = "readers";
/// What a coordinator waits for who does not answer.
const SESSION_MS: i32 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Doing {
    Joining,
    Syncing,
    Beating,
    Committing(Mark),
    Fetching {
        partition: i32,
        least: i64,
        since: Time,
    },
    Leaving,
}

/// One member.
pub struct Member {
    /// Which client it is.
    nth: usize,
    partitions: i32,
    coordinator: Coordinator,
    /// As the coordinator calls it.
    id: String,
    generation: i32,
    /// Who is in, if it leads.
    members: Vec<String>,
    /// What it was given.
    mine: Vec<i32>,
    doing: Doing,
    achieved: u64,
    rests: bool,
}

impl Member {
    pub fn new(nth: usize, partitions: i32, nodes: i32) -> Member {
        Member {
            nth,
            partitions,
            coordinator: Coordinator::new(Of::Group, GROUP.to_owned(), nodes, nth),
            id: String::new(),
            generation: -1,
            members: Vec::new(),
            mine: Vec::new(),
            doing: Doing::Joining,
            achieved: 0,
            rests: false,
        }
    }

    fn join(&self, node: i32) -> Ask {
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: SESSION_MS,
            member_id: self.id.as_str().into(),
            protocol_type: "consumer".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".into(),
                metadata: [][..].into(),
            }],
            ..JoinGroupRequest::default()
        };
        Ask::new(node, ApiKey::JoinGroup, 9, |w, v| request.encode(w, v))
    }

    /// Each member is given every so manyth partition.
    fn sync(&self, node: i32) -> Ask {
        let count = self.members.len() as i32;
        let given = |(nth, member): (i32, &String)| {
            let partitions = (0..self.partitions).filter(|it| it % count == nth);
            SyncGroupRequestAssignment {
                member_id: member.clone().into(),
                assignment: partitions.map(|it| it as u8).collect::<Vec<u8>>().into(),
            }
        };
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            protocol_type: Some("consumer".into()),
            protocol_name: Some("range".into()),
            assignments: (0..).zip(&self.members).map(given).collect(),
            ..SyncGroupRequest::default()
        };
        Ask::new(node, ApiKey::SyncGroup, 5, |w, v| request.encode(w, v))
    }

    fn beat(&self, node: i32) -> Ask {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: self.generation,
            member_id: self.id.as_str().into(),
            group_instance_id: None,
        };
        Ask::new(node, ApiKey::Heartbeat, 4, |w, v| request.encode(w, v))
    }

    fn leave(&self, node: i32) -> Ask {
        let request = LeaveGroupRequest {
            group_id: GROUP.into(),
            members: vec![MemberIdentity {
                member_id: self.id.as_str().into(),
                ..MemberIdentity::default()
            }],
            ..LeaveGroupRequest::default()
        };
        Ask::new(node, ApiKey::LeaveGroup, 5, |w, v| request.encode(w, v))
    }

    fn commit(&self, node: i32, mark: Mark) -> Ask {
        let partition = OffsetCommitRequestPartition {
            partition_index: mark.partition,
            committed_offset: mark.offset,
            committed_leader_epoch: -1,
            committed_metadata: Some("".into()),
        };
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: self.generation,
            member_id: self.id.as_str().into(),
            topics: vec![OffsetCommitRequestTopic {
                name: LETTERS.into(),
                partitions: vec![partition],
                ..OffsetCommitRequestTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        Ask::new(node, ApiKey::OffsetCommit, 9, |w, v| request.encode(w, v))
    }

    /// It is in: what it does next.
    fn choose(&mut self, at: &mut Moment<'_>) {
        let stays = at.truth.calm || at.rng.below(60) > 0;
        self.doing = match at.rng.below(4) {
            _ if self.rests || !stays => Doing::Leaving,
            0 | 1 if !self.mine.is_empty() => {
                let partition = self.mine[at.rng.below(self.mine.len() as u64) as usize];
                Doing::Committing(at.truth.commits.next(partition))
            }
            2 => {
                let partition = at.rng.below(self.partitions as u64) as i32;
                let least = at.truth.commits.least(partition);
                Doing::Fetching {
                    partition,
                    least,
                    since: at.now,
                }
            }
            _ => Doing::Beating,
        };
    }

    /// What an error means to a member.
    fn refused(&mut self, at: &mut Moment<'_>, code: i16) -> Result<(), String> {
        if self.coordinator.again(at, code) {
            return Ok(());
        }
        match ErrorCode::from_code(code) {
            Some(ErrorCode::UnknownMemberId) => self.id.clear(),
            Some(ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress) => {}
            other => return Err(format!("{:?}: {other:?} ({code})", self.doing)),
        }
        self.out(at);
        Ok(())
    }

    fn out(&mut self, at: &mut Moment<'_>) {
        at.truth.commits.generations.remove(&self.nth);
        self.doing = Doing::Joining;
    }

    fn joined(
        &mut self,
        at: &mut Moment<'_>,
        answer: &JoinGroupResponse<'_>,
    ) -> Result<(), String> {
        if answer.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = answer.member_id.to_string();
            return Ok(());
        }
        if answer.error_code != 0 {
            return self.refused(at, answer.error_code);
        }
        (self.id, self.generation) = (answer.member_id.to_string(), answer.generation_id);
        let members = answer.members.iter();
        self.members = members.map(|it| it.member_id.to_string()).collect();
        self.doing = Doing::Syncing;
        Ok(())
    }
}

impl Work for Member {
    fn next(&mut self, at: &mut Moment<'_>) -> Next {
        if self.rests && self.doing == Doing::Joining {
            return Next::Wait(Time::NEVER);
        }
        if self.coordinator.any.again_at > at.now {
            return Next::Wait(self.coordinator.any.again_at);
        }
        let Some(node) = self.coordinator.node else {
            return Next::Ask(self.coordinator.ask());
        };
        Next::Ask(match self.doing {
            Doing::Joining => self.join(node),
            Doing::Syncing => self.sync(node),
            Doing::Beating => self.beat(node),
            Doing::Committing(mark) => self.commit(node, mark),
            Doing::Fetching { partition, .. } => fetch(node, GROUP, partition),
            Doing::Leaving => self.leave(node),
        })
    }

    fn hear(&mut self, at: &mut Moment<'_>, heard: Option<&Heard>) -> Result<(), String> {
        let Some(heard) = heard else {
            if let Doing::Committing(mark) = self.doing {
                at.truth.commits.lost(mark);
                self.choose(at);
            }
            self.coordinator.lose(at);
            return Ok(());
        };
        if self.coordinator.node.is_none() {
            return self.coordinator.hear(at, heard);
        }
        let code = match self.doing {
            Doing::Joining => {
                let answer = heard.read(JoinGroupResponse::decode)?;
                return self.joined(at, &answer);
            }
            Doing::Syncing => {
                let answer = heard.read(SyncGroupResponse::decode)?;
                if answer.error_code == 0 {
                    self.mine = answer.assignment.iter().map(|it| i32::from(*it)).collect();
                    let commits = &mut at.truth.commits;
                    commits.given(self.generation, self.nth, &self.mine)?;
                }
                answer.error_code
            }
            Doing::Beating => heard.read(HeartbeatResponse::decode)?.error_code,
            Doing::Committing(mark) => {
                let answer = heard.read(OffsetCommitResponse::decode)?;
                let code = answer.topics[0].partitions[0].error_code;
                at.truth.commits.answered(mark, code);
                if code == 0 {
                    at.truth.history.committed(at.now, mark);
                }
                code
            }
            Doing::Fetching {
                partition,
                least,
                since,
            } => {
                let (code, offset) = fetched(heard)?;
                if code == 0 {
                    if !at.truth.commits.may_be_late(offset) {
                        at.truth
                            .history
                            .shown(since..at.now, Mark { partition, offset });
                    }
                    at.truth.commits.shown(partition, least, offset)?;
                }
                code
            }
            Doing::Leaving => {
                let answer = heard.read(LeaveGroupResponse::decode)?;
                let code = answer
                    .members
                    .first()
                    .map_or(answer.error_code, |it| it.error_code);
                if code == 0 {
                    self.id.clear();
                    self.out(at);
                    self.coordinator.any.again_at = at.now.after_ms(at.rng.below(2_000) as i64);
                    return Ok(());
                }
                code
            }
        };
        if code != 0 {
            return self.refused(at, code);
        }
        self.achieved += 1;
        self.coordinator.any.again_at = at.now.after_ms(20 + at.rng.below(200) as i64);
        self.choose(at);
        Ok(())
    }

    fn tell(&self) -> String {
        format!(
            "member: {:?} in {}, asks {:?}",
            self.doing, self.generation, self.coordinator.node
        )
    }

    fn achieved(&self) -> u64 {
        self.achieved
    }

    fn rest(&mut self) {
        self.rests = true;
    }
}
