//! A test fixture that drives a host without a broker: effects go in, and events come out.

use std::ops::Range;

use bytes::Bytes;
use ottla_broker::Broker;
pub(super) use ottla_conformance::{
    DONE, Disk, DiskResult, ROOT, bytes, list, make_dir, open, opened, read, remove, rename, sync,
    write,
};
use ottla_machine::{DiskOp, Effect, Effects, Emit, Event, Op, Output, Owner, Switch};
use ottla_media::Fate;

use crate::agenda::ScheduledEvent;
use crate::draw::Draw;
use crate::host::contract::Contract;
use crate::host::driver::DriverHost;
use crate::host::{Host, Outside, Surroundings};
use crate::net::{ClientSocketEvent, NODE, Net, NetContext, Notification};
use crate::script::{Arm, Chance, Chances, MS, Nanos, Span, Topology, US, Weather};

/// One process and its surroundings.
#[derive(Clone)]
pub(super) struct Rig {
    pub(super) arm: Arm,
    pub(super) contract: Contract,
    pub(super) core: DriverHost,
    pub(super) around: Surroundings,
    pub(super) now: Nanos,
    pub(super) life: u32,
    /// Selects the driver's limits.
    pub(super) switch: Switch,
    pub(super) seq: u64,
    /// The notifications for clients.
    pub(super) client_events: Vec<ClientSocketEvent>,
}

pub(super) fn weather() -> Weather {
    let span = |least, spread| Span {
        least,
        spread,
        rare: 50,
    };
    Weather {
        latency: span(100 * US, MS),
        segment: 2000,
        socket: 8 << 10,
        disk: span(10 * US, 400 * US),
        sync: span(100 * US, 5 * MS),
        job: span(10 * US, MS),
        wake: span(US, 20 * US),
        turn: 256,
        capacity: 64 << 20,
        wall: 0,
        drift: 0,
    }
}

impl Rig {
    pub(super) fn new(seed: u64) -> Rig {
        Rig::with(seed, Chances::default())
    }

    /// One rig for each host.
    pub(super) fn arms(seed: u64) -> [Rig; 2] {
        let core = Rig {
            arm: Arm::DriverCore,
            ..Rig::new(seed)
        };
        [Rig::new(seed), core]
    }

    /// One rig for each host and seed.
    pub(super) fn both(seeds: Range<u64>) -> impl Iterator<Item = (u64, Rig)> {
        seeds.flat_map(|seed| Rig::arms(seed).map(|rig| (seed, rig)))
    }

    /// Each of these faults hits one call in `many`.
    pub(super) fn failing(seed: u64, many: u64, chances: &[Chance]) -> Rig {
        let rates = chances.iter().map(|chance| (*chance, many)).collect();
        Rig::with(seed, Chances { rates, only: None })
    }

    pub(super) fn with(seed: u64, chances: Chances) -> Rig {
        let mut around =
            Surroundings::new(Draw::new(seed), &Topology::default(), weather(), &chances);
        around.net.listening(NODE, true);
        Rig {
            arm: Arm::Contract,
            contract: Contract::new(ROOT),
            core: DriverHost::new(ROOT, Switch::default()),
            around,
            now: 0,
            life: 1,
            switch: Switch::default(),
            seq: 0,
            client_events: Vec::new(),
        }
    }

    /// Randomizes the driver's limits with this seed.
    #[cfg_attr(not(feature = "planted"), allow(unused_mut, unused_variables))]
    pub(super) fn drawn(self, limits: u64) -> Rig {
        let mut fx: Effects<Broker> = Effects::new();
        #[cfg(feature = "planted")]
        fx.plant(None, Some(limits));
        Rig {
            core: DriverHost::new(ROOT, fx.switch()),
            switch: fx.switch(),
            ..self
        }
    }

