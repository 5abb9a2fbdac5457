//! Scenarios in which voters start on empty or outdated disks. Nodes 1 to 3 vote, node 4 is only a
//! broker, and `cluster.id` is set, so the id cannot tell two histories apart.
#![allow(dead_code, reason = "the simulator compiles this file, too")]

use std::ops::RangeInclusive;

use ottla_machine::{Effects, NodeId, Time};
use ottla_media::Media;

use super::peace::AWAY_MS;
use super::shape::Plot;
use super::truth::LETTERS;
use super::{PATIENCE_MS, World};

const VOTERS: RangeInclusive<i32> = 1..=3;
const BROKER: i32 = 4;
const METADATA: &str = "__cluster_metadata-0";

impl World {
    /// The cluster of these scenarios. With `snapshots`, a node takes one after every change.
    pub fn with_fixed_id(seed: u64, snapshots: bool) -> World {
        World::shaped(seed, Effects::new(), |shape| {
            (shape.plot, shape.nodes, shape.voters) = (Plot::Faults, 4, 3);
            (shape.replicas, shape.min_isr, shape.partitions) = (4, 2, 1);
            (shape.members, shape.transactors, shape.moves) = (0, 0, false);
            (shape.third, shape.fragile, shape.slow_disk) = (None, None, None);
            (shape.delay_us, shape.segment_bytes) = (5_000, 1 << 20);
            let between = if snapshots { "1" } else { "20000000" };
            let settings = [
                ("cluster.id", "configured"),
                ("broker.session.timeout.ms", "1500"),
                ("broker.heartbeat.interval.ms", "300"),
                ("internal.metadata.log.segment.bytes", "500"),
                ("metadata.log.max.record.bytes.between.snapshots", between),
            ];
            shape.settings = settings.map(|(key, value)| (key, value.to_owned())).into();
        })
    }

    /// The power goes again and again while the cluster is founded.
    pub fn interrupt_founding(&mut self) -> Result<(), String> {
        for _ in 0..8 {
            let ms = self.rng.below(150) as i64;
            self.pass(ms)?;
            for id in VOTERS {
                if self.rng.below(2) == 0 {
                    self.end(id, 10, true);
                }
            }
        }
        self.peace()
    }

    /// From the moment a broker serves, its own metadata lists it.
    pub fn start_serving(&mut self) -> Result<(), String> {
        while self.serving().count() < self.nodes.len() {
            self.step()?;
            for (id, life) in self.serving() {
                if life
                    .broker
                    .image()
                    .broker(NodeId(id))
                    .is_none_or(|it| it.fenced)
                {
                    return Err(format!("node {id} serves, but does not list itself"));
                }
            }
            if self.now > Time::ZERO.after_ms(PATIENCE_MS) {
                return Err("not all nodes serve".to_owned());
            }
        }
        Ok(())
    }

    /// Voter 2 loses its disk while voter 3 is behind and voter 1 is down.
    pub fn wipe_one_of_two_current_voters(&mut self) -> Result<(), String> {
        self.leave_voter_3_behind()?;
        self.swap_disk(2, empty());
        self.wake(3);
        self.expect_no_controller()?;
        self.end(2, 0, true);
        self.expect_no_controller()?;
        self.peace()
    }

    /// Voters 1 and 2 start without their volumes, first alone and then with voter 3, which is behind.
    pub fn unmount_a_majority(&mut self) -> Result<(), String> {
        self.leave_voter_3_behind()?;
        let volumes = [1, 2].map(|id| (id, self.swap_disk(id, empty())));
        self.expect_no_controller()?;
        self.wake(3);
        self.expect_no_controller()?;
        for (id, volume) in volumes {
            self.swap_disk(id, volume);
        }
        self.peace()
    }

