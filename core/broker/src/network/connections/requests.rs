//! Admits frames to the request pools, and tracks each request's lease until its memory is free.
//!
//! | request | memory | if that is full |
//! |---|---|---|
//! | small, not a Produce, and alone on its connection | its connection's | (never) |
//! | Produce | the pool of Produce requests | it waits |
//! | any other of a client | the pool of client requests | it waits |
//! | any other of a node | the pool of node requests | the oldest unfinished frame is closed |
//!
//! - No cycle: a request that holds pooled memory waits only for the disk and for requests of
//!   nodes, which never wait for memory. Fetches and joins wait for clients, so they call
//!   [`Connections::release_frame`].
//! - Real size: a frame is copied out of the driver's shared buffer, or is charged all of it.
//! - Real lifetime: a lease outlives its connection and its timeout while its bytes are in use.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_machine::{Conn, Inspect, Now, sometimes};
use ottla_protocol::ApiKey;
use ottla_shard::report_pool;

use super::{Connections, max_frame};
use crate::health::lease::ClientGate;
use crate::network::admission::Admission;
use crate::network::connection::{Connection, FrameMemory, NextFrame};
use crate::network::request_class::RequestClass;
use crate::network::request_pool::{Account, Lease, RequestPool};
use crate::request::pending_request::ReplyTarget;
use crate::security::authorization::Authorizer;
use crate::{BrokerEffects, limits};

/// The memory of all requests.
#[derive(Clone, Debug)]
pub(super) struct RequestMemory {
    /// By [`RequestClass`].
    pools: [RequestPool; 3],
    /// The leases of started requests, by response slot.
    started: BTreeMap<(Conn, u64), Lease>,
    /// The leases of Produce requests that have timed out or lost their connection, each with the
    /// generation of its tickets.
    abandoned: Vec<(u32, Lease)>,
    /// The number of connections that read ahead, and its limit.
    readers: usize,
    max_readers: usize,
}

impl RequestMemory {
    /// `limit` is `queued.max.request.bytes`.
    pub fn new(limit: usize) -> RequestMemory {
        let share = limit / limits::REQUEST_POOL_SHARE;
        let of_clients = share.max(limit.min(limits::MIN_CLIENT_REQUEST_BYTES));
        RequestMemory {
            pools: [
                RequestPool::new(RequestClass::Produce, limit),
                RequestPool::new(RequestClass::Client, of_clients),
                RequestPool::new(RequestClass::Node, limits::NODE_REQUEST_BYTES),
            ],
            started: BTreeMap::new(),
            abandoned: Vec::new(),
            readers: 0,
            max_readers: share / limits::RECEIVE_BUFFER_BYTES,
        }
    }

    fn pool(&mut self, class: RequestClass) -> &mut RequestPool {
        &mut self.pools[class as usize]
    }

    /// The number of connections that wait for memory.
    pub fn waiting(&self) -> usize {
        self.pools.iter().map(RequestPool::waiting).sum()
    }

    /// Whether the periodic checks have anything to do.
    pub fn is_under_pressure(&self) -> bool {
        0 < self.waiting() || !self.abandoned.is_empty()
    }

    /// Whether a connection's next read may be a large one.
    pub fn allows_read_ahead(&self, connection: &Connection) -> bool {
        // A read between frames may stay outstanding for as long as its connection is idle.
        let slots = match connection.input().buffered() {
            0 => self.max_readers / 2,
            _ => self.max_readers,
        };
        connection.input().is_streaming()
            && self.readers - usize::from(connection.input().reads_ahead()) < slots
    }

    pub fn set_read_ahead(&mut self, connection: &mut Connection, reads_ahead: bool) {
        self.readers -= usize::from(connection.input().reads_ahead());
        self.readers += usize::from(reads_ahead);
        connection.input_mut().set_reads_ahead(reads_ahead);
    }

