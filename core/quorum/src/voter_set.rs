//! The quorum's voters and their encoding as Raft control records in the log and in snapshots.

use std::borrow::Cow;

use ottla_machine::NodeId;
use ottla_protocol::messages::{
    kraft_version_record::KRaftVersionRecord,
    leader_change_message::{self, LeaderChangeMessage},
    voters_record::{self, VotersRecord},
};
use ottla_protocol::{DecodeError, EncodeError, Reader, Uuid, Writer, data};
use ottla_record as record;

/// The `kraft.version` that stores the voters in the log (KIP-853).
pub const KRAFT_VERSION: i16 = 1;

/// A listener of a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterEndpoint {
    /// The listener's name.
    pub name: String,
    /// The host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// A voter: a node and its metadata directory, so that a wiped disk is a different voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The node id.
    pub id: NodeId,
    /// The id of its metadata directory.
    pub directory_id: Uuid,
    /// Its endpoints.
    pub endpoints: Vec<VoterEndpoint>,
}

/// The voters according to the log or a snapshot; empty in a static quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterSet {
    /// The voters, in the order of the record.
    pub voters: Vec<Voter>,
    /// The finalized `kraft.version`.
    pub kraft_version: i16,
}

impl VoterSet {
    /// Applies a control record about voters, and ignores other kinds.
    pub fn read(&mut self, kind: i16, value: &[u8]) -> Result<(), DecodeError> {
        let mut reader = Reader::new(value);
        match kind {
            record::KRAFT_VERSION => {
                self.kraft_version = KRaftVersionRecord::decode(&mut reader, 0)?.kraft_version;
            }
            record::KRAFT_VOTERS => {
                let voters = VotersRecord::decode(&mut reader, 0)?.voters;
                self.voters = voters.into_iter().map(Voter::from).collect();
            }
            _ => {}
        }
        Ok(())
    }

    /// The KRAFT_VOTERS control record for this set.
    pub(crate) fn voters_record(&self) -> (i16, Vec<u8>) {
        let voters = VotersRecord {
            version: 0,
            voters: self.voters.iter().map(Voter::record).collect(),
        };
        (record::KRAFT_VOTERS, bytes(|w| voters.encode(w, 0)))
    }

    /// The KRAFT_VERSION and KRAFT_VOTERS control records for this set.
    pub fn records(&self) -> Vec<(i16, Vec<u8>)> {
        let version = KRaftVersionRecord {
            version: 0,
            kraft_version: self.kraft_version,
        };
        vec![
            (record::KRAFT_VERSION, bytes(|w| version.encode(w, 0))),
            self.voters_record(),
        ]
    }
}

impl Voter {
    fn record(&self) -> voters_record::Voter<'_> {
        voters_record::Voter {
            voter_id: self.id.0,
            voter_directory_id: self.directory_id,
            endpoints: self
                .endpoints
                .iter()
                .map(|endpoint| voters_record::Endpoint {
                    name: Cow::Borrowed(&endpoint.name),
                    host: Cow::Borrowed(&endpoint.host),
                    port: endpoint.port,
                })
                .collect(),
            kraft_version_feature: voters_record::KRaftVersionFeature {
                min_supported_version: 0,
                max_supported_version: KRAFT_VERSION,
            },
        }
    }
}

impl From<voters_record::Voter<'_>> for Voter {
    fn from(voter: voters_record::Voter<'_>) -> Voter {
        Voter {
            id: NodeId(voter.voter_id),
            directory_id: voter.voter_directory_id,
            endpoints: voter
                .endpoints
                .into_iter()
                .map(|endpoint| VoterEndpoint {
                    name: endpoint.name.into_owned(),
                    host: endpoint.host.into_owned(),
                    port: endpoint.port,
                })
                .collect(),
        }
    }
}

/// The record with which `leader` opens its epoch. Message version 0, as Kafka 4.3.1 writes it.
pub(crate) fn leader_change(
    leader: NodeId,
    voters: &[NodeId],
    granted: &[NodeId],
) -> (i16, Vec<u8>) {
    let named = |ids: &[NodeId]| {
        let voter = |id: &NodeId| leader_change_message::Voter {
            voter_id: id.0,
            ..Default::default()
        };
        ids.iter().map(voter).collect()
    };
    let message = LeaderChangeMessage {
        version: 0,
        leader_id: leader.0,
        voters: named(voters),
        granting_voters: named(granted),
    };
    (record::LEADER_CHANGE, bytes(|w| message.encode(w, 0)))
}

/// Encodes a control record's value.
pub(crate) fn bytes(encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>) -> Vec<u8> {
    data(encode)
        .expect("our own control records fit their version")
        .to_vec()
}
