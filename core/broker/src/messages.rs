//! The words between a broker and its owner.

use std::sync::Arc;

use ottla_machine::{Dir, Time};
use ottla_metadata::config::StaticConfig;
pub use ottla_quorum::QuorumSettings;

use crate::config::ListenerAddress;
use crate::request_faults::RequestFault;

/// What a broker is asked.
#[derive(Clone, Debug)]
pub enum BrokerCommand {
    /// Begin. Said once, first.
    Start(Box<StartBroker>),
    /// End: cleanly, if that can be done by then.
    Stop {
        /// When patience ends.
        by: Time,
    },
    /// Do now what retention and the expiry of commits would do at their next look.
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
        /// What its requests say.
        client_id: String,
    },
}

/// What a broker begins with.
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
    /// What these are called, for people.
    pub dir_names: Vec<String>,
    /// Randomness for everything that is drawn. Another one in each life: the incarnation comes from it.
    pub seed: [u8; 32],
}

/// What a broker tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerReply {
    /// Clients are served.
    Ready,
    /// It has ended; nothing comes after this.
    Stopped(Cause),
}

/// Why a broker has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// It was asked to; `clean` when the next start may believe the files as they are.
    Asked {
        /// Whether all was written and marked in time.
        clean: bool,
    },
    /// It cannot run on this directory or with these settings: one sentence that says what, where, and what to do.
    Refused(String),
    /// Its disk or its metadata is not believed any more; a sentence.
    Offline(String),
}
