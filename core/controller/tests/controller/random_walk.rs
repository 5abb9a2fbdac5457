//! Random walks in which brokers are fenced, shut down, are killed, restart and catch up while a
//! partition is reassigned. A model tracks which replicas have all committed records. A cleanly
//! elected leader and every member of the ISR and ELR must be among them.

use std::collections::BTreeSet;

use ottla_controller::{IsrChange, Reassignment, Request};
use ottla_machine::{NodeId, Offset, Rng};
use ottla_metadata::Partition;
use ottla_protocol::Uuid;

use crate::world::{World, alive, leaving};

const NODES: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
const MIN_ISR: usize = 2;

struct Walk {
    world: World,
    rng: Rng,
    topic: Uuid,
    incarnation: u8,
    /// The replicas that have all committed records.
    complete: BTreeSet<NodeId>,
    clean_elections: u32,
    unclean_elections: u32,
    /// The number of completed reassignments.
    moves: u32,
}

impl Walk {
    fn new(seed: u8) -> Walk {
        let mut world = World::one_broker(&[("min.insync.replicas", "2")]);
        world.join(NodeId(2), 1, -1);
        world.join(NodeId(3), 1, -1);
        world.join(NodeId(4), 1, -1);
        let topic = world.topic("t", &[&[1, 2, 3]]);
        Walk {
            world,
            rng: Rng::new([seed; 32]),
            topic,
            incarnation: 1,
            complete: NODES[..3].iter().copied().collect(),
            clean_elections: 0,
            unclean_elections: 0,
            moves: 0,
        }
    }

    fn partition(&self) -> Partition {
        self.world.partition(self.topic, 0)
    }

    fn broker(&self, node: NodeId) -> (i64, bool, bool) {
        let broker = self.world.image().broker(node).unwrap();
        (broker.epoch, broker.fenced, broker.in_controlled_shutdown)
    }

    fn end(&self) -> Offset {
        self.world.runtime.end_offset().plus(-1)
    }

    fn step(&mut self) {
        let before = self.partition();
        let node = NODES[self.rng.below(4) as usize];
        match self.rng.below(11) {
            7 => self.reassign(),
            8 | 9 => self.alter(node, false),
            0 => self.commit(),
            1 => self.fence(node),
            2 => self.stop(node),
            3 => self.kill(node),
            4 | 5 => self.come_back(node),
            _ => self.alter(node, true),
        }
        self.validate(&before);
    }

    /// Commits a record, which only the ISR has.
    fn commit(&mut self) {
        let partition = self.partition();
        if partition.has_leader()
            && partition.isr.len() >= MIN_ISR.min(partition.replication_factor())
        {
            self.complete = partition.isr.into_iter().collect();
        }
    }

    fn fence(&mut self, node: NodeId) {
        let mut heartbeat_request = alive(node, self.broker(node).0, self.end());
        heartbeat_request.want_fence = true;
        self.world.beat(heartbeat_request).unwrap();
    }

    fn stop(&mut self, node: NodeId) {
        let (epoch, fenced, _) = self.broker(node);
        if !fenced {
            self.world.beat(leaving(node, epoch, self.end())).unwrap();
        }
    }

    /// The broker loses its latest writes, and registers as after an unclean shutdown.
    fn kill(&mut self, node: NodeId) {
        self.fence(node);
        self.complete.remove(&node);
        self.incarnation += 1;
        self.world.register(node, self.incarnation, -1).unwrap();
    }

    fn come_back(&mut self, node: NodeId) {
        let (mut epoch, fenced, leaving) = self.broker(node);
        if leaving {
            self.incarnation += 1;
            epoch = self.world.register(node, self.incarnation, epoch).unwrap();
        }
        if fenced || leaving {
            let seen = self.end();
            self.world.beat(alive(node, epoch, seen)).unwrap();
        }
    }

    /// The leader reports that a follower has caught up or fallen behind.
    fn alter(&mut self, node: NodeId, in_sync: bool) {
        let partition = self.partition();
        let leader = partition.leader;
        let known = partition.replicas.contains(&node);
        if !partition.has_leader() || node == leader || !known {
            return;
        }
        let others = partition.isr.iter().filter(|other| **other != node);
        let isr = others.copied().chain(in_sync.then_some(node));
        let change = IsrChange {
            topic_id: self.topic,
            index: 0,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: isr.map(|node| (node, self.broker(node).0)).collect(),
        };
        if in_sync && self.complete.contains(&leader) {
            self.complete.insert(node);
        }
        self.world.send(Request::AlterPartition {
            broker: leader,
            epoch: self.broker(leader).0,
            partitions: vec![change],
        });
    }

    /// Starts or cancels a reassignment.
    fn reassign(&mut self) {
        let mut target: Vec<i32> = NODES.iter().map(|node| node.0).collect();
        for at in (1..target.len()).rev() {
            target.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
        target.truncate(1 + self.rng.below(3) as usize);
        let cancels = self.rng.below(3) == 0;
        self.world.send(Request::AlterPartitionReassignments {
            partitions: vec![Reassignment {
                topic: "t".to_owned(),
                index: 0,
                replicas: (!cancels).then_some(target),
            }],
            factor_may_change: true,
        });
    }

    fn validate(&mut self, before: &Partition) {
        let now = self.partition();
        let moving = |it: &Partition| !(it.adding.is_empty() && it.removing.is_empty());
        self.moves += u32::from(moving(before) && !moving(&now));
        // A removed replica is deleted.
        self.complete.retain(|node| now.replicas.contains(node));
        let elected = now.has_leader() && now.leader != before.leader;
        if elected && !self.complete.contains(&now.leader) {
            let mut eligible = before.isr.iter().chain(&before.elr);
            let nobody = eligible.all(|node| !self.complete.contains(node));
            assert!(nobody, "{before:?} {now:?}");
            assert_eq!(before.last_known_elr, [now.leader]);
            self.unclean_elections += 1;
            self.complete = [now.leader].into();
        } else if elected {
            self.clean_elections += 1;
        }
        for node in now.isr.iter().chain(&now.elr) {
            assert!(
                self.complete.contains(node),
                "{node} lacks records: {now:?}"
            );
        }
        let active = |node: &NodeId| !self.broker(*node).1 && !self.broker(*node).2;
        let has_candidate = now.isr.iter().chain(&now.elr).any(active);
        assert!(
            now.has_leader() || !has_candidate,
            "an eligible replica was not elected: {now:?}"
        );
    }
}

#[test]
fn cleanly_elected_leader_has_all_committed_records() {
    let (mut clean, mut unclean, mut moves) = (0, 0, 0);
    for seed in 0..100 {
        let mut walk = Walk::new(seed);
        for _ in 0..120 {
            walk.step();
        }
        clean += walk.clean_elections;
        unclean += walk.unclean_elections;
        moves += walk.moves;
        walk.world
            .replayed_over(ottla_controller::Controller::new());
    }
    // The walks must have covered each situation often enough.
    assert!(clean > 200, "{clean} clean elections");
    assert!(unclean > 20, "{unclean} unclean elections");
    assert!(moves > 200, "{moves} moves");
}
