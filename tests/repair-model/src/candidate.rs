//! Calls [`Candidate::next_step`] for the elected replica, and performs the step.
//!
//! Any replica may be silent, even one that runs, so no result depends on a timer.

use std::ops::Range;

use ottla_machine::{LeaderEpoch, Offset};
use ottla_replica::integrity::Integrity;
use ottla_replica::succession::{Candidate, Peer, PeerLog, PeerState, Step, Supply, Waiver};

use crate::cluster::{Cluster, Omission};
use crate::controller::{Decisions, Event};
use crate::nodes::{Node, Nodes, id, node_of};
use crate::{partners, repair};

/// The next step of the elected replica, if only `peers` have responded.
pub fn next_step(cluster: &Cluster, peers: Nodes, min_isr: usize) -> Step {
    let node = cluster.candidate().expect("a replica is elected");
    let stored = &cluster.integrity[node];
    if stored.may_lead() {
        return Step::Lead;
    }
    let waiver = stored.waiver(match cluster.omits(Omission::Waiting) {
        true => Waiver::SilentPeers,
        false => Waiver::None,
    });
    let mut others = other_replicas(cluster, stored, peers);
    let mut has_searched = stored.has_searched(&others, waiver);
    if !has_searched && stored.has_holes() {
        let searched = repair::after_search(cluster, node, peers);
        others = other_replicas(cluster, &searched, peers);
        has_searched = searched.has_searched(&others, waiver);
    }
    let replica = &cluster.replicas[node];
    let log = &replica.log;
    let offsets = |hole: Range<u8>| offset(hole.start)..offset(hole.end);
    let holes = Vec::from_iter(log.hole_ranges().map(offsets));
    let guessed = log.hole_ranges().filter(|it| log.is_guess(it.end - 1));
    let guessed = guessed.filter(|_| !cluster.omits(Omission::OverlookedCopies));
    let guessed_holes = Vec::from_iter(guessed.map(offsets));
    loop {
        let candidate = Candidate {
            node: id(node),
            end: offset(log.end()),
            committed: offset(committed(cluster, node, peers)),
            unconfirmed_end: replica.unconfirmed_end.map(offset),
            partners: partners::shown(cluster, node),
            intact_epoch: LeaderEpoch(log.intact_epoch().into()),
            holes: &holes,
            guessed_holes: &guessed_holes,
            has_searched,
            source: stored.source(),
            min_isr,
            waiver,
            peers: &others,
        };
        let step = candidate.next_step();
        let Step::Fetch(id) = step else {
            return step;
        };
        let source = cluster.log(node_of(id));
        let supply = match log.divergence(source) {
            _ if cluster.depends_on_guess(log, node_of(id)) => Supply::Hidden,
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

/// The other replicas, as a candidate with this `integrity` sees them.
fn other_replicas(cluster: &Cluster, integrity: &Integrity, responding: Nodes) -> Vec<Peer> {
    let candidate = cluster.candidate().expect("a replica is elected");
    let others = cluster.metadata.replicas.without(candidate);
    let peer = |node| Peer {
        node: id(node),
        is_eligible: cluster.metadata.is_eligible(node) || cluster.omits(Omission::Eligibility),
        state: match responding.contains(node) {
            true => PeerState::Log(peer_log(cluster, integrity, node)),
            false if cluster.metadata.lost.contains(node) => PeerState::Absent,
            false => PeerState::Silent,
        },
    };
    others.iter().map(peer).collect()
}

fn peer_log(cluster: &Cluster, integrity: &Integrity, node: Node) -> PeerLog {
    let replica = &cluster.replicas[node];
    let unconfirmed_end = replica.unconfirmed_end.map(offset);
    PeerLog {
        start: Offset(0),
        end: offset(replica.log.end()),
        epoch: LeaderEpoch(replica.log.last_epoch().into()),
        high_watermark: offset(cluster.shown_high_watermark(node)),
        unconfirmed_end: unconfirmed_end.filter(|_| !cluster.omits(Omission::Certainty)),
        partners: partners::shown(cluster, node),
        diverges_at: integrity.divergence(id(node)),
        supply: Supply::Possible,
    }
}

/// The highest high watermark that the candidate has seen.
pub fn committed(cluster: &Cluster, node: Node, peers: Nodes) -> u8 {
    let seen = peers.with(node).iter();
    let seen = seen.map(|it| cluster.shown_high_watermark(it));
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
    if cluster.integrity[node].may_lead() {
        return cluster.lead(node);
    }
    cluster.integrity[node].on_step(step);
    cluster.term.committed = committed(cluster, node, peers);
    match step {
        Step::Doubt => {
            cluster.replicas[node].unconfirmed_end = Some(cluster.log(node).end());
            cluster.rolled_back = cluster.rolled_back.without(node);
        }
        Step::Truncate(end) => {
            cluster.replicas[node].truncate(end.0 as u8);
            cluster.on_opened(node);
        }
        Step::Fetch(source) => {
            partners::exchange(cluster, node, node_of(source));
            let source = cluster.replicas[node_of(source)];
            let replica = &mut cluster.replicas[node];
            replica.log.append(source.log.epoch(replica.log.end()));
            let learned = source.high_watermark.min(replica.log.end());
            replica.high_watermark = replica.high_watermark.max(learned);
            cluster.integrity[node].on_log_continued();
        }
        Step::Extend => {
            let replica = &mut cluster.replicas[node];
            let end = replica.unconfirmed_end.take().expect("the end is in doubt");
            (replica.log.end()..end).for_each(|_| replica.log.append_hole());
            cluster.on_opened(node);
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
