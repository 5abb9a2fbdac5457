//! Replicated state machines: a restricted form of machine that the controller, the group
//! coordinator and the transaction coordinator implement. `ottla-replicated` runs them.
//!
//! - Replay defines hard state: hard state always equals the result of replaying the log to its
//!   end. `replay` is the only method that mutates hard state, and it also loads it.
//! - Soft state is per term: state that is not in the log is [`Replicated::Soft`] and is discarded
//!   when the leader term ends.
//! - No rollback: nothing is rolled back. An append is validated before `replay`; if it fails
//!   afterwards, the leader term ends.
//! - Soft changes always apply: a decision's changes to soft state and deadlines apply even if its
//!   records could not be appended. Any fact that depends on those records must be read from hard
//!   state.

use core::fmt::Debug;

use crate::{Emit, Job, Now, Offset, ProducerId, Ticket, Time};

/// Deadlines to set (`Some`) or cancel (`None`).
pub type Deadlines<R> = Vec<(<R as Replicated>::Timer, Option<Time>)>;

/// A state machine whose source of truth is a log.
pub trait Replicated: Sized {
    /// The requests that it handles.
    type Request;
    /// The responses that it returns.
    type Response;
    /// The records that it appends to the log.
    type Record;
    /// Read-only context, such as the metadata image and configuration.
    type View;
    /// Soft state, which is not written to the log.
    type Soft;
    /// An external action to perform once a record is committed.
    type Call;
    /// The key that identifies a deadline.
    type Timer: Ord + Clone + Debug;
    /// The CPU-bound work that it offloads.
    type Job: Job;

    /// Starts a leader term. Returns the initial soft state and deadlines, derived from hard state.
    fn begin(&self, now: Now, view: &Self::View) -> (Self::Soft, Deadlines<Self>);

    /// Decides how to handle `cause`, without modifying hard state. `fx` receives work counts and
    /// log messages.
    fn decide(
        &self,
        soft: &mut Self::Soft,
        now: Now,
        view: &Self::View,
        cause: Cause<Self>,
        fx: &mut impl Emit,
    ) -> Decision<Self>;

    /// Applies one log entry to hard state.
    fn replay(&mut self, offset: Offset, entry: Entry<&Self::Record>);

    /// Advances the log position to `end`. The entries skipped since the last replayed entry have
    /// no other effect on the state.
    fn skipped(&mut self, _end: Offset) {}

    /// Called when the high watermark passes `offset`, and after loading. Pushes the external
    /// actions that are now due to `calls`. Must be idempotent.
    fn committed(&self, soft: &mut Self::Soft, offset: Offset, calls: &mut Vec<Self::Call>);

    /// The tickets held in soft state, for requests that wait for something other than a commit.
    /// The state machine does not respond to them when the leader term ends.
    fn waiting(_soft: &Self::Soft) -> Vec<Ticket> {
        Vec::new()
    }
}

/// The input that triggers a decision.
pub enum Cause<R: Replicated> {
    /// A request arrived.
    Request(Ticket, R::Request),
    /// A deadline expired.
    Expired(R::Timer),
    /// An external call completed.
    Returned(R::Call),
    /// A job completed.
    Computed(<R::Job as Job>::Product),
    /// The view changed.
    ViewChanged,
}

/// An entry in the state machine's log.
pub enum Entry<R> {
    /// A data record.
    Record {
        /// The producer ID and epoch of the record's batch, if it is transactional.
        producer: Option<(ProducerId, i16)>,
        /// The decoded record.
        record: R,
    },
    /// A marker that ends a transaction.
    Marker {
        /// The producer ID and epoch of the transaction.
        producer: (ProducerId, i16),
        /// `true` for a commit and `false` for an abort.
        commit: bool,
    },
}

/// The result of [`Replicated::decide`].
pub struct Decision<R: Replicated> {
    /// The records to append, in order.
    pub records: Vec<R::Record>,
    /// Whether the records must be in one batch.
    pub atomic: bool,
    /// The producer ID and epoch of the transaction that the records belong to, if any.
    pub producer: Option<(ProducerId, i16)>,
    /// The responses, each with its ticket and the condition for releasing it.
    pub replies: Vec<(Ticket, R::Response, Release)>,
    /// Deadlines to set (`Some`) or cancel (`None`).
    pub timers: Deadlines<R>,
    /// The jobs to offload.
    pub jobs: Vec<R::Job>,
}

impl<R: Replicated> Default for Decision<R> {
    fn default() -> Decision<R> {
        Decision {
            records: Vec::new(),
            atomic: true,
            producer: None,
            replies: Vec::new(),
            timers: Vec::new(),
            jobs: Vec::new(),
        }
    }
}

/// The condition for releasing a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Immediately, because the response depends on no uncommitted record.
    Now,
    /// When the high watermark has passed this offset. A read uses this to wait for the last write
    /// to its key.
    After(Offset),
    /// When the records of this decision are committed.
    WithRecords,
}
