//! The output of a machine: a list of effects that its driver or owner performs in order.
//!
//! An effect may be performed immediately or minutes later. If an effect depends on another
//! operation, the machine withholds it until that operation's `Done` event arrives.

use core::fmt;
#[cfg(feature = "planted")]
use std::collections::BTreeMap;

use crate::{
    CloseMode, Conn, DiskOp, Endpoint, Level, Machine, Note, Op, Parts, StoreOp, Switch, Transport,
    Want,
};

/// An action that a machine requests from its driver or owner.
pub enum Effect<M: Machine> {
    /// Delivers a reply to the owner.
    Reply(M::Reply),
    /// Opens a connection; an `Opened` or `Closed` event follows. The machine assigns the
    /// connection ID, which must be odd.
    Connect(Conn, Endpoint, Transport),
    /// Requests input. A connection has at most one outstanding `Receive`, and the driver does not
    /// read from a connection that has none.
    Receive(Conn, Want),
    /// Sends data after everything already queued on the connection.
    Send(Conn, Parts),
    /// Closes a connection.
    Close(Conn, CloseMode),
    /// Performs a disk operation.
    Disk(Op, DiskOp),
    /// Performs an operation on the object store.
    Store(Op, StoreOp),
    /// Runs a CPU-bound job outside the step.
    Work(Op, M::Job),
    /// Writes a message to the operator's log.
    Note(Note),
}

/// A unit of work. Machines count their work so that an overlong step fails a simulation instead of
/// showing up as unexplained tail latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spend {
    /// Bytes inspected or copied.
    Bytes,
    /// Records inspected.
    Records,
    /// Partitions visited.
    Partitions,
}

/// The work done by one `step` or `settle`. The simulator checks it against [`crate::limits`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// Bytes inspected or copied.
    pub bytes: u64,
    /// Records inspected.
    pub records: u64,
    /// Partitions visited.
    pub partitions: u64,
}

/// The subset of [`Effects`] that the components of a machine use. It keeps a component such as a
/// log or a quorum independent of the machine that contains it.
pub trait Emit {
    /// Requests a disk operation.
    fn disk(&mut self, op: Op, what: DiskOp);
    /// Writes a message to the operator's log.
    fn note(&mut self, level: Level, text: String);
    /// Accounts for `amount` units of work.
    fn spend(&mut self, what: Spend, amount: usize);

    /// Returns the simulation switch, which code without access to an effects buffer can query
    /// later.
    fn switch(&self) -> Switch {
        Switch::default()
    }

    /// Whether the planted bug `id` is enabled; see [`crate::planted!`].
    #[cfg(feature = "planted")]
    fn planted(&self, id: u64) -> bool {
        self.switch().planted(id)
    }

    /// Counts a hit of a coverage site; see [`crate::sometimes!`].
    #[cfg(feature = "planted")]
    fn reached(&mut self, _site: &'static str) {}
}

/// An [`Emit`] that discards everything, for testing components that only log and count work.
#[derive(Clone, Copy, Debug, Default)]
pub struct NullEmit;

impl Emit for NullEmit {
    fn disk(&mut self, _: Op, _: DiskOp) {}
    fn note(&mut self, _: Level, _: String) {}
    fn spend(&mut self, _: Spend, _: usize) {}
}

/// A buffer of effects, owned by the machine's caller.
pub struct Effects<M: Machine> {
    list: Vec<Effect<M>>,
    spent: Spent,
    switch: Switch,
    #[cfg(feature = "planted")]
    sites: BTreeMap<&'static str, u64>,
}

impl<M: Machine> Clone for Effects<M>
where
    M::Reply: Clone,
    M::Job: Clone,
{
    fn clone(&self) -> Effects<M> {
        Effects {
            list: self.list.clone(),
            spent: self.spent,
            switch: self.switch,
            #[cfg(feature = "planted")]
            sites: self.sites.clone(),
        }
    }
}

impl<M: Machine> Default for Effects<M> {
    fn default() -> Effects<M> {
        Effects {
            list: Vec::new(),
            spent: Spent::default(),
            switch: Switch::default(),
            #[cfg(feature = "planted")]
            sites: BTreeMap::new(),
        }
    }
}

impl<M: Machine> Effects<M> {
    /// Creates an empty buffer.
    pub fn new() -> Effects<M> {
        Effects::default()
    }

    /// Appends an effect.
    pub fn push(&mut self, effect: Effect<M>) {
        self.list.push(effect);
    }

    /// Delivers a reply to the owner.
    pub fn reply(&mut self, reply: M::Reply) {
        self.list.push(Effect::Reply(reply));
    }

    /// Requests input from a connection.
    pub fn receive(&mut self, conn: Conn, want: Want) {
        self.list.push(Effect::Receive(conn, want));
    }

    /// Sends data on a connection.
    pub fn send(&mut self, conn: Conn, parts: Parts) {
        self.list.push(Effect::Send(conn, parts));
    }

    /// Closes a connection.
    pub fn close(&mut self, conn: Conn, how: CloseMode) {
        self.list.push(Effect::Close(conn, how));
    }

