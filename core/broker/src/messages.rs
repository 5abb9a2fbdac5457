//! The messages between a broker and its owner.

use std::sync::Arc;

use ottla_machine::{Dir, Time};
use ottla_metadata::config::StaticConfig;
pub use ottla_quorum::QuorumSettings;

use crate::config::ListenerAddress;
use crate::request_faults::RequestFault;

/// A command to a broker.
#[derive(Clone, Debug)]
pub enum BrokerCommand {
    /// Starts the broker. Sent once, first.
    Start(Box<StartBroker>),
    /// End: cleanly, if that can be done by then.
    Stop {
        /// When patience ends.
        by: Time,
    },
    /// Runs retention and offset expiration now.
    Upkeep,
    /// Query other brokers for the end offsets that consumer lag needs. A scrape sends this first,
    /// and waits for [`Broker::has_refreshed_end_offsets`](crate::Broker::has_refreshed_end_offsets).
    RefreshEndOffsets,
    /// From now on, some requests fail.
    Fail(Box<RequestFault>),
    /// No request fails any more.
    Heal,
    /// End the connections of a client.
    Disconnect {
        /// The client id in its requests.
        client_id: String,
    },
}

/// A broker's startup parameters.
#[derive(Clone, Debug)]
pub struct StartBroker {
    /// The operator's settings; `node.id` is among them.
    pub settings: Arc<StaticConfig>,
    /// The listeners for clients, in the order of the driver's.
    pub listeners: Vec<ListenerAddress>,
    /// Where the controller is recorded to listen.
    pub controller: ListenerAddress,
    /// The other nodes of the quorum, and how patient it is with them.
    pub quorum: QuorumSettings,
    /// The log directories, as the driver names them; the first keeps the metadata.
    pub dirs: Vec<Dir>,
    /// Their display names.
    pub dir_names: Vec<String>,
    /// The random seed. It must differ in each run, because the incarnation id derives from it.
    pub seed: [u8; 32],
}

/// A message from a broker to its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerReply {
    /// Clients are served.
    Ready,
    /// It has ended; nothing comes after this.
    Stopped(StopReason),
}

/// Why a broker has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// A requested shutdown. `clean` means that the next start may trust the files.
    Requested {
        /// Whether all was written and marked in time.
        clean: bool,
    },
    /// The directory or settings are unusable. The message states what failed, where, and what to
    /// do.
    Refused(String),
    /// The disk or metadata can no longer be trusted, with an error message.
    Offline(String),
}
