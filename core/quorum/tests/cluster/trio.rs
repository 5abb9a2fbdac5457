//! A harness of three voters on simulated disks, which exchange their messages without delay.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_machine::{Effects, NodeId, Rng};
use ottla_quorum::{
    LogSettings, QuorumEvent, QuorumSettings, QuorumState, ResponseBody, SnapshotId,
};
use ottla_testdisk::Disk;

use crate::voter::{DIR, Voter, disk_with};

pub const IDS: [i32; 3] = [1, 2, 3];

/// The owner's state on one node.
#[derive(Default)]
struct Owner {
    values: Vec<Bytes>,
    /// The end and the epoch of the last committed batch.
    applied: Option<SnapshotId>,
    /// The records of the snapshot in progress.
    snapshot: Vec<Bytes>,
}

#[derive(Default)]
pub struct Trio {
    pub up: BTreeMap<i32, Voter>,
    pub down: BTreeMap<i32, Disk>,
    pub offline: BTreeMap<i32, String>,
    owners: BTreeMap<i32, Owner>,
    /// The sender and the number of each request, by its recipient and ticket.
    requests: BTreeMap<(i32, u32), (i32, u64)>,
    /// The records that the test has seen committed.
    pub committed: Vec<Bytes>,
    /// The bytes of each FetchSnapshot response.
    pub served_chunks: Vec<Bytes>,
}

impl Trio {
    /// A quorum with a leader and ten committed records, in several segments.
    pub fn new() -> Trio {
        let mut trio = Trio::default();
        for id in IDS {
            trio.down.insert(id, disk_with(QuorumState::default()));
            trio.start(id);
        }
        trio.commit(10);
        trio
    }

    pub fn start(&mut self, id: i32) {
        self.start_with_unreadable(id, None);
    }

    pub fn start_with_unreadable(&mut self, id: i32, file: Option<&str>) {
        let disk = self.down.remove(&id).expect("the node is down");
        let log = LogSettings {
            segment_bytes: 300,
            ..LogSettings::default()
        };
        let mut voter = Voter::with_log(id, disk, QuorumSettings::default(), log);
        voter.unreadable = file.map(str::to_owned);
        voter.run();
        self.up.insert(id, voter);
        self.owners.insert(id, Owner::default());
    }

    /// Cuts a node's power.
    pub fn crash(&mut self, id: i32) {
        let voter = self.up.remove(&id).expect("the node is up");
        self.down.insert(id, voter.disk.cut(&mut Rng::new([7; 32])));
        for ((to, ticket), (from, number)) in std::mem::take(&mut self.requests) {
            if to == id {
                self.node(from).fail_request(number);
            } else if from != id {
                self.requests.insert((to, ticket), (from, number));
            }
        }
    }

    pub fn node(&mut self, id: i32) -> &mut Voter {
        self.up.get_mut(&id).expect("the node is up")
    }

    pub fn disk(&mut self, id: i32) -> &mut Disk {
        match self.up.get_mut(&id) {
            Some(voter) => &mut voter.disk,
            None => self.down.get_mut(&id).expect("a node"),
        }
    }

    pub fn leader(&self) -> Option<i32> {
        let mut nodes = self.up.iter();
        nodes.find_map(|(id, voter)| voter.quorum.leading().map(|_| *id))
    }

    /// Commits records, one per batch, and waits until every running node has them.
    pub fn commit(&mut self, count: usize) {
        for _ in 0..count {
            self.run_until(|trio| trio.leader().is_some());
            let value = Bytes::from(format!("record {}", self.committed.len()));
            let leader = self.node(self.leader().expect("it was elected"));
            let values = std::slice::from_ref(&value);
            leader.quorum.append(leader.now, values, true).unwrap();
            self.committed.push(value);
            self.run_until(Trio::has_converged);
        }
    }

