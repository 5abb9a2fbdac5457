//! `quorum-state`: a voter's persistent epoch, vote and leader. It is one line of JSON, replaced
//! atomically (temporary file, sync, rename, directory sync) before the node acts on it.
//!
//! Version 1 belongs to `kraft.version` 1 (voters in the log). Version 0 belongs to a static
//! quorum, and is retained in directories that have it.
//!
//! `catchingUp` and `committedOffset` are Ottla's own fields. Kafka ignores them, and they are left
//! out while they have their default values. `checksum` accompanies `committedOffset`.
//!
//! - Durable votes: an epoch or vote is sent only after it is written and synced locally.

use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_protocol::Uuid;
use serde::{Deserialize, Serialize};

/// The contents of `quorum-state`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// The leader of the epoch, when it is known.
    pub leader: Option<NodeId>,
    /// The highest epoch seen.
    pub epoch: LeaderEpoch,
    /// This node's vote in the epoch.
    pub voted: Option<(NodeId, Uuid)>,
    /// The log may lack records that this node once acknowledged, so the node must not vote.
    pub catching_up: bool,
    /// A lower bound of the high watermark. The log is never truncated below it.
    pub committed: Offset,
}

impl Default for QuorumState {
    fn default() -> QuorumState {
        QuorumState {
            leader: None,
            epoch: LeaderEpoch(0),
            voted: None,
            catching_up: false,
            committed: Offset(0),
        }
    }
}

/// The fields that Ottla adds to both versions.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OwnFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    catching_up: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    committed_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    checksum: Option<u32>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Version1 {
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    voted_directory_id: String,
    #[serde(flatten)]
    own: OwnFields,
    #[serde(rename = "data_version")]
    data_version: i16,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Version0 {
    cluster_id: String,
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    applied_offset: i64,
    current_voters: Vec<StaticVoter>,
    #[serde(flatten)]
    own: OwnFields,
    #[serde(rename = "data_version")]
    data_version: i16,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct StaticVoter {
    voter_id: i32,
}

/// The fields that are read from either version. The rest is derived from the log.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct AnyVersion {
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    voted_directory_id: Option<String>,
    #[serde(default)]
    current_voters: Vec<StaticVoter>,
    #[serde(default)]
    catching_up: bool,
    #[serde(default)]
    committed_offset: i64,
    checksum: Option<u32>,
    #[serde(rename = "data_version")]
    data_version: i16,
}

impl QuorumState {
    /// The file's name in the metadata log's directory.
    pub const FILE: &str = "quorum-state";

    /// The state of a controller that starts on an empty disk.
    pub fn of_empty_disk() -> QuorumState {
        QuorumState {
            catching_up: true,
            ..QuorumState::default()
        }
    }

    /// Parses the file, or returns an error message.
    pub fn parse(bytes: &[u8]) -> Result<QuorumState, String> {
        let corrupt = |why: &dyn std::fmt::Display| {
            format!(
                "cannot parse quorum-state ({why}), and without it this node could vote twice in \
                 one epoch"
            )
        };
        let file: AnyVersion = serde_json::from_slice(bytes).map_err(|why| corrupt(&why))?;
        if !(0..=1).contains(&file.data_version) {
            return Err(format!(
                "quorum-state has data_version {}, but only versions 0 and 1 are supported",
                file.data_version
            ));
        }
        let directory = match &file.voted_directory_id {
            Some(text) => text
                .parse()
                .map_err(|_| format!("quorum-state has an invalid votedDirectoryId: {text:?}"))?,
            None => Uuid::ZERO,
        };
        let known = |id: i32| (id >= 0).then_some(NodeId(id));
        let state = QuorumState {
            leader: known(file.leader_id),
            epoch: LeaderEpoch(file.leader_epoch.max(0)),
            voted: known(file.voted_id).map(|id| (id, directory)),
            catching_up: file.catching_up,
            committed: Offset(file.committed_offset.max(0)),
        };
        if file.checksum.is_some_and(|it| it != state.checksum()) {
            return Err(corrupt(&"checksum mismatch"));
        }
        Ok(state)
    }

    /// Whether a file that parses has a checksum.
    pub(crate) fn has_checksum(bytes: &[u8]) -> bool {
        serde_json::from_slice(bytes).is_ok_and(|file: AnyVersion| file.checksum.is_some())
    }

    /// Covers the fields that both versions have.
    fn checksum(&self) -> u32 {
        let fields = [
            self.leader_id().into(),
            self.epoch.0.into(),
            self.voted.map_or(-1, |(id, _)| id.0).into(),
            self.catching_up.into(),
            self.committed.0,
        ];
        ottla_record::crc32c(fields.map(i64::to_be_bytes).as_flattened())
    }

    /// Like `parse`, but also checks that `node` does not change between being the only static
    /// voter and being one of several. Either change would let two quorums elect a leader each.
    pub(crate) fn parse_for(
        bytes: &[u8],
        node: NodeId,
        configured: Option<&[NodeId]>,
    ) -> Result<QuorumState, String> {
        let state = QuorumState::parse(bytes)?;
        let file: AnyVersion = serde_json::from_slice(bytes).map_err(|why| why.to_string())?;
        match (&file.current_voters[..], configured) {
            (voters @ [_, _, ..], None) => {
                let voters: Vec<String> = voters.iter().map(|it| it.voter_id.to_string()).collect();
                Err(format!(
                    "quorum-state lists nodes {} as voters: configure them in \
                     controller.quorum.voters",
                    voters.join(", ")
                ))
            }
            ([only], Some([_, _, ..])) if only.voter_id == node.0 => Err(was_only_voter(node)),
            _ => Ok(state),
        }
    }

