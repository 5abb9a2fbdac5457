//! The multi-node parts of the quorum: roles, elections, replication, truncation and snapshot
//! transfer.
//!
//! | module | responsibility |
//! |---|---|
//! | `messages`, `settings` | the interface to the quorum's owner |
//! | `role`, `transitions` | roles and their transitions |
//! | `election` | votes |
//! | `catching_up` | a voter with an empty disk abstains until it has the existing history |
//! | `continuity` | a follower checks that the leader's history continues its own |
//! | `changing`, `joining` | adding, removing and updating voters |
//! | `upgrading` | moving static voters into the log |
//! | `replicas`, `reading` | tracking replicas and serving their fetches |
//! | `following`, `reopening` | fetching and truncation on a follower |
//! | `transfer`, `replacing` | fetching a snapshot and replacing the log with it |
//! | `others`, `exchange` | sending and receiving messages |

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
pub use messages::{Peer, PeerRequest, PeerResponse, ReplicaKey, ResponseBody, Unreachable};
pub use settings::QuorumSettings;