    /// Leases memory for a connection's next frame, or queues the connection.
    fn acquire(&mut self, now: Now, conn: Conn, connection: &mut Connection, size: usize) {
        let (class, bytes) = (connection.class(size), size + limits::REQUEST_OVERHEAD);
        let is_own = connection.input().is_small(size) && !connection.is_busy();
        let pool = self.pool(class);
        let lease = match class {
            RequestClass::Produce => pool.acquire(conn, bytes),
            _ if is_own => Some(pool.charge(Account::Connection, bytes)),
            RequestClass::Client => pool.acquire(conn, bytes),
            RequestClass::Node => Some(pool.charge(Account::Arriving, bytes)),
        };
        connection.input_mut().replace_memory(match lease {
            Some(lease) => FrameMemory::Leased(lease, now.mono),
            None => FrameMemory::Awaited(class),
        });
    }

    /// Gives up the memory of a connection's next frame, or its place in the queue. Returns the
    /// bytes that this frees.
    pub fn cancel(&mut self, conn: Conn, connection: &mut Connection) -> usize {
        match connection.input_mut().replace_memory(FrameMemory::None) {
            FrameMemory::None => {}
            FrameMemory::Awaited(class) => self.pool(class).cancel(conn),
            FrameMemory::Leased(lease, _) => {
                self.pool(lease.class).release(lease);
                return lease.bytes;
            }
        }
        0
    }

    /// Starts a connection's next request, whose frame is complete.
    fn start(
        &mut self,
        now: Now,
        conn: Conn,
        connection: &mut Connection,
        size: usize,
        overlapping: Option<i16>,
    ) -> NextFrame {
        let (slot, mut frame, mut is_shared) = connection.take(now.mono, size, overlapping);
        let input = connection.input_mut();
        if let FrameMemory::Leased(mut lease, _) = input.replace_memory(FrameMemory::None) {
            let pool = self.pool(lease.class);
            // While memory is plentiful, pinning the shared buffer is cheaper than a copy.
            let is_plentiful = pool.pooled() + limits::RECEIVE_BUFFER_BYTES < pool.limit() / 4;
            let has_records = lease.class == RequestClass::Produce && !input.is_small(size);
            if is_shared && has_records && is_plentiful {
                input.pin_shared_buffer();
                is_shared = false;
            }
            if lease.account == Account::Arriving {
                let bytes = input.pins() + limits::REQUEST_OVERHEAD;
                pool.change(&mut lease, Account::Started, bytes);
            }
            self.started.insert((conn, slot), lease);
        }
        if is_shared {
            frame = Bytes::copy_from_slice(&frame);
        }
        NextFrame::Frame(slot, frame)
    }

    /// Charges a started request for `bytes` from now on.
    pub fn resize(&mut self, at: (Conn, u64), bytes: usize) {
        if let Some(lease) = self.started.get_mut(&at) {
            let pool = &mut self.pools[lease.class as usize];
            let account = match lease.account {
                Account::Oversized if bytes < lease.bytes / 2 => Account::Started,
                account => account,
            };
            pool.change(lease, account, bytes + limits::REQUEST_OVERHEAD);
        }
    }

    /// Ends the lease of a started request.
    pub fn release(&mut self, at: (Conn, u64)) {
        if let Some(lease) = self.started.remove(&at) {
            self.pool(lease.class).release(lease);
        }
    }

    /// Reports metrics.
    pub fn inspect(&self, out: &mut dyn Inspect) {
        let names = ["produce_requests", "client_requests", "node_requests"];
        for (name, pool) in names.into_iter().zip(&self.pools) {
            let used = pool.pooled() + pool.bytes(Account::Oversized);
            report_pool(name, used, Some(pool.limit()), out);
        }
        let [used, limit] =
            [self.readers, self.max_readers].map(|it| it * limits::RECEIVE_BUFFER_BYTES);
        report_pool("read_ahead", used, Some(limit), out);
        let held: usize = self.pools.iter().map(RequestPool::leased).sum();
        out.gauge("ottla_request_bytes_held", &[], held as i64);
    }
}

