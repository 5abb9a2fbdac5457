//! Upgrades `kraft.version` from 0 (static voters) to 1 (voters in the log, KIP-853). Each voter
//! has sent the leader its directory id and address. The leader writes them with the new version in
//! one batch, and from then on the log defines the voters.

use ottla_machine::{Emit, LeaderEpoch, Now, Offset};
use ottla_protocol::ErrorCode;

use crate::raft::role::RaftRole;
use crate::raft::state::is_replica;
use crate::raft::voter_changes::VoterChangeError;
use crate::{KRAFT_VERSION, Quorum, ReplicaKey, Voter, VoterEndpoint, VoterSet};

impl Quorum {
    /// Records the directory id and endpoints that a static voter reports.
    pub(crate) fn record_static_voter(
        &mut self,
        epoch: LeaderEpoch,
        voter: ReplicaKey,
        endpoints: Vec<VoterEndpoint>,
    ) -> Result<(), VoterChangeError> {
        if let Some(error) = self.leadership_error(epoch) {
            return Err((
                error,
                "this node is not the quorum leader in that epoch".to_owned(),
            ));
        }
        let votes = self
            .current_voters()
            .iter()
            .any(|known| is_replica(known, voter));
        if !votes || voter.directory_id.is_zero() || endpoints.is_empty() {
            let why = format!(
                "node {} is not a voter, or sent no directory id or endpoint",
                voter.id
            );
            return Err((ErrorCode::VoterNotFound, why));
        }
        if let RaftRole::Leader(leadership) = &mut self.raft.role {
            let voter = Voter {
                id: voter.id,
                directory_id: voter.directory_id,
                endpoints,
            };
            leadership.static_voters.insert(voter.id, voter);
        }
        Ok(())
    }

    /// The voter set that the upgrade would write, or an error message if it is not possible yet.
    pub fn upgraded(&self) -> Result<VoterSet, String> {
        let RaftRole::Leader(leadership) = &self.raft.role else {
            return Err("This node is not the quorum leader.".to_owned());
        };
        let me = self.me();
        let own = Voter {
            id: me.id,
            directory_id: me.directory_id,
            endpoints: self.own_endpoints(),
        };
        let known = |voter: &Voter| match voter.id == me.id {
            true => Ok(own.clone()),
            false => leadership
                .static_voters
                .get(&voter.id)
                .cloned()
                .ok_or(voter.id),
        };
        let voters: Result<Vec<Voter>, _> = self.current_voters().iter().map(known).collect();
        let voters = voters.map_err(|id| {
            format!(
                "All voters must be running, but node {id} has not contacted the current leader."
            )
        })?;
        Ok(VoterSet {
            voters,
            kraft_version: KRAFT_VERSION,
        })
    }

    /// Writes the voters to the log and returns the offset. Requires an established leader term.
    pub fn upgrade(&mut self, now: Now, fx: &mut impl Emit) -> Result<Offset, String> {
        let after = self.upgraded()?;
        let records = after.records();
        let text = "upgraded to kraft.version 1: the metadata log now defines the voters, \
                    instead of \
             controller.quorum.voters";
        let appended = self.append_voter_set(now, after, &records, text.to_owned(), fx);
        appended.map_err(|(_, why)| format!("{why}."))
    }

    /// The `kraft.version` in the log.
    pub fn kraft_version(&self) -> i16 {
        self.voters.kraft_version
    }
}
