//! The faults that the simulated voters suffer.

use ottla_machine::{Fault, Time};
use ottla_media::Media;
use ottla_quorum::QuorumState;
use ottla_testdisk::Disk;

use super::{DIR, MS, Node, World};

impl World {
    pub(super) fn fault(&mut self) {
        self.next_fault = Time(self.now.0 + self.rng.below(2_500 * MS));
        let nodes = self.nodes.len() as u64;
        let id = 1 + self.rng.below(nodes) as i32;
        if self.shape.wiping && self.may_wipe() && self.rng.below(2) == 0 {
            return self.wipe(id);
        }
        match self.rng.below(10) {
            0 | 1 => self.stop(id, false),
            2 => self.stop(id, true),
            3 => {
                // All at once, as when the room goes dark.
                for id in 1..=nodes as i32 {
                    self.stop(id, true);
                }
            }
            4 => {
                self.cut.clear();
                self.losses = 0;
            }
            5 => self.losses = self.rng.below(40),
            7 => {
                let writes = self.rng.below(10);
                let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
                if let Some(life) = life {
                    life.disk.write_fails = Some((writes, Fault::Full));
                }
            }
            6 => {
                let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
                if let Some(life) = life.filter(|life| !life.stopping) {
                    life.stopping = true;
                    self.turn(id, |quorum, now, fx, out| quorum.stop(now, fx, out));
                }
            }
            _ => {
                // Any shape, one-way streets among them.
                self.cut.clear();
                let odds = self.rng.below(5);
                for from in 1..=nodes as i32 {
                    for to in 1..=nodes as i32 {
                        if from != to && self.rng.below(6) < odds {
                            self.cut.insert((from, to));
                        }
                    }
                }
                self.say(format!("the network is cut: {:?}", self.cut));
            }
        }
    }

    /// The process is gone, or the power.
    pub(super) fn stop(&mut self, id: i32, power: bool) {
        let pause = match self.rng.below(3) {
            0 => self.rng.below(8_000 * MS),
            _ => self.rng.below(200 * MS),
        };
        let up_at = Time(self.now.0 + pause);
        let node = self.nodes.get_mut(&id).expect("a node");
        let Some(life) = node.up.take() else { return };
        node.told = Some((node.disk, life.told));
        let disk = if power {
            life.disk.cut(&mut self.rng)
        } else {
            life.disk.killed()
        };
        node.media = Some(disk.media);
        node.up_at = up_at;
        self.say(format!(
            "{id} {}",
            if power { "has no power" } else { "is killed" }
        ));
    }

    /// Whether every node has caught up, so that the quorum survives the loss of one more disk.
    fn may_wipe(&self) -> bool {
        self.nodes.values().all(|node| {
            let life = node.up.as_ref();
            life.is_some_and(|life| life.told > self.wiped_at && !life.quorum.is_catching_up())
        })
    }

    /// A static voter loses its disk, and the other voters that are up to date go down with it.
    /// Those that lag may then try to get elected with its vote.
    fn wipe(&mut self, id: i32) {
        let has_all = |node: &Node| node.up.as_ref().is_some_and(|life| life.told == self.end);
        let current = self.nodes.iter().filter(|(_, node)| has_all(node));
        for other in current.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.stop(other, true);
        }
        self.stop(id, true);
        self.cut.clear();
        self.wiped_at = self.end;
        let mut disk = Disk::over(Media::new(1 << 30));
        disk.put(
            DIR,
            QuorumState::FILE,
            &QuorumState::of_empty_disk().print(),
        );
        let node = self.nodes.get_mut(&id).expect("a node");
        (node.media, node.clean) = (Some(disk.media), false);
        node.disk += 1;
        self.say(format!("{id} has an empty disk"));
    }
}