    /// The file's bytes when voters are in the log (kraft.version 1).
    pub fn print(&self) -> Vec<u8> {
        let (voted_id, directory) = self.voted.unwrap_or((NodeId(-1), Uuid::ZERO));
        json(&Version1 {
            leader_id: self.leader_id(),
            leader_epoch: self.epoch.0,
            voted_id: voted_id.0,
            voted_directory_id: directory.to_string(),
            own: self.own_fields(),
            data_version: 1,
        })
    }

    /// The file's bytes when the one voter is given by configuration (kraft.version 0).
    pub fn print_static(&self, voter: NodeId) -> Vec<u8> {
        self.print_configured(&[voter])
    }

    /// The file's bytes for a static quorum with these voters.
    pub(crate) fn print_configured(&self, voters: &[NodeId]) -> Vec<u8> {
        json(&Version0 {
            cluster_id: String::new(),
            leader_id: self.leader_id(),
            leader_epoch: self.epoch.0,
            voted_id: self.voted.map_or(-1, |(id, _)| id.0),
            applied_offset: 0,
            current_voters: voters
                .iter()
                .map(|id| StaticVoter { voter_id: id.0 })
                .collect(),
            own: self.own_fields(),
            data_version: 0,
        })
    }

    fn own_fields(&self) -> OwnFields {
        OwnFields {
            catching_up: self.catching_up.then_some(true),
            committed_offset: Some(self.committed.0).filter(|offset| *offset > 0),
            checksum: (self.committed > Offset(0)).then(|| self.checksum()),
        }
    }

    fn leader_id(&self) -> i32 {
        self.leader.map_or(-1, |id| id.0)
    }
}

/// The error for a former single node that is started with other static voters.
pub(crate) fn was_only_voter(node: NodeId) -> String {
    format!(
        "node {node} is the only voter of the cluster in this data directory, but \
         controller.quorum.voters lists other voters: remove that setting to keep serving this \
         cluster, and add nodes to it with controller.quorum.bootstrap.servers; to join another \
         cluster, use another data directory"
    )
}

fn json(file: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(file).expect("plain numbers and strings have a JSON form")
}

#[cfg(test)]
mod tests {
    use super::*;

    // Both texts are what Apache Kafka 4.3.1 wrote.
    const DYNAMIC: &str = r#"{"leaderId":1,"leaderEpoch":2,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
    const STATIC: &str = r#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#;

    #[test]
    fn both_versions_round_trip() {
        let dynamic = QuorumState::parse(DYNAMIC.as_bytes()).unwrap();
        assert_eq!(
            dynamic,
            QuorumState {
                leader: Some(NodeId(1)),
                epoch: LeaderEpoch(2),
                ..QuorumState::default()
            }
        );
        assert_eq!(dynamic.print(), DYNAMIC.as_bytes());
        let fixed = QuorumState::parse(STATIC.as_bytes()).unwrap();
        assert_eq!(fixed.print_static(NodeId(1)), STATIC.as_bytes());
    }

    #[test]
    fn voter_of_a_larger_quorum_does_not_start_alone() {
        let several = QuorumState::default().print_configured(&[NodeId(1), NodeId(2)]);
        assert!(QuorumState::parse(&several).is_ok());
        let why = QuorumState::parse_for(&several, NodeId(1), None).unwrap_err();
        assert!(
            why.contains("nodes 1, 2") && why.contains("controller.quorum.voters"),
            "{why}"
        );
        assert!(QuorumState::parse_for(STATIC.as_bytes(), NodeId(1), None).is_ok());
    }

    #[test]
    fn only_static_voter_is_not_given_other_voters() {
        let three = [1, 2, 3].map(NodeId);
        let why = QuorumState::parse_for(STATIC.as_bytes(), NodeId(1), Some(&three)).unwrap_err();
        assert!(why.contains("node 1 is the only voter"), "{why}");
    }

    #[test]
    fn own_fields_survive_in_both_versions() {
        let state = QuorumState {
            committed: Offset(7),
            ..QuorumState::of_empty_disk()
        };
        assert_eq!(QuorumState::parse(&state.print()), Ok(state));
        assert_eq!(
            QuorumState::parse(&state.print_static(NodeId(1))),
            Ok(state)
        );
    }

    #[test]
    fn flipped_bit_never_yields_another_state() {
        let state = QuorumState {
            leader: Some(NodeId(2)),
            epoch: LeaderEpoch(15),
            voted: Some((NodeId(2), Uuid::ZERO)),
            catching_up: true,
            committed: Offset(70),
        };
        let file = state.print_static(NodeId(1));
        for bit in 0..8 * file.len() {
            let mut flipped = file.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(QuorumState::parse(&flipped).unwrap_or(state), state);
        }
    }

    #[test]
    fn malformed_quorum_state_is_rejected() {
        for bad in [
            "",
            "{}",
            "\0\0\0",
            &DYNAMIC.replace("\"data_version\":1", "\"data_version\":7"),
            &DYNAMIC.replace("AAAA", "!"),
        ] {
            assert!(
                QuorumState::parse(bad.as_bytes())
                    .unwrap_err()
                    .contains("quorum-state"),
                "{bad}"
            );
        }
    }
}
