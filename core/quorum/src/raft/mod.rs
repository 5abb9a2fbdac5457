//! What only a node among others needs: roles and elections, replication by fetches, a log that is cut, snapshots over the wire.
//!
//! | where | what |
//! |---|---|
//! | `messages`, `settings` | what the owner of a quorum sees of this |
//! | `role`, `transitions` | what a node is, and how that changes |
//! | `election` | votes |
//! | `catching_up` | a voter with an empty disk abstains until it has the existing history |
//! | `continuity` | a follower checks that the leader's history continues its own |
//! | `changing`, `joining` | voters that come, go and move |
//! | `upgrading` | voters that were named by configuration come into the log |
//! | `replicas`, `reading` | what a leader knows of the others, and gives them |
//! | `following`, `reopening` | how a follower gets what the leader has, and loses what it has not |
//! | `transfer`, `replacing` | a snapshot from a leader to a follower, and into its log's place |
//! | `others`, `exchange` | what goes to other nodes, and what comes |

mod catching_up;
pub(crate) mod changing;
pub(crate) mod continuity;
mod election;
mod exchange;
mod following;
mod joining;
mod messages;
pub(crate) mod others;
mod reading;
mod reopening;
mod replacing;
mod replicas;
pub(crate) mod role;
mod settings;
mod transfer;
mod transitions;
mod upgrading;

pub use continuity::OTHER_HISTORY;
pub use messages::{Peer, PeerAnswer, PeerRequest, PeerResponse, ReplicaKey, Unreachable};
pub use settings::QuorumSettings;