    /// All voters lose their disks, or get backups from before the topic, and build a longer history
    /// without the broker. The broker then stops each time it meets them, and keeps its partition.
    /// Returns the reason that it gave first.
    pub fn replace_history(&mut self, backups: bool, restarts: bool) -> Result<String, String> {
        // The client that creates the topic, and its producer.
        self.clients.truncate(2);
        self.clients
            .iter_mut()
            .for_each(|it| it.next_at = Time::NEVER);
        self.next_look = Time::NEVER;
        self.within("the cluster is whole", World::is_whole)?;
        let disk = |life: &super::Life| {
            if backups {
                life.disk.media.clone()
            } else {
                empty()
            }
        };
        let disks: Vec<Media> = self.serving().map(|(_, life)| disk(life)).collect();
        self.clients.iter_mut().for_each(|it| it.next_at = self.now);
        self.within("the broker has the topic", World::broker_has_partition)?;
        self.clients.iter_mut().for_each(|it| it.work.rest());
        self.pass(1_000)?;
        let known = self.image().expect("nodes serve").offset;

        if restarts {
            self.end(BROKER, AWAY_MS, true);
        }
        let suspended = self.node(BROKER).up.take();
        self.node(BROKER).up_at = Time::NEVER;
        VOTERS.for_each(|id| self.end(id, AWAY_MS, true));
        for (id, mut disk) in VOTERS.zip(disks) {
            disk.kill();
            self.swap_disk(id, disk);
        }
        loop {
            self.within("the voters serve", |world| {
                VOTERS.into_iter().all(|id| world.nodes[&id].serves)
            })?;
            if self
                .image()
                .is_some_and(|image| image.offset > known.plus(20))
            {
                break;
            }
            // Every start adds registrations to the log.
            VOTERS.for_each(|id| self.end(id, 0, false));
        }
        self.pass(3_000)?;

        self.node(BROKER).up = suspended;
        let why = self.expect_broker_to_stop()?;
        self.expect_broker_to_stop()?;
        Ok(why)
    }

    /// Every node takes snapshots and deletes the start of its metadata log.
    pub fn trim_metadata_logs(&mut self) -> Result<(), String> {
        self.within("every node has trimmed its metadata log", |world| {
            let trimmed = world.serving().filter(|(_, life)| {
                let names = life.disk.names(METADATA);
                let has = |end: &str| names.iter().any(|name| name.ends_with(end));
                has(".checkpoint") && !has("00000000000000000000.log")
            });
            trimmed.count() == 4
        })?;
        self.peace()
    }

    /// Commits metadata that only voters 1 and 2 have, and takes all voters down.
    fn leave_voter_3_behind(&mut self) -> Result<(), String> {
        self.within("the cluster is whole", World::is_whole)?;
        self.gets_on("everybody gets on")?;
        self.end(3, AWAY_MS, false);
        self.gets_on("everybody gets on without voter 3")?;
        self.end(1, AWAY_MS, false);
        self.end(2, AWAY_MS, false);
        Ok(())
    }

    /// Restarts a node on another disk, and returns the one it had.
    fn swap_disk(&mut self, id: i32, disk: Media) -> Media {
        self.end(id, 0, false);
        self.wake(id);
        self.tell(&format!("node {id} gets another disk"));
        self.node(id).media.replace(disk).expect("it is down")
    }

    fn wake(&mut self, id: i32) {
        self.node(id).up_at = self.now;
    }

    fn pass(&mut self, ms: i64) -> Result<(), String> {
        let until = self.now.after_ms(ms);
        while self.now < until {
            self.step()?;
        }
        Ok(())
    }

    /// A voter that has been restarted serves only once there is a controller.
    fn expect_no_controller(&mut self) -> Result<(), String> {
        self.pass(6_000)?;
        match self.serving().find(|(id, _)| VOTERS.contains(id)) {
            Some((id, _)) => Err(format!("node {id} serves without an intact majority")),
            None => Ok(()),
        }
    }

    fn broker_has_partition(&self) -> bool {
        self.nodes[&BROKER].log(&format!("{LETTERS}-0")).is_some()
    }

    fn expect_broker_to_stop(&mut self) -> Result<String, String> {
        self.wake(BROKER);
        let why = self.pass(20_000).err().ok_or("the broker did not stop")?;
        if !why.starts_with("node 4 stopped") || !why.contains("does not continue") {
            return Err(why);
        }
        if !self.broker_has_partition() {
            return Err("the broker has lost its partition".to_owned());
        }
        self.stopped(BROKER);
        Ok(why)
    }
}

fn empty() -> Media {
    Media::new(1 << 30)
}