impl Connections {
    /// Takes a connection's next request, if it may start. `overlaps` returns the API key of a
    /// frame that may run concurrently with others of that key.
    pub fn take(
        &mut self,
        now: Now,
        conn: Conn,
        authorizer: &Authorizer,
        overlaps: impl Fn(&[u8]) -> Option<i16>,
    ) -> NextFrame {
        let Some(connection) = self.all.get_mut(&conn) else {
            return NextFrame::Nothing;
        };
        let max_frame = max_frame(connection, now, &self.logins, self.most_frame);
        let size = match connection.next_size(max_frame) {
            Ok(size) => size,
            Err(next) => return next,
        };
        let peer = connection.peer();
        let admission = peer.admission();
        let is_admitted = admission.is_admitted();
        let head = connection.input().head(size);
        let overlapping = overlaps(head.0).filter(|_| is_admitted);
        let claims_node =
            peer.role().uses_controller_listener() || peer.broker().is_some() || head.claims_node();
        let key = head.key().unwrap_or(ApiKey::ApiVersions);
        let is_node = is_admitted && claims_node && authorizer.allows_node(peer.caller(), key);
        connection.peer_mut().on_request(is_node);
        if let Some(candidate) = self.candidates.get(&conn)
            && (is_admitted || !claims_node || !candidate.may_log_in)
        {
            return NextFrame::Identified;
        }
        match self.gate {
            ClientGate::Waiting if !claims_node => {
                self.gated.insert(conn);
                return NextFrame::Nothing;
            }
            ClientGate::Closed if !claims_node => return NextFrame::Unwelcome,
            _ => {}
        }
        let is_next = connection.may_start(overlapping);
        // A client's frame holds no memory while it waits for an earlier request. A node's is read,
        // so that a close behind it is noticed.
        let needs_memory = admission != Admission::Unauthenticated
            && (is_next || connection.class(size) == RequestClass::Node);
        if matches!(
            connection.input().memory(),
            FrameMemory::Awaited(RequestClass::Client)
        ) && connection.input().is_small(size)
            && !connection.is_busy()
        {
            // The connection's own memory is free now, and a heartbeat may be behind this frame.
            self.requests.cancel(conn, connection);
        }
        if needs_memory && matches!(connection.input().memory(), FrameMemory::None) {
            self.requests.acquire(now, conn, connection, size);
        }
        let input = connection.input();
        let is_ready = is_next && input.has_memory(admission) && size <= input.buffered();
        if !is_ready || !self.responses.admits(conn, connection, size) {
            return NextFrame::Nothing;
        }
        self.requests
            .start(now, conn, connection, size, overlapping)
    }

    /// Records that a waiting request no longer refers to its frame.
    pub fn release_frame(&mut self, of: ReplyTarget) {
        let memory = &mut self.requests;
        if let Some(lease) = of.slot().and_then(|at| memory.started.get_mut(&at)) {
            let pool = &mut memory.pools[lease.class as usize];
            pool.change(lease, Account::Connection, limits::REQUEST_OVERHEAD);
        }
    }

    /// Charges a waiting Produce for a buffer of `bytes`, and for the state of its batches.
    pub fn charge_batches(&mut self, of: ReplyTarget, bytes: usize, batches: usize) {
        let state = batches.saturating_sub(1) * limits::BATCH_OVERHEAD;
        if let Some(at) = of.slot() {
            self.requests.resize(at, bytes + state);
        }
    }

    /// Retains the lease of a Produce that ends without its results, because the shard may still
    /// hold its batches. Otherwise clients that retry would fill the memory behind a slow disk.
    pub fn abandon(&mut self, of: ReplyTarget, generation: u32) {
        let lease = of.slot().and_then(|at| self.requests.started.remove(&at));
        (self.requests.abandoned).extend(lease.map(|it| (generation, it)));
    }

    /// Ends the abandoned leases, except those of these generations.
    pub fn release_abandoned(&mut self, unwritten: &BTreeSet<u32>) {
        let memory = &mut self.requests;
        let is_written = |(generation, _): &mut (u32, Lease)| !unwritten.contains(generation);
        for (_, lease) in memory.abandoned.extract_if(.., is_written) {
            memory.pools[lease.class as usize].release(lease);
        }
        memory.abandoned.shrink_to_fit();
    }

