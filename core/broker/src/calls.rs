//! What partitions of this node want done elsewhere, until it is done; `api/own_calls` makes requests of it.

use std::collections::{BTreeMap, VecDeque};

use ottla_machine::{NodeId, ProducerId, Time, Timers};
use ottla_shard::{Call, CallId};

use crate::connection::Reply;
use crate::peers::transactions::TransactionRequest;
use crate::pending_request;

/// All that a partition can tell a marker by: producer id and epoch, whether it commits, the coordinator's epoch.
pub(crate) type Decision = ((ProducerId, i16), bool, i32);

/// The calls that are not done.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calls {
    pub open: BTreeMap<CallId, Call>,
    /// When one is made again.
    pub again: Timers<CallId>,
    /// Requests to this node, to be served in this step.
    pub own: VecDeque<pending_request::Call>,
    /// Requests to other nodes, to be sent in this step.
    pub others: VecDeque<(NodeId, CallId, TransactionRequest)>,
    /// Answers of this node.
    pub answered: VecDeque<(CallId, Reply)>,
    /// How many answers each call waits for.
    pub asked: BTreeMap<CallId, usize>,
    /// Markers that are being written: the calls that want them, of which the first writes them.
    pub marking: BTreeMap<Decision, Vec<CallId>>,
}

impl Calls {
    /// When one is made again.
    pub fn deadline(&self) -> Option<Time> {
        self.again.next()
    }
}
