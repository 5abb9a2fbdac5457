//! Voters that come and go in the world of voters.

use ottla_machine::Ticket;
use ottla_media::Media;
use ottla_quorum::{CommittedBatch, PeerRequest, Voter};
use ottla_testdisk::Disk;

use super::{ADMINISTRATOR, Node, World, key, replica};

impl World {
    /// What was committed may say who votes.
    pub(super) fn note_voters(&mut self, batch: &CommittedBatch) {
        let records = batch.records().expect("it can be read");
        for (_, key, value) in records.iter().filter(|_| batch.control) {
            let kind = ottla_record::control_kind(Some(key)).expect("a kind");
            self.voters.read(kind, value).expect("it says who votes");
            self.upgraded |= self.shape.upgrading && kind == ottla_record::KRAFT_VERSION;
        }
    }

    /// In the end all know the same voters. Who does not yet: one more may just be coming.
    pub(super) fn other_voters(&self) -> Option<String> {
        for (id, node) in &self.nodes {
            let Some(life) = node
                .up
                .as_ref()
                .filter(|_| self.shape.dynamic || self.upgraded)
            else {
                continue;
            };
            let (known, wanted) = (life.quorum.view().voters, &self.voters.voters);
            if known != *wanted {
                return Some(format!(
                    "{id} takes {known:?} for the voters, not {wanted:?}"
                ));
            }
        }
        None
    }

    /// Whether all voters are there with the disks by which they are known, and nobody is taking one out: then one may go without taking the majority along.
    fn is_whole(&self) -> bool {
        let there = |voter: &Voter| {
            let node = self.nodes.get(&voter.id.0);
            node.is_some_and(|node| replica(voter.id.0, node.disk) == key(voter))
        };
        let knows = |node: &Node| {
            let Some(life) = &node.up else { return false };
            let mut asked = life.tickets.values();
            let changes = asked.any(|(by, ..)| *by == ADMINISTRATOR);
            let votes = life.told.0 > 0 && !life.quorum.is_catching_up();
            votes && !changes && life.quorum.view().voters == self.voters.voters
        };
        self.voters.voters.iter().all(there) && self.nodes.values().all(knows)
    }

    /// An administrator wants the log to say who votes. That is refused until all voters have said who they are.
    pub(super) fn upgrade(&mut self) {
        let leads = |node: &Node| {
            let life = node.up.as_ref();
            life.is_some_and(|life| life.leading.is_some() && life.quorum.kraft_version() == 0)
        };
        let leaders = self.nodes.iter().filter(|(_, node)| leads(node));
        let leaders: Vec<i32> = leaders.map(|(id, _)| *id).collect();
        for id in leaders {
            if self.peace || self.rng.below(20) == 0 {
                self.say(format!("{id} is to write down who votes"));
                self.turn(id, |quorum, now, fx, _| {
                    let _ = quorum.upgrade(now, fx);
                });
            }
        }
    }

    /// An administrator takes a voter out, or somebody replaces a disk: by an empty one, or by one that was there before.
    pub(super) fn change_voters(&mut self) {
        if !self.is_whole() {
            return;
        }
        let voters = self.voters.voters.len() as u64;
        let voter = key(&self.voters.voters[self.rng.below(voters) as usize]);
        if self.rng.below(2) == 0 {
            let leaders = self.nodes.iter().filter(|(_, node)| {
                let life = node.up.as_ref();
                life.is_some_and(|life| life.leading.is_some())
            });
            let leaders: Vec<i32> = leaders.map(|(id, _)| *id).collect();
            for id in leaders {
                self.say(format!("{id} is to take {} out of the voters", voter.id));
                self.administer(id, PeerRequest::RemoveVoter { voter });
            }
        } else if voters > 2 {
            let id = voter.id.0;
            self.stop(id, true);
            let disks = 1 + self.nodes[&id].shelf.len() as u64;
            let next = self.rng.below(disks + 1) as u8;
            let node = self.nodes.get_mut(&id).expect("a node");
            // An empty disk is another one, also in the place of the old one: its directory has an id of its own.
            let next = if next == node.disk { disks as u8 } else { next };
            let empty = Disk::over(Media::new(1 << 30)).media;
            let old = node
                .media
                .replace(node.shelf.remove(&next).unwrap_or(empty));
            node.shelf.extend(old.map(|old| (node.disk, old)));
            node.disk = next;
            node.clean = false;
            self.say(format!("{id} has its disk {next} now"));
        }
    }

    fn administer(&mut self, id: i32, request: PeerRequest) {
        let life = self.nodes.get_mut(&id).and_then(|node| node.up.as_mut());
        let Some(life) = life else { return };
        let number = life.next_ticket;
        life.next_ticket += 1;
        life.tickets.insert(number, (ADMINISTRATOR, 0, 0));
        life.asked_at.insert(number, self.now);
        let ticket = Ticket {
            request: number,
            generation: 0,
            slot: 0,
        };
        self.turn(id, |quorum, now, fx, out| {
            quorum.on_request(now, ticket, request, fx, out);
        });
    }
}
