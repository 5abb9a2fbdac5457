//! The multi-node parts of the quorum: roles, elections, replication, truncation and snapshot
//! transfer.
//!
//! | module | responsibility |
//! |---|---|
//! | `messages`, `settings` | the interface to the quorum's owner |
//! | `state` | the voters, and the requests and reads in flight |
//! | `role`, `transitions` | roles and their transitions |
//! | `election` | votes |
//! | `catch_up` | a voter with an empty disk abstains until it has the existing history |
//! | `continuity` | a follower checks that the leader's history continues its own |
//! | `voter_changes`, `auto_join` | adding, removing and updating voters |
//! | `kraft_upgrade` | moving static voters into the log |
//! | `leader_state`, `fetch_reads` | tracking replicas and serving their fetches |
//! | `follower`, `truncation` | fetching and truncation on a follower |
//! | `fetch_snapshot`, `snapshot_install` | fetching a snapshot and replacing the log with it |
//! | `outbox`, `dispatch` | sending and receiving messages |

mod auto_join;
mod catch_up;
pub(crate) mod continuity;
mod dispatch;
mod election;
mod fetch_reads;
mod fetch_snapshot;
mod follower;
mod kraft_upgrade;
mod leader_state;
mod messages;
mod outbox;
pub(crate) mod role;
mod settings;
mod snapshot_install;
pub(crate) mod state;
mod transitions;
mod truncation;
pub(crate) mod voter_changes;

pub use continuity::OTHER_HISTORY;
pub use messages::{Peer, PeerRequest, PeerResponse, ReplicaKey, ResponseBody, Unreachable};
pub use settings::{ListenerFallback, QuorumSettings};
