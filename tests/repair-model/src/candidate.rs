//! Calls [`Candidate::next_step`] for the elected replica, and performs the step.
//!
//! Any replica may be silent, even one that runs, so no result depends on a timer. Every elected
//! replica makes the call. One that may skip it acts like one to which no replica has responded.

use std::ops::Range;

use ottla_machine::{LeaderEpoch, NodeId, Offset};
use ottla_replica::succession::{Candidate, Peer, PeerLog, PeerState, Step, Supply, Waiver};

use crate::cluster::{Cluster, Omission};
use crate::controller::{Decisions, Event};
use crate::log::Log;
use crate::nodes::{Node, Nodes};
use crate::replication;

/// The next step of the elected replica, if only `peers` have responded.
pub fn next_step(cluster: &Cluster, peers: Nodes, min_isr: usize) -> Step {
    let node = cluster.candidate().expect("a replica is elected");
    let replica = &cluster.replicas[node];
    let log = &replica.log;
    let offsets = |hole: Range<u8>| offset(hole.start)..offset(hole.end);
    let holes = Vec::from_iter(log.hole_ranges().map(offsets));
    let guessed = log.hole_ranges().filter(|it| log.is_guess(it.end - 1));
    let guessed = guessed.filter(|_| !cluster.omits(Omission::OverlookedCopies));
    let guessed_holes = Vec::from_iter(guessed.map(offsets));
    let can_fill = |it| peers.overlaps(replication::sources(cluster, node, it));
    let others = Nodes::ALL.without(node);
    let others = others.iter().map(|it| peer(cluster, log, it, peers));
    let mut others: Vec<Peer> = others.collect();
    loop {
        let candidate = Candidate {
            end: offset(log.end()),
            committed: offset(committed(cluster, node, peers)),
            unconfirmed_end: replica.unconfirmed_end.map(offset),
            holes: &holes,
            guessed_holes: &guessed_holes,
            has_searched: !log.holes().any(can_fill),
            min_isr,
            waiver: match cluster.omits(Omission::Waiting) {
                true => Waiver::SilentPeers,
                false => Waiver::None,
            },
            peers: &others,
        };
        let step = candidate.next_step();
        let Step::Fetch(id) = step else {
            return step;
        };
        let source = cluster.log(id.0 as Node);
        let supply = match log.divergence(source) {
            _ if cluster.depends_on_guess(log, id.0 as Node) => Supply::Hidden,
            Some(_) => Supply::Diverged,
            None if source.is_hole(log.end()) => Supply::Hole,
            None => return step,
        };
        let failed = others.iter_mut().find(|it| it.node == id);
        match failed.map(|it| &mut it.state) {
            Some(PeerState::Log(it)) if it.supply == Supply::Possible => it.supply = supply,
            _ => panic!("the candidate fetches only from a replica that may supply records"),
        }
    }
}

fn offset(offset: u8) -> Offset {
    Offset(offset.into())
}

fn peer(cluster: &Cluster, own: &Log, node: Node, responding: Nodes) -> Peer {
    let replica = &cluster.replicas[node];
    let state = if cluster.metadata.lost.contains(node) {
        PeerState::Absent
    } else if !responding.contains(node) {
        PeerState::Silent
    } else {
        let unconfirmed_end = replica
            .unconfirmed_end
            .filter(|_| !cluster.omits(Omission::Certainty));
        let differs = |it: &u8| {
            replica
                .log
                .record(*it)
                .is_some_and(|epoch| epoch != own.epoch(*it))
        };
        let diverges_at = own.holes().filter(|it| !own.is_guess(*it)).find(differs);
        let diverges_at = diverges_at.filter(|_| !cluster.omits(Omission::Divergence));
        PeerState::Log(PeerLog {
            start: Offset(0),
            end: offset(replica.log.end()),
            epoch: LeaderEpoch(replica.log.last_epoch().into()),
            high_watermark: offset(replica.high_watermark),
            unconfirmed_end: unconfirmed_end.map(offset),
            diverges_at: diverges_at.map(offset),
            supply: Supply::Possible,
        })
    };
    Peer {
        node: NodeId(node as i32),
        is_eligible: cluster.metadata.is_eligible(node) || cluster.omits(Omission::Eligibility),
        state,
    }
}

/// The highest high watermark that the candidate has seen.
pub fn committed(cluster: &Cluster, node: Node, peers: Nodes) -> u8 {
    let seen = peers.with(node).iter();
    let seen = seen.map(|it| cluster.replicas[it].high_watermark);
    seen.fold(cluster.term.committed, u8::max)
}

/// Whether the step changes anything. A search consists of the fills that are always possible.
pub fn has_effect(step: Step) -> bool {
    !matches!(
        step,
        Step::Wait | Step::WaitForSilent | Step::WaitForBlocked(_) | Step::Search
    )
}

pub fn perform(cluster: &mut Cluster, decisions: &Decisions, step: Step, peers: Nodes) {
    let node = cluster.candidate().expect("a replica is elected");
    cluster.term.committed = committed(cluster, node, peers);
    match step {
        Step::Doubt => {
            cluster.replicas[node].unconfirmed_end = Some(cluster.log(node).end());
            cluster.rolled_back = cluster.rolled_back.without(node);
        }
        Step::Truncate(end) => cluster.replicas[node].truncate(end.0 as u8),
        Step::Fetch(source) => {
            let source = cluster.replicas[source.0 as Node];
            let replica = &mut cluster.replicas[node];
            replica.log.append(source.log.epoch(replica.log.end()));
            let learned = source.high_watermark.min(replica.log.end());
            replica.high_watermark = replica.high_watermark.max(learned);
        }
        Step::Extend => {
            let replica = &mut cluster.replicas[node];
            let end = replica.unconfirmed_end.take().expect("the end is in doubt");
            (replica.log.end()..end).for_each(|_| replica.log.append_hole());
        }
        Step::GiveUp(_) => cluster.request(decisions, Event::Lose(node)),
        Step::Lead => cluster.lead(node),
        _ => panic!("no log starts after offset 0, and {step:?} has no other effect"),
    }
    // This merges states that behave alike.
    if cluster.term.committed <= cluster.replicas[node].high_watermark {
        cluster.term.committed = 0;
    }
}