    /// Whether there is a leader, and every running node has exactly the committed records.
    pub fn has_converged(&self) -> bool {
        let has_all = |(id, voter): (&i32, &Voter)| {
            let is_repaired = !voter.quorum.has_lost_metadata() && !voter.quorum.is_catching_up();
            is_repaired && self.owners[id].values == self.committed
        };
        self.leader().is_some() && self.up.iter().all(has_all)
    }

    #[track_caller]
    pub fn run_until(&mut self, is_done: impl Fn(&Trio) -> bool) {
        assert!(self.reaches(30_000, is_done), "{:?}", self.offline);
    }

    /// Whether the condition becomes true within this many milliseconds.
    pub fn reaches(&mut self, ms: i64, is_done: impl Fn(&Trio) -> bool) -> bool {
        for _ in 0..ms / 10 {
            if is_done(self) {
                return true;
            }
            for id in self.up.keys().copied().collect::<Vec<_>>() {
                self.node(id).advance(10);
                for event in std::mem::take(&mut self.node(id).events) {
                    self.on_event(id, event);
                }
                self.serve_snapshot(id);
            }
        }
        false
    }

    /// Takes a snapshot on a node, and waits until it is durable.
    pub fn snapshot(&mut self, id: i32) {
        self.begin_snapshot(id);
        self.run_until(|trio| !trio.up[&id].quorum.has_snapshot_in_progress());
    }

    fn begin_snapshot(&mut self, id: i32) {
        let owner = self.owners.get_mut(&id).expect("a node");
        let voter = self.up.get_mut(&id).expect("the node is up");
        let snapshot = owner.applied.expect("records are committed");
        let mut fx = Effects::new();
        if voter.quorum.begin_snapshot(voter.now, snapshot, &mut fx) {
            owner.snapshot = owner.values.clone();
        }
        voter.issue(fx);
    }

    fn serve_snapshot(&mut self, id: i32) {
        let voter = self.up.get_mut(&id).expect("the node is up");
        if voter.quorum.wants_snapshot_records() {
            let mut fx = Effects::new();
            let values = &self.owners[&id].snapshot;
            voter.quorum.snapshot_records(values, true, &mut fx);
            voter.issue(fx);
        }
        let due = voter.quorum.repair_snapshot_due();
        if due.is_some_and(|due| due <= voter.now.mono) {
            self.begin_snapshot(id);
        }
    }

    fn on_event(&mut self, id: i32, event: QuorumEvent) {
        let owner = self.owners.get_mut(&id).expect("a node");
        match event {
            QuorumEvent::Reset => *owner = Owner::default(),
            QuorumEvent::SnapshotRecords(values) => owner.values.extend(values),
            QuorumEvent::Snapshot(snapshot) => owner.applied = Some(snapshot),
            QuorumEvent::Committed(batch) => {
                let end = batch.next_offset;
                let epoch = batch.epoch;
                owner.applied = Some(SnapshotId { end, epoch });
                if !batch.control {
                    let records = batch.records().unwrap().into_iter();
                    owner.values.extend(records.map(|(_, _, value)| value));
                }
            }
            QuorumEvent::SendRequest(peer, number, request) => {
                let NodeId(to) = peer.id.expect("static voters have ids");
                match self.up.get_mut(&to) {
                    Some(voter) => {
                        let ticket = voter.send(request);
                        self.requests.insert((to, ticket), (id, number));
                    }
                    None => self.node(id).fail_request(number),
                }
            }
            QuorumEvent::SendResponse(ticket, response) => {
                if let ResponseBody::FetchSnapshot { bytes, .. } = &response.body {
                    self.served_chunks.push(bytes.clone());
                }
                if let Some((from, number)) = self.requests.remove(&(id, ticket.request)) {
                    self.node(from).deliver(number, response);
                }
            }
            QuorumEvent::Offline(why) => {
                self.offline.insert(id, why);
            }
            _ => {}
        }
    }
}

/// The names of the files in the metadata log's directory that have this suffix.
pub fn files(disk: &Disk, suffix: &str) -> Vec<String> {
    let mut names = disk.names(DIR);
    names.retain(|name| name.ends_with(suffix));
    names
}