    /// Calls the host.
    pub(super) fn on_host<T>(
        &mut self,
        act: impl FnOnce(&mut dyn Host, &mut Outside<'_>) -> T,
    ) -> T {
        let mut outside = self.around.outside(self.now, self.life);
        let host: &mut dyn Host = match self.arm {
            Arm::Contract => &mut self.contract,
            Arm::DriverCore => &mut self.core,
        };
        act(host, &mut outside)
    }

    /// Calls the network.
    pub(super) fn on_net<T>(&mut self, act: impl FnOnce(&mut Net, &mut NetContext<'_>) -> T) -> T {
        let (net, mut air) = self.around.air(self.now);
        act(net, &mut air)
    }

    pub(super) fn take(&mut self, effect: Effect<Broker>) {
        self.on_host(|host, outside| host.take(effect, outside));
    }

    /// Issues an operation and returns its number.
    pub(super) fn issue(&mut self, what: DiskOp) -> u64 {
        self.seq += 1;
        let owner = Owner {
            part: 1,
            slot: 0,
            generation: 0,
        };
        self.take(Effect::Disk(owner.op(self.seq), what));
        self.seq
    }

    pub(super) fn event(&mut self) -> Option<Event<Broker>> {
        self.on_host(|host, outside| host.event(outside))
    }

    pub(super) fn is_ready(&mut self) -> bool {
        self.on_host(|host, _| host.is_ready())
    }

    /// Starts a turn.
    pub(super) fn turn(&mut self) {
        self.on_host(|host, outside| host.turn(outside));
    }

    /// Handles the next scheduled event. Returns false if there is none.
    pub(super) fn happen(&mut self) -> bool {
        let Some((at, what)) = self.around.agenda.take() else {
            return false;
        };
        self.now = at;
        match what {
            ScheduledEvent::Host(life, event) if life == self.life => {
                self.on_host(|host, outside| host.happen(event, outside));
            }
            ScheduledEvent::Host(..) => {}
            ScheduledEvent::Net(event) => {
                let mut out = Vec::new();
                self.on_net(|net, air| net.happen(event, air, &mut out));
                self.deliver(out);
            }
            other => panic!("unexpected event {other:?}"),
        }
        true
    }

    pub(super) fn deliver(&mut self, tells: Vec<Notification>) {
        for tell in tells {
            match tell {
                Notification::Node(_, tell) => {
                    self.on_host(|host, outside| host.net(tell, outside))
                }
                Notification::Client(_, tell) => self.client_events.push(tell),
            }
        }
    }

    /// Takes the completions that are ready.
    pub(super) fn dones(&mut self) -> Vec<(u64, DiskResult)> {
        let mut dones = Vec::new();
        self.turn();
        while let Some(event) = self.event() {
            let (Op { seq, .. }, result) = match event {
                Event::Done(op, result) => (op, result),
                Event::Sent(..) => continue,
                other => panic!("expected Done, got {other:?}"),
            };
            let answer = result.map(|output| match output {
                Output::Disk(output) => output,
                Output::Product(_) => panic!("there are no jobs"),
            });
            dones.push((seq, answer));
        }
        dones
    }

    /// Runs until nothing is scheduled, and returns the completions in order.
    pub(super) fn rest(&mut self) -> Vec<(u64, DiskResult)> {
        let mut dones = self.dones();
        while self.is_ready() || self.happen() {
            dones.extend(self.dones());
        }
        dones
    }

    /// Kills and restarts the process.
    pub(super) fn dies(&mut self) {
        self.around.nodes[0].media.kill();
        self.begins();
    }

    pub(super) fn begins(&mut self) {
        self.contract = Contract::new(ROOT);
        self.core = DriverHost::new(ROOT, self.switch);
        self.life += 1;
    }

    /// Cuts the power, losing everything that is not synced, and restarts the process.
    pub(super) fn loses_power(&mut self) {
        self.around.nodes[0].media.power_cut(|_| Fate::Old);
        self.begins();
    }

    /// The content of a file.
    pub(super) fn bytes(&self, path: &str) -> Option<Bytes> {
        crate::on_disk::file(&self.around.nodes[0].media, path)
    }
}

impl Disk for Rig {
    fn completions(&mut self, ops: Vec<DiskOp>) -> Vec<(usize, DiskResult)> {
        let first = self.seq + 1;
        for op in ops {
            self.issue(op);
        }
        let number =
            |seq: u64| seq.checked_sub(first).expect("an operation completes once") as usize;
        let completed = self.rest().into_iter();
        completed
            .map(|(seq, answer)| (number(seq), answer))
            .collect()
    }

    fn after_power_loss(&mut self, path: &str) -> Option<Vec<u8>> {
        let durable = self.around.nodes[0].media.durable_image();
        crate::on_disk::file(&durable, path).map(|bytes| bytes.to_vec())
    }
}