    /// Whether it is time to find the Produce requests whose batches have been written.
    pub fn needs_written_batches(&self, now: Now) -> bool {
        self.is_check_due(now) && self.requests.is_under_pressure()
    }

    /// Ends the leases of a closed connection, except those of requests that continue.
    pub(super) fn release_requests(&mut self, conn: Conn, connection: &mut Connection) {
        let memory = &mut self.requests;
        memory.cancel(conn, connection);
        memory.set_read_ahead(connection, false);
        let has_ended = |&(_, slot): &(Conn, u64), lease: &mut Lease| {
            lease.account == Account::Connection || !connection.outlives_close(slot, lease.class)
        };
        for (_, lease) in (memory.started).extract_if((conn, 0)..=(conn, u64::MAX), has_ended) {
            memory.pools[lease.class as usize].release(lease);
        }
    }

    /// Resumes the connections whose frames fit now, and enforces the limit of the nodes' pool.
    pub(super) fn settle_requests(&mut self, now: Now, fx: &mut BrokerEffects) {
        for class in [RequestClass::Produce, RequestClass::Client] {
            for (conn, lease) in self.requests.pool(class).resume() {
                sometimes!(fx, "a connection waited for buffer space");
                let connection = self.all.get_mut(&conn);
                let connection = connection.expect("a closed connection has left the queue");
                let memory = FrameMemory::Leased(lease, now.mono);
                connection.input_mut().replace_memory(memory);
                self.run(conn);
            }
        }
        let of_nodes = RequestClass::Node;
        while limits::NODE_REQUEST_BYTES < self.requests.pool(of_nodes).bytes(Account::Arriving) {
            let frames = self
                .all
                .iter()
                .filter_map(|(conn, it)| match it.input().memory() {
                    FrameMemory::Leased(lease, at) if lease.class == of_nodes => Some((at, *conn)),
                    _ => None,
                });
            let (_, oldest) = frames.min().expect("a connection holds the arriving bytes");
            self.evict(now, oldest, STALLED, fx);
        }
    }

    /// Closes the connections that do not finish their frames while others wait for that memory.
    pub(super) fn close_stalled_senders(&mut self, now: Now, fx: &mut BrokerEffects) {
        let is_stalled = |connection: &Connection| match connection.input().memory() {
            // It waits for the responses of other connections.
            _ if connection.has_complete_frame() && connection.output().unsent().bytes() == 0 => {
                false
            }
            FrameMemory::Leased(lease, since) if lease.account != Account::Connection => {
                let transfer_ms = (lease.bytes / limits::FRAME_BYTES_PER_MS) as i64;
                0 < self.requests.pools[lease.class as usize].waiting()
                    && since.after_ms(limits::FRAME_STALL_MS + transfer_ms) <= now.mono
            }
            _ => false,
        };
        let stalled = self.all.iter().filter(|(_, it)| is_stalled(it));
        for conn in stalled.map(|(conn, _)| *conn).collect::<Vec<_>>() {
            sometimes!(fx, "a connection with a stalled frame was closed");
            self.evict(now, conn, STALLED, fx);
        }
    }

    /// Panics unless the pools agree with the leases.
    pub(super) fn check_requests(&self) {
        let memory = &self.requests;
        let abandoned = memory.abandoned.iter().map(|(_, lease)| lease);
        let leases = memory.started.values().chain(abandoned);
        let (mut leased, mut waiting) = (leases.map(|it| it.bytes).sum::<usize>(), 0);
        for connection in self.all.values() {
            match connection.input().memory() {
                FrameMemory::None => {}
                FrameMemory::Awaited(_) => waiting += 1,
                FrameMemory::Leased(lease, _) => leased += lease.bytes,
            }
        }
        let held: usize = memory.pools.iter().map(RequestPool::leased).sum();
        assert_eq!(held, leased, "the held bytes equal the leases");
        assert_eq!(memory.waiting(), waiting, "waiting connections are queued");
        let readers = self
            .all
            .values()
            .filter(|it| it.input().reads_ahead())
            .count();
        assert_eq!(memory.readers, readers, "read-ahead is counted");
    }
}

const STALLED: &str =
    "it did not finish sending a request while other connections waited for buffer space";
