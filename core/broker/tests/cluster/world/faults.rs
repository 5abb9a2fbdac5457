//! What goes wrong, one thing after the other, and how it is over.

use ottla_broker::BrokerCommand;
use ottla_machine::{Event, Time};

use super::World;
use super::clock::Clock;
use super::network::Party;
use super::shape::Kind;

/// So long a node may take to stop.
const STOP_MS: i64 = 20_000;

/// A [`Kind::Chase`] that is going on.
#[derive(Clone, Copy)]
pub struct Chase {
    /// It is about its first partition.
    topic: &'static str,
    kills_left: u64,
    look_at: Time,
}

impl World {
    /// The next fault, if its time has come.
    pub(super) fn fault(&mut self) {
        self.roll();
        self.chase();
        if self.next_fault > self.now {
            return;
        }
        self.next_fault = self
            .now
            .after_ms(200 + self.rng.below(self.shape.pause_ms) as i64);
        let id = 1 + self.rng.below(self.shape.nodes as u64) as i32;
        let back_ms = self.rng.below(4_000) as i64;
        let victim = self.shape.fragile.unwrap_or(id);
        let kinds = &self.shape.faults;
        match kinds[self.rng.below(kinds.len() as u64) as usize] {
            Kind::Kill => self.end(victim, back_ms, false),
            Kind::Power => self.end(victim, back_ms, true),
            Kind::AllPower => (1..=self.shape.nodes).for_each(|id| self.end(id, back_ms, true)),
            Kind::Cut => {
                self.truth.history.over(self.now, |kind, _| kind == "split");
                if self.rng.below(3) == 0 {
                    self.links.heal();
                    return self.tell("nobody is cut off");
                }
                let clients = self.clients.len();
                let what = self.links.cut(&mut self.rng, self.shape.nodes, clients);
                self.tell(&what);
                for id in 1..=self.shape.nodes {
                    self.truth.history.fault("split", id, self.now..Time::NEVER);
                }
            }
            Kind::Stop => self.stop(id, back_ms),
            Kind::Roll => {
                if self.rolling.is_empty() {
                    self.tell("all nodes are restarted, one after the other");
                    self.rolling.extend(1..=self.shape.nodes);
                }
            }
            Kind::Stall => {
                self.tell(&format!("the disk of node {id} stalls for {back_ms} ms"));
                let until = self.now.after_ms(back_ms);
                self.node(id).disk_at = until;
                self.truth.history.fault("stall", id, self.now..until);
            }
            Kind::Full => self.fill_disk(id, back_ms),
            Kind::Chase => {
                let topic = self.rng.below(self.truth.topics.len() as u64);
                self.chase = Some(Chase {
                    topic: self.truth.topics[topic as usize].name,
                    kills_left: 2 + self.rng.below(4),
                    look_at: self.now,
                });
            }
            Kind::Date => {
                let clock = Clock::drawn(&mut self.rng);
                self.tell(&format!(
                    "node {id} has another date: {} ms",
                    clock.ahead_ms
                ));
                self.node(id).clock.ahead_ms = clock.ahead_ms;
            }
        }
    }

    fn fill_disk(&mut self, id: i32, ms: i64) {
        self.tell(&format!("the disk of node {id} is full for {ms} ms"));
        let until = self.now.after_ms(ms);
        self.truth.history.fault("full", id, self.now..until);
        self.node(id).full_until = until;
    }

    /// Kills the leader that is chased, if there is one again.
    fn chase(&mut self) {
        let Some(mut chase) = self.chase.filter(|it| it.look_at <= self.now) else {
            return;
        };
        chase.look_at = Time(self.now.0 + self.rng.below(50_000_000));
        let leader = self.serving().find(|(_, life)| {
            let mut copies = life.broker.logs();
            copies
                .any(|it| (it.topic, it.id.index) == (chase.topic, 0) && it.leader_epoch.is_some())
        });
        if let Some((id, _)) = leader {
            let back_ms = self.rng.below(300) as i64;
            self.end(id, back_ms, false);
            chase.kills_left -= 1;
        }
        self.chase = (chase.kills_left > 0).then_some(chase);
    }

    /// A rolling restart goes on when everybody serves.
    fn roll(&mut self) {
        if !self.rolling.is_empty() && self.nodes.values().all(|node| node.serves) {
            let id = self.rolling.pop_front().expect("there is one");
            self.stop(id, 100);
        }
    }

    /// Everything works from now on.
    pub(super) fn heal(&mut self) {
        self.tell("the faults are over");
        self.links.heal();
        self.rolling.clear();
        self.truth.history.over(self.now, |_, _| true);
        for node in self.nodes.values_mut() {
            node.up_at = node.up_at.min(self.now);
            node.disk_at = node.disk_at.min(self.now);
            (node.slow_ms, node.full_until) = (0, Time::ZERO);
        }
    }

    /// A process ends without a warning, perhaps with its machine.
    pub(super) fn end(&mut self, id: i32, back_ms: i64, power: bool) {
        let back = self.now.after_ms(back_ms);
        let Some(life) = self.node(id).up.take() else {
            return;
        };
        self.ended.push(life.fx);
        let disk = match power {
            true => life.disk.cut(&mut self.rng),
            false => life.disk.killed(),
        };
        // A machine without power says nothing to anybody.
        let heard = if power { back } else { self.now.after_ms(1) };
        self.gone(id, disk.media, back, heard);
        let (kind, how) = if power {
            ("power", "loses its power")
        } else {
            ("kill", "is killed")
        };
        self.truth.history.fault(kind, id, self.now..back);
        self.tell(&format!("node {id} {how}, for {back_ms} ms"));
    }

    /// A process is no more.
    pub(super) fn gone(&mut self, id: i32, media: ottla_media::Media, back: Time, heard: Time) {
        let node = self.node(id);
        (node.media, node.up_at, node.serves) = (Some(media), back, false);
        let party = Party::Node(id, node.life);
        self.network.end_all(party, heard);
    }

    /// A node has stopped by itself.
    pub(super) fn stopped(&mut self, id: i32) {
        let back = self.now.after_ms(self.nodes[&id].back_ms);
        if let Some(life) = self.node(id).up.take() {
            self.ended.push(life.fx);
            self.gone(id, life.disk.killed().media, back, self.now.after_ms(1));
        }
    }

    /// A node is asked to stop, and is started again.
    pub(super) fn stop(&mut self, id: i32, back_ms: i64) {
        let (by, peace) = (self.now.after_ms(STOP_MS), self.truth.calm);
        let node = self.node(id);
        if !node.serves {
            return;
        }
        (node.serves, node.back_ms) = (false, back_ms);
        let by = node.clock.read(by).mono;
        let life = node.up.as_mut().expect("it serves");
        life.stops_in_peace = peace;
        let stop = Event::Command(BrokerCommand::Stop { by });
        life.events.push_back(stop);
        self.truth
            .history
            .fault("restart", id, self.now..Time::NEVER);
        self.tell(&format!("node {id} is stopped, for {back_ms} ms"));
    }
}
