//! The syncs and allocations of writes, which unlike times are the same on any machine.

use std::collections::VecDeque;

use allocation_counter::measure;
use bytes::Bytes;
use ottla_machine::{DiskOp, DiskOutput, Effect, Effects, Event, Machine, Now, Op, Output, Ticket};
use ottla_record::Compression;
use ottla_shard::{Answer, Append, Shard, ShardCommand, ShardReply};

use crate::world::{Setting, World, batch, partition};

/// A shard with a disk on which only syncs take time. All syncs in flight complete together.
struct Load {
    shard: Shard,
    now: Now,
    fx: Effects<Shard>,
    partitions: i32,
    records: Bytes,
    instant: VecDeque<Op>,
    syncing: Vec<Op>,
    /// The number of sync times that have passed, and of syncs.
    time: u32,
    syncs: u32,
    /// The start time and the unacknowledged batches of each request.
    requests: Vec<(u32, i32)>,
    waits: Vec<u32>,
}

impl Load {
    fn new(partitions: i32, value_bytes: usize) -> Load {
        let mut world = World::new(Setting::clean(1));
        world.cluster.topic("t", 1, partitions);
        world.every = 500;
        let mut world = world.up();
        // These create the segments and the journal.
        for _ in 0..3 {
            for index in 0..partitions {
                world.produce(1, index, -1, "first");
            }
            world.run();
        }
        let (value, time) = ("x".repeat(value_bytes), world.now.wall.0);
        Load {
            shard: world.shard,
            now: world.now,
            fx: Effects::new(),
            partitions,
            records: batch(&[&value], Compression::None, Default::default(), time),
            instant: VecDeque::new(),
            syncing: Vec::new(),
            time: 0,
            syncs: 0,
            requests: Vec::new(),
            waits: Vec::new(),
        }
    }

    /// Sends a batch to every partition.
    fn request(&mut self) {
        let request = self.requests.len() as u32;
        self.requests.push((self.time, self.partitions));
        for index in 0..self.partitions {
            let ticket = Ticket {
                request,
                generation: 0,
                slot: index as u32,
            };
            let append = Append {
                partition: partition(1, index),
                records: self.records.clone(),
                pins: 0,
                acks: -1,
                transaction: None,
                copy_of: None,
            };
            let command = Event::Command(ShardCommand::Append(ticket, append));
            self.shard.step(self.now, command, &mut self.fx);
        }
        self.run();
    }

    /// Runs until only syncs remain.
    fn run(&mut self) {
        loop {
            while let Some(op) = self.instant.pop_front() {
                let done = Event::Done(op, Ok(Output::Disk(DiskOutput::Done)));
                self.shard.step(self.now, done, &mut self.fx);
            }
            self.shard.settle(self.now, &mut self.fx);
            for effect in self.fx.drain() {
                match effect {
                    Effect::Disk(op, DiskOp::Sync(_)) => self.syncing.push(op),
                    Effect::Disk(op, _) => self.instant.push_back(op),
                    Effect::Reply(ShardReply::Answer(ticket, Answer::Appended(_))) => {
                        let (began, left) = &mut self.requests[ticket.request as usize];
                        *left -= 1;
                        self.waits.extend((*left == 0).then(|| self.time - *began));
                    }
                    other => panic!("unexpected effect: {other:?}"),
                }
            }
            let is_due = self.shard.deadline().is_some_and(|at| at <= self.now.mono);
            if self.instant.is_empty() && !is_due {
                return;
            }
        }
    }

    /// Keeps `window` requests in flight until `count` more have completed.
    fn pipeline(&mut self, window: usize, count: usize) {
        let until = self.waits.len() + count;
        while self.waits.len() < until {
            while self.requests.len() - self.waits.len() < window {
                self.request();
            }
            assert!(!self.syncing.is_empty(), "the requests wait for a sync");
            self.time += 1;
            self.syncs += self.syncing.len() as u32;
            self.instant.extend(self.syncing.drain(..));
            self.run();
        }
    }
}

#[test]
fn pipelined_request_waits_for_at_most_two_syncs_of_one_file() {
    for (partitions, value_bytes) in [(6, 16_000), (60, 16_000), (300, 1_000)] {
        let mut load = Load::new(partitions, value_bytes);
        // The journal's file grows during these.
        load.pipeline(5, 15);
        let (time, syncs, skipped) = (load.time, load.syncs, load.waits.len());
        load.pipeline(5, 20);
        let waits = &load.waits[skipped..];
        assert!(waits.iter().all(|it| *it <= 2), "{partitions}: {waits:?}");
        assert_eq!(load.syncs - syncs, load.time - time, "{partitions}");
    }
}

#[test]
fn small_batch_takes_three_allocations() {
    let mut load = Load::new(50, 1_000);
    // The queues and the tail caches reach their full size.
    load.pipeline(1, 140);
    let allocations = measure(|| load.pipeline(1, 20)).count_total;
    let per_batch = allocations as f64 / (20.0 * 50.0);
    // The cached copy, its reference count and the write's list of buffers.
    assert!(per_batch < 3.5, "{per_batch}");
}