    /// Offloads a CPU-bound job.
    pub fn work(&mut self, op: Op, job: M::Job) {
        self.list.push(Effect::Work(op, job));
    }

    /// Removes and returns all effects, in order.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect<M>> {
        self.list.drain(..)
    }

    /// Moves all effects after the first `kept` to the end of `into`.
    pub fn move_tail(&mut self, kept: usize, into: &mut Vec<Effect<M>>) {
        into.extend(self.list.drain(kept..));
    }

    /// The buffered effects, in order.
    pub fn list(&self) -> &[Effect<M>] {
        &self.list
    }

    /// Whether the buffer contains no effects.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The work done since the last call to [`Effects::reset_spent`].
    pub fn spent(&self) -> Spent {
        self.spent
    }

    /// Creates an empty buffer for a nested machine. It has its own work counters, which
    /// [`Effects::account`] merges into this buffer.
    pub fn inner<N: Machine>(&self) -> Effects<N> {
        Effects {
            switch: self.switch,
            ..Effects::default()
        }
    }

    /// Moves the work counters and coverage counts of a nested machine into this buffer.
    pub fn account<N: Machine>(&mut self, inner: &mut Effects<N>) {
        let spent = std::mem::take(&mut inner.spent);
        self.spent.bytes += spent.bytes;
        self.spent.records += spent.records;
        self.spent.partitions += spent.partitions;
        #[cfg(feature = "planted")]
        while let Some((site, count)) = inner.sites.pop_first() {
            *self.sites.entry(site).or_default() += count;
        }
    }

    /// Enables the planted bug `name` and disables all others. If `limits` is set, it is the seed
    /// for randomizing the core's internal limits; see [`crate::Limit`].
    #[cfg(feature = "planted")]
    pub fn plant(&mut self, name: Option<&str>, limits: Option<u64>) {
        self.switch = Switch::new(name, limits);
    }

    /// Makes counters start near their limits; see [`crate::age!`].
    #[cfg(feature = "planted")]
    pub fn age(&mut self, aged: bool) {
        self.switch.aged = aged;
    }

    /// Returns the hit count of each coverage site and resets the counts.
    #[cfg(feature = "planted")]
    pub fn take_sites(&mut self) -> BTreeMap<&'static str, u64> {
        std::mem::take(&mut self.sites)
    }

    /// Resets the work counters for a new step.
    pub fn reset_spent(&mut self) {
        self.spent = Spent::default();
    }
}

impl<M: Machine> Emit for Effects<M> {
    fn disk(&mut self, op: Op, what: DiskOp) {
        self.list.push(Effect::Disk(op, what));
    }

    fn note(&mut self, level: Level, text: String) {
        self.list.push(Effect::Note(Note { level, text }));
    }

    fn spend(&mut self, what: Spend, amount: usize) {
        let amount = amount as u64;
        match what {
            Spend::Bytes => self.spent.bytes += amount,
            Spend::Records => self.spent.records += amount,
            Spend::Partitions => self.spent.partitions += amount,
        }
    }

    fn switch(&self) -> Switch {
        self.switch
    }

    #[cfg(feature = "planted")]
    fn reached(&mut self, site: &'static str) {
        *self.sites.entry(site).or_default() += 1;
    }
}

impl<M: Machine> Clone for Effect<M>
where
    M::Reply: Clone,
    M::Job: Clone,
{
    fn clone(&self) -> Effect<M> {
        match self {
            Effect::Reply(reply) => Effect::Reply(reply.clone()),
            Effect::Connect(conn, to, how) => Effect::Connect(*conn, to.clone(), *how),
            Effect::Receive(conn, want) => Effect::Receive(*conn, want.clone()),
            Effect::Send(conn, parts) => Effect::Send(*conn, parts.clone()),
            Effect::Close(conn, how) => Effect::Close(*conn, *how),
            Effect::Disk(op, what) => Effect::Disk(*op, what.clone()),
            Effect::Store(op, what) => Effect::Store(*op, what.clone()),
            Effect::Work(op, job) => Effect::Work(*op, job.clone()),
            Effect::Note(note) => Effect::Note(note.clone()),
        }
    }
}

impl<M: Machine> fmt::Debug for Effect<M>
where
    M::Reply: fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Effect::Reply(reply) => f.debug_tuple("Reply").field(reply).finish(),
            Effect::Connect(conn, to, how) => write!(f, "Connect({conn:?}, {to:?}, {how:?})"),
            Effect::Receive(conn, want) => {
                f.debug_tuple("Receive").field(conn).field(want).finish()
            }
            Effect::Send(conn, parts) => write!(f, "Send({conn:?}, {} bytes)", parts.len()),
            Effect::Close(conn, how) => f.debug_tuple("Close").field(conn).field(how).finish(),
            Effect::Disk(op, what) => f.debug_tuple("Disk").field(op).field(what).finish(),
            Effect::Store(op, what) => f.debug_tuple("Store").field(op).field(what).finish(),
            Effect::Work(op, _) => f.debug_tuple("Work").field(op).finish(),
            Effect::Note(note) => f.debug_tuple("Note").field(note).finish(),
        }
    }
}
